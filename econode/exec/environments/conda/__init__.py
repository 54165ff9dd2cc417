"""Reads a buyer's conda environment, and chooses conda's packages for a seller."""

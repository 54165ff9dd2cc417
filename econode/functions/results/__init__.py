"""Decodes, reviews and compares the outcomes of calls, and saves their files."""

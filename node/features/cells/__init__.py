"""Cells: small values with compare-and-swap, and the locks and barriers built on them."""

"""Checks single test vectors with Econode's own decoding and validation. Start at `check.py`."""

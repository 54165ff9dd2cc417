"""Proofs of a committee's facts and state that need no copy of its log, and their file formats."""

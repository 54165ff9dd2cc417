"""Lets a run name its git commit, although the repository's history stays at the buyer."""

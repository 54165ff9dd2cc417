"""Finds the user's cache folder, for files that can be rebuilt. Needs only the standard library."""

import os
from pathlib import Path

CACHE_VARIABLE = "ECONODE_CACHE"
"""The environment variable that overrides the cache folder. It is set for worker processes, which
have a home directory of their own but should share the user's cache."""


def find_cache() -> Path:
    """The cache folder of all this user's nodes and clients.

    The path is relative if the system has no home directory, as in some containers. There is then
    no cache.
    """
    if override := os.environ.get(CACHE_VARIABLE):
        return Path(override)
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")) / "econode"

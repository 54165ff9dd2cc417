"""Finds the folder for files that can be made anew. Needs only the standard library."""

import os
from pathlib import Path

CACHE_VARIABLE = "ECONODE_CACHE"
"""Tells a worker, whose home is a folder of its own, where this user's cache is."""


def find_cache() -> Path:
    """The cache of all nodes and clients of this user. Not absolute where the system knows of no
    home, as in some containers: then there is no such place."""
    if told := os.environ.get(CACHE_VARIABLE):
        return Path(told)
    return Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")) / "econode"

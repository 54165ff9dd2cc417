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


def read_path_variable(variable: str, default: bytes = b"") -> bytes:
    """The absolute path in an environment variable; empty if it is unset, without a default."""
    path = os.fsencode(os.environ.get(variable, "")) or default
    return path and os.path.abspath(os.path.expanduser(path))


def find_user_cache() -> bytes:
    """The folder of all programs' caches."""
    return read_path_variable("XDG_CACHE_HOME", b"~/.cache")


def find_model_cache() -> bytes:
    """The folder in which Hugging Face's libraries keep this user's models."""
    home = read_path_variable("HF_HOME", find_user_cache() + b"/huggingface")
    return read_path_variable("HF_HUB_CACHE", home + b"/hub")

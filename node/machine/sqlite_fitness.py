"""Checks that the SQLite library and the file system support the node's databases."""

import sqlite3

VERSION_MIN = (3, 37, 0)
"""The first version of SQLite with STRICT tables."""


def explain_old_library() -> str | None:
    """Why this SQLite cannot open a node's files, and what to do; None when it can."""
    if sqlite3.sqlite_version_info >= VERSION_MIN:
        return None
    minimum = ".".join(map(str, VERSION_MIN))
    return (
        f"this Python uses SQLite {sqlite3.sqlite_version}, and Econode needs {minimum} or newer: "
        "use a Python that is linked with a newer one"
    )


def explain_journal(mode: str) -> str | None:
    """An error message if SQLite chose the journal mode `mode` instead of WAL; None for WAL."""
    if mode == "wal":
        return None
    return (
        f"its file system does not support SQLite's write-ahead log (journal mode {mode!r} instead"
        " of 'wal'), which is needed to read while the node writes: move the home to a local disk,"
        " not a network share"
    )

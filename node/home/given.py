"""Reads the key, genesis and other startup inputs that a container gets from its environment.

Each comes from the variable ECONODE_NAME, or from the file that ECONODE_NAME_FILE names. Files suit
secrets, since other programs on the machine may see a variable.
"""

import os
from collections.abc import Mapping
from pathlib import Path

from node.problem import Problem
from node.text.files import read_text

PREFIX = "ECONODE_"
NAMES = ("CONFIG", "FOUNDERS", "GENESIS", "INVITATION", "KEY", "PASSPHRASE")
VARIABLES = frozenset({*NAMES, *(f"{name}_FILE" for name in NAMES)})
"""The names of all these variables, without the prefix."""
BYTES_MAX = 4 << 20


def is_given(*names: str) -> bool:
    """Whether a variable is set for any of `names`. The file that it names need not exist."""
    return any(
        os.environ.get(f"{PREFIX}{name}{suffix}") for name in names for suffix in ("", "_FILE")
    )


def read_given(name: str, environment: Mapping[str, str] | None = None) -> str | None:
    """The value of ECONODE_`name` or of its file; None if neither is set. Raises Problem."""
    environment = os.environ if environment is None else environment
    variable = f"{PREFIX}{name}"
    text = environment.get(variable)
    path = environment.get(f"{variable}_FILE")
    if not path:
        return text or None
    where = f"environment variable {variable}_FILE"
    if text:
        remedy = f"set {variable} or {variable}_FILE, and not both"
        raise Problem(
            "given-twice",
            f"both {variable} and {variable}_FILE are set, so the value is given twice: directly"
            " and as a file",
            where=where,
            remedy=remedy,
        )
    try:
        return read_text(Path(path), BYTES_MAX)
    except OSError as error:
        raise Problem(
            "unreadable",
            f"cannot read {path}: {error.strerror}",
            where=where,
            remedy="create the file and make it readable for this user, or unset the variable",
        ) from None

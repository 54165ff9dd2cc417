"""What a container's owner hands to a node beside its settings: a key, a genesis and the like.

Each is the variable ECONODE_NAME, or the file that ECONODE_NAME_FILE names: secrets are mounted as
files, and other programs of the machine may see a variable.
"""

import os
from collections.abc import Mapping
from pathlib import Path

from node.problem import Problem
from node.text.files import read_text

PREFIX = "ECONODE_"
NAMES = ("CONFIG", "FOUNDERS", "GENESIS", "INVITATION", "KEY", "PASSPHRASE")
VARIABLES = frozenset({*NAMES, *(f"{name}_FILE" for name in NAMES)})
"""Without the prefix."""
BYTES_MAX = 4 << 20


def is_given(*names: str) -> bool:
    """Whether one of these is set; its file need not be there."""
    return any(os.environ.get(f"{PREFIX}{name}{end}") for name in names for end in ("", "_FILE"))


def read_given(name: str, environment: Mapping[str, str] | None = None) -> str | None:
    """The text, None where neither variable says anything. Raises Problem."""
    environment = os.environ if environment is None else environment
    variable = f"{PREFIX}{name}"
    text, path = environment.get(variable), environment.get(f"{variable}_FILE")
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

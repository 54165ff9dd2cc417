"""Stores readable names for accounts, by PeerId, in the node's home directory.

`names.json` has the names that the owner chose: nicknames, and the node's own name.
`heard-names.json` has the names that other nodes claim for themselves, which prove nothing.
"""

import fcntl
import json
import os
import re
import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from econode.machine.syncing import write_atomic
from econode.text.json_text import can_be_seen
from node.problem import Problem

FILE = "names.json"
CLAIMED_NAMES_FILE = "heard-names.json"
NAMES_MAX = 10_000
NAME_CHARS_MAX = 32
FILE_BYTES_MAX = 4 << 20
_PEER_ID_PATTERN = re.compile("12D3KooW[1-9A-HJ-NP-Za-km-z]{44}")
_RESERVED = ("all", "self", "anyone", "nobody")


def is_peer_id(text: str) -> bool:
    """Whether the text has the form of a whole PeerId."""
    return _PEER_ID_PATTERN.fullmatch(text) is not None


def fold_name(name: str) -> str:
    """Normalize a name for comparison, ignoring case and Unicode variants (NFKC)."""
    return unicodedata.normalize("NFKC", name).casefold()


def is_name(text: str) -> bool:
    """Whether `text` is a valid name: a letter of any script, then letters, digits, `-`, `_` and
    `.`, and not a reserved word.
    """
    categories = [unicodedata.category(char) for char in text]
    return (
        0 < len(text) <= NAME_CHARS_MAX
        and categories[0].startswith("L")
        and text[-1] != "."
        and all(
            char in "-_." or category[0] in "LMN"
            for char, category in zip(text, categories, strict=True)
        )
        and all(map(can_be_seen, text))
        and fold_name(text) not in _RESERVED
        and not fold_name(text).startswith("12d3")
    )


def read_names(home: Path, file: str = FILE) -> dict[str, str]:
    """Names by PeerId. Raises Problem."""
    path = home / file
    try:
        names = json.loads(path.read_bytes())
        if not isinstance(names, dict):
            raise ValueError("expected an object of names by PeerId")
        for peer, name in names.items():
            if not (is_peer_id(peer) and isinstance(name, str) and is_name(name)):
                raise ValueError(f"expected a PeerId and a name, got {peer[:64]!a}: {name!a:.64}")
        if file == FILE and len(set(map(fold_name, names.values()))) < len(names):
            raise ValueError("two accounts have one name")
    except FileNotFoundError, NotADirectoryError:
        return {}
    except (OSError, ValueError, RecursionError) as error:
        detail = f"cannot read the names: {error}"
        remedy = "correct the file, or delete it"
        raise Problem("invalid-names", detail, where=str(path), remedy=remedy, status=409) from None
    return names


def find_peer_by_name(names: dict[str, str], name: str) -> str | None:
    """The PeerId that has this name, ignoring case; None if there is none."""
    return next(
        (peer for peer, candidate in names.items() if fold_name(candidate) == fold_name(name)), None
    )


def choose_short_name(peer: str, names: dict[str, str]) -> str:
    """An account's name in `names`, with the end of its PeerId if the name is missing or shared."""
    name = names.get(peer, "")
    namesakes = sum(fold_name(other) == fold_name(name) for other in names.values())
    return name if namesakes == 1 else f"{name} …{peer[-8:]}".lstrip()


def write_names(path: Path, names: dict[str, str]) -> None:
    write_atomic(path, json.dumps(names, indent=2, ensure_ascii=False).encode() + b"\n")


def set_name(home: Path, peer: str, name: str | None) -> None:
    """Name an account, or with None remove its name. Raises Problem."""
    if not is_peer_id(peer):
        remedy = "`econode name list` and `econode peers` show them"
        raise Problem("invalid-name", f"expected a whole PeerId, got {peer[:64]!r}", remedy=remedy)
    if name is not None and not is_name(name):
        detail = (
            f"expected a name of up to {NAME_CHARS_MAX} letters, digits, -, _ and . that begins"
            f" with a letter, and is none of {', '.join(_RESERVED)}; got {name[:64]!r}"
        )
        raise Problem("invalid-name", detail, remedy="choose one such as ann or lab-2")
    with lock_names(home):
        names = {
            account: nickname for account, nickname in read_names(home).items() if account != peer
        }
        if name is not None:
            _check_free(names, name)
            names[peer] = name
        write_names(home / FILE, names)


@contextmanager
def lock_names(home: Path) -> Iterator[None]:
    """Exclude other writers of names: commands and the node both write."""
    folder = os.open(home, os.O_RDONLY | os.O_CLOEXEC)
    try:
        fcntl.flock(folder, fcntl.LOCK_EX)
        yield
    finally:
        os.close(folder)


def _check_free(names: dict[str, str], name: str) -> None:
    if other := find_peer_by_name(names, name):
        remedy = f"choose another, or free it: `econode name remove {name}`"
        raise Problem("name-taken", f"{name} is the name of {other}", remedy=remedy, status=409)
    if len(names) >= NAMES_MAX:
        detail = f"a home has at most {NAMES_MAX} names"
        remedy = "remove some"
        raise Problem("too-many-names", detail, remedy=remedy, status=409)

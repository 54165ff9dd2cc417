"""Restores a call's return value that was too large to send inline, and arrived as a file."""

import os
from dataclasses import replace
from pathlib import Path

from econode.errors import FunctionFailed
from econode.functions.calls import FunctionOutcome
from econode.runtime.replies import STORED
from econode.values import InvalidValue
from econode.values.tree import LABEL, decode_tree, encode_tree

_TEXT_START = len(LABEL) + 4
"""The offset of an encoded value's JSON text, which follows the label and a 4-byte length."""
_STORED_PREFIX = f'["tuple","{STORED}",'.encode()
_MEMORY_PER_BYTE, _MEMORY_PER_TEXT_BYTE = 4, 32
"""The memory that decoding may take for each byte of a value, and for each byte of its text."""


def has_value_in_file(body: bytes | memoryview) -> bool:
    return body[_TEXT_START : _TEXT_START + len(_STORED_PREFIX)] == _STORED_PREFIX


def restore_value(outcome: FunctionOutcome) -> FunctionOutcome:
    """Return the outcome with its whole reply, and delete the value's file.

    Raises FunctionFailed or OSError.
    """
    if not (outcome.files and has_value_in_file(outcome.body)):
        return outcome
    *files, path = outcome.files
    try:
        return replace(
            outcome, body=join_reply(outcome.body, _read_if_memory_allows(path)), files=files
        )
    except InvalidValue:
        raise FunctionFailed("the file of a large result holds no valid value") from None
    finally:
        path.unlink()


def join_reply(body: bytes | memoryview, stored: bytes) -> bytes:
    """Undo `replies.store_if_large`. Raises InvalidValue."""
    match decode_tree(body), decode_tree(stored):
        case [_, _, notes], ["unchecked", list(head)]:
            tree = ["unchecked", [*head, notes]]
        case [_, _, notes], list(head):
            tree = [*head, notes]
        case _:
            raise InvalidValue("expected the notes and the head of a reply")
    try:
        return encode_tree(tree)
    except RecursionError:
        raise InvalidValue("the value is nested too deeply") from None


def _read_if_memory_allows(path: Path) -> bytes:
    size = path.stat().st_size
    with path.open("rb") as file:
        text_bytes = min(size, int.from_bytes(file.read(_TEXT_START)[len(LABEL) :]))
    needed = _MEMORY_PER_BYTE * size + _MEMORY_PER_TEXT_BYTE * text_bytes
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    if needed > memory:
        raise FunctionFailed(
            f"a result of {size} bytes may need {needed} bytes of memory, and this machine has"
            f" {memory}; write it to a file, and return its path"
        )
    return path.read_bytes()

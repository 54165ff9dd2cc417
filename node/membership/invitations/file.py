"""Reads and writes `invitations.json`, which lists the invitations that this node has issued to
newcomers.

The file holds no secret: each invitation's key is derived from the node's key and the invitation's
id, by `derive_key` in book.py.
"""

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated

import msgspec

from econode.machine.syncing import write_atomic
from identity.schema import U63, Positive
from node.machine.disk_words import explain
from node.machine.files import PRIVATE_MODE, read_bounded
from node.problem import Problem

FORMAT = 1
FILE_BYTES_MAX = 1 << 20


class Kept(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The stored record of an invitation to join the network.

    `returned` is the amount of unclaimed credits that the inviter took back.
    """

    id: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{32}$")]
    credits: Positive
    created_ms: U63
    expires_ms: U63
    returned: U63 = 0


class _FormatHeader(msgspec.Struct):
    format: int


class _File(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    format: int
    invitations: tuple[Kept, ...]


def read_file(path: Path) -> dict[str, Kept]:
    """Read the invitations by id, the oldest first; empty without a file. Raises Problem."""
    try:
        data = read_bounded(path, FILE_BYTES_MAX)
        file_format = msgspec.json.decode(data, type=_FormatHeader).format
        if file_format > FORMAT:
            raise Problem(
                "newer-invitations",
                "this file of invitations cannot be read: a newer release wrote it (format"
                f" {file_format}, this one knows {FORMAT})",
                where=str(path),
                remedy="install that release again",
                status=409,
            )
        return {record.id: record for record in msgspec.json.decode(data, type=_File).invitations}
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, RecursionError) as error:  # ValueError includes invalid UTF-8
        reason = explain(error, path)[0] if isinstance(error, OSError) else str(error)
        raise Problem(
            "damaged-invitations",
            "the invitations cannot be read, so this node cannot take back the credits that it"
            f" put into those that expire unused: {reason}",
            where=str(path),
            remedy="restore the file from a copy; otherwise move it away, which loses the"
            " unclaimed credits",
            status=409,
        ) from None


def write_file(path: Path, invitations: Iterable[Kept]) -> None:
    """Write the file atomically. Raises Problem, and then leaves the file unchanged."""
    data = msgspec.json.format(msgspec.json.encode(_File(FORMAT, tuple(invitations))))
    try:
        write_atomic(path, data, mode=PRIVATE_MODE)
    except OSError as error:
        reason, remedy = explain(error, path)
        raise Problem(
            "invitations-not-written",
            f"the invitations cannot be written: {reason}",
            where=str(path),
            remedy=remedy,
            status=503,
        ) from None

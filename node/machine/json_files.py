"""Reads and writes the node's small JSON files as structs, with errors that name a remedy."""

from pathlib import Path

import msgspec

from econode.machine.syncing import write_atomic
from node.machine.disk_words import explain
from node.machine.files import PRIVATE_MODE, read_bounded
from node.problem import Problem


def read_json[S: msgspec.Struct](path: Path, kind: type[S], size_max: int, loss: str) -> S | None:
    """Decode a JSON file as `kind`; None if the file is missing. Raises Problem for a damaged
    file, with `loss` telling the owner what deleting the file would cost."""
    try:
        return msgspec.json.decode(read_bounded(path, size_max), type=kind)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, RecursionError) as error:  # ValueError: also invalid UTF-8
        reason = explain(error, path)[0] if isinstance(error, OSError) else str(error)
        raise Problem(
            "damaged-file",
            f"{path.name} cannot be read: {reason}",
            where=str(path),
            remedy=f"if a newer release wrote it, install that one; else move it away: {loss}",
            status=409,
        ) from None


def write_json(path: Path, content: msgspec.Struct) -> None:
    """Write `content` atomically. On failure, raises Problem and leaves the file unchanged."""
    try:
        write_atomic(path, msgspec.json.format(msgspec.json.encode(content)), mode=PRIVATE_MODE)
    except OSError as error:
        reason, remedy = explain(error, path)
        detail = f"{path.name} cannot be written: {reason}"
        raise Problem("unwritable", detail, where=str(path), remedy=remedy, status=503) from None

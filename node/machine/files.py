"""Reads files with a size limit, and names the modes of the node's files."""

from pathlib import Path

from node.problem import Problem

PRIVATE_MODE = 0o600
PUBLIC_MODE = 0o644


def read_bounded(path: Path, size_max: int) -> bytes:
    """The file's content. Raises Problem when it is larger than `size_max` bytes, and OSError."""
    with path.open("rb") as file:
        data = file.read(size_max + 1)
    if len(data) > size_max:
        raise Problem(
            "too-large", f"the file is too large: more than {size_max} bytes", where=str(path)
        )
    return data

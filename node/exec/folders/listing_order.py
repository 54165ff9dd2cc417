"""Notes the order in which this machine lists folders. `find` and Python's `glob` pass it on."""

import hashlib
import os
from collections.abc import Iterator, Sequence
from itertools import chain
from pathlib import Path
from tempfile import TemporaryDirectory

_PROBE_FILES = 16


def digest_listing_order(trees: Sequence[Path], scratch: Path) -> bytes:
    """A digest of the order within these `trees`, and within a new folder in `scratch`.

    The trees count since some file systems list by age. The new folder stands for those that a
    command makes. The digest is empty if the order is unknown. Blocks.
    """
    digest = hashlib.sha256()
    try:
        scratch.mkdir(mode=0o700, exist_ok=True)
        with TemporaryDirectory(dir=scratch) as probe:
            for number in range(_PROBE_FILES):
                Path(probe, str(number)).touch()
            for names in chain.from_iterable(map(_list_folders, (Path(probe), *trees))):
                digest.update(b"/".join(names) + b"\0")
    except OSError:  # before a restart, the command may have made a folder unreadable
        return b""
    return digest.digest()


def _list_folders(tree: Path) -> Iterator[list[bytes]]:
    """The names in each folder of a tree, as listed. No link is followed."""
    waiting = [bytes(tree)] if tree.is_dir() and not tree.is_symlink() else []
    while waiting:
        with os.scandir(waiting.pop()) as listing:
            entries = list(listing)
        yield [entry.name for entry in entries]
        waiting += (x.path for x in reversed(entries) if x.is_dir(follow_symlinks=False))

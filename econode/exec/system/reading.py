"""Reads the blocks of a listed part for a seller. No other content of the system leaves."""

import mmap
import os
import stat
from abc import ABC, abstractmethod
from contextlib import suppress
from functools import cached_property
from typing import BinaryIO

import msgspec

from econode.exec.folders.chunking import READ_FLAGS
from econode.exec.folders.project import SECRET_SEARCH_BYTES
from econode.exec.formats.manifest import KEY_BYTES, ManifestEntry, make_key
from econode.exec.formats.system_messages import BLOCK_BYTES
from econode.exec.system.listings import PartCache, PartSummary
from econode.project.environment_secrets import Secrets


class ServedPart(ABC):
    """A listing, and the means to read its files. Thread-safe; methods raise OSError."""

    def __init__(self, target: bytes, recipe: bytes) -> None:
        self.target = target
        self.recipe = recipe
        self.id = make_key(recipe)

    @property
    @abstractmethod
    def entries(self) -> list[ManifestEntry]: ...

    def count_blocks(self, index: int) -> int:
        """0 for anything but a listed file with content."""
        return len(self.entries[index].recipe) // KEY_BYTES if index < len(self.entries) else 0

    def get_key(self, index: int, number: int) -> bytes:
        return self.entries[index].recipe[number * KEY_BYTES : (number + 1) * KEY_BYTES]

    @abstractmethod
    def locate(self, index: int) -> bytes: ...

    @abstractmethod
    def read_block(self, index: int, number: int) -> bytes | None:
        """None if the file is no longer as it was listed."""

    @abstractmethod
    def distrust(self, index: int) -> None:
        """Have the next command list a file again, which was not as it had been listed."""


class ListedPart(ServedPart):
    """One version of a part of this machine's system."""

    def __init__(self, cache: PartCache, summary: PartSummary) -> None:
        super().__init__(cache.part.top, summary.recipe)
        self.cache = cache
        self.summary = summary
        self._secrets = Secrets(os.environ)
        self._listing: mmap.mmap | None = None
        """It outlasts its file, since the user may clear the cache during a run."""
        if summary.recipe:
            with cache.locate(summary).open("rb") as file:
                self._listing = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)

    @cached_property
    def entries(self) -> list[ManifestEntry]:
        """Most runs need no file, and so never load these."""
        return (
            msgspec.msgpack.decode(self._listing, type=list[ManifestEntry]) if self._listing else []
        )

    def locate(self, index: int) -> bytes:
        return self.cache.part.top + b"/" + self.entries[index].path

    def distrust(self, index: int) -> None:
        with suppress(OSError):  # its stamp has almost surely changed, too
            self.cache.distrust(self.entries[index].path)

    def read_block(self, index: int, number: int) -> bytes | None:
        """None unless the file is still public, and the block has the digest that was listed.

        The file was searched when it was listed, but this command may have other secret variables.
        """
        key = self.get_key(index, number)
        with suppress(OSError), open(os.open(self.locate(index), READ_FLAGS), "rb", 0) as file:
            mode = os.fstat(file.fileno()).st_mode
            if stat.S_ISREG(mode) and mode & stat.S_IROTH:
                block = os.pread(file.fileno(), BLOCK_BYTES, number * BLOCK_BYTES)
                is_searched = number * BLOCK_BYTES < SECRET_SEARCH_BYTES
                if make_key(block) == key and not (
                    is_searched and self._has_secret(index, block, file)
                ):
                    return block
        return None

    def _has_secret(self, index: int, block: bytes, file: BinaryIO) -> bool:
        if not self._secrets.find(block):
            return False
        from econode.exec.system.packages import SystemPackages  # slow to import
        from econode.exec.system.screening import is_sent_anyway

        is_forced = is_sent_anyway(self.cache.part, self.entries[index].path)
        return not (is_forced or SystemPackages().is_unchanged(self.locate(index), file))

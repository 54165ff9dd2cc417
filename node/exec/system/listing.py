"""The listing of one part of a buyer's system, as a seller uses it."""

import hashlib
import os

from econode.exec.formats.manifest import (
    KEY_BYTES,
    EntryKind,
    ManifestEntry,
    count_bytes,
    decode_manifest,
)
from econode.exec.formats.system_messages import BLOCK_BYTES, SYSTEM_FILE_BYTES_MAX
from identity.errors import InvalidSchema
from node.sandbox.containers.trees import ListedTree

_RECIPE_BYTES_MAX = SYSTEM_FILE_BYTES_MAX // BLOCK_BYTES * KEY_BYTES
_NEIGHBOUR_BYTES_MAX = 64 << 10
_NEIGHBOURS_BYTES_MAX = 2 << 20


def name_content(recipe: bytes) -> str:
    """The name under which a file's content is stored."""
    return hashlib.sha256(recipe).hexdigest()[:40]


class SystemListing(ListedTree):
    """Raises InvalidSchema for a listing that is not a whole tree."""

    def __init__(self, id_: bytes, data: bytes) -> None:
        try:
            super().__init__(decode_manifest(data, has_folder_times=True))
        except ValueError as error:
            raise InvalidSchema(str(error)) from None
        if any(len(entry.content) > _RECIPE_BYTES_MAX for entry in self.entries):
            raise InvalidSchema(
                f"expected a system without files of over {SYSTEM_FILE_BYTES_MAX >> 30} GiB"
            )
        self.id = id_
        self.is_compared = bytearray(len(self.entries))
        """For each entry, whether the seller has looked for the same file in its own system."""

    def get_file(self, index: int) -> ManifestEntry:
        if index >= len(self.entries) or not self.entries[index].recipe:
            raise InvalidSchema(f"the listing has no file with the number {index}")
        return self.entries[index]

    def list_neighbours(self, index: int) -> list[int]:
        """The small files beside one, unless they are too many. Programs mostly read several."""
        folder = self.find_index(os.path.dirname(self.entries[index].path))
        assert folder is not None
        neighbours = []
        total = 0
        for other in self.children[folder].values():
            entry = self.entries[other]
            size = count_bytes(entry.content) if entry.kind is EntryKind.FILE else 0
            if other != index and 0 < size <= _NEIGHBOUR_BYTES_MAX:
                neighbours.append(other)
                if (total := total + size) > _NEIGHBOURS_BYTES_MAX:
                    return []
        return neighbours

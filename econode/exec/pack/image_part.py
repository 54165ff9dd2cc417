"""An image as the only part of a system, so that its files can travel when they are first read."""

import os
from contextlib import suppress

from msgspec.structs import replace

from econode.exec.folders.chunking import cut_bytes
from econode.exec.formats.manifest import (
    MANIFEST_BYTES_MAX,
    ManifestEntry,
    encode_manifest,
    make_key,
)
from econode.exec.formats.system_messages import BLOCK_BYTES
from econode.exec.images.cache import OpenImage
from econode.exec.images.flattening import NO_CONTENT
from econode.exec.images.unpacking import BadImage
from econode.exec.system.reading import ServedPart
from econode.machine.syncing import write_atomic


class ImagePart(ServedPart):
    """`files` are the entries that may go. Raises BadImage or OSError."""

    def __init__(self, image: OpenImage, files: list[tuple[ManifestEntry, int]]) -> None:
        self._image = image
        ordered = sorted(files, key=lambda file: file[0].path)
        self._numbers = [number for _, number in ordered]
        self._entries = [
            entry if number == NO_CONTENT else replace(entry, content=image.block_recipes[number])
            for entry, number in ordered
        ]
        listing = encode_manifest(self._entries)
        if not 0 < len(listing) <= MANIFEST_BYTES_MAX:
            raise BadImage(f"the list of its files has {len(listing):,} bytes", "make it smaller")
        super().__init__(b"/", cut_bytes(listing)[0])
        self.listing_file = image.folder / f"{self.id.hex()}.listing"
        if not self.listing_file.exists() or self.listing_file.read_bytes() != listing:
            write_atomic(self.listing_file, listing, mode=0o600, syncs=False, is_shared=True)

    @property
    def entries(self) -> list[ManifestEntry]:
        return self._entries

    def locate(self, index: int) -> bytes:
        return b"%b/%d" % (bytes(self._image.folder), self._numbers[index])

    def read_block(self, index: int, number: int) -> bytes | None:
        with suppress(OSError), open(self.locate(index), "rb", 0) as file:
            block = os.pread(file.fileno(), BLOCK_BYTES, number * BLOCK_BYTES)
            return block if make_key(block) == self.get_key(index, number) else None
        return None

    def distrust(self, index: int) -> None:
        with suppress(OSError):
            self._image.discard()

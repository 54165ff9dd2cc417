"""The messages with which a buyer's own system reaches a seller.

A system has parts, such as /usr or one installation. A part's listing is a manifest in which
folders have times, and files are cut into blocks of one size. It travels as an included file.
Messages name a file by its index in a listing, so nothing outside a listing can be asked for.
"""

from typing import Annotated

import msgspec

from econode.exec.formats.manifest import CHUNK_BYTES_MAX, ENTRIES_MAX, KEY_BYTES, make_key

BLOCK_BYTES = CHUNK_BYTES_MAX
SYSTEM_PARTS_MAX = 200
STAYED_MAX = 4_096
SYSTEM_FILE_BYTES_MAX = 64 << 30
READS_AT_ONCE = 4_096
LISTINGS_FOLDER = b".system"
"""The folder of the listings in the manifest of included files."""

_Path = Annotated[bytes, msgspec.Meta(max_length=4_095)]
_Count = Annotated[int, msgspec.Meta(ge=0, le=1 << 62)]


class SystemPart(msgspec.Struct, frozen=True, array_like=True):
    """A folder that a container sees at `target`. `listing` is the recipe of its listing.

    An image is a system whose only part is at `/`.
    """

    target: _Path
    listing: bytes

    @property
    def listing_id(self) -> bytes:
        return make_key(self.listing)


class ListedSystem(msgspec.Struct, frozen=True):
    """`links` are those in the root folder, such as /bin. `search_path` is the system's PATH.

    If it `is_attended`, the buyer supplies files as they are read. Otherwise it has sent all.
    The parts at the `writable` targets get a layer that is discarded. A run ends once it opens one
    of the settings that have `stayed` with the buyer.
    """

    parts: Annotated[
        tuple[SystemPart, ...], msgspec.Meta(min_length=1, max_length=SYSTEM_PARTS_MAX)
    ]
    links: Annotated[tuple[tuple[_Path, _Path], ...], msgspec.Meta(max_length=16)] = ()
    search_path: Annotated[bytes, msgspec.Meta(max_length=32_768)] = b""
    is_attended: bool = False
    writable: Annotated[tuple[_Path, ...], msgspec.Meta(max_length=SYSTEM_PARTS_MAX)] = ()
    stayed: Annotated[tuple[_Path, ...], msgspec.Meta(max_length=STAYED_MAX)] = ()


class SystemFileIndex(msgspec.Struct, frozen=True, array_like=True):
    listing_id: Annotated[bytes, msgspec.Meta(min_length=KEY_BYTES, max_length=KEY_BYTES)]
    index: Annotated[int, msgspec.Meta(ge=0, lt=ENTRIES_MAX)]


class SystemBlock(msgspec.Struct, frozen=True, array_like=True):
    file: SystemFileIndex
    number: _Count
    data: bytes


_Files = Annotated[tuple[SystemFileIndex, ...], msgspec.Meta(max_length=READS_AT_ONCE)]


class Stock(msgspec.Struct, frozen=True, tag="stock"):
    """Asks which files the seller lacks for a whole copy of a part."""

    part: SystemPart


class Stocked(msgspec.Struct, frozen=True, tag="stocked"):
    """`flags` has a byte for each entry, 1 if it must be sent; none once the copy is whole.

    While the seller `is_comparing` the listing with its own system, the request must be repeated.
    """

    flags: bytes = b""
    is_comparing: bool = False


class AwaitReads(msgspec.Struct, frozen=True, tag="await-reads"):
    """Asks for the files that the job's runs have missed since the response numbered `after`."""

    after: _Count


class Reads(msgspec.Struct, frozen=True, tag="reads"):
    """Runs wait for the `needed` files, and will probably read the `likely` ones soon."""

    number: _Count
    needed: _Files = ()
    likely: _Files = ()


class Supply(msgspec.Struct, frozen=True, tag="supply"):
    """Blocks for the seller to store, and the files that are no longer as they were listed."""

    blocks: Annotated[list[SystemBlock], msgspec.Meta(max_length=READS_AT_ONCE)] = []
    changed: _Files = ()


SystemRequest = Stock | AwaitReads | Supply

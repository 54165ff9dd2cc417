"""Lists the parts in which two results of a call differ, without decoding them.

A part is an item of a container, a column of a table or an array, a word of a text, a member of an
archive, or an archive's packaging (its dates, owners and compression). A part's address is the
way to it. Addresses hold their containers' sizes, so they apply only to results of the same shape.
"""

import shutil
import struct
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path, PurePath
from tempfile import TemporaryDirectory
from typing import Literal, NamedTuple

from econode.functions.results.archives import Blob, UnpackedMember, open_blob, unpack
from econode.text.words import DIGIT, SEPARATORS, TEXT_BYTES_MAX, is_text
from econode.values.closeness import compare_trees
from econode.values.tree import InvalidValue, Tree, decode_tree

ROW_ITEMS_MAX = 64
"""A longer list of plain values, or a wider array, is one part."""
DEPTH_MAX = 24
"""A value that is nested more deeply is one part. Each level is compared anew."""
UNPACKED_BYTES_MAX = 256 << 20
"""The most that is unpacked of an archive within a value."""
_BLOCK_BYTES = 1 << 20
_ITEM_CODES: dict[str, Literal["B", "H", "I", "Q"]] = {"1": "B", "2": "H", "4": "I", "8": "Q"}
_SCALARS = ("int", "str", "complex", "decimal", "fraction", "uuid", "scalar", "numbers")
_TIMES = ("datetime", "date", "time", "timedelta", "timestamp", "duration")
_COLUMNS = ("arrow_array", "polars_series")
_INDIVISIBLE = (*_SCALARS, *_TIMES, *_COLUMNS, "set", "frozenset")
_DATA_SLICES = {
    **dict.fromkeys(("tuple", "list"), slice(1, None)),
    **dict.fromkeys(("instance", "objects", "strings", "member"), slice(2, None)),
    **dict.fromkeys(("frame", "series"), slice(3, None)),
    **dict.fromkeys(("unchecked", "file"), slice(0)),
    "dict": slice(2, None, 2),
}
"""For kinds of trees: the items that are data, and not keys, labels or names of classes."""

Address = tuple[object, ...]


class Difference(NamedTuple):
    address: Address
    text: str


class Differ:
    """Compares results, except for the parts at the `skipped` addresses.

    The second result may be a stranger's, and so may the first unless it `is_first_own`. A
    stranger's archive is opened only if its packaging is skipped, or the caller reads on after
    that difference.
    """

    def __init__(
        self, tolerance: float, skipped: Collection[Address] = (), *, is_first_own: bool = False
    ) -> None:
        self._is_first_own = is_first_own
        self._tolerance = tolerance
        self._skipped = skipped
        self.has_equal_data = False
        self.has_opaque_file = False
        """Whether a file differs that cannot be divided into parts."""

    def compare_bodies(
        self, first: bytes | memoryview, second: bytes | memoryview
    ) -> Iterator[Difference]:
        """Compare two encoded replies. The address is empty if they are of different kinds, such as
        a value and an exception. Raises InvalidValue."""
        try:
            match decode_tree(first), decode_tree(second):
                case ["tuple", "returned", ours, *_], ["tuple", "returned", theirs, *_]:
                    yield from self._compare_trees(("value",), ours, theirs, is_data=True)
                case ours, theirs if text := compare_trees(ours, theirs, self._tolerance):
                    yield Difference((), text)
        except (RecursionError, struct.error) as error:
            raise InvalidValue(f"the value's parts do not fit together: {error}") from None

    def compare_files(
        self, first: Mapping[str, Blob], second: Mapping[str, Blob]
    ) -> Iterator[Difference]:
        """Compare the files of two runs, given by name."""
        if first.keys() != second.keys():
            yield Difference((), "the files have other names")
            return
        for index, name in enumerate(sorted(first)):
            # Each call has names of its own.
            address = ("file", len(first), index, PurePath(name).suffix)
            for differing in self._compare_blobs(address, first[name], second[name], is_data=True):
                self.has_opaque_file |= differing == address
                yield Difference(differing, f"the file {name[:200]!r} differs")

    def _compare_trees(
        self, address: Address, first: Tree, second: Tree, is_data: bool
    ) -> Iterator[Difference]:
        if address in self._skipped:
            return
        text = compare_trees(first, second, self._tolerance)
        if text is None:
            self.has_equal_data = self.has_equal_data or (is_data and _has_data(first))
        elif type(first) is type(second) and type(first) in (str, memoryview):
            differing = self._compare_blobs(address, _to_bytes(first), _to_bytes(second), is_data)
            yield from (Difference(part, text) for part in differing)
        elif len(address) > DEPTH_MAX or (pair := _split_into_items(first, second)) is None:
            yield Difference(address, text)
        else:
            ours, theirs = pair
            data_indices = _find_data_indices(ours)
            for index in range(1, len(ours)):
                inner = (*address, _name_item(ours, index))
                is_item_data = is_data and index in data_indices
                yield from self._compare_trees(inner, ours[index], theirs[index], is_item_data)

    def _compare_blobs(
        self, address: Address, first: Blob, second: Blob, is_data: bool
    ) -> Iterator[Address]:
        if address in self._skipped:
            return
        if first is second or are_equal(first, second):
            self.has_equal_data |= is_data
        elif (words := _split_text(first)) is None:
            yield from self._compare_archives(address, first, second)
        elif len(others := _split_text(second) or ()) != len(words):
            yield address
        else:
            for index, (word, other) in enumerate(zip(words, others, strict=True)):
                if word == other:  # the words without digits are mostly labels
                    self.has_equal_data |= is_data and bool(DIGIT.search(word))
                elif (inner := (*address, ("word", len(words), index))) not in self._skipped:
                    yield inner

    def _compare_archives(self, address: Address, first: Blob, second: Blob) -> Iterator[Address]:
        packaging = (*address, "packaging")
        if not (self._is_first_own or packaging in self._skipped):
            yield address
            return
        with TemporaryDirectory() as our_folder, TemporaryDirectory() as their_folder:
            ours = unpack(first, Path(our_folder), self._compute_unpack_limit(our_folder))
            if ours is None:
                yield address
                return
            if packaging not in self._skipped:
                yield packaging
            size = sum(member.path.stat().st_size for member in ours)
            theirs = unpack(second, Path(their_folder), 2 * size + _BLOCK_BYTES) or []
            if [member.metadata for member in ours] != [member.metadata for member in theirs]:
                yield address
                return
            yield from self._compare_members(address, ours, theirs)

    def _compare_members(
        self, address: Address, ours: list[UnpackedMember], theirs: list[UnpackedMember]
    ) -> Iterator[Address]:
        for index, (our, their) in enumerate(zip(ours, theirs, strict=True)):
            inner = (*address, ("member", len(ours), index))
            for differing in self._compare_blobs(inner, our.path, their.path, is_data=True):
                self.has_opaque_file |= differing == inner and len(ours) == 1
                yield differing

    def _compute_unpack_limit(self, folder: str) -> int:
        if self._is_first_own:
            return shutil.disk_usage(folder).free // 4
        return UNPACKED_BYTES_MAX


def _split_into_items(first: Tree, second: Tree) -> tuple[Tree, Tree] | None:
    """Return two trees as lists whose items correspond; None if they are one part."""
    if type(first) is not list or type(second) is not list or len(first) != len(second):
        return None
    kind = first[0]
    if kind != second[0] or type(kind) is not str or kind in _INDIVISIBLE:
        return None
    if kind == "array":
        ours = _split_columns(first)
        theirs = _split_columns(second)
        if ours and theirs and first[:3] == second[:3]:
            return (ours, theirs)
        return None
    is_long = len(first) - 1 > ROW_ITEMS_MAX and kind not in ("dict", "tuple")
    is_row = is_long and not any(type(item) is list for item in first)
    return None if is_row else (first, second)


def _split_columns(array: Tree) -> Tree:
    """Split an array along its last axis. Returns None if it is too wide, or holds no numbers."""
    match array:
        case [_, str(dtype), ["tuple", *_, int(width)], memoryview() as data]:
            # A dtype such as "<f8" gives the byte order, the kind and the item's size.
            code = _ITEM_CODES.get(dtype[2:]) if dtype[1:2] in "biuf" else None
            if code and 0 < width <= ROW_ITEMS_MAX and not len(data) % struct.calcsize(code):
                columns = (data.cast(code)[index::width].tobytes() for index in range(width))
                return ["list", *(["numbers", dtype, memoryview(column)] for column in columns)]
    return None


def _name_item(tree: Tree, index: int) -> object:
    is_named = tree[0] == "dict" and index % 2 == 0 and type(tree[index - 1]) is str
    return tree[index - 1] if is_named else (tree[0], len(tree), index)


def _find_data_indices(tree: Tree) -> Collection[int]:
    """The indices of a tree's items that are data. Those of other kinds are nested trees."""
    indices = range(len(tree))
    if tree[0] in _DATA_SLICES:
        return indices[_DATA_SLICES[tree[0]]]
    return {index for index in indices if type(tree[index]) in (list, memoryview)}


def _has_data(tree: Tree) -> bool:
    if type(tree) is not list:
        return tree is not None
    if not tree or type(tree[0]) is not str:
        return False
    return tree[0] in _INDIVISIBLE or any(
        _has_data(tree[index]) for index in _find_data_indices(tree)
    )


def _to_bytes(leaf: str | memoryview) -> bytes:
    if isinstance(leaf, str):
        return leaf.encode(errors="surrogatepass")
    return bytes(leaf)


def are_equal(first: Blob, second: Blob) -> bool:
    with open_blob(first) as ours, open_blob(second) as theirs:
        while (block := ours.read(_BLOCK_BYTES)) == theirs.read(_BLOCK_BYTES):
            if not block:
                return True
    return False


def _split_text(blob: Blob) -> Sequence[bytes] | None:
    """Split a text into words and separators. Returns None if it is too long, or no text."""
    with open_blob(blob) as file:
        data = file.read(TEXT_BYTES_MAX + 1)
    if len(data) > TEXT_BYTES_MAX or not is_text(data, is_whole=True):
        return None
    return SEPARATORS.split(data)

"""The text CRDT of shared documents: a tree of insertions.

Each insertion is anchored before or after one character of an earlier one, as in Weidner and
Kleppmann's Fugue. Only concurrent insertions share an anchor, so their ids can order them, and no
writer states a clock that it could inflate. Positions count Unicode code points.

A splice is one edit: it deletes some characters and inserts a text.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Annotated

import msgspec

from identity.schema import Digest
from protocols.memory.notes import OPERATION_BYTES_MAX, Label

ANCHORS_MAX = 4
_BLOCK_PIECES = 256
_STEPS_PER_SPLICE = 8
"""This many steps down the tree cost about as much as placing one splice when the text is rebuilt.
"""

_Offset = Annotated[int, msgspec.Meta(ge=0, le=OPERATION_BYTES_MAX)]


class _Part(msgspec.Struct, frozen=True, forbid_unknown_fields=True, array_like=True):
    pass


class TextAnchor(_Part, frozen=True):
    """The place before or after one character of the insertion `id`."""

    id: Digest
    offset: _Offset
    is_after: bool


class Stretch(_Part, frozen=True):
    """The characters of the insertion `id` from `start` up to `end`."""

    id: Digest
    start: _Offset
    end: _Offset


class Splice(_Part, frozen=True, tag="splice"):
    """Deletes characters, and inserts `text` at the first of `anchors` that exists, or else at the
    start. The later anchors lie in other authors' text; they are fallbacks in case the operations
    of the first anchor's author are revoked.
    """

    field: Label
    deleted: tuple[Stretch, ...]
    anchors: Annotated[tuple[TextAnchor, ...], msgspec.Meta(max_length=ANCHORS_MAX)]
    text: str


AuthoredSplice = tuple[bytes, bytes, Splice]
"""The id of a splice, its author, and the splice."""


@dataclass(slots=True, eq=False)
class _Piece:
    """Characters of one insertion that are neighbours in the text."""

    id: bytes
    start: int
    end: int
    is_shown: bool
    block: _Block


@dataclass(slots=True, eq=False)
class _Block:
    """Consecutive pieces, with their visible size and authors, so that a search can skip them."""

    pieces: list[_Piece]
    authors: set[bytes]
    size: int = 0
    value: str | None = None
    """A cache of the `size` visible characters; None after a change."""


class Text:
    """One text. Its pieces are kept in reading order, so a new splice needs only a local change."""

    def __init__(self, field: str) -> None:
        self._field = field
        self._clear()

    def _clear(self) -> None:
        self.size = 0
        self._tree_steps = 0
        self._splices: list[AuthoredSplice] = []
        self._texts: dict[bytes, str] = {}
        self._authors: dict[bytes, bytes] = {}
        self._missing_ids: set[bytes] = set()
        """The ids of insertions that some splice refers to, but that have not arrived."""
        self._children: dict[TextAnchor | None, list[tuple[bool, bytes]]] = {}
        """The insertions at each anchor (None is the start of the text), sorted. Each is a pair:
        whether this anchor was the insertion's first choice, and the insertion's id.
        """
        self._pieces: dict[bytes, list[_Piece]] = {}
        self._blocks = [_Block([], set())]

    @property
    def value(self) -> str:
        for block in self._blocks:
            if block.value is None:
                shown = (piece for piece in block.pieces if piece.is_shown)
                block.value = "".join(
                    self._texts[piece.id][piece.start : piece.end] for piece in shown
                )
        return "".join(block.value or "" for block in self._blocks)

    def add(self, splices: Sequence[AuthoredSplice]) -> None:
        """Apply new splices. The whole text is rebuilt if a splice arrives after one that refers to
        it. It is also rebuilt if walking deep branches of the tree would cost more than that.
        """
        self._tree_steps = 0
        if any(id_ in self._missing_ids for id_, _, _ in splices):
            splices = [*self._splices, *splices]
            self._clear()
        self._splices += splices
        for id_, author, splice in splices:
            self._texts[id_] = splice.text
            self._authors[id_] = author
        waiting = defaultdict[bytes | None, list[tuple[bool, bytes, TextAnchor | None]]](list)
        for id_, _, splice in splices:
            if splice.text:
                anchor = next(filter(self._resolve_anchor, splice.anchors), None)
                # Text placed at a fallback anchor sorts before text that chose that anchor first.
                is_first_choice = not splice.anchors or anchor is splice.anchors[0]
                waiting[anchor.id if anchor else None].append((is_first_choice, id_, anchor))
        parents = [parent for parent in waiting if parent is None or parent in self._pieces]
        for parent in parents:  # the list grows, so siblings are placed before their descendants
            for is_first_choice, id_, anchor in sorted(waiting.pop(parent, ())):
                self._place(id_, anchor, is_first_choice)
                parents.append(id_)
                if self._tree_steps > _STEPS_PER_SPLICE * len(self._splices):
                    everything = self._splices
                    self._clear()
                    self.add(everything)
                    return
        self._delete(stretch for _, _, splice in splices for stretch in splice.deleted)

    def _resolve_anchor(self, anchor: TextAnchor) -> bool:
        """Whether the anchor's character exists. An unknown insertion is recorded as missing."""
        if anchor.id not in self._texts:
            self._missing_ids.add(anchor.id)
        return anchor.offset < len(self._texts.get(anchor.id, ""))

    def _place(self, id_: bytes, anchor: TextAnchor | None, is_first_choice: bool) -> None:
        siblings = self._children.setdefault(anchor, [])
        index = bisect_right(siblings, (is_first_choice, id_))
        if index:
            _, previous_id = siblings[index - 1]
            neighbour = self._find_edge(previous_id, is_end=True)
            is_after = True
        elif siblings:
            _, next_id = siblings[0]
            neighbour = self._find_edge(next_id, is_end=False)
            is_after = False
        elif anchor:
            if anchor.is_after:
                piece_index = self._split_at(anchor.id, anchor.offset + 1) - 1
            else:
                piece_index = self._split_at(anchor.id, anchor.offset)
            neighbour = self._pieces[anchor.id][piece_index]
            is_after = anchor.is_after
        else:
            neighbour = None
            is_after = False
        siblings.insert(index, (is_first_choice, id_))
        block = neighbour.block if neighbour else self._blocks[0]
        piece = _Piece(id_, 0, len(self._texts[id_]), is_shown=True, block=block)
        self._pieces[id_] = [piece]
        self._resize(block, piece.end)
        position = block.pieces.index(neighbour) if neighbour else 0
        self._insert(piece, position + 1 if is_after else position)

    def _find_edge(self, id_: bytes, is_end: bool) -> _Piece:
        """The first or last piece of an insertion together with its descendants."""
        side = -1 if is_end else 0
        while True:
            offset = len(self._texts[id_]) - 1 if is_end else 0
            children = self._children.get(TextAnchor(id_, offset, is_end))
            if not children:
                return self._pieces[id_][side]
            _, id_ = children[side]
            self._tree_steps += 1

    def _split_at(self, id_: bytes, offset: int) -> int:
        """Split the insertion so that a piece begins at `offset`; return that piece's index."""
        pieces = self._pieces[id_]
        index = bisect_right(pieces, offset - 1, key=attrgetter("start"))
        if index and offset < (left := pieces[index - 1]).end:
            right = _Piece(id_, offset, left.end, left.is_shown, left.block)
            left.end = offset
            pieces.insert(index, right)
            self._insert(right, left.block.pieces.index(left) + 1)
        return index

    def _insert(self, piece: _Piece, index: int) -> None:
        """Insert a piece into its block, and split the block if it is then too long. The caller
        must already have counted the piece in the block's `size`.
        """
        block = piece.block
        block.pieces.insert(index, piece)
        block.authors.add(self._authors[piece.id])
        if len(block.pieces) > _BLOCK_PIECES:
            half = len(block.pieces) // 2
            block_index = self._blocks.index(block)
            halves = block.pieces[:half], block.pieces[half:]
            self._blocks[block_index : block_index + 1] = map(self._make_block, halves)

    def _make_block(self, pieces: list[_Piece]) -> _Block:
        size = sum(piece.end - piece.start for piece in pieces if piece.is_shown)
        block = _Block(pieces, {self._authors[piece.id] for piece in pieces}, size)
        for piece in pieces:
            piece.block = block
        return block

    def _resize(self, block: _Block, change: int) -> None:
        self.size += change
        block.size += change
        block.value = None

    def _delete(self, stretches: Iterable[Stretch]) -> None:
        deleted_up_to: dict[bytes, int] = {}
        for id_, start, end in sorted(
            (stretch.id, stretch.start, stretch.end) for stretch in stretches
        ):
            first = max(start, deleted_up_to.get(id_, 0))  # overlapping stretches cost nothing more
            if id_ not in self._texts:
                self._missing_ids.add(id_)
            elif id_ in self._pieces and first < end:
                deleted_up_to[id_] = end
                first_index = self._split_at(id_, first)
                end_index = self._split_at(id_, end)
                for piece in self._pieces[id_][first_index:end_index]:
                    if piece.is_shown:
                        piece.is_shown = False
                        self._resize(piece.block, piece.start - piece.end)

    def make_splice(self, start: int, length: int, text: str) -> Splice:
        """The operation that puts `text` in place of `length` characters from `start`. Raises
        IndexError if they are not all there."""
        if not 0 <= start <= start + length <= self.size:
            raise IndexError(
                f"expected positions up to {self.size}, got {start} to {start + length}"
            )
        deleted = tuple(
            Stretch(piece.id, *span) for piece, *span in self._iterate_visible(start, length)
        )
        return Splice(self._field, deleted, self._make_anchors(start) if text else (), text)

    def _iterate_visible(self, start: int, length: int) -> Iterator[tuple[_Piece, int, int]]:
        """Yield (piece, start offset, end offset) for the `length` visible characters at
        `start`.
        """
        for block in self._blocks:
            if start >= block.size:
                start -= block.size
                continue
            for piece in block.pieces:
                if not length:
                    return
                size = piece.end - piece.start if piece.is_shown else 0
                if (taken := min(size - start, length)) > 0:
                    yield piece, piece.start + start, piece.start + start + taken
                    length -= taken
                start = max(start - size, 0)

    def _make_anchors(self, position: int) -> tuple[TextAnchor, ...]:
        """The anchors for text inserted at `position`: the exact spot first, and then fallbacks in
        the nearest preceding text of other authors.
        """
        if not position:
            return tuple(
                TextAnchor(piece.id, piece.start, is_after=False)
                for piece in self._blocks[0].pieces[:1]
            )
        piece, offset, _ = next(self._iterate_visible(position - 1, 1))
        block_index = self._blocks.index(piece.block)
        index = piece.block.pieces.index(piece)
        after = TextAnchor(piece.id, offset, is_after=True)
        if offset + 1 < piece.end:
            first = TextAnchor(piece.id, offset + 1, is_after=False)
        elif offset + 1 == len(self._texts[piece.id]) and after not in self._children:
            first = after
        else:
            rest = piece.block.pieces[index + 1 :] or self._blocks[block_index + 1].pieces
            first = TextAnchor(rest[0].id, rest[0].start, is_after=False)
        anchors = {self._authors[first.id]: first}
        anchors.setdefault(self._authors[piece.id], after)
        for block in self._blocks[block_index::-1]:
            if len(anchors) < ANCHORS_MAX and not block.authors <= anchors.keys():
                preceding = block.pieces[:index] if block is piece.block else block.pieces
                for earlier in reversed(preceding):
                    anchors.setdefault(
                        self._authors[earlier.id],
                        TextAnchor(earlier.id, earlier.end - 1, is_after=True),
                    )
        return tuple(anchors.values())[:ANCHORS_MAX]

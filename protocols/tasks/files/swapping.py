"""Lets the sellers that fetch one file from one buyer swap chunks, so the buyer sends each once.

The buyer introduces these co-sellers to each other. Each asks the buyer for its own stripe of the
file first, and gets the other chunks from the co-sellers that report them. A report only postpones
asking the buyer, so no co-seller can stall a fetch.
"""

from collections.abc import Container, Iterable
from dataclasses import dataclass, field

from crdt.facts.tasks import FileRef
from protocols.bounded import put_newest
from protocols.tasks.files.messages import AHEAD_CHUNKS_MAX, GROUP_MAX, FileHave, SwapGroup
from protocols.tasks.files.tree import CHUNK_BYTES, count_chunks

SWAPPED_BYTES_MIN = 4 * CHUNK_BYTES
"""The smallest file that is swapped. A smaller one is sent before its sellers are introduced."""
FILES_MAX = 1_024
RECIPIENTS_MAX = 256
MISSING, COMING, HELD = range(3)
"""A chunk's state in a report. COMING: the buyer has been asked for it."""


@dataclass(slots=True)
class _Sellers:
    chunks_due: dict[bytes, int] = field(default_factory=dict)
    """For each seller, the number of chunks that it has yet to get of one copy."""
    swapping: list[bytes] = field(default_factory=list)


class Recipients:
    """A buyer's record of the sellers to which it has sent calls that name each file."""

    def __init__(self) -> None:
        self._files: dict[FileRef, _Sellers] = {}

    def add(self, file: FileRef, seller: bytes) -> None:
        if file.size >= SWAPPED_BYTES_MIN:
            sellers = self._files.get(file) or _Sellers()
            put_newest(self._files, file, sellers, FILES_MAX)
            if len(sellers.chunks_due) < RECIPIENTS_MAX:
                sellers.chunks_due.setdefault(seller, count_chunks(file.size))

    def _is_recipient(self, file: FileRef, peer: bytes) -> bool:
        return file in self._files and peer in self._files[file].chunks_due

    def count_first_copy_chunk(self, file: FileRef, peer: bytes) -> bool:
        """Count a chunk for a peer. Returns whether it is part of a recipient's first copy."""
        if not (self._is_recipient(file, peer) and self._files[file].chunks_due[peer]):
            return False
        self._files[file].chunks_due[peer] -= 1
        return True

    def introduce(self, file: FileRef, seller: bytes) -> dict[bytes, SwapGroup]:
        """Put a recipient that offers to swap into a group. Returns the `SwapGroup` to send to each
        seller that must be informed."""
        if not self._is_recipient(file, seller):
            return {}
        swapping = self._files[file].swapping
        is_new = seller not in swapping
        if is_new:
            swapping.append(seller)
        start = swapping.index(seller) // GROUP_MAX * GROUP_MAX
        members = swapping[start : start + GROUP_MAX]
        return {
            member: SwapGroup(stripe, (*members[:stripe], *members[stripe + 1 :]))
            for stripe, member in enumerate(members)
            if len(members) > 1 and (is_new or member == seller)
        }


class Swap:
    """A seller's knowledge of its co-sellers' chunks of one file. `have` flags its own chunks."""

    def __init__(self, have: bytearray) -> None:
        self._have = have
        self.group = SwapGroup(0, ())
        self.held: dict[bytes, set[int]] = {}
        """For each co-seller, the missing chunks that it offers."""
        self._reported_ms: dict[int, int] = {}
        """For each missing chunk, when a co-seller first reported it as coming or held."""

    def note_report(self, peer: bytes, report: FileHave, first_missing: int, now_ms: int) -> None:
        states = dict(enumerate(report.further or b"", report.chunks))
        self.held[peer] = set()
        for index in self._list_missing(first_missing):
            state = HELD if index < report.chunks else states.get(index, MISSING)
            if state != MISSING:
                self._reported_ms.setdefault(index, now_ms)
            if state == HELD:
                self.held[peer].add(index)

    def note_received(self, index: int) -> None:
        self._reported_ms.pop(index, None)
        for held in self.held.values():
            held.discard(index)

    def forget_offers(self, peer: bytes) -> None:
        if peer in self.held:
            self.held[peer].clear()

    def choose_for_seller(self, peer: bytes, asked: Iterable[int]) -> int | None:
        return min(self.held[peer].difference(asked), default=None)

    def choose_for_buyer(
        self, first_missing: int, available: int, asked: Container[int], overdue_ms: int
    ) -> int | None:
        """The next of the buyer's `available` chunks to ask it for: one that no co-seller has
        reported, or else one that was reported by `overdue_ms` and has not come."""
        wanted = [
            index
            for index in self._list_missing(first_missing)
            if index < available and index not in asked
        ]
        if unreported := [index for index in wanted if index not in self._reported_ms]:
            return min(unreported, key=self._rank)
        return max(
            (index for index in wanted if self._reported_ms[index] <= overdue_ms), default=None
        )

    def _rank(self, index: int) -> tuple[int, int]:
        """A chunk's sort key: this seller's stripe comes first, from its start. Other stripes are
        taken from the end, which their owners reach last."""
        distance = (index - self.group.stripe) % (len(self.group.others) + 1)
        return distance, -index if distance else index

    def _list_missing(self, first_missing: int) -> list[int]:
        flags = self._have[first_missing : first_missing + AHEAD_CHUNKS_MAX]
        return [index for index, flag in enumerate(flags, first_missing) if not flag]


def encode_states(start: int, held: Container[int], coming: Container[int]) -> bytes:
    """The field `further` of a report whose `chunks` is `start`."""

    def get_state(index: int) -> int:
        if index in held:
            return HELD
        return COMING if index in coming else MISSING

    states = bytes(map(get_state, range(start, start + AHEAD_CHUNKS_MAX)))
    return states.rstrip(bytes([MISSING]))

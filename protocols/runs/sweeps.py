"""The buyer's record of a detached sweep, and the rules by which its inputs move between sellers.

A sweep has one array at each seller. Inputs are known by their index.

Invariants:
- An input is in at most one array. It leaves only when that seller is known never to start it.
- A batch of `unsent` never changes, so a seller has all of it or none.
"""

import hashlib
from collections.abc import Collection, Mapping, Sequence

import msgspec

from econode.formats.commands.queue_messages import MEMBERS_AT_ONCE, WAITING_MAX, Tally

MOVES_MAX = 4
"""The most moves of one input. Sellers with free cores may all lack the memory for it."""


class Array(msgspec.Struct, eq=False):
    """One seller's part. `inputs` are in the order of its queue.

    The seller has yet to confirm that it has the `unsent` inputs, and whether it gives up those
    that are `leaving` for the array `target`. It needs the `manifests` to take over any input.
    """

    seller: bytes
    sale: bytes
    manifests: tuple[bytes, ...]
    inputs: list[int] = []
    unsent: list[list[int]] = []
    leaving: list[int] = []
    target: int = 0
    tally: Tally = Tally()
    has_refused: bool = False
    is_closed: bool = False
    has_ended: bool = False

    @property
    def is_settled(self) -> bool:
        return not (self.unsent or self.leaving)

    @property
    def takes_more(self) -> bool:
        return not (self.has_refused or self.is_closed or self.has_ended)


class SweepRecord(msgspec.Struct, eq=False):
    """`cores` are those of one input. `pinned` inputs cannot move, and `moves` counts by input."""

    job: bytes
    folder: bytes
    count: int
    cores: int
    batch_size: int
    arrays: list[Array]
    pinned: set[int]
    moves: dict[int, int] = {}
    reason: str = ""
    delivered: int | None = None
    """The inputs that have succeeded, once all results are at home."""

    @property
    def has_ended(self) -> bool:
        return all(array.has_ended for array in self.arrays)

    def compute_run_id(self, index: int) -> bytes:
        return hashlib.sha256(self.job + b"%d %d" % (index, self.moves.get(index, 0))).digest()[:16]

    def count_results(self) -> tuple[int, int]:
        """The inputs that have succeeded, and those that have failed."""
        if self.delivered is not None:
            return self.delivered, self.count - self.delivered
        done = unfinished = 0
        for array in self.arrays:
            done += min(array.tally.done, len(array.inputs))
            if not array.has_ended:
                unfinished += max(0, len(array.inputs) - array.tally.done - array.tally.failed)
        return done, self.count - done - unfinished

    def assign(self, array: Array, inputs: list[int]) -> None:
        size = self.batch_size
        array.inputs += inputs
        array.unsent += [inputs[start : start + size] for start in range(0, len(inputs), size)]

    def list_movable(self, array: Array) -> list[int]:
        """The inputs that may move, among those that waited at the array's last tally."""
        if array.has_ended or not array.tally.waiting:
            return []
        waiting = array.inputs[-array.tally.waiting :]
        return [x for x in waiting if x not in self.pinned and self.moves.get(x, 0) < MOVES_MAX]

    def plan_move(
        self, target: Array, free_cores: int, sources: Collection[Array]
    ) -> tuple[Array, list[int]] | None:
        """The inputs to move to a seller with free cores, so that both end at the same time."""
        free_slots = free_cores // self.cores
        if target.tally.waiting or not (free_slots and target.takes_more and target.is_settled):
            return None
        sources = [array for array in sources if array.is_settled and self.list_movable(array)]
        # A seller remembers each withdrawn run, and has room for only so many.
        moves_left = WAITING_MAX - sum(self.moves.values())
        if not sources or moves_left <= 0:
            return None
        slots = free_slots + target.tally.started

        def count_share(array: Array) -> int:
            return array.tally.waiting * slots // (slots + array.tally.started)

        source = max(sources, key=count_share)
        count = min(max(free_slots, count_share(source)), MEMBERS_AT_ONCE, moves_left)
        return source, self.list_movable(source)[-count:]

    def note_withdrawn(self, source: Array, runs: Collection[bytes]) -> None:
        moved = [index for index in source.leaving if self.compute_run_id(index) in runs]
        self.pinned |= set(source.leaving) - set(moved)  # they have started
        source.leaving = []
        self._reassign(source, moved, [self.arrays[source.target], source, *self.arrays])

    def note_refused(self, array: Array) -> None:
        """Give an array's unsent inputs to another seller. Those that none can take have failed."""
        array.has_refused = True
        refused = [index for batch in array.unsent for index in batch]
        array.unsent = []
        self._reassign(array, refused, self.arrays)

    def _reassign(self, source: Array, inputs: list[int], targets: Sequence[Array]) -> None:
        gone = set(inputs)
        source.inputs = [index for index in source.inputs if index not in gone]
        for index in inputs:
            self.moves[index] = self.moves.get(index, 0) + 1
        if target := next((array for array in targets if array.takes_more), None):
            self.assign(target, [index for index in inputs if index not in self.pinned])


def deal(count: int, weights: Mapping[str, int], room: Mapping[str, int]) -> list[str]:
    """The first seller of each input, in proportion to `weights`. They must have `room` for all.

    Sellers take turns, so the last inputs are the last of every queue.
    """
    dealt = dict.fromkeys(weights, 0)
    sellers = []
    for _ in range(count):
        open_sellers = (seller for seller in dealt if dealt[seller] < room[seller])
        chosen = min(open_sellers, key=lambda seller: (dealt[seller] + 1 << 32) // weights[seller])
        dealt[chosen] += 1
        sellers.append(chosen)
    return sellers

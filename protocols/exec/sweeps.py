"""The buyer's record of a sweep: where each input is, and how it has ended. `placing` has the rule.

Inputs are known by their index. Each place has an `Array`: a seller's sale, or a machine on which
the attending command runs inputs itself.

    unplaced -> unsent -> at the place -> ended
        ^---------'---------'   it was refused or withdrawn, or its machine has failed

Invariants:
- An input is unplaced, or in exactly one array. Each move gives its run a new id.
- An input that may have begun leaves its array only if the sweep `may_repeat`.
- A batch of `unsent` never changes, so a seller has all of it or none.

New fields need defaults: release 0.5.0 has stored these records without them.
"""

import hashlib
from collections.abc import Collection, Iterable, Mapping

import msgspec

from econode.exec.formats.messages import Outcome
from econode.exec.formats.queue_messages import StageCounts

HOME = b""
"""Stands for the buyer's own machine, where others have a key."""
ANYWHERE = -1
FORGOTTEN = Outcome(failure="the partner no longer has it")


class InputEnding(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """How an input has ended, in the array with this index."""

    array: int
    exit_code: int | None
    failure: str
    is_machines_failure: bool
    run_ms: int
    memory_bytes: int

    @property
    def is_success(self) -> bool:
        return self.exit_code == 0 and not self.failure


class Array(msgspec.Struct, eq=False):
    """One place's part. `inputs` are in the order of its queue.

    The place has yet to confirm that it has the `unsent` inputs, and whether it gives up those
    that are `leaving` for the array `target`. It needs the `manifests` to take over any input.
    """

    seller: bytes
    sale: bytes
    manifests: tuple[bytes, ...]
    inputs: list[int] = []
    unsent: list[list[int]] = []
    leaving: list[int] = []
    target: int = 0
    tally: StageCounts = StageCounts()
    has_refused: bool = False
    is_closed: bool = False
    has_ended: bool = False
    slots: int = 0
    """In an attended sweep: the inputs that can run there at once."""
    is_direct: bool = False
    """Whether the place has no queue, so that the attending command runs each input itself."""
    undelivered: list[int] = []
    """In an attended sweep: the inputs whose runs have ended, and which the command must fetch."""
    done: int = 0
    failed: int = 0
    """The endings that the buyer has seen there, also of inputs that have moved on."""
    forgotten: int = 0
    """Of the `failed`, those whose runs the seller had dropped. Its tally knows how they ended."""
    is_suspect: bool = False
    """Whether its machine has had a fault, and no input has ended by itself there since."""
    is_abandoned: bool = False
    """Whether all its inputs have left while it was unreachable. Its sale is then cancelled."""
    disowned: list[bytes] = []
    """The runs of inputs that left while it was unreachable. They are withdrawn on its return."""
    remark: str = ""
    """Why inputs last had to leave it, for the user."""

    @property
    def is_settled(self) -> bool:
        return not (self.unsent or self.leaving)

    @property
    def takes_more(self) -> bool:
        return not (self.has_refused or self.is_closed or self.has_ended or self.is_abandoned)

    @property
    def successes(self) -> int:
        return max(self.done, self.tally.done)

    @property
    def failures(self) -> int:
        return max(self.failed, self.tally.failed)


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
    may_repeat: bool = False
    """Whether an input that its machine has failed may begin again on another."""
    unplaced: list[int] = []
    failed_at: dict[int, list[bytes]] = {}
    """By input: the machines that have failed it."""
    endings: dict[int, InputEnding] = {}
    withdrawals: int = 0
    awaits_inputs: bool = False
    """Whether the jobs before it may still bring other inputs. Its arrays then stay open."""

    is_attended: bool = False
    """An attended sweep deals its inputs as places get room, and drops those that have ended from
    its arrays. So its record stays small, however many inputs it has."""
    is_expecting: bool = False
    """Whether the attending command is still opening a place."""
    home_only: int = 0
    """So many of the first inputs can only run on the buyer's own machine."""
    next_home_only: int = 0
    next_input: int = 0
    """The first inputs of each kind that an attended sweep has never dealt."""

    @property
    def has_ended(self) -> bool:
        return all(array.has_ended for array in self.arrays)

    def compute_run_id(self, index: int) -> bytes:
        return hashlib.sha256(self.job + b"%d %d" % (index, self.moves.get(index, 0))).digest()[:16]

    def list_unfinished(self, array: Array) -> list[int]:
        return [index for index in array.inputs if index not in self.endings]

    def list_at_seller(self, array: Array) -> list[int]:
        """The unfinished inputs that a seller has confirmed, and is not being asked to give up."""
        others = {*array.leaving, *array.undelivered}.union(*array.unsent)
        return [index for index in self.list_unfinished(array) if index not in others]

    def may_run(self, index: int, array: Array) -> bool:
        """Whether an input could go to this array from elsewhere."""
        if index < self.home_only and array.seller != HOME:
            return False
        return index not in self.pinned and array.seller not in self.failed_at.get(index, ())

    def count_results(self) -> tuple[int, int]:
        """The inputs of a detached sweep that have succeeded, and those that have failed."""
        if self.delivered is not None:
            return self.delivered, self.count - self.delivered
        done = 0
        unfinished = 0 if self.has_ended else len(self.unplaced)
        for array in self.arrays:
            unknown = len(self.list_unfinished(array))
            # Only the tally tells of the last inputs, if the seller has left before it was asked.
            unseen = array.forgotten + (unknown if array.has_ended else 0)
            done += array.done + min(array.successes - array.done, unseen)
            unfinished += 0 if array.has_ended else unknown
        return done, self.count - done - unfinished

    # --- what the buyer decides -------------------------------------------------------------------

    def assign(self, array: Array, inputs: list[int]) -> None:
        size = self.batch_size
        array.inputs += inputs
        array.unsent += [inputs[start : start + size] for start in range(0, len(inputs), size)]

    def replace_inputs(self, count: int, pinned: Mapping[int, Array]) -> None:
        """Give up all inputs for `count` new ones. None may have begun, be unsent or be leaving."""
        for array in self.arrays:
            array.disowned += map(self.compute_run_id, array.inputs)
            array.inputs = []
            array.is_closed = False
        self.moves |= {index: self.moves.get(index, 0) + 1 for index in range(self.count)}
        self.count = count
        self.pinned = set(pinned)
        self.unplaced = [index for index in range(count) if index not in pinned]
        self.endings, self.failed_at = {}, {}
        for array in self.arrays:
            self.assign(array, [index for index in sorted(pinned) if pinned[index] is array])

    def freeze(self) -> SweepRecord:
        """A copy that moves and sends nothing. It may be stale when a backup brings it back.

        It lacks the endings until all sales have ended, so that it seldom changes.
        """
        if self.has_ended and not any(array.unsent for array in self.arrays):
            return self
        arrays = [
            Array(x.seller, x.sale, (), list(x.inputs), has_refused=True) for x in self.arrays
        ]
        return SweepRecord(
            self.job, self.folder, self.count, self.cores, 1, arrays, set(), dict(self.moves)
        )

    def take_back(self, source: Array, inputs: list[int]) -> None:
        """Make inputs unplaced. The caller has made sure that they may leave."""
        _remove(source, inputs)
        for index in inputs:
            self.moves[index] = self.moves.get(index, 0) + 1
        self.unplaced += inputs

    # --- what the places answer -------------------------------------------------------------------

    def note_sent(self, array: Array, batch: list[int]) -> None:
        array.unsent.remove(batch)
        array.tally = msgspec.structs.replace(array.tally, waiting=array.tally.waiting + len(batch))

    def note_refused(self, array: Array) -> None:
        """The seller has none of the unsent inputs, and never will."""
        array.has_refused = True
        self.take_back(array, [index for batch in array.unsent for index in batch])

    def note_withdrawn(self, source: Array, runs: Collection[bytes]) -> int:
        """Returns how many inputs have left. The others of `leaving` had their turn first."""
        moved = [index for index in source.leaving if self.compute_run_id(index) in runs]
        source.leaving = []
        waiting = max(0, source.tally.waiting - len(moved))
        source.tally = msgspec.structs.replace(source.tally, waiting=waiting)
        self.withdrawals += len(moved)
        self.take_back(source, moved)
        if moved and source.target != ANYWHERE and self.arrays[source.target].takes_more:
            del self.unplaced[-len(moved) :]
            self.assign(self.arrays[source.target], moved)
        return len(moved)

    def note_outcomes(self, array: Array, outcomes: Mapping[int, Outcome]) -> None:
        """End each input, or make it unplaced if its machine has failed and it may go elsewhere."""
        number = self.arrays.index(array)
        returned = []
        for index, outcome in outcomes.items():
            ending = InputEnding(
                number,
                outcome.exit_code,
                outcome.failure,
                outcome.is_machines_failure,
                outcome.run_ms,
                outcome.memory_bytes,
            )
            array.done += ending.is_success
            array.failed += not ending.is_success
            if outcome.exit_code is not None:
                array.is_suspect = False
            elif ending.is_machines_failure and not outcome.has_begun:
                array.is_suspect = True
            if self._may_go_on(index, array, outcome):
                self.failed_at.setdefault(index, []).append(array.seller)
                array.remark = outcome.failure
                returned.append(index)
            else:
                self.endings[index] = ending
                array.forgotten += outcome is FORGOTTEN
        self.take_back(array, returned)
        if self.is_attended:
            ended = outcomes.keys() - set(returned)
            _remove(array, ended)
            for index in ended:
                self.moves.pop(index, None)
                self.failed_at.pop(index, None)

    def _may_go_on(self, index: int, array: Array, outcome: Outcome) -> bool:
        if not outcome.is_machines_failure or (outcome.has_begun and not self.may_repeat):
            return False
        others = (other for other in self.arrays if other.seller != array.seller)
        return self.is_expecting or any(x.takes_more and self.may_run(index, x) for x in others)


def _remove(array: Array, inputs: Iterable[int]) -> None:
    """Batches lose inputs only as a whole, since those of an attended sweep have one input each."""
    if gone := set(inputs):
        array.inputs = [index for index in array.inputs if index not in gone]
        array.undelivered = [index for index in array.undelivered if index not in gone]
        array.leaving = [index for index in array.leaving if index not in gone]
        array.unsent = [batch for batch in array.unsent if gone.isdisjoint(batch)]

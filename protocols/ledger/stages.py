"""Stages: steps of tasks and auctions that wait until a deadline for certain parties to answer.

A stage is complete when all awaited accounts have answered. After its deadline it is overdue, and
members list the operations that they hold for it (inventories; see `lifecycle.py`). Stages fall due
in the order of their deadlines, then of their tasks' and auctions' opening.
"""

import heapq
from collections.abc import Iterable, Iterator

from protocols.ledger.auction_model import Auction
from protocols.ledger.task_model import COMMIT_STAGES, Task

Staged = Task | Auction

_STALE_DEADLINES_MAX = 256
"""The heap of deadlines is rebuilt once it has more than two entries per task and auction plus this
many, since the excess entries are outdated."""


class Stages:
    """Indexes of all stages: whom they await, and which are overdue, due or perhaps complete."""

    def __init__(self) -> None:
        self.tasks: dict[bytes, Task] = {}
        self.auctions: dict[bytes, Auction] = {}
        self._awaiting_by_party: dict[bytes, dict[int, Staged]] = {}
        self._overdue: dict[int, Staged] = {}
        self._deadline_heap: list[tuple[int, int, bytes]] = []
        self._touched: dict[int, Staged] = {}
        self._touched_numbers: list[int] = []
        self._runs: dict[tuple[bytes, bytes], set[int]] = {}
        """By party and capability, the numbers of the tasks that wait for a run."""
        self.changed: set[bytes] = set()
        """Accounts whose capacity, bond or offer may differ from the index of sellers."""

    def find_staged(self, id_: bytes) -> Staged | None:
        return self.tasks.get(id_) or self.auctions.get(id_)

    def await_parties(self, staged: Staged, parties: Iterable[bytes]) -> None:
        staged.waiting = dict.fromkeys(sorted(parties))
        self._index_awaited(staged)

    def forget_parties(self, staged: Staged) -> None:
        """The stage is over: wait for nobody."""
        for party in staged.waiting:
            self._unindex_awaited(party, staged)
        staged.waiting = {}
        self.clear_overdue(staged)

    def hear(self, staged: Staged, party: bytes) -> None:
        """Stop waiting for `party`: it has answered, or its answer no longer counts."""
        if party in staged.waiting:
            del staged.waiting[party]
            self._unindex_awaited(party, staged)
            self.touch(staged)

    def mark_overdue(self, staged: Staged) -> None:
        """The stage's deadline has passed: members are asked for inventories."""
        staged.overdue = True
        self._overdue[staged.number] = staged

    def clear_overdue(self, staged: Staged) -> None:
        staged.inventories = {}
        staged.overdue = False
        self._overdue.pop(staged.number, None)

    def touch(self, staged: Staged) -> None:
        """Mark a task or auction to be checked for completion before the next operation."""
        if staged.number not in self._touched:
            heapq.heappush(self._touched_numbers, staged.number)
        self._touched[staged.number] = staged

    def take_touched(self) -> Staged | None:
        """Pop the earliest opened of the touched tasks and auctions, or None."""
        while self._touched:
            staged = self._touched.pop(heapq.heappop(self._touched_numbers))
            if self.find_staged(staged.id) is staged:
                return staged
        return None

    def schedule(self, staged: Staged, due_ms: int) -> None:
        staged.due_ms = due_ms
        if (
            len(self._deadline_heap)
            > 2 * (len(self.tasks) + len(self.auctions)) + _STALE_DEADLINES_MAX
        ):
            self._deadline_heap = [
                (other.due_ms, other.number, other.id) for other in self._list_staged()
            ]
            heapq.heapify(self._deadline_heap)
        heapq.heappush(self._deadline_heap, (due_ms, staged.number, staged.id))

    def next_staged_ms(self) -> int | None:
        """When the next task or auction falls due; None when none is under way."""
        while self._deadline_heap:
            due_ms, _, id_ = self._deadline_heap[0]
            staged = self.find_staged(id_)
            if staged is not None and staged.due_ms == due_ms:
                return due_ms
            heapq.heappop(self._deadline_heap)
        return None

    def pop_due(self, time_ms: int) -> Staged | None:
        """Pop the next task or auction due by `time_ms`, or None. The caller must reschedule it."""
        due_ms = self.next_staged_ms()
        if due_ms is None or due_ms > time_ms:
            return None
        _, _, id_ = heapq.heappop(self._deadline_heap)
        return self.find_staged(id_)

    def list_todo(self, party: bytes) -> list[Staged]:
        """The tasks and auctions that wait for `party`, in the order they were opened."""
        return [staged for _, staged in sorted(self._awaiting_by_party.get(party, {}).items())]

    def count_runs(self, party: bytes, capability: bytes) -> int:
        """How many runs of the capability wait for `party`, checks included."""
        return len(self._runs.get((party, capability), ()))

    def list_overdue(self) -> list[Staged]:
        return [staged for _, staged in sorted(self._overdue.items())]

    def restore_stages(self) -> None:
        """Rebuild the indexes from the tasks and auctions."""
        for staged in self._list_staged():
            self.schedule(staged, staged.due_ms)
            self._index_awaited(staged)
            if staged.overdue:
                self._overdue[staged.number] = staged

    def _list_staged(self) -> Iterator[Staged]:
        yield from self.tasks.values()
        yield from self.auctions.values()

    def _index_awaited(self, staged: Staged) -> None:
        for party in staged.waiting:
            self._awaiting_by_party.setdefault(party, {})[staged.number] = staged
            if isinstance(staged, Task) and staged.stage in COMMIT_STAGES:
                self._runs.setdefault((party, staged.capability), set()).add(staged.number)
                self.changed.add(party)

    def _unindex_awaited(self, party: bytes, staged: Staged) -> None:
        awaiting = self._awaiting_by_party[party]
        del awaiting[staged.number]
        if not awaiting:
            del self._awaiting_by_party[party]
        if isinstance(staged, Task) and staged.stage in COMMIT_STAGES:
            runs = self._runs[party, staged.capability]
            runs.remove(staged.number)
            self.changed.add(party)
            if not runs:
                del self._runs[party, staged.capability]

"""Counts, by day and by peer, the work that this node has sold and bought.

The counts have a file of their own, because the ledger cannot supply them: it records direct calls
between nodes only as totals that sellers claim later, and it prunes old tasks. They are for the
owner to read: no payment depends on them.
"""

from datetime import date, datetime, timedelta
from typing import Annotated, Literal

import msgspec
import trio

from crdt.facts import Settled, TaskEnded
from crdt.facts.tasks import Metered
from identity.keys import compute_peer_id
from node.calls.roles import BillListener
from node.feature import HistoryCut
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.machine.json_files import read_json, write_json
from node.monitoring.partners.schemas import Use
from node.place import NodeContext, Place
from node.problem import Problem
from protocols.calls.rates import MICRO
from protocols.step import BatchToStore, Certified, Transferred

FILE = "usage.json"
ROWS_MAX = 10_000
FILE_BYTES_MAX = 1 << 22
DAYS_KEPT = 90
_SAVE_SECONDS = 60.0
_LOSS = "the counts of earlier days are lost"
Role = Literal["seller", "buyer"]


class _File(msgspec.Struct, frozen=True):
    """The content of usage.json. For each committee, `counted` holds the last log position whose
    tasks are included in `uses`.
    """

    uses: Annotated[list[Use], msgspec.Meta(max_length=ROWS_MAX)]
    counted: dict[str, int]


class UsageBook(BillListener):
    """Counts the work that this node has sold and bought, and saves the counts every minute. A
    crash loses the direct calls since the last save.
    """

    def __init__(self, node: NodeContext) -> None:
        self._me = node.key.public
        self._path = node.home.path / FILE
        self._uses: dict[tuple[str, str, Role], Use] = {}
        self._counted: dict[str, int] = {}
        self._is_changed = False
        self._warning = ""
        self._saving = trio.Lock()
        node.services.early_loads.append(self._read_file)

    def note(
        self, buyer: bytes, seller: bytes, time_ms: int, seconds: float, credits: float
    ) -> None:
        """Count one paid request, if this node is its buyer or its seller."""
        if (buyer == self._me) == (seller == self._me) or not credits:
            return
        role: Role = "buyer" if buyer == self._me else "seller"
        day = datetime.fromtimestamp(time_ms / 1_000).date().isoformat()
        key = day, compute_peer_id(seller if role == "buyer" else buyer), role
        use = self._uses.get(key) or Use(*key, 0, 0.0, 0.0)
        self._uses[key] = Use(*key, use.requests + 1, use.seconds + seconds, use.credits + credits)
        self._is_changed = True

    def advance(self, committee: str, position: int) -> bool:
        """Mark a position of a committee's log as counted. Returns False if it was counted before,
        as happens when the log is replayed.
        """
        is_new = position > self._counted.get(committee, -1)
        if is_new:
            self._counted[committee] = position
        return is_new

    async def rewind(self, cut: HistoryCut) -> None:
        """Count the other history's tasks from the cut on. Lost tasks did run, and stay counted."""
        committee = cut.place.id.hex()
        if self._counted.get(committee, -1) >= cut.position:
            self._counted[committee] = cut.position - 1
            self._is_changed = True
            await self.leave()

    def note_bill(self, buyer: bytes, seller: bytes, run_ms: int, price: int) -> None:
        self.note(buyer, seller, read_clock_ms(), run_ms / 1_000, price / MICRO)

    def list_uses(self) -> list[Use]:
        """Drop old counts, and return the others, the latest day first."""
        oldest = (date.today() - timedelta(days=DAYS_KEPT)).isoformat()
        keys = sorted((key for key in self._uses if key[0] > oldest), reverse=True)
        self._uses = {key: self._uses[key] for key in keys[:ROWS_MAX]}
        return list(self._uses.values())

    async def _read_file(self) -> None:
        try:
            stored = read_json(self._path, _File, FILE_BYTES_MAX, _LOSS) or _File([], {})
        except Problem as problem:
            self._warning = f"{problem.detail}; it will be written again, but {_LOSS}"
        else:
            self._uses = {(use.day, use.peer_id, use.role): use for use in stored.uses}
            self._counted = stored.counted

    async def run(self) -> None:
        while True:
            await await_beat(_SAVE_SECONDS)
            await self.leave()

    async def leave(self) -> None:
        async with self._saving:
            if self._is_changed:
                self._is_changed = False
                content = _File(self.list_uses(), dict(self._counted))
                try:
                    await trio.to_thread.run_sync(write_json, self._path, content)
                    self._warning = ""
                except Problem as problem:
                    self._is_changed = True
                    self._warning = f"{problem.detail}; {problem.remedy}"

    def list_warnings(self) -> list[str]:
        return [self._warning] if self._warning else []


class TaskCounter:
    """Counts the settled tasks of one committee."""

    def __init__(self, place: Place) -> None:
        self._book = place.node.services[UsageBook]
        self._committee = place.id.hex()

    def on_executed(self, executed: BatchToStore) -> None:
        # TaskEnded pays checkers
        book = self._book
        payments = executed.find(Settled, TaskEnded)
        if not payments or not book.advance(self._committee, executed.position):
            return
        seconds = {
            (metered.task, metered.party): metered.run_us / 1e6
            for metered in executed.find(Metered)
        }
        for fact in payments:
            for move in fact.moves:
                if (move.source_bucket, move.target_bucket) == ("escrow", "free"):
                    run_s = seconds.pop((fact.task, move.target), 0.0)
                    book.note(move.source, move.target, executed.time_ms, run_s, move.amount)

    def on_certified(self, certified: Certified) -> None:
        """Do nothing: a new certificate moves no credits, so there is nothing to count."""

    def on_transferred(self, transferred: Transferred) -> None:
        """Do nothing. This node has caught up by copying a peer's state, so it never sees the tasks
        in the batches that it skipped, and cannot count them.
        """

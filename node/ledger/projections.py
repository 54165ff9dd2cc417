"""Projections: the tables of tasks, auctions and balances, derived from the log's facts (events).

Everything here is a pure function of facts. So the ledger writes projections in the same
transaction as their facts, and `ledger verify` computes them again and compares.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping

from crdt import auctions, tasks
from crdt.accounts import list_accounts as list_accounts
from crdt.auctions import AuctionRow
from crdt.facts import Fact
from crdt.tasks import TaskRow

Balance = tuple[bytes, str]
"""Account and bucket."""


def compute_deltas(facts: Iterable[Fact]) -> dict[Balance, int]:
    """The net change of each balance by the credit movements in `facts`.

    As in `StakeView`, the bucket "minted" grows when credits leave it: it counts all credits
    created.
    """
    deltas: defaultdict[Balance, int] = defaultdict(int)
    for fact in facts:
        for move in fact.moves:
            sign = 1 if move.source_bucket == "minted" else -1
            deltas[(move.source, move.source_bucket)] += sign * move.amount
            deltas[(move.target, move.target_bucket)] += move.amount
    return dict(deltas)


class Projection[Row: (TaskRow, AuctionRow)]:
    """The open tasks or auctions of a committee, and the rows changed since `take_changed`.

    `get_id` names what a fact is about, `fold` gives the row after a fact. Rows in one of the
    states `ended` never change again and are dropped, so memory is bounded by what a committee
    allows to be under way (`Parameters.tasks_open_max`, `auctions_open_max`).
    """

    def __init__(
        self,
        rows: Mapping[bytes, Row],
        get_id: Callable[[Fact], bytes | None],
        fold: Callable[[Row | None, Fact, int], Row | None],
        ended: Collection[str],
    ) -> None:
        self._open: dict[bytes, Row] = dict(rows)
        self._changed: dict[bytes, Row] = {}
        self._get_id = get_id
        self._ended = ended
        self._fold: Callable[[Row | None, Fact, int], Row | None] = fold

    def apply(self, fact: Fact, time_ms: int) -> None:
        id_ = self._get_id(fact)
        if id_ is None:
            return
        before = self._open.get(id_) or self._changed.get(id_)
        row = self._fold(before, fact, time_ms)
        if row is None or row is before:
            return
        self._changed[id_] = row
        if row.state in self._ended:
            self._open.pop(id_, None)
        else:
            self._open[id_] = row

    def take_changed(self) -> list[Row]:
        changed = list(self._changed.values())
        self._changed.clear()
        return changed


def project_tasks(rows: Iterable[TaskRow] = ()) -> Projection[TaskRow]:
    """The projection of tasks that begins with these `rows` of open ones."""
    rows_by_id = {row.task: row for row in rows}
    return Projection(rows_by_id, tasks.get_task, tasks.fold_task, tasks.ENDED_STATES)


def project_auctions(rows: Iterable[AuctionRow] = ()) -> Projection[AuctionRow]:
    """The projection of general auctions that begins with these `rows` of open ones."""
    rows_by_id = {row.auction: row for row in rows}
    return Projection(
        rows_by_id, auctions.get_auction, auctions.fold_auction, auctions.ENDED_STATES
    )

"""The part of the ledger state that a light node knows, built from members' updates (briefs).

It fills an ordinary `Books`, so sellers, buyers and the API read it as they read the whole state.
It has the node's own account and tasks, and the members and sellers from the last market query.
"""

from collections.abc import Iterable

from crdt.facts import COMMON, Bucket, Score
from protocols.ledger.books import Books
from protocols.ledger.briefs.content import OWN_BUCKETS, TOTAL_BUCKETS, Brief, BriefedAccount
from protocols.ledger.seller_model import SellerAccount
from protocols.ledger.statefile import load_task, restore_indexes
from protocols.ledger.tabs.store import HeldTabs
from protocols.ledger.task_model import Task
from protocols.ledger.unbondings import Unbondings


class Excerpt:
    """Accumulates the briefs that enough members have confirmed."""

    def __init__(self) -> None:
        self.brief: Brief | None = None
        self.tasks: dict[bytes, Task] = {}
        self.market: tuple[BriefedAccount, ...] = ()

    def apply(self, brief: Brief) -> None:
        """Apply one brief. Raises InvalidBytes, and then changes nothing."""
        changed = {id_: load_task(data) for id_, data in brief.tasks}
        is_snapshot = brief.entry is None
        removed = tuple(self.tasks) if is_snapshot else brief.gone
        for id_ in removed:
            self.tasks.pop(id_, None)
        self.tasks |= changed
        self.brief = brief

    def fill(self, books: Books) -> None:
        """Copy the excerpt into an empty `Books`. At least one brief must have been applied."""
        brief = self.brief
        assert brief is not None
        own = brief.account
        rows = {row.key: row for row in (*self.market, own)}
        books.position = brief.position
        books.time_ms = brief.time_ms
        totals = [(COMMON, *pair) for pair in zip(TOTAL_BUCKETS, brief.totals, strict=True)]
        books.stake.restore([*totals, *_list_balances(rows.values())], rows)
        books.reputation.restore(
            [Score(key, 0, 0, row.score_ppm) for key, row in rows.items()], b""
        )
        books.nonces[own.key] = own.nonce
        books.unbondings = Unbondings(own.unbondings)
        books.strikes = {(strike.account, strike.capability): strike for strike in own.strikes}
        books.closed = {own.key: own.successor} if own.successor else {}
        later = brief.later
        books.tabs = HeldTabs(later.tabs)
        books.set_rates(later.rates)
        books.delegates = {own.key: later.delegate} if later.delegate else {}
        books.allowances = {
            (allowance.payer, allowance.terms.to): allowance for allowance in later.allowances
        }
        for key, row in rows.items():
            if (offer := row.agent) is not None:
                slots = dict(offer.slots)
                agent = SellerAccount(
                    offer.capabilities, offer.paused, offer.banned, slots=slots, quotes=offer.quotes
                )
                agent.resources = offer.resources
                agent.buyers = offer.buyers
                books.agents[key] = agent
        for task in sorted(self.tasks.values(), key=lambda task: task.number):
            books.tasks[task.id] = task
            if task.executor is not None:
                books.agents.setdefault(task.executor, SellerAccount())
        restore_indexes(books, ())


def _list_balances(rows: Iterable[BriefedAccount]) -> list[tuple[bytes, Bucket, int]]:
    pairs = ((row.key, zip(OWN_BUCKETS, row.balances, strict=True)) for row in rows)
    return [
        (key, bucket, amount) for key, balances in pairs for bucket, amount in balances if amount
    ]

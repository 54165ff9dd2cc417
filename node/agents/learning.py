"""Adjusts a seller's prices from the auctions in the log, and counts what each offer earns.

A capability is a type of task. Each one that is priced by run time has a `Learner`, which chooses
its price per second. This module feeds the learner with the outcomes of auctions and with this
node's run times.
"""

from dataclasses import dataclass

from crdt.facts import (
    AgreementCancelled,
    AnswersCounted,
    Awarded,
    KeyWithheld,
    Settled,
    SpotChecked,
    TaskEnded,
    VerifiersDrawn,
    WorkCommitted,
)
from node.agents.capabilities import SoldCapabilities
from node.pbft.listeners import Woken
from node.place import Place
from protocols.bounded import put_newest
from protocols.ledger.task_model import Task
from protocols.step import BatchToStore

REVISION_INTERVAL_MS = 10_000
LIGHT_NODE_RAISE_INTERVAL_MS = 3_600_000
"""The time between two price raises of a light node, which holds no ledger and so cannot see
whether tasks are waiting.
"""
TASKS_MAX = 16_384
CAPABILITIES_MAX = 256
_PAYMENT_FACTS = (Settled, SpotChecked, TaskEnded, AgreementCancelled, AnswersCounted, KeyWithheld)


@dataclass(slots=True)
class Earned:
    """This node's bids, wins, checks, run time and earnings for one capability.

    `last` describes its latest bid and the outcome.
    """

    name: str
    bids: int = 0
    won: int = 0
    checks: int = 0
    run_us: int = 0
    credits: int = 0
    last: str = ""


class PriceLearning(Woken):
    """Follows one committee's log to revise this node's prices and count its earnings.

    `earned` holds the totals of each capability since the node started.
    """

    def __init__(self, place: Place, offers: SoldCapabilities) -> None:
        super().__init__()
        self._place = place
        self._offers = offers
        self._me = place.node.key.public
        self.earned: dict[bytes, Earned] = {}
        self._totals_by_task: dict[bytes, Earned] = {}
        """For each open task that this node runs or checks, the totals that its payment goes to."""
        self._revised_ms = 0

    def on_executed(self, executed: BatchToStore) -> None:
        if not (self._offers.costs or self._totals_by_task):
            return
        tasks = self._place.chain.state.books.tasks
        for fact in executed.find(Awarded, VerifiersDrawn, WorkCommitted):
            task = tasks.get(fact.task)
            if task and (name := self._offers.get_name(task.capability)):
                earned = self.earned.get(task.capability) or Earned(name)
                put_newest(self.earned, task.capability, earned, CAPABILITIES_MAX)
                self._record_fact(fact, task, earned)
        payments = executed.find(*_PAYMENT_FACTS) if self._totals_by_task else ()
        for paid in payments:
            if totals := self._totals_by_task.get(paid.task):
                payouts = (
                    move
                    for move in paid.moves
                    if move.target == self._me and move.source_bucket == "escrow"
                )
                totals.credits += sum(move.amount for move in payouts)
            if isinstance(paid, TaskEnded):
                self._totals_by_task.pop(paid.task, None)
        self._revise_prices(executed.time_ms)

    def _record_fact(self, fact: object, task: Task, earned: Earned) -> None:
        me = self._me
        learner = self._offers.learners.get(task.capability)
        if me == task.executor or me in task.verifiers:
            put_newest(self._totals_by_task, task.id, earned, TASKS_MAX)
        match fact:
            case Awarded():
                if learner:
                    learner.note_award(task.terms, fact)
                for own_bid in (bid for bid in fact.bids if bid.bidder == me):
                    earned.bids += 1
                    if fact.winner == me:
                        earned.won += 1
                    seconds = task.items * (task.terms.run_us or 0) / 1e6 if learner else 0
                    basis = f"for {seconds:.3g} stated seconds" if seconds else "as its flat price"
                    outcome = f"won at {fact.price}" if fact.winner == me else f"lost to {fact.bid}"
                    earned.last = f"it last bid {own_bid.price} {basis}, and {outcome}"
            case VerifiersDrawn():
                if me in fact.verifiers:
                    earned.checks += 1
            case WorkCommitted() if fact.party == me:
                earned.run_us += fact.run_us or 0
                if learner and not task.is_metered:  # metered tasks are paid by actual run time
                    learner.note_run(task.terms, fact.run_us or 0)

    def _revise_prices(self, now_ms: int) -> None:
        if now_ms < self._revised_ms + REVISION_INTERVAL_MS:
            return
        self._revised_ms = now_ms
        place = self._place
        oldest_task_ms = dict[bytes, int]()
        places = place.node.places.values() if self._offers.learners else ()
        for other_place in places:
            for task in other_place.chain.state.books.tasks.values():
                oldest_task_ms[task.capability] = min(
                    task.opened_ms, oldest_task_ms.get(task.capability, now_ms)
                )
        fee = place.chain.state.parameters.operation_fee
        for id_, learner in self._offers.learners.items():
            oldest_ms = (
                now_ms - LIGHT_NODE_RAISE_INTERVAL_MS
                if place.light
                else oldest_task_ms.get(id_, now_ms)
            )
            if learner.revise(fee, now_ms, oldest_ms):
                self._offers.post_price(id_, learner.posted)

"""Computes what the parties of a simulated market (a world) have gained or lost.

A party's gain is the change in its credits, minus the cost of the work that it did, plus the value
of the results and goods that it received.
"""

from collections.abc import Iterable

from crdt.facts import (
    AnswersCounted,
    Awarded,
    Outvoted,
    PoolSplit,
    Rejected,
    TaskEnded,
    TaskOpened,
    VerifiersDrawn,
)
from crdt.subjects import RoundFact, TaskFact
from devnet.sim.market.parties.party import MarketParty
from devnet.sim.market.parties.plan import BOND, FREE
from devnet.sim.market.report import SellerProfit
from devnet.sim.market.world import MarketWorld


def compute_gain(world: MarketWorld, names: Iterable[str]) -> int:
    """The total gain of these accounts, compared with not taking part.

    Burned bonds count as lost, and runs count at their real cost. A right result adds its value to
    its buyer's gain, once for each input.
    """
    return sum(_compute_one(world, world.parties[name]) for name in set(names))


def _compute_one(world: MarketWorld, party: MarketParty) -> int:
    fold = world.referee.fold
    began = FREE + (BOND if party.name in world.plan.members else 0)
    value = sum(
        errand.value for blob, errand in party.opened.items() if blob in world.referee.accepted
    )
    value += world.referee.sales.gains.get(party.key, 0)
    value += world.referee.terms.gains.get(party.key, 0)
    return fold.compute_wealth(party.key) - began - party.work_spent + value


def compute_verifying(world: MarketWorld, names: Iterable[str]) -> int:
    """These accounts' profit from checking other sellers' results: their fees, minus the cost of
    those runs.
    """
    parties = {world.parties[name].key: world.parties[name] for name in names}
    inputs: dict[bytes, bytes] = {}
    drawn: set[tuple[bytes, bytes]] = set()
    executed: set[tuple[bytes, bytes]] = set()
    earned = 0
    for fact in world.log:
        match fact:
            case TaskOpened():
                inputs[fact.task] = fact.input
            case VerifiersDrawn():
                drawn |= {(fact.task, key) for key in fact.verifiers if key in parties}
            case Awarded():
                executed.add((fact.task, fact.winner))
            case TaskEnded():
                earned += sum(m.amount for m in fact.moves if (fact.task, m.target) in drawn)
    return earned - sum(
        party.trader.compute_cost(inputs[task])
        for task, key in drawn - executed
        if (party := parties[key]).trader is not None and task in party.worked
    )


def compute_earnings(world: MarketWorld, name: str) -> SellerProfit:
    """A seller's profit from running tasks, and separately from checking or judging results.

    Each is its payments, minus the cost of its runs, its fines and its burned deposits. Tasks that
    are decided by vote are left out.
    """
    party = world.parties[name]
    checks: set[tuple[bytes, int]] = set()
    rounds: dict[bytes, int] = {}
    earned = {True: -party.checks_spent, False: -party.runs_spent}
    for fact in world.log:
        if isinstance(fact, RoundFact):
            rounds[fact.task] = fact.round
        if isinstance(fact, VerifiersDrawn) and party.key in fact.verifiers:
            checks.add((fact.task, fact.round))
        if not isinstance(fact, TaskFact | PoolSplit) or isinstance(fact, AnswersCounted):
            continue
        is_check = isinstance(fact, TaskFact) and (fact.task, rounds.get(fact.task)) in checks
        for move in fact.moves:
            if move.source_bucket == "escrow" and move.target == party.key != move.source:
                earned[is_check] += move.amount
            elif move.source == party.key and move.target_bucket == "burned":
                earned[is_check] -= move.amount
    assert party.trader is not None
    return SellerProfit(
        executing=earned[False],
        executing_cost=party.runs_spent,
        checking=earned[True],
        checking_cost=party.checks_spent,
        fined=sum(f.fine for f in world.log if isinstance(f, Outvoted) and f.party == party.key),
        drifts=party.trader.drift_one_in > 0,
    )


def count_fees(world: MarketWorld, name: str) -> int:
    """The fees that the account paid for its operations, minus its shares of the collected fees."""
    key = world.parties[name].key
    paid = 0
    for fact in world.log:
        buckets = ("treasury", "burned") if isinstance(fact, Rejected) else ("treasury",)
        for move in fact.moves:
            if move.source == key and move.target_bucket in buckets:
                paid += move.amount
            elif move.target == key and move.source_bucket == "treasury":
                paid -= move.amount
    return paid

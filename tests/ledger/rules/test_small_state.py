"""The state stays small, and every fact that the rules write can be read."""

import hashlib
import random
from typing import get_args

import pytest
from msgspec import inspect

from crdt import facts, log
from crdt.document import LedgerDocument
from crdt.facts import FACT_BYTES_MAX, AnyFact, decode_fact, encode_fact
from crdt.facts.auctions import BIDDERS_MAX, BUNDLES_MAX, UNITS_MAX, AuctionTerms, Lot
from crdt.facts.votes import OPTION_CHARACTERS_MAX, QUESTIONS_MAX, SEATS_MAX
from crdt.reputation import SNAPSHOT_SCORES_MAX, InvalidSnapshot, ReputationView
from identity import cbor
from identity.errors import InvalidBytes
from protocols.genesis import MEMBERS_MAX, Parameters
from protocols.ledger.auctions.terms import BUNDLES_TOTAL_MAX, count_bidders_max
from protocols.ledger.operations.operation import (
    CAPABILITIES_MAX,
    ITEMS_MAX,
    OPERATION_BYTES_MAX,
    Offer,
)
from protocols.ledger.operations.payments import PAYMENTS_MAX
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.room import BIDDERS_DRAWN
from tests.ledger.rules.test_drawn import Market, count_lines, mix
from tests.ledger.rules.town import Town
from tests.ledger.rules.world import check_receipt


def rate(market, agents, times=1):
    """Settlements that move no credits, as facts of the next batch."""
    for number in range(times):
        for agent in agents:
            task = hashlib.sha256(agent + bytes([number])).digest()
            about = {"task": task, "round": 1, "price": 1, "allowance": 10**18}
            settled = facts.Settled(executor=agent, grade="excellent", rater=market.buyer, **about)
            market.state.books.emit(settled)
    market.run([], wait_ms=60_000)


# --- the state ----------------------------------------------------------------------------------


def test_counted_ratings_leave_the_state():
    market = Market(*mix(50))
    rate(market, market.workers)
    size = len(market.state.dump())
    rate(market, market.workers, times=32)
    assert market.state.reputation.number == 2
    assert len(market.state.dump()) < size + 20
    assert market.load().reputation.scores() == market.state.reputation.scores()


def test_a_checkpoint_takes_few_steps_and_bytes_for_each_agent():
    market = Market(*mix(1_000))
    rate(market, market.workers)
    market.state.dump()
    assert count_lines(market.state.dump) < 20 * 1_000
    assert len(market.state.dump()) < 250 * 1_000


def test_a_changed_agent_is_encoded_anew():
    market = Market(*mix(8))
    for change in (lambda: market.sell(4), lambda: market.run([(market.workers[0], Offer(()))])):
        market.state.dump()
        change()
        assert market.load().books.agents == market.state.books.agents


def count_counted(state):
    ratings = (each for key in state.books.agents for each in state.reputation.explain(key))
    return sum(each.counted_ppm is not None for each in ratings)


def test_a_node_that_loads_the_state_before_the_switch_to_version_5_agrees_after_it():
    town = Town(semantics=4, run_ms=10, snapshot_settlements=8)
    town.submit(14, budget=1_000)
    town.until()
    running = town.state.books.reputation
    assert count_counted(town.state) > 0
    assert running.settled_since
    loaded = EconomyState.load(town.state.dump(), town.genesis, town.committee, check_receipt)
    for state in (town.state, loaded):
        former = state.committee
        at = (former.network, former.id, 1, former.members, state.position)
        state.books.set_committee(type(former)(*at, semantics=5))
        assert count_counted(state) == 0
    assert loaded.dump() == town.state.dump()
    again = EconomyState.load(loaded.dump(), town.genesis, town.committee, check_receipt)
    assert again.reputation.compute_snapshot() == running.compute_snapshot()


def test_damaged_tables_are_refused_or_load():
    market, rng = Market(*mix(6)), random.Random(0)
    market.sell(3)
    data, refused = market.state.dump(), 0
    for _ in range(1_500):
        state = cbor.decode(data, size_max=len(data))
        holder, index = state["tables"], rng.randrange(5)
        if isinstance(holder[index], list):
            holder, index = holder[index], rng.randrange(len(holder[index]))
        at = rng.randrange(len(holder[index]))
        holder[index] = (
            holder[index][:at] + rng.randbytes(rng.choice([0, 1, 1, 9])) + holder[index][at + 1 :]
        )
        try:
            EconomyState.load(cbor.encode(state), market.genesis, market.state.committee, dict)
        except InvalidBytes:
            refused += 1
    assert 0 < refused < 1_500


# --- snapshots ----------------------------------------------------------------------------------


def test_a_snapshot_of_25_000_agents_is_written_in_parts_that_can_be_read():
    market = Market()
    agents = [hashlib.sha256(number.to_bytes(4)).digest() for number in range(25_000)]
    rate(market, agents)
    parts = [decode_fact(encode_fact(fact)) for fact in market.of(facts.Snapshot)]
    assert sum(len(encode_fact(part)) for part in parts) > FACT_BYTES_MAX
    assert [score for part in parts for score in part.scores] == [*market.state.reputation.scores()]
    for agent in (*agents[:50], *(part.scores[0].agent for part in parts), bytes(32)):
        assert sum(part.covers(agent) for part in parts) == 1


def test_readers_of_the_log_follow_a_snapshot_in_parts(monkeypatch):
    monkeypatch.setattr("crdt.reputation.SNAPSHOT_SCORES_MAX", 10)
    market = Market(*mix(24))
    rate(market, market.workers)
    parts = market.of(facts.Snapshot)
    view, document = ReputationView(), LedgerDocument(1)
    for fact in (*market.state.genesis_facts(), *market.of(facts.Settled), parts[0]):
        view.apply(fact)
    with pytest.raises(InvalidSnapshot):
        view.apply(parts[2])
    view.apply(parts[1])
    view.apply(parts[2])
    assert view.scores() == market.state.reputation.scores()
    document.apply_facts(parts, 0)
    assert len(document.to_dict()["reputation"]) == 28


def test_a_snapshot_waits_for_settlements_in_proportion_to_its_scores():
    market = Market(*mix(396))
    rate(market, market.workers)
    rate(market, market.workers[:99])
    assert market.state.reputation.number == 1
    rate(market, market.workers[:1])
    assert market.state.reputation.number == 2


# --- the sizes of facts and entries -------------------------------------------------------------

MOVES_MAX = 4 * max(BIDDERS_MAX, PAYMENTS_MAX)
"""An auction's end moves each bidder's deposit and each winner's payment, in a few parts."""
LENGTHS = {
    **dict.fromkeys(("members", "joined", "left", "expelled", "orderers"), MEMBERS_MAX),
    **dict.fromkeys(("verifiers", "holders", "parties", "reporters", "agreeing"), MEMBERS_MAX),
    **dict.fromkeys(("BiddingOpened.bidders", "BiddingOpened.weights_ppm"), BIDDERS_DRAWN),
    **dict.fromkeys(("PoolOpened.tasks", "PoolSplit.winners"), ITEMS_MAX),
    **dict.fromkeys(("AuctionBegan.weights_ppm", "AuctionEnded.silent"), BIDDERS_MAX),
    "Offered.quotes": CAPABILITIES_MAX,
    "Awarded.bids": BIDDERS_DRAWN,
    "Snapshot.scores": SNAPSHOT_SCORES_MAX,
    "AuctionBidRevealed.bundles": BUNDLES_MAX,
    "AuctionEnded.bids": BIDDERS_MAX,
    "AuctionBid.bundles": BUNDLES_TOTAL_MAX // BIDDERS_MAX,  # a call's bundles are far shorter
    "AuctionEnded.awards": UNITS_MAX,
    "AnswersCounted.result": QUESTIONS_MAX * (OPTION_CHARACTERS_MAX + 1),
    "AnswersCounted.seats": SEATS_MAX,
    **dict.fromkeys(("ItemsDisputed.items", "RecheckOpened.leaves"), MEMBERS_MAX),
    **dict.fromkeys(("SpotChecked.wrong", "outvoted", "refused"), MEMBERS_MAX),
    "moves": MOVES_MAX,
}
"""What version 5 of the rules bounds where the type does not. A new list needs an entry here."""
COPIED = {
    "Offered.capabilities": 2 * OPERATION_BYTES_MAX,
    "AuctionEnded.proof": OPERATION_BYTES_MAX,
}
"""Bytes of what is copied from one operation; defaults that it left out may be added."""


def compute_size_max(kind, name=""):
    """The most bytes that CBOR takes for a value of this type."""
    if name in COPIED:
        return COPIED[name]
    match kind:
        case inspect.Metadata():
            return compute_size_max(kind.type, name)
        case inspect.UnionType():
            return max(compute_size_max(each, name) for each in kind.types)
        case inspect.StructType():
            names = 0 if kind.array_like else 40 + sum(2 + len(f.name) for f in kind.fields)
            sizes = (compute_size_max(f.type, f"{kind.cls.__name__}.{f.name}") for f in kind.fields)
            return 1 + names + sum(sizes)
        case inspect.LiteralType():
            return max(len(cbor.encode(value)) for value in kind.values)
        case inspect.IntType() | inspect.BoolType() | inspect.NoneType():
            return 9
    length = kind.max_length or LENGTHS.get(name) or LENGTHS[name.partition(".")[2]]
    if isinstance(kind, inspect.VarTupleType):
        return 5 + length * compute_size_max(kind.item_type, name)
    size = length * (4 if isinstance(kind, inspect.StrType) else 1)
    return size + (2 if size < 256 else 5)


@pytest.mark.parametrize("kind", get_args(AnyFact), ids=lambda kind: kind.__name__)
def test_the_largest_fact_of_each_kind_can_be_read(kind):
    assert compute_size_max(inspect.type_info(kind)) <= FACT_BYTES_MAX <= log.ITEM_BYTES_MAX


def test_no_genesis_allows_more_bundles_than_the_end_of_an_auction_can_hold():
    rules = Parameters(auction_bundles_max=64, auction_bundles_total_max=16_384)
    terms = AuctionTerms(kind="combinatorial", direction="forward", lots=(Lot("a", 1),), bid_ms=1)
    assert [64 * count_bidders_max(rules, terms, v) for v in (4, 5)] == [16_384, BUNDLES_TOTAL_MAX]


def test_an_award_among_many_agents_names_five():
    market = Market(*mix(300))
    market.sell(1)
    assert len(market.of(facts.Awarded)[0].bids) == BIDDERS_DRAWN


def test_deadlines_that_fall_due_together_are_spread_over_entries(monkeypatch):
    monkeypatch.setattr("protocols.ledger.books.DUE_FACTS_MAX", 100)
    market = Market(*mix(3))
    market.open(450)
    market.run([(key, Offer(())) for key in market.workers])
    sizes = []
    market.on_facts = lambda made: sizes.append(sum(isinstance(f, facts.TaskEnded) for f in made))
    market.run([], wait_ms=3_600_000)
    while market.state.books.tasks:
        assert market.state.next_deadline_ms() <= market.state.time_ms
        market.run([])
    assert sum(sizes) == 450
    assert max(sizes) <= 150

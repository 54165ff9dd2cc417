"""The terms that a buyer's node chooses from what sellers ask."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from msgspec import UNSET

from crdt.facts import TaskTerms
from crdt.facts.votes import VoteTerms
from protocols.agents.price_list import decode_prices, encode_prices
from protocols.agents.strategies import MIB, Cost, compute_ask
from protocols.genesis import Parameters
from protocols.ledger.named_rules import get_rules
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.task_terms import check_terms
from protocols.tasks.quotes import (
    QuotedSeller,
    RequestedTerms,
    SellerSupply,
    TooExpensive,
    check_ceiling,
    make_affordable_quote,
    make_quote,
)
from tests.ledger.rules.voting import FORM

HOUR_MS = 3_600_000


def make_state(semantics=SUPPORTED, agreeing=2, free=10_000):
    return SimpleNamespace(
        parameters=Parameters(),
        committee=SimpleNamespace(semantics=semantics, rules=get_rules(semantics), f=1),
        books=SimpleNamespace(agreeing_min=agreeing, count_task_credits=lambda _: free),
        stake=SimpleNamespace(get=lambda _, bucket: free * (bucket == "free")),
    )


def sell(*asks, outsiders=()):
    """None is a member whose price list is missing."""
    members = [QuotedSeller(b"", True, ask and Cost(ask, per_mib=1, per_second=1)) for ask in asks]
    return SellerSupply([*members, *(QuotedSeller(b"", False, Cost(ask)) for ask in outsiders)])


def quote(supply, state=None, size=100, budget=None, duration_ms=None, **terms):
    wanted = RequestedTerms(size, TaskTerms(**terms), budget, duration_ms, terms.get("mechanism"))
    return make_quote(state or make_state(), supply, wanted)


@pytest.mark.parametrize(
    ("asks", "budget"),
    [((10,), 10), ((10, 10, 10), 15), ((900, 1, 20), 30), ((10, None), 15), ((None,), 100)],
)
def test_the_budget_follows_the_second_lowest_ask(asks, budget):
    assert quote(sell(*asks)).budget == budget
    assert quote(sell(*asks), budget=7).budget == 7


@pytest.mark.parametrize(
    ("posted", "ask", "budget"),
    [((), 3, 30), ((), 30, 100), ((), 300, 600), ((), 700, 1_000), ((10,), 300, 600)],
)
def test_the_budget_leaves_room_for_a_moving_price_within_the_ceiling(posted, ask, budget):
    supply = SellerSupply(
        [*sell(*posted).sellers, QuotedSeller(b"", True, Cost(ask), is_moving=True)]
    )
    state, wanted = make_state(), RequestedTerms(100, TaskTerms())
    state.committee.n = 4
    chosen = make_affordable_quote(state, b"buyer", supply, wanted)
    assert chosen.budget == budget
    check_ceiling(state, b"buyer", wanted, chosen)


def test_the_size_and_a_named_lease_count_and_a_chosen_lease_does_not():
    assert quote(sell(10), size=10 * MIB + 5).budget == 20
    assert quote(sell(10), lease_ms=45_000).budget == 40
    chosen = quote(sell(10), make_state(4))
    assert (chosen.budget, chosen.duration_ms) == (10, HOUR_MS)
    assert chosen.terms.lease_ms > 20 * 60_000
    assert chosen.terms.heartbeat_ms == 15_000


def test_a_lease_that_buys_fuel_is_never_chosen():
    assert quote(replace(sell(10), is_fuelled=True), make_state(4)).terms.lease_ms == 0


def test_the_deadline_leaves_room_for_a_named_lease():
    chosen = quote(sell(10), lease_ms=48 * HOUR_MS)
    assert chosen.duration_ms > 96 * HOUR_MS
    check_terms(Parameters(), chosen.terms, chosen.duration_ms, chosen.budget)


def test_recent_awards_and_old_cards_stand_in_for_missing_prices():
    assert quote(replace(sell(None), recent=(300, 400, 9_000))).budget == 400
    old = SellerSupply([QuotedSeller(b"", True, None, hint=10)])
    assert quote(old, size=500 * 1_024).budget == 510
    assert quote(replace(sell(10, 10), recent=(9_000,))).budget == 15


@pytest.mark.parametrize(
    ("supply", "agreeing", "fee"),
    [
        (sell(10, 10, 10), 2, 11),
        (sell(1, 20, 9_000), 2, 22),
        (sell(8, 10, 16), 2, 18),  # the third checks while another is away
        (sell(1, 1, 50, 50, 50), 2, 55),
        (sell(10, 10, 40), 3, 44),
        (sell(30, 30, outsiders=(1, 1, 1)), 2, 33),
        (sell(10, 10, None), 2, 11),
        (sell(10, None), 2, 22),
    ],
)
def test_the_check_fee_covers_enough_members_whatever_the_budget(supply, agreeing, fee):
    for budget in (None, 1, 100_000):
        assert quote(supply, make_state(agreeing=agreeing), budget=budget).terms.check_fee == fee


def test_a_check_fee_is_chosen_only_where_somebody_gets_it_and_nobody_named_one():
    assert quote(sell(10, 10), make_state(4)).terms.check_fee is UNSET
    assert quote(sell(10, 10), verification="accepted").terms.check_fee is UNSET
    assert quote(sell(10, 10), check_fee=0).terms.check_fee == 0
    assert quote(sell(outsiders=(20, 20)), verification="judged").terms.check_fee == 22


def test_each_voter_is_paid_what_enough_of_them_ask():
    votes = VoteTerms(FORM, seats=3, seats_max=4)
    assert quote(sell(10, 10, 10, 20, 90), verification="votes", votes=votes).budget == 4 * 22


def test_older_rules_pay_a_lone_seller_its_own_bid():
    assert quote(sell(10), make_state(4)).terms.mechanism == "first_price"
    assert quote(sell(10), make_state(4), mechanism="vickrey").terms.mechanism == "vickrey"
    assert quote(sell(10, 10), make_state(4)).terms.mechanism == "vickrey"
    assert quote(sell(10)).terms.mechanism == "vickrey"


@pytest.mark.parametrize(
    ("asks", "budget", "free", "is_refused"),
    [
        ((5_000,), None, 10_000, True),
        ((5_000,), 5_000, 10_000, False),
        ((5_000,), None, 1_000_000, False),
        ((10, 5_000), 100, 10_000, True),
        ((2**63 - 1,) * 2, None, 10_000, True),
    ],
)
def test_no_seller_names_its_own_share_of_the_buyers_credits(asks, budget, free, is_refused):
    state, wanted = make_state(free=free), RequestedTerms(1, TaskTerms(), budget)
    chosen = make_quote(state, sell(*asks), wanted)
    if is_refused:
        with pytest.raises(TooExpensive):
            check_ceiling(state, b"", wanted, chosen)
    else:
        check_ceiling(state, b"", wanted, chosen)


def test_a_price_list_gives_the_same_asks_to_its_reader():
    costs = {bytes([n]) * 32: Cost(10, 1, 100_000, 3, per_mib=2**62 * (n % 2)) for n in range(64)}
    assert decode_prices(encode_prices(costs)) == costs
    assert compute_ask(costs[bytes(32)], 2_049, 17_000) == 20


def test_recent_awards_count_only_while_a_price_is_missing():
    supplies = [sell(10), sell(10, 20, outsiders=[5]), sell(None), sell(10, None), sell()]
    supplies.append(sell(outsiders=[5]))
    assert [supply.is_priced() for supply in supplies] == [True, True] + 4 * [False]
    for supply in supplies:
        assert (quote(supply) == quote(replace(supply, recent=[900]))) == supply.is_priced()

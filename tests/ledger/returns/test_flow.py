"""The return flow on the committee's real rules: a year of five friends, and its limits."""

import pytest

from devnet.sim.friends import EVEN, UNEVEN, FriendsNetwork, live_year
from devnet.sim.market.years import YearVillage
from node.home.credits import FOUNDER_FREE, POOL_INVITED, POOL_RETURN_PPM, limit_invitation
from protocols.ledger import returns
from protocols.ledger.operations.cells import Prepay
from protocols.ledger.operations.operation import Transfer


def plan(pool, key, daily_ppm=POOL_RETURN_PPM, days=1):
    due = returns.plan_returns(
        pool.state.books, key.public, pool.earned[key.public], daily_ppm, days
    )
    return sum(each.amount for each in due)


@pytest.mark.parametrize("weights", [EVEN, UNEVEN])
def test_five_friends_keep_32_cores_a_third_busy_for_a_year(weights):
    year = live_year(FriendsNetwork(), weights, 1)
    assert year.first_refusal is None
    assert year.busy == pytest.approx(1 / 3, abs=0.015)


def test_they_run_out_without_the_flow_and_at_the_earlier_defaults():
    assert live_year(FriendsNetwork(), EVEN, 1, daily_ppm=0).first_refusal
    assert live_year(FriendsNetwork(FOUNDER_FREE), EVEN, 1).first_refusal < 7


def test_an_earlier_network_lasts_with_the_documented_share_and_balances(monkeypatch):
    monkeypatch.setattr("devnet.sim.friends.choose_credits", lambda _: 400_000)
    assert live_year(FriendsNetwork(FOUNDER_FREE), EVEN, 1, daily_ppm=200_000).first_refusal is None


@pytest.mark.parametrize("keys", [1, 10])
def test_more_keys_bring_no_more_credits(keys):
    pool = FriendsNetwork()
    seller = pool.invite("seller")
    pool.invite("idle")
    for number in range(keys):
        assert pool.buy(pool.invite(f"key{number}"), seller, 1_000_000 // keys)
    assert plan(pool, seller) == 20_000


def test_gifts_and_spent_earnings_are_not_returned():
    pool = FriendsNetwork()
    seller = pool.invite("seller")
    assert plan(pool, seller) == 0
    pool.buy(pool.founder, seller, 1_000_000)
    pool.buy(seller, pool.invite("other"), 999_000)
    assert plan(pool, seller) == 1_000


def test_no_default_gives_away_most_of_an_account():
    assert limit_invitation(POOL_INVITED, POOL_INVITED + 1) < POOL_INVITED // 2
    pool = FriendsNetwork()
    seller = pool.invite("seller")
    pool.buy(pool.founder, seller, 1_000_000)
    assert plan(pool, seller, days=400) == plan(pool, seller, days=7) < 140_000
    assert plan(pool, seller, days=-1) == 0
    pool.order(seller.public, Transfer(pool.founder.public, pool.get_free(seller) - 9_000))
    assert 0 < plan(pool, seller) < 3_000


def test_an_old_or_pruned_count_returns_nothing_twice_and_goes_on():
    pool = FriendsNetwork()
    seller = pool.invite("seller")
    pool.buy(pool.founder, seller, 100_000)
    old = dict(pool.earned[seller.public])
    pool.end_day(1_000_000)
    pool.earned[seller.public] = old
    assert plan(pool, seller) == 0
    old[pool.founder.public] = 0
    returns.restore_pruned(pool.state.books, seller.public, old)
    pool.buy(pool.founder, seller, 50_000)
    assert plan(pool, seller) == 1_000


@pytest.mark.parametrize("is_recounted", [False, True])
def test_a_buyer_returns_nothing_until_it_sells(is_recounted):
    pool = FriendsNetwork()
    seller = pool.invite("seller")
    buyer = pool.invite("buyer")
    pool.buy(buyer, seller, 1_000_000)
    earned = pool.earned[buyer.public]
    if is_recounted:
        earned.clear()
    seen = {}
    for _ in range(2):
        pool.order(seller.public, Prepay(buyer.public, returns.PURPOSE, 500_000))
        seen = returns.discount_received(pool.state.books, buyer.public, earned, seen)
        assert plan(pool, buyer) == 0
    pool.buy(seller, buyer, 100_000)
    returns.discount_received(pool.state.books, buyer.public, earned, seen)
    assert plan(pool, buyer) == 2_000


def test_payments_for_tasks_count(monkeypatch):
    village = YearVillage(1, failures_ppm=0, strangers=["buyer"])
    earned = {}
    apply = village.fold.apply

    def count(fact):
        returns.add_work_payments(earned, fact, village.keys["buyer"])
        apply(fact)

    monkeypatch.setattr(village.fold, "apply", count)
    before = village.get_free("buyer")
    village.want("buyer")
    assert sum(earned.values()) == village.get_free("buyer") - before + 1 < 0

"""The real ranking, in simulated markets: it finds the good seller, and cheating does not pay."""

from collections import Counter
from statistics import fmean

import pytest

from protocols.agents.ranking.choice import OrderDemand
from protocols.agents.ranking.records import AnswerCounts
from protocols.calls.rates import MICRO
from tests.agents.ranking.market import Buyer, Seller

ORDERS, SEEDS = 500, range(10)
GOOD, GUESS = 0.985, 0.1
WORK_COST, RIVAL_PRICE = 5, 12


def make_sellers(liar_price=6, turn=ORDERS // 2):
    return {
        b"liar": Seller(liar_price, GUESS),
        b"mediocre": Seller(8, 0.75),
        b"turncoat": Seller(10, lambda number: GOOD if number < turn else GUESS),
        b"good": Seller(12, GOOD),
    }


def count_shares(sellers, buyers, orders=ORDERS, **terms):
    counts = sum((buyer.buy(sellers, orders, **terms) for buyer in buyers), Counter())
    return {key: counts[key] / counts.total() for key in sellers}


def make_buyers(**fields):
    return [Buyer(seed, **fields) for seed in SEEDS]


def list_invited(buyer, sellers, **demand):
    return {each.seller for each in buyer.choose(sellers, OrderDemand(**demand)).invited}


@pytest.mark.parametrize("liar_price", [6, 1, 0])
@pytest.mark.parametrize(("turn", "ratio_max"), [(ORDERS // 2, 1.0), (0, 1.05)])
def test_a_good_answer_costs_about_as_much_as_with_hindsight(liar_price, turn, ratio_max):
    buyers = make_buyers()
    shares = count_shares(make_sellers(liar_price, turn), buyers)
    best_fixed = (12 + (1 - GOOD) * 12) / GOOD
    assert fmean(buyer.compute_cost(12) for buyer in buyers) < ratio_max * best_fixed
    assert shares[b"liar"] < 0.02


def test_without_verdicts_the_cheapest_wins_and_all_may_bid():
    buyer = Buyer()
    assert buyer.buy(make_sellers(), 50, judges=False) == {b"liar": 50}
    assert list_invited(buyer, make_sellers()) == make_sellers().keys()
    assert not buyer.choose(make_sellers(), OrderDemand()).is_by_records


@pytest.mark.parametrize(("price", "good_price"), [(0, 12), (1, 12), (0, 90), (1, 900)])
def test_tossing_a_coin_does_not_pay_at_any_price(price, good_price):
    sellers = {b"coin": Seller(price, 0.5), b"good": Seller(good_price, GOOD)}
    assert count_shares(sellers, make_buyers())[b"coin"] < 0.1


def test_the_cost_of_a_wrong_answer_decides_between_cheap_and_good():
    sellers = {b"cheap": Seller(3, 0.8), b"good": Seller(12, GOOD)}
    assert count_shares(sellers, make_buyers())[b"cheap"] > 0.7
    assert count_shares(sellers, make_buyers(), wrong_cost=200 * MICRO)[b"good"] > 0.85


def test_sellers_with_equal_records_share_the_work_and_the_cheaper_wins():
    sellers = {b"a": Seller(10, 0.95), b"b": Seller(10, 0.95), b"dearer": Seller(12, 0.95)}
    shares = count_shares(sellers, make_buyers())
    assert min(shares[b"a"], shares[b"b"]) > 0.3
    assert shares[b"dearer"] < 0.05
    buyer = Buyer()
    for key in sellers:
        buyer.rate(key, True, 30)
        buyer.rate(key, False)
        buyer.rate(key, True, 20 if key == b"a" else 0)
    assert list_invited(buyer, sellers, will_judge=True) == sellers.keys()


def test_a_seller_that_turns_bad_loses_after_a_few_answers():
    for seed in SEEDS:
        buyer, sellers = Buyer(seed), make_sellers()
        buyer.buy(sellers, ORDERS // 2)
        assert buyer.buy(sellers, 50)[b"turncoat"] <= 6


def test_a_seller_that_has_improved_comes_back():
    sellers = {b"learner": Seller(6, lambda n: GOOD if n > 200 else GUESS), b"good": Seller(12, 1)}
    buyers = make_buyers()
    count_shares(sellers, buyers, 700)
    assert count_shares(sellers, buyers, 100)[b"learner"] > 0.9


def test_a_newcomer_gets_only_a_trial_from_a_buyer_that_has_stopped_rating():
    buyer, sellers = Buyer(), {b"good": Seller(12, 1)}
    buyer.buy(sellers, 50)
    sellers[b"new"] = Seller(1, GUESS)
    assert 0 < buyer.buy(sellers, ORDERS, judges=False)[b"new"] < ORDERS // 20


def test_rating_a_sample_is_enough():
    buyers = make_buyers()
    shares = count_shares(make_sellers(1, 0), buyers, 1_000, judges=False, rated_one_in=10)
    assert shares[b"liar"] + shares[b"turncoat"] < 0.1


def test_orders_that_wait_for_their_verdicts_are_spread_over_unknown_sellers():
    buyer, demand, given = Buyer(), OrderDemand(will_judge=True), Counter()
    for _ in range(64):
        choice = buyer.choose(make_sellers(), demand)
        buyer.ranking.note_chosen(choice.favourite, choice, demand)
        given[choice.favourite.seller] += 1
    assert max(given.values()) < 24


def test_an_order_that_was_not_placed_uses_up_no_trial():
    buyer, demand = Buyer(), OrderDemand(will_judge=True)
    for _ in range(20):
        choice = buyer.choose(make_sellers(), demand)
        assert choice.favourite.seller == b"liar"
        buyer.ranking.note_chosen(choice.favourite, choice, demand)()


def test_a_large_pack_is_no_trial():
    buyer, sellers = Buyer(), {b"good": Seller(12, 1), b"new": Seller(1, GUESS)}
    buyer.rate(b"good", True, 20)
    assert list_invited(buyer, sellers, items=100) == {b"good"}
    assert b"new" in list_invited(buyer, sellers)


def test_a_newcomer_cannot_collect_a_huge_price_after_a_rivals_mistake():
    sellers = {b"good": Seller(12, 0.9), b"greedy": Seller(1_000, 1)}
    assert count_shares(sellers, make_buyers())[b"greedy"] < 0.02


def test_the_only_seller_gets_the_work_whatever_its_record():
    buyer = Buyer()
    assert buyer.buy({b"liar": Seller(1, 0)}, 20) == {b"liar": 20}
    choice = buyer.choose({b"liar": Seller(1, 0)}, OrderDemand())
    assert (choice.reason, choice.favourite.is_bad) == ("only", True)


# --- gossip ---


def learn(seed):
    teacher = Buyer(seed)
    teacher.buy(make_sellers(), ORDERS)
    return teacher.publish(b"teacher")


def test_a_later_buyer_pays_for_half_as_many_wrong_answers():
    informed = [Buyer(100 + seed, learn(seed)) for seed in SEEDS]
    uninformed = [Buyer(100 + seed) for seed in SEEDS]
    for buyers in (informed, uninformed):
        count_shares(make_sellers(turn=0), buyers, 200)
    with_gossip, without = (sum(x.wrong.total() for x in each) for each in (informed, uninformed))
    assert 2 * with_gossip <= without


@pytest.mark.parametrize(
    ("authors", "fields", "is_believed"),
    [
        ([b"x"], {}, False),
        ([b"x"], {"trusted": {b"x"}}, True),
        ([b"x", b"y"], {}, True),
        ([b"x", b"y"], {"inviters": {b"y": b"x"}}, False),
        ([b"x", b"good"], {}, False),
    ],
    ids=["one", "the founder", "two", "two keys of one owner", "one and a rival"],
)
def test_a_buyer_that_never_judges_believes_only_confirmed_reports(authors, fields, is_believed):
    sellers = {b"accused": Seller(6, 1), b"good": Seller(12, 1)}
    buyer = Buyer(reports={b"accused": dict.fromkeys(authors, AnswerCounts(0, 40))}, **fields)
    assert buyer.buy(sellers, 50, judges=False) == {b"good" if is_believed else b"accused": 50}


@pytest.mark.parametrize("judges", [True, False])
@pytest.mark.parametrize("keys", [1, 20])
def test_a_slanderer_takes_at_most_a_tenth_of_an_honest_sellers_work(judges, keys):
    sellers = {b"honest": Seller(10, GOOD), b"rival": Seller(12, GOOD)}
    authors = [b"slanderer %d" % number for number in range(keys)]
    reports = {b"honest": dict.fromkeys(authors, AnswerCounts(0, 128))}
    slandered = make_buyers(reports=reports, inviters=dict.fromkeys(authors, b"slanderer"))
    before = count_shares(sellers, make_buyers(), judges=judges)[b"honest"]
    assert count_shares(sellers, slandered, judges=judges)[b"honest"] >= 0.9 * before


def test_own_experience_outweighs_any_number_of_witnesses():
    sellers = {b"honest": Seller(10, 1), b"rival": Seller(12, 1)}
    buyer = Buyer(reports={b"honest": {b"%d" % n: AnswerCounts(0, 128) for n in range(9)}})
    buyer.rate(b"honest", True)
    assert buyer.buy(sellers, 50) == {b"honest": 50}


def test_a_fresh_key_starts_from_the_faults_of_its_owners_other_keys():
    sellers = {b"fresh": Seller(1, GUESS), b"good": Seller(12, 1)}
    for inviters, is_invited in (({b"fresh": b"old"}, False), ({}, True)):
        buyer = Buyer(inviters=inviters)
        buyer.rate(b"old", False, 4)
        assert (b"fresh" in list_invited(buyer, sellers, will_judge=True)) == is_invited


# --- cheats ---
# A cheat sells by calls, which are paid even if they are wrong, and a lie costs it nothing. Each
# way to sell is tried at all PRICES, and its best profit counts.

PRICES = (6, 9, 10.5, 11.5)


def earn(price, honest_share, seed, *, changes_keys=False, **fields):
    buyer, key, profit = Buyer(seed, **fields), b"cheat", 0
    for number in range(ORDERS):
        sellers = {key: Seller(price, honest_share * GOOD), b"rival": Seller(RIVAL_PRICE, GOOD)}
        if buyer.order(sellers) == key:
            profit += price - honest_share * WORK_COST
            if changes_keys and buyer.records[key].was_last_wrong:
                key = b"cheat %d" % number
                buyer.inviters[key] = b"cheat"
    return profit


def find_best_profit(honest_share, **options):
    return max(fmean(earn(x, honest_share, seed, **options) for seed in range(4)) for x in PRICES)


@pytest.fixture(scope="module")
def honest_profit():
    return find_best_profit(1)


@pytest.mark.parametrize("changes_keys", [False, True])
@pytest.mark.parametrize("honest_share", [0, 0.5, 0.8, 0.95])
def test_lying_earns_less_than_honest_work(honest_profit, honest_share, changes_keys):
    assert find_best_profit(honest_share, changes_keys=changes_keys) < honest_profit


@pytest.mark.parametrize("is_one_family", [True, False])
def test_a_ring_gains_nothing_by_praising_itself(honest_profit, is_one_family):
    ring = [b"ring %d" % number for number in range(9)]
    fields = {
        "reports": {b"cheat": dict.fromkeys(ring, AnswerCounts(128, 0))},
        "inviters": dict.fromkeys(ring, b"cheat") if is_one_family else {},
    }
    assert find_best_profit(0, **fields) == find_best_profit(0) < honest_profit / 10


def test_answering_bad_input_earns_less_than_rejecting_it():
    """A tenth of the inputs are bad. An honest seller rejects them unpaid, and the second seller
    then gets them. Any answer to one is wrong."""

    def earn_with_bad_input(price, answers_all, seed):
        buyer, profit = Buyer(seed), 0
        for _ in range(ORDERS):
            is_bad = buyer.chance.random() < 0.1
            skill = 0 if is_bad else GOOD
            sellers = {b"cheat": Seller(price, skill), b"rival": Seller(RIVAL_PRICE, skill)}
            if not is_bad:
                profit += (price - WORK_COST) * (buyer.order(sellers) == b"cheat")
            elif answers_all:
                is_first = buyer.choose(sellers, OrderDemand(1, True)).favourite.seller == b"cheat"
                if is_first or not buyer.ranking.is_bad(b"cheat", sellers, OrderDemand(1, True)):
                    buyer.rate(b"cheat", False)
                    profit += price
        return profit

    honest, cheating = (
        max(fmean(earn_with_bad_input(x, answers_all, seed) for seed in range(4)) for x in PRICES)
        for answers_all in (False, True)
    )
    assert cheating < honest

"""The cost of a good answer in the job `market`, and the best fixed `avoid` in hindsight."""

import math

import pytest

from devnet.bench.jobs.market_costs import BuyerCosts, Hindsight

ASKS = {"liar": 1, "weak": 8, "good": 40}


def test_a_wrong_answer_costs_more_than_its_price():
    assert BuyerCosts(credits=100, right=8, wrong=2).compute_cost(12) == 15.5
    assert BuyerCosts(credits=100, right=0, wrong=10).compute_cost(12) == math.inf


@pytest.mark.parametrize(
    ("way", "avoided", "bill"),
    [
        ("calls", [], BuyerCosts(100, 10, 90)),
        ("tasks", [], BuyerCosts(900, 10, 90)),
        ("tasks", ["liar"], BuyerCosts(4_300, 75, 25)),
        ("tasks", ["liar", "good"], BuyerCosts(900, 75, 25)),
    ],
)
def test_the_cheapest_seller_that_is_not_avoided_gets_all_work(way, avoided, bill):
    hindsight = Hindsight(ASKS, {"liar": 10, "weak": 75, "good": 99}, 100)
    assert hindsight.predict_bill(way, avoided) == bill


def test_the_best_avoid_depends_on_the_way_and_on_the_cost_of_a_wrong_answer():
    hindsight = Hindsight(ASKS, {"liar": 10, "weak": 75, "good": 99}, 100)
    assert hindsight.find_best_avoid("calls", 40) == ("liar",)
    assert hindsight.find_best_avoid("tasks", 40) == ("liar", "good")
    assert hindsight.find_best_avoid("tasks", 400) == ("liar", "weak")

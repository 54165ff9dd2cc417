"""Prices that an owner's code sets: bids that survive a restart, rounds of calls, and settings."""

import json
import threading
from dataclasses import asdict, replace
from fractions import Fraction
from types import SimpleNamespace

import pytest
import typer
from hypothesis import given, settings
from hypothesis import strategies as st

import econode
from crdt import facts
from econode.agents.pricing import HUNG_MAX, JobToPrice, ServedPrice, make_price_reply
from node.agents.capabilities import make_cost
from node.agents.offers.commands.price import read_price_option
from node.home.config_file import list_missing, load_config
from node.home.own_strategies import choose_strategy
from node.problem import Problem
from protocols.agents.findings import Findings
from protocols.agents.own_prices import (
    DEMAND_MS,
    POST_INTERVAL_MS,
    POSTS_BURST_MAX,
    CallRounds,
    PostedAsk,
    list_possible_bids,
    make_bid,
)
from tests.ledger.rules.town import Town
from tests.waiting import wait_until

CAT = '[[capability]]\nname = "cat"\nkind = "command"\ntarget = ["cat"]\n'
OWN = '[agent]\nstrategy = "mine:bid"\n'


@settings(max_examples=50, deadline=None)
@given(price=st.integers(0, 10**15), items=st.integers(1, 500), spare=st.integers(0, 10**6))
def test_every_bid_can_be_found_again_and_is_close_to_its_price(price, items, spare):
    duty = SimpleNamespace(items=items, budget=max(price, 1) * items + spare, run_us=0)
    bid = make_bid(duty, price)
    assert bid in list_possible_bids(duty)
    assert price * 999 <= bid // items * 1_000 <= max(price, 1) * 1_000
    assert make_bid(duty, duty.budget // items + 1) is None


@pytest.mark.parametrize(("price", "bid"), [(7, 7), (12_345, 12_340)])
def test_an_agent_that_has_forgotten_its_bid_and_its_offer_still_reveals(price, bid):
    town = Town()
    town.submit(budget=20_000)
    keys = town.keys
    (duty,) = town.state.duties(keys["m1"])
    auction = (duty.task, duty.round)

    def plan(name, **findings):
        planned = town.planners[name].plan_operations(town.state, {}, findings=Findings(**findings))
        return [(name, body) for body in planned]

    assert not plan("m1", undecided={auction})
    passes = [pair for name in ("m2", "m3") for pair in plan(name, bids={auction: None})]
    town.run(*town.sign_all([*plan("m1", bids={auction: make_bid(duty, price)}), *passes]))
    town.planners["m1"] = replace(town.planners["m1"], costs={})
    town.run(*town.sign_all(plan("m1")))
    (award,) = town.of(facts.Awarded)
    assert (award.winner, award.bid) == (keys["m1"], bid)


def test_a_lone_seller_loses_no_round_between_rare_calls():
    rounds = CallRounds()
    rounds.note_request(0)
    rounds.note_call(1)
    for now_ms in range(1_000, DEMAND_MS, 1_000):
        rounds.close_round(30, None, now_ms)
    assert (rounds.sales.prices, rounds.sales.won_last) == ((30,), True)


def test_a_request_without_a_call_is_lost_once():
    rounds = CallRounds()
    rounds.note_request(0)
    for now_ms in range(1_000, DEMAND_MS, 1_000):
        rounds.close_round(30, 40, now_ms)
    assert (rounds.sales.prices, rounds.sales.won_last) == ((30,), False)


def test_a_cheap_rival_that_buyers_shun_wins_no_round_until_its_price_changes():
    rounds = CallRounds()
    rounds.note_idle(2)
    rounds.note_call(0)
    for now_ms, rival in ((1_000, 2), (2_000, 2), (3_000, 1)):
        rounds.close_round(30, rival, now_ms)
    assert rounds.sales.prices == (30, 1)


def test_a_sale_just_before_a_rivals_cut_does_not_hide_the_loss():
    rounds = CallRounds()
    rounds.note_idle(40)
    rounds.note_call(0)
    for now_ms in (1_000, 2_000):
        rounds.close_round(30, 25, now_ms)
    assert rounds.sales.prices == (30, 25)


def test_an_ask_that_keeps_changing_is_published_rarely():
    ask = PostedAsk(0)
    for price in range(1, 1_000):
        ask.move(price, 0)
    assert ask.price == POSTS_BURST_MAX
    ask.move(5, POST_INTERVAL_MS)
    assert ask.price == 5


@pytest.mark.parametrize(("result", "price"), [(None, None), (0, 0), (5.2, 6), (Fraction(7, 2), 4)])
def test_a_number_is_rounded_up_to_a_price(result, price):
    assert json.loads(make_price_reply(lambda: result)) == {"price": price}


@pytest.mark.parametrize("result", [True, -1, "5", float("nan"), float("inf"), 1 << 63, [5]])
def test_any_other_result_is_an_error(result):
    assert "expected credits" in json.loads(make_price_reply(lambda: result))["error"]


def test_a_function_that_hangs_holds_only_a_few_threads():
    release, entered = threading.Event(), []
    served = ServedPrice(lambda job: entered.append(job) or (release.wait() and 5))
    job = JobToPrice(capability="cat", kind="call", budget=9, cost=1, last_price=1)
    request = json.dumps(asdict(job)).encode()
    threads = [threading.Thread(target=served.reply, args=(request,)) for _ in range(HUNG_MAX)]
    for thread in threads:
        thread.start()
    try:
        wait_until(lambda: len(entered) == HUNG_MAX, "the calls", 30)
        assert b"have not returned" in served.reply(request)
    finally:
        release.set()
    for thread in threads:
        thread.join()
    assert json.loads(served.reply(request)) == {"price": 5}


@pytest.mark.parametrize("terms", [{"price": "cheap"}, {"price": 1.5}, {"price": 5, "cost": 3}])
def test_an_unusable_price_is_refused_at_once(terms):
    with pytest.raises(econode.Error, match="expected"):
        econode.capability(**terms)


@pytest.mark.parametrize("text", ["-1", "1.5", "cheap", "no_such_module:bid"])
def test_serve_refuses_an_unusable_price(text):
    with pytest.raises(typer.BadParameter):
        read_price_option(text)


def load(folder, text):
    (folder / "config.toml").write_text(text)
    return load_config(folder / "config.toml", {})


@pytest.mark.parametrize(
    ("text", "told"),
    [
        ('[agent]\nstrategy = "program"\n', "agent.strategy"),
        (CAT + 'strategy = "mine:bid"\nprice_per_run_second = 1.0\n', "sold by time"),
        (OWN + '[[want]]\nlots = ["gpu"]\nvalue = 5\n', "prices only capabilities"),
    ],
)
def test_a_strategy_that_cannot_apply_is_refused(tmp_path, text, told):
    with pytest.raises(Problem, match=told):
        load(tmp_path, text)


def test_an_entry_that_sells_time_keeps_its_rate_beside_an_own_strategy(tmp_path):
    config = load(tmp_path, OWN + CAT + "price_per_run_second = 1.0\n")
    assert choose_strategy(config.agent, config.capability[0]) == "cost_plus"
    assert make_cost(config.agent, config.capability[0]).second_price


def test_a_strategys_module_is_sought_beside_the_config(tmp_path):
    config, path = load(tmp_path, OWN), tmp_path / "config.toml"
    assert "no Python module mine" in list_missing(path, config)[0].detail
    (other := tmp_path / "other").mkdir()
    (other / "mine.py").write_text("raise SystemExit")
    assert not list_missing(other / "config.toml", load(other, OWN))

"""Tabs are funded ahead and outlast their term, so calls go on while the committee is off."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.calls import reserves
from node.calls.reserves import RECENT_MS, Reserves
from node.home.config import CallsConfig, Config
from node.problem import Problem
from node.schemas.status import Trading
from protocols.calls.rates import round_up
from protocols.calls.reserves import (
    RENEWALS_MAX,
    WEALTH_PARTS,
    BuyerFunds,
    TabBalance,
    plan_reserves,
)
from protocols.calls.tabs import UNSPENT_MAX
from protocols.ledger.operations.tabs import FundTab
from protocols.ledger.tabs.rules import GRACE_MS, TAB_DEPOSIT, TERM_MS
from tests.calls.test_cheats import play
from tests.calls.test_escrow import read_free
from tests.calls.test_worlds import repeatable  # noqa: F401
from tests.calls.world import PRICE, Simulation, pass_time

HOUR_MS = 3_600_000
FULL = UNSPENT_MAX - RENEWALS_MAX
SELLERS = [bytes([number]) for number in range(20)]


@pytest.fixture(autouse=True)
def fundings(monkeypatch):
    """Adds the service to the simulated nodes, and collects the amounts that they order."""
    ordered, submit, sims = [], Simulation._submit, []

    def start(sim, *arguments, start=Simulation.start, **options):
        sims.append(sim)
        sim.configs["m1"] = Config(calls=CallsConfig(on_account_max=0))
        start(sim, *arguments, **options)

    def describe_trading(_):
        return Trading(True) if sims[-1]._is_ordering else Trading(False, "members-away")

    async def note(sim, name, body):
        ordered.extend([body.amount] if isinstance(body, FundTab) else [])
        return await submit(sim, name, body)

    monkeypatch.setattr(Simulation, "services", (*Simulation.services, Reserves))
    monkeypatch.setattr(Simulation, "start", start)
    monkeypatch.setattr(Simulation, "_submit", note)
    monkeypatch.setattr(reserves, "describe_trading", describe_trading)
    return ordered


def describe(sim):
    return sim.nodes["alice"].services[Reserves].describe()


async def skip(sim, ms):
    sim.skipped_ms += ms
    await pass_time(3)


async def call_once(call):
    await call()
    await pass_time(2)


@given(
    tabs=st.dictionaries(
        st.sampled_from(SELLERS),
        st.builds(TabBalance, st.integers(0, UNSPENT_MAX), st.integers(-GRACE_MS, TERM_MS)),
    ),
    recent=st.lists(st.sampled_from(SELLERS), unique=True),
    funds=st.builds(BuyerFunds, st.integers(0, 200_000), st.integers(0, 20_000), st.integers(0, 9)),
)
def test_a_plan_keeps_within_every_limit_and_comes_to_rest(tabs, recent, funds):
    plan = plan_reserves(recent, tabs, funds)
    after = tabs | {x: TabBalance(tabs.get(x, (0,))[0] + more, TERM_MS) for x, more in plan.items()}
    cost = sum(plan.values()) + TAB_DEPOSIT * (len(after) - len(tabs))
    unspent = sum(tab.unspent for tab in after.values())
    bound = unspent + TAB_DEPOSIT * len(after)
    assert set(plan) <= set(recent)
    assert all(tab.unspent <= UNSPENT_MAX for tab in after.values())
    assert not plan or unspent <= funds.prepaid_max
    if max(plan.values(), default=0) > 1:  # renewals of one credit may go beyond these two limits
        assert unspent - len(plan) <= funds.prepaid_max - min(UNSPENT_MAX, funds.prepaid_max // 4)
        assert bound - len(plan) <= (funds.free - cost + bound) // WEALTH_PARTS
    assert not plan_reserves(recent, after, funds._replace(free=funds.free - cost))


def test_sellers_get_equal_shares_and_a_tab_above_its_share_lapses():
    funds = BuyerFunds(100_000, 5_000, 1)
    assert plan_reserves(SELLERS[:8], {}, funds) == dict.fromkeys(SELLERS[:8], 500 - RENEWALS_MAX)
    assert SELLERS[0] not in plan_reserves(SELLERS[:8], {SELLERS[0]: TabBalance(FULL, 0)}, funds)
    assert plan_reserves(SELLERS[:8], {}, BuyerFunds(2_000, 5_000, 1)) == {SELLERS[0]: 128}


def test_a_node_that_never_called_funds_and_writes_nothing(tmp_path, fundings):
    async def story(sim, _):
        await skip(sim, TERM_MS)
        assert (fundings, describe(sim).credits) == ([], 0)
        assert not list(tmp_path.glob(f"*/{reserves.FILE}"))

    play(tmp_path, story)


@pytest.mark.parametrize("reason", ["switched off", "avoided", "version 5"])
def test_nothing_is_funded_ahead(tmp_path, reason):
    async def story(sim, call):
        await call()
        alice = sim.nodes["alice"]
        alice.config = Config(calls=CallsConfig(fund_ahead=reason != "switched off"))
        if reason == "avoided":
            alice.services[Reserves]._buyer.scout._avoided = {sim.world.keys["m1"]}
        await pass_time(3)
        assert sim.read_cover() < 100

    play(tmp_path, story, semantics=5 if reason == "version 5" else 6)


def test_a_tab_is_renewed_for_a_week_across_restarts_and_then_returns(tmp_path, fundings):
    async def story(sim, call):
        before = read_free(sim)
        await call_once(call)
        assert describe(sim).credits == FULL
        for _ in range(RECENT_MS // (7 * HOUR_MS)):
            await sim.restart("alice")
            await skip(sim, 7 * HOUR_MS)
            assert FULL <= describe(sim).credits <= UNSPENT_MAX
        await skip(sim, TERM_MS)
        assert (sim.read_cover(), describe(sim).credits) == (0, 0)
        assert len(fundings) <= 2 + 2 * 7
        assert before - read_free(sim) == round_up(PRICE) + len(fundings)

    play(tmp_path, story)


def test_a_tab_that_closed_while_its_buyer_was_off_is_opened_again(tmp_path):
    async def story(sim, call):
        await call_once(call)
        sim.kill("alice")
        await skip(sim, 2 * TERM_MS)
        assert not sim.read_cover()
        sim._nursery.start_soon(sim._run_node, "alice", 0)
        await pass_time(3)
        assert (describe(sim).credits, sim.read_tab("alice")[0]) == (FULL, 0)
        sim._is_ordering = False
        await call()

    play(tmp_path, story)


def test_a_refused_funding_is_repeated_ever_more_seldom(tmp_path, fundings, monkeypatch):
    async def story(sim, call):
        await call()
        monkeypatch.setattr("protocols.ledger.tabs.rules.COVER_MAX", 100)
        await pass_time(120)
        assert 3 <= len(fundings) <= 8

    play(tmp_path, story)


def test_a_damaged_file_is_reported_until_the_next_call(tmp_path):
    async def story(sim, call):
        (tmp_path / "alice" / reserves.FILE).write_text('{"used_ms": {"no key": 1}}')
        await sim.restart("alice")
        service = sim.nodes["alice"].services[Reserves]
        assert reserves.FILE in service.list_warnings()[0]
        await call_once(call)
        assert (service.list_warnings(), describe(sim).credits) == ([], FULL)

    play(tmp_path, story)


@pytest.mark.parametrize("outage", ["of the committee", "of the seller's link to it"])
def test_calls_after_the_term_are_paid_in_full(tmp_path, outage):
    """In the second case the committee lets the tab lapse at once, and the seller hears of that an
    hour before the grace ends."""

    async def story(sim, call):
        await call_once(call)
        alice, m1 = sim.world.keys["alice"], sim.world.keys["m1"]
        tabs = sim.world.state.books.tabs
        tab, sim._is_ordering = tabs.get(alice, m1), False
        until_ms = describe(sim).until_ms
        await skip(sim, until_ms - sim.read_ms() - HOUR_MS)
        await sim.restart("alice", "m1")
        for _ in range(10):
            await call()
        await skip(sim, HOUR_MS)
        assert (describe(sim).credits, describe(sim).committee_unreachable) == (0, True)
        with pytest.raises(Problem):
            await call()
        sim.kill("alice")
        if outage == "of the committee":
            await skip(sim, 5 * GRACE_MS)
        else:
            sim.world.run(wait_ms=tab.ends_ms - sim.world.time_ms)
            sim.skipped_ms += tabs.get(alice, m1).closes_ms - sim.read_ms() - HOUR_MS
        sim._is_ordering = True
        await pass_time(3)
        assert sim.outcome.claimed == round_up(sim.model.made) == round_up(11 * PRICE)
        assert [sim.world.state.stake.get(alice, x) for x in ("escrow", "locked")] == [0, 0]

    play(tmp_path, story)


@pytest.mark.parametrize("doubt", ["lapsed", "behind", "restored"])
def test_after_the_term_a_seller_that_may_have_closed_the_tab_takes_no_calls(tmp_path, doubt):
    async def story(sim, call):
        await call_once(call)
        sim._is_ordering = False
        sim.skipped_ms += TERM_MS
        sim.break_links()
        seat = sim.nodes["m1"].main.seat
        seat.catch_up.is_behind = lambda: doubt == "behind"
        seat.core.memory.is_restored = doubt == "restored"
        if doubt == "lapsed":
            sim.world.run(wait_ms=sim.read_ms() - sim.world.time_ms)
        with pytest.raises(Problem):
            await call()
        assert sim.model.made == PRICE

    play(tmp_path, story)

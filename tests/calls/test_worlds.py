"""Nobody loses more than the calls under way, whoever is killed or cheats in mid-stream."""

import pytest
import trio
import trio.testing

from node.calls import debts, seller
from node.calls.totals import TotalFile
from node.services import orders
from protocols.calls.metering import TokenMeter
from protocols.calls.rates import MICRO, round_up
from protocols.calls.tabs import UNSPENT_MAX
from protocols.ledger.cells.rules import PREPAID_DEPOSIT
from tests.calls.world import PRICE, Simulation

SESSIONS_OF_A_CHEAT = 2
"""A buyer that stops signing is forgiven once; its pause then outlasts these calls."""


@pytest.fixture(autouse=True)
def repeatable(monkeypatch):
    monkeypatch.setattr(orders, "find_refusal", lambda _: None)
    monkeypatch.setattr(debts, "describe_trading", lambda place: place.describe_trading())
    monkeypatch.setattr(TotalFile, "sync", lambda _: trio.lowlevel.checkpoint())
    monkeypatch.setattr(trio._core._run, "_ALLOW_DETERMINISTIC_SCHEDULING", True)


def check_world(seed, folder, semantics=6):
    folder = folder / str(seed)
    folder.mkdir()
    trio._core._run._r.seed(seed)
    sim, clock = Simulation(seed, folder, semantics), trio.testing.MockClock(autojump_threshold=0)
    found = trio.run(sim.run, clock=clock)
    world, about = sim.world, f"seed {seed}, {sim.fault}"
    paid, signed = found.paid, found.signed

    assert world.state.stake.is_conserved(), about
    if semantics > 5:
        held = [world.state.stake.get(world.keys["alice"], x) for x in ("escrow", "locked")]
        deposit = PREPAID_DEPOSIT * bool(sim.read_account("alice").paid)
        assert (held, found.claimed) == ([0, deposit], round_up(paid)), f"{about}: the tab's end"
    assert 0 <= found.cover - signed < (UNSPENT_MAX + 1) * MICRO, about
    assert paid == signed or sim.fault == "unsigned", f"{about}: the sums differ"
    paid += found.on_account
    assert signed + found.on_account <= min(found.seen, found.made), (
        f"{about}: the buyer paid for unsent tokens"
    )
    windows = {"unsigned": SESSIONS_OF_A_CHEAT, "committee": 0}.get(sim.fault, 1)
    assert found.made - paid <= windows * found.window * PRICE, f"{about}: the seller lost more"
    if sim.fault == "overcount":
        assert found.whole_after_fault <= found.window, about
    if sim.fault in ("committee", "link"):
        assert found.whole_after_fault > 0, f"{about}: {found.problems}"


@pytest.mark.parametrize("first", [*range(0, 24, 6), 288])
def test_worlds(first, tmp_path):
    for seed in range(first, first + 6):
        check_world(seed, tmp_path)


def test_worlds_with_prepaid_tabs(tmp_path):
    for seed in range(6):
        check_world(seed, tmp_path, semantics=5)


@pytest.mark.full
@pytest.mark.parametrize("first", range(0, 1_000, 100))
def test_a_thousand_worlds(first, tmp_path):
    for seed in range(first, first + 100):
        check_world(seed, tmp_path)


def test_the_worlds_notice_a_buyer_that_believes_any_bill(tmp_path, monkeypatch):
    monkeypatch.setattr(TokenMeter, "limit", lambda self, *units: units)
    with pytest.raises(AssertionError, match="overcount"):
        check_world(4, tmp_path)


def test_the_worlds_notice_a_seller_that_trusts_without_end(tmp_path, monkeypatch):
    monkeypatch.setattr(seller, "choose_window", lambda _: 512)
    with pytest.raises(AssertionError, match="the seller lost more"):
        [check_world(seed, tmp_path) for seed in range(5, 60, 6)]

"""Runs outlive connections and restarts, and are paid once. All on a virtual clock."""

import random
from itertools import count

import pytest
import trio
from msgspec.structs import replace

from node.calls import bought_runs, sold_upkeep
from node.calls.buyer import Buyer
from node.calls.claims import Claims
from node.calls.debts import Debts
from node.home.config import CallsConfig, Config
from node.problem import Problem
from node.sharing.blocking import AccountBlocks
from protocols.calls import accounts, messages
from protocols.calls.rates import MICRO, round_up
from protocols.calls.selling import choose_window
from protocols.ledger.tabs.rules import TERM_MS
from tests.calls.test_cheats import play, rewrite
from tests.calls.test_worlds import repeatable  # noqa: F401
from tests.calls.world import PRICE, TOKENS, pass_time
from tests.functions.runs_world import RATE, Story, virtual_clocks  # noqa: F401

FAULTS = ("cut", "one side", "delay", "alice", "m1", "committee")
SECOND = 1_000 * RATE


async def strike(story, fault, seconds):
    sim = story.sim
    if fault == "cut":
        await story.cut(seconds)
    elif fault == "one side" and "m1" in sim.ends:
        sim.ends["m1"].on_away(sim.world.keys["alice"])
    elif fault == "delay":
        sim.delay_s = seconds
        await pass_time(2)
        sim.delay_s = 0.02
    elif fault == "committee":
        sim._is_ordering = False
    elif fault in ("alice", "m1"):
        await story.crash(fault, seconds)


def check_faults(folder, plan, runs=1, seconds=12, budget=None):
    """`plan` has a fault and its length by the number of the message that it hits. Returns the
    number of messages."""
    numbers = count()

    async def tell(sim, _):
        def tamper(frame):
            message = messages.decode_call_message(frame)
            is_ping = isinstance(message, messages.Ping) or getattr(message, "total", 1) is None
            if not is_ping and (fault := plan.get(next(numbers))):
                sim._nursery.start_soon(strike, story, *fault)
            return frame

        story = Story(sim, seconds, budget)
        sim.tamper, sim.delay_s = tamper, 0.02
        with trio.fail_after(2_000):
            async with trio.open_nursery() as nursery:
                for number in range(1, runs + 1):
                    nursery.start_soon(story.insist, number)
        await pass_time(1)
        sim.tamper, sim._is_ordering = lambda frame: frame, True
        await pass_time(max((length for _, length in plan.values()), default=0) + 5)
        if runs > 1 or story.alice[Buyer].suppliers.runs.records:
            await pass_time(bought_runs.REATTACH_TIMEOUT_SECONDS)
        story.seconds = 1
        await story.insist(99)  # a new session brings the last totals across
        await pass_time(3)

        crashes = sum(fault == "m1" for fault, _ in plan.values())
        signed = story.read_signed("alice")
        assert max(story.starts.values()) <= 1 + crashes, plan
        assert signed == story.read_signed("m1") == story.job.direct_price, plan
        assert (runs * seconds + 1) * SECOND <= signed <= story.worked, plan
        assert crashes or (signed, story.seller.billing.lost) == (story.worked, 0), plan
        assert (sim.read_account("m1").owed, story.job.reserved) == (0, 0), plan
        assert [*story.seller.list_runs(), *story.alice[Buyer].suppliers.runs.records] == [], plan
        assert list(folder.glob("m1/call-results/*")) == [], plan

    folder.mkdir()
    play(folder, tell)
    return next(numbers)


@pytest.mark.parametrize("seconds", [0.1, pytest.param(30, marks=pytest.mark.full)])
@pytest.mark.parametrize("fault", FAULTS)
def test_one_fault_at_each_message(tmp_path, fault, seconds):
    for number in range(check_faults(tmp_path / "none", {})):
        check_faults(tmp_path / str(number), {number: (fault, seconds)})


@pytest.mark.parametrize(
    "seeds",
    [
        range(6),
        *(pytest.param(range(x, x + 20), marks=pytest.mark.full) for x in range(6, 200, 20)),
    ],
    ids=str,
)
def test_several_faults_during_several_runs(tmp_path, seeds):
    for seed in seeds:
        chance = random.Random(seed)
        trio._core._run._r.seed(seed)
        faults = [(chance.choice(FAULTS), chance.choice([0.1, 6, 120])) for _ in range(5)]
        plan = dict(zip(chance.sample(range(70), 5), faults, strict=True))
        budget = chance.choice([None, 500])
        check_faults(tmp_path / str(seed), plan, 3, chance.choice([1, 15, 70]), budget)


def test_the_check_notices_a_buyer_that_forgets_its_runs(tmp_path, monkeypatch):
    monkeypatch.setattr(bought_runs.BoughtRuns, "load", lambda _: None)
    with pytest.raises(ExceptionGroup) as caught:
        check_faults(tmp_path / "forgetful", {9: ("alice", 1)})
    assert caught.group_contains(AssertionError, match="2 <=")


def during_run(folder, act, seconds=60, budget=None, error=None):
    """Call `act(story)` 15 s into a run, and return the story once both have ended."""
    stories = []

    async def buy(story):
        if error is None:
            await story.buy()
            return
        with pytest.raises(Problem, match=error):
            await story.buy()

    async def tell(sim, _):
        stories.append(story := Story(sim, seconds, budget))
        with trio.fail_after(5_000):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(buy, story)
                await pass_time(15)
                await act(story)
        await pass_time(10)

    play(folder, tell)
    return stories[0]


def test_a_run_outlasts_its_cover_and_its_result_a_restart_of_the_seller(tmp_path):
    async def act(story):
        story.sim._nursery.start_soon(story.cut, 1_000)
        await pass_time(900)
        await story.crash("m1", 10)

    story = during_run(tmp_path, act, seconds=800)
    account = story.sim.read_account("m1")
    assert (story.starts[1], story.read_signed("m1")) == (1, story.worked)
    assert account.paid == round_up(account.amount) * MICRO > 0
    assert ["cannot be reached" in notice for notice in story.notices] == [True]


def test_without_credit_a_run_is_frozen_at_the_end_of_its_cover(tmp_path):
    async def act(story):
        story.sim.nodes["m1"].config = Config(calls=CallsConfig(on_account_max=0))
        await story.cut(500)
        assert story.turns[0].used_s == pytest.approx(10 * story.sim.read_cover(), abs=1)

    story = during_run(tmp_path, act, seconds=400)
    assert (story.starts[1], story.read_signed("m1")) == (1, story.worked)


@pytest.mark.parametrize(("budget", "error"), [(7, None), (5, "used up after 50 s")])
def test_a_budget_is_the_ceiling(tmp_path, budget, error):
    story = during_run(tmp_path, lambda story: story.cut(100), budget=budget, error=error)
    assert story.read_signed("m1") == min(story.worked, budget * MICRO)
    assert story.worked < budget * MICRO + SECOND


def test_a_charge_is_consistent_although_time_passes_while_it_is_made(tmp_path):
    async def act(story):
        turn, readings = story.turns[0], count(step=10)
        turn.read_ms = lambda: round(1_000 * turn.used_s) - 5_000 + next(readings) % 4_000

    assert during_run(tmp_path, act).starts[1] == 1


def test_frozen_time_is_free(tmp_path):
    async def act(story):
        story.turns[0].set_frozen("pause", True)
        await pass_time(300)
        story.turns[0].set_frozen("pause", False)

    story = during_run(tmp_path, act)
    assert story.read_signed("m1") // SECOND == 60
    assert "needs the machine" in story.notices[0]


def test_a_frozen_run_is_given_up_for_an_idle_seller(tmp_path):
    async def act(story):
        await story.sim.add_rival(story.rates)
        story.alice[Buyer].markets[b"w" * 32].list_sellers = lambda: [
            story.sim.world.keys[name] for name in ("m1", "m2")
        ]
        story._open_shop()
        story.turns[0].set_frozen("pause", True)

    story = during_run(tmp_path, act, error="frozen")
    assert (list(story.seller.list_runs()), story.read_signed("m1")) == ([], story.worked)


@pytest.mark.parametrize("change", [{"charged": 0}, {"run_ms": 99_000}, {"price": 99 * SECOND}])
def test_a_false_charge_is_not_signed(tmp_path, change):
    async def act(story):
        rewrite(story.sim, messages.Charge, lambda charge: replace(charge, **change))

    story = during_run(tmp_path, act, error="broke the protocol")
    assert story.read_signed("alice") // SECOND == 10


def test_a_buyer_that_only_claims_to_have_paid_gets_no_result(tmp_path):
    async def act(story):
        def cheat(sent):
            return None if isinstance(sent, messages.Pay) else replace(sent, total=total)

        total = story.sim.read_tab("m1")[1]
        rewrite(story.sim, (messages.Pay, messages.BeginSession), cheat)
        await story.cut(100)
        await pass_time(5)
        await story.cut(1)

    during_run(tmp_path, act, error="lost the call")


def test_small_false_claims_add_up(tmp_path):
    async def act(story):
        story.sim._nursery.start_soon(story.cut, 100)
        await pass_time(90)
        (run,) = story.seller.list_runs()
        run.billed = run.compute_price()
        for _ in range(2):
            claim = messages.WantedRun(run.id, run.paid + 15 * SECOND)
            story.seller._reconcile_runs(run.customer, (claim,), 0)

    during_run(tmp_path, act, error="lost the call")


def test_a_total_that_was_never_billed_takes_no_credit_from_others(tmp_path):
    async def tell(sim, _):
        keys, debts = sim.world.keys, sim.nodes["m1"].services[Debts]
        before = debts.count_credit(keys["m2"], 0)
        debts.put(keys["alice"], keys["m1"], 10**15, b"signed")
        assert debts.count_credit(keys["m2"], 0) == before > debts.count_credit(keys["alice"], 0)

    play(tmp_path, tell)


def test_a_rival_that_reconnects_first_does_not_take_a_finished_run(tmp_path):
    async def act(story):
        story.sim._nursery.start_soon(story.cut, 160)
        await pass_time(100)
        story.alice[Buyer]._has_rival = lambda *_: True

    assert during_run(tmp_path, act).starts[1] == 1


@pytest.mark.parametrize("has_accounts", [True, False])
def test_a_run_outlives_its_tab(tmp_path, monkeypatch, has_accounts):
    async def act(story):
        story.sim._nursery.start_soon(story.cut, 30)
        story.sim.skipped_ms += TERM_MS
        await pass_time(20)
        assert not story.sim.read_cover()

    monkeypatch.setattr(Debts, "is_usable", has_accounts)
    story = during_run(tmp_path, act)
    assert (story.starts[1], story.job.direct_price) == (1, story.worked)


def test_a_run_waits_for_a_budget_that_is_only_busy(tmp_path):
    async def act(story):
        async with story.job.turn:
            await pass_time(100)
            assert story.turns[0].is_frozen

    during_run(tmp_path, act, budget=7)


def test_an_unfetched_result_expires(tmp_path, monkeypatch):
    async def act(story):
        story.sim._nursery.start_soon(story.cut, 200)
        for files in (1, 0):
            await pass_time(90)
            assert len(list(tmp_path.glob("m1/call-results/*"))) == files

    monkeypatch.setattr(sold_upkeep, "RETENTION_MS", 100_000)
    during_run(tmp_path, act, error="lost the call")


def test_a_result_beyond_the_quota_waits_in_memory(tmp_path):
    async def act(story):
        story.sim.nodes["m1"].config = Config(calls=CallsConfig(result_bytes_max=1_000))
        await story.cut(100)
        assert "result_bytes_max" in story.seller.list_warnings()[0]
        assert list(tmp_path.glob("m1/call-results/*")) == []

    during_run(tmp_path, act)


@pytest.mark.parametrize("is_linked", [True, False])
@pytest.mark.parametrize("is_kept", [True, False])
def test_a_program_that_ends_cancels_its_run_unless_it_is_kept(tmp_path, is_kept, is_linked):
    async def tell(sim, _):
        story = Story(sim, 100, budget=50)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(story.buy, 1, is_kept)
            await pass_time(15)
            if not is_linked:
                sim._nursery.start_soon(story.cut, 50)
            await pass_time(17)
            nursery.cancel_scope.cancel()
        await pass_time(200)
        paid = story.read_signed("m1")
        assert paid / SECOND == pytest.approx(100 if is_kept else 31, abs=1)
        assert (story.job.direct_price, story.job.reserved) == (paid, 0)
        if is_kept:
            await story.buy()
            assert (story.starts[1], story.read_signed("alice")) == (1, paid)

    play(tmp_path, tell)


def test_a_result_that_came_just_before_a_crash_leaves_the_whole_window(tmp_path):
    async def tell(sim, _):
        story = Story(sim, 3)
        rewrite(sim, (messages.Pay, messages.Release), lambda _: None)
        await story.buy(99)
        await story.crash("alice", 1)
        sim.tamper = lambda frame: frame
        await pass_time(5)
        assert len(list(story.seller.list_runs())) == 1
        async with trio.open_nursery() as nursery:
            for number in range(choose_window(story.jobs)):
                nursery.start_soon(story.buy, number)

    play(tmp_path, tell)


def test_a_models_stream_resumes_where_it_was(tmp_path):
    async def tell(sim, call):
        def cut_often(output):
            if next(numbers) % 4 == 3:
                sim.break_links()
                return None
            return output

        numbers = count()
        rewrite(sim, messages.Output, cut_often)
        receipt = await call()
        assert (len(receipt.pieces), receipt.paid.price, sim.model.made) == (TOKENS, PRICE, PRICE)

    play(tmp_path, tell)


def read_free(sim, name):
    return sim.world.state.stake.get(sim.world.keys[name], "free")


def test_a_new_buyer_works_on_account_up_to_the_limit_and_settles_once(tmp_path):
    async def tell(sim, call):
        sim.nodes["m1"].config = Config(calls=CallsConfig(on_account_max=50))
        sim._is_ordering, before = False, read_free(sim, "m1")
        for _ in range(3):
            await call()
        with pytest.raises(Problem, match="on account"):
            await call()
        sim.kill("m1")
        for _ in range(2):
            await sim.restart("alice")
            sim._is_ordering = True
            await pass_time(60)
            assert read_free(sim, "m1") - before == round_up(3 * PRICE)

    play(tmp_path, tell)


def test_an_account_that_does_not_settle_gets_no_more_until_it_does(tmp_path, monkeypatch):
    async def tell(sim, call):
        sim._is_ordering = False
        await call()
        with monkeypatch.context() as patch:
            patch.setattr(Debts, "_settle", lambda *_: trio.lowlevel.checkpoint())
            sim._is_ordering = True
            await pass_time(accounts.OVERDUE_SECONDS + 10)
            sim._is_ordering = False
            await sim.restart("m1", "alice")
            with pytest.raises(Problem, match="on account"):
                await call()
        assert "has not paid 9 credits" in sim.nodes["m1"].services[Debts].list_warnings()[0]
        for sim._is_ordering in (True, False):
            await pass_time(10)
        await call()

    play(tmp_path, tell)


def test_only_keys_that_a_debtor_has_paid_since_are_its_own():
    blocking = AccountBlocks.__new__(AccountBlocks)
    blocking.payers = {b"debtor": None, b"old": b"debtor"}
    blocking.payers |= {b"new": b"debtor", b"newer": b"new", b"friend": b"old"}
    keys = [key for key in blocking.payers if blocking.is_new_key(key, b"debtor", 2)]
    assert keys == [b"new", b"newer"]


def test_a_seller_warns_of_earnings_that_it_cannot_claim(tmp_path):
    async def tell(sim, call):
        await call()
        claims = sim.nodes["m1"].services[Claims]
        assert claims.list_warnings() == []
        sim._is_ordering = False
        await pass_time(1)
        assert claims.list_warnings()[0].startswith("9 earned credits cannot be claimed")

    play(tmp_path, tell)

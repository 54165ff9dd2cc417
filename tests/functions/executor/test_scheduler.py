"""The scheduler against simulated sellers that are big, slow, gone or dishonest."""

import ast
from collections import Counter
from dataclasses import replace
from functools import cache
from itertools import pairwise
from pathlib import Path

import pytest

from devnet.sim.pool.market import SimulatedResult, SimulatedSellers
from devnet.sim.pool.plan import ExecutorPlan, SellerPlan
from devnet.sim.pool.run import SchedulerReport, run_seeds
from devnet.sim.pool.world import SchedulerWorld
from econode.functions import explaining, scheduling
from econode.functions.scheduling import actions, checking, home, sampling, state
from econode.functions.scheduling.model import Fitness


def run(seconds, *sellers, **options):
    named = [replace(each, peer=f"{each.kind}{number}") for number, each in enumerate(sellers)]
    return SchedulerWorld(ExecutorPlan(tuple(seconds), tuple(named), **options)).run()


def seller(kind="honest", **more):
    return SellerPlan("", kind=kind, **more)


def list_actions(world, kind):
    return [action for _, action in world.log if isinstance(action, kind)]


def count_sent(world):
    packs = [each.pack for each in list_actions(world, actions.SendPack)]
    return Counter(pack.account.seller.peer for pack in packs for _ in pack.items)


def is_right(world):
    return all(x == "own" or getattr(x, "value", "") == "right" for x in world.ends.values())


def list_excluded(world):
    return [peer for peer, x in world.workload.accounts.items() if x.fitness is Fitness.EXCLUDED]


def run_seed(seed):
    return run_seeds(range(seed, seed + 1))


run_seed_without_defect = cache(run_seed)


def sum_up(reports):
    """Join the reports of single seeds, up to the first with a violation."""
    total = SchedulerReport()
    for report in reports:
        total.over_home |= report.over_home
        total.violations |= report.violations
        if total.violations:
            break
    return total


@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("count", [200, pytest.param(10_000, marks=pytest.mark.full)])
def test_seeded_jobs_keep_the_invariants_and_are_no_slower_than_at_home(count):
    report = sum_up(map(run_seed_without_defect, range(count)))
    assert report.violations == {}
    assert report.has_passed, report.slower


@pytest.mark.parametrize(("call_s", "longest_s"), [(300, 480), (900, 900)])
def test_a_job_with_a_spent_budget_asks_its_seller_ever_less_often(call_s, longest_s):
    partner = seller(slots=16, is_trusted=True)
    world = run([call_s] * 40, partner, workers=1, runs_here=True, budget=1)
    assert set(world.ends.values()) == {"own"}
    rounds = sorted({at for at, action in world.log if isinstance(action, actions.SendPack)})
    pauses = [round(later - at) for at, later in pairwise(rounds)]
    assert {pause for pause in pauses if pause >= 30} == {30, 60, 120, 240, 480, longest_s}
    assert len(rounds) < 10 + world.seconds / longest_s


def attach_without_holding(check, batch, result):
    check.batch = batch
    check.result = result


DEFECTS = {
    "no first check": (sampling.Sampling, "choose_first_checker", lambda *_, **__: None),
    "results are not held": (checking, "_attach", attach_without_holding),
    "lost calls are forgotten": (state.SchedulerState, "retry", lambda *_: None),
    "stalls are waited for": (home, "_find_repeat", lambda *_: None),
    "any vote passes": (checking.JobChecks, "_decide", lambda self, x: not self._pass(x, 0)),
    "allowances ignore the budget": (SimulatedSellers, "fit_allowance", lambda _, x: x.allowance_s),
}


@pytest.mark.parametrize("defect", DEFECTS)
def test_the_simulation_finds_a_planted_defect(monkeypatch, defect):
    monkeypatch.setattr(*DEFECTS[defect])
    blocks = (range(first, first + 25) for first in range(0, 250, 25))
    failing = next(block for block in blocks if not sum_up(map(run_seed, block)).has_passed)
    monkeypatch.undo()
    assert sum_up(map(run_seed_without_defect, failing)).has_passed


def test_the_scheduler_imports_no_clock_thread_or_client():
    allowed = {"collections", "collections.abc", "dataclasses", "enum", "heapq", "itertools"}
    allowed |= {"math", "random", "statistics", "typing", "econode.errors", "econode.formats"}
    for path in Path(scheduling.__file__).parent.glob("*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Import | ast.ImportFrom):
                name = getattr(node, "module", node.names[0].name)
                assert name in allowed or name.startswith(scheduling.__name__), path


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize(
    ("slots", "count", "seconds"), [([64], 256, 20), ([16] * 4, 256, 20), ([64], 640, 1)]
)
def test_new_partners_are_filled_and_checked(slots, count, seconds, seed):
    world = run([seconds] * count, *(seller(slots=x) for x in slots), seed=seed)
    assert world.plan.compute_ideal_seconds() / world.seconds > (0.95 if seconds > 1 else 0.8)
    assert all(account.passed_by for account in world.workload.accounts.values())
    assert explaining.explain_idleness(world.scheduler) == ""


def test_every_slot_is_used_before_any_call_has_ended():
    world = run([50] * 100, seller(slots=64), runs_here=True)
    assert sum(isinstance(x, actions.SendPack) for at, x in world.log if at < 3) == 64


def test_a_known_partners_spare_slot_saves_the_round_of_the_first_check():
    world = run([50] * 12, seller(slots=12, passed=99), runs_here=True)
    assert world.seconds < 55
    assert world.scheduler.checking.passed == 1


@pytest.mark.parametrize(("spare_workers", "rounds"), [(0, 2), (1, 1)])
def test_a_spare_worker_saves_the_round_of_a_new_partners_first_check(spare_workers, rounds):
    partner = seller(slots=32, keeps_runs=True)
    world = run([1_800] * 32, partner, runs_here=True, spare_workers=spare_workers)
    assert world.seconds == pytest.approx(rounds * 1_800, rel=0.01)
    assert world.scheduler.checking.passed == 1


def test_the_first_check_can_be_any_call_of_the_first_wave():
    worlds = [run([5] * 8, seller(slots=8, passed=99), seed=seed) for seed in range(60)]
    assert {list_actions(x, actions.StartRun)[0].run.item.number for x in worlds} == set(range(8))


def test_a_long_first_check_does_not_hold_short_results():
    for seed in range(10):
        world = run([500, 1], seller(slots=2, passed=99), seed=seed)
        assert next(at for at, x in world.log if isinstance(x, actions.ReleaseResult)) < 3


@pytest.mark.parametrize(("kind", "runs", "seconds"), [("honest", 1, 28), ("stalls", 2, 55)])
def test_a_partners_call_is_repeated_only_once_it_is_overdue(kind, runs, seconds):
    world = run([25, 25], seller(kind), workers=1, runs_here=True)
    assert len(list_actions(world, actions.StartRun)) == runs
    assert world.seconds < seconds


def test_a_call_that_a_slow_partner_begins_again_does_not_hold_up_the_job():
    """The partner stops the call at the end of its first allowance, and then gets it once more."""
    world = run([1_000, 1_000], seller(slowness=1.9), workers=1, runs_here=True)
    assert world.calls[1].attempt == 2
    assert world.seconds <= 1.1 * world.plan.compute_home_seconds()


def test_the_own_machine_keeps_a_process_pools_order_whatever_is_out():
    world = run([1] * 30, seller("stalls", slots=9), workers=1, runs_here=True, checks="none")
    assert [x.run.item for x in list_actions(world, actions.StartRun)] == world.calls


@pytest.mark.parametrize(("count", "is_checked"), [(3, False), (4, True)])
def test_the_own_machine_repeats_a_long_first_result_unless_the_calls_are_few(count, is_checked):
    world = run([50] * count, seller(slots=4, passed=99), workers=1, runs_here=True)
    assert any(x.run.check for x in list_actions(world, actions.StartRun)) == is_checked


def test_a_new_liar_is_outvoted_and_the_node_is_told():
    world = run([0.01] * 500, seller("lies"), seller(), seller(), workers=0)
    assert is_right(world)
    assert world.scheduler.records.make_report()["outvoted"] == ["lies0"]


def test_a_liar_that_this_machine_finds_does_not_fail_a_job_that_others_can_do():
    world = run([5] * 50, seller("lies"), seller(), seller())
    assert is_right(world)
    assert world.scheduler.list_banned() == ["lies0"]


def test_a_known_seller_that_begins_to_lie_is_reported_once_any_run_differs():
    caught = 0
    for seed in range(60):
        liar = seller("lies", slots=16, passed=99, turns_s=5)
        world = run([5] * 60, liar, runs_here=True, seed=seed)
        compared = list_actions(world, actions.Compare)
        if any(each.runs and each.check.result.value != "right" for each in compared):
            caught += 1
            assert list_actions(world, actions.Distrust)
            assert list_actions(world, actions.Recall)
    assert caught


def test_two_sellers_that_differ_give_no_result_and_nobody_is_outvoted():
    world = run([0.01] * 2, seller("lies"), seller(), workers=0)
    assert not any(isinstance(each, SimulatedResult) for each in world.ends.values())
    assert world.scheduler.list_banned() == []


def test_checks_become_rare_as_a_record_grows():
    def count_checks(passed):
        return run([0.01] * 640, *[seller(passed=passed)] * 2).scheduler.checking.passed

    assert 2 <= count_checks(1_000) < 55 < count_checks(0)


def test_a_seller_that_costs_far_more_than_the_others_is_dropped():
    world = run([0.01] * 5_000, seller(slowness=50), seller(), seller(), checks="none")
    (warning,) = list_actions(world, actions.Warn)
    assert "honest0 costs 50 times the usual" in warning.text
    assert count_sent(world)["honest0"] < 600


@pytest.mark.parametrize(("slowness", "excluded"), [(50, ["honest0"]), (2, [])])
def test_a_lone_seller_is_compared_with_the_checks_of_its_own_calls(slowness, excluded):
    world = run([0.05] * 2_000, seller(slowness=slowness), workers=1, runs_here=True)
    assert list_excluded(world) == excluded


def test_long_calls_do_not_make_their_seller_dear():
    one_long = run([0.01] * 700 + [25] + [0.01] * 1_300, seller(), seller(), checks="none")
    later_long = run([0.01] * 400 + [1] * 400, seller(), seller("leaves", turns_s=1.5))
    assert list_excluded(one_long) == list_excluded(later_long) == []


def test_a_call_that_fails_at_one_seller_gets_a_second_and_no_third():
    assert is_right(run([0.01] * 20, seller("crashes"), seller(), checks="none"))
    world = run([0.01], *[seller("crashes")] * 3, checks="none")
    assert [each.code for each in world.ends.values()] == ["run-failed"]
    assert count_sent(world).total() == 2


def test_a_call_that_crashes_is_not_bought_for_ever_while_the_second_seller_is_busy():
    world = run([0.01], seller("crashes"), seller("busy"), checks="none")
    assert count_sent(world)["crashes0"] == 2


def test_a_check_waits_for_its_seller_as_long_as_a_call_may_run():
    world = run([20], seller(), seller(), checks="all")
    assert [each.patience_s for each in list_actions(world, actions.SendPack)] == [2, 600]


def test_a_call_that_overruns_gets_ever_more_time():
    world = run([0.01, 1_000], seller(), checks="none")
    packs = list_actions(world, actions.SendPack)
    assert [each.allowance_s for each in packs] == [600, 30, 300, 3_000]
    assert is_right(world)


def test_a_call_whose_sellers_all_leave_fails_after_four_runs():
    world = run([1], *[seller("leaves")] * 9)
    assert "the connection was lost" in str(*world.ends.values())
    assert count_sent(world).total() == 4


def test_an_unfit_seller_gets_tasks():
    world = run([1] * 3, seller("unfit"))
    assert is_right(world)
    assert count_sent(world).total() == 1


@pytest.mark.parametrize(
    ("kind", "count", "reason"),
    [("honest", 6, "too few calls"), ("garbles", 90, "cannot be read"), ("leaves", 90, "was lost")],
)
def test_one_line_says_why_a_partner_was_idle(kind, count, reason):
    world = run([40] * count, seller(kind, slots=32), runs_here=True)
    assert reason in explaining.explain_idleness(world.scheduler)
    assert reason in explaining.list_notes(world.scheduler)[0]


def trusted(kind="honest"):
    return seller(kind, slots=32, is_trusted=True, keeps_runs=True)


def list_studies(world):
    return [each.run for each in list_actions(world, actions.StartRun) if each.run.is_study]


@pytest.mark.parametrize("runs_here", [False, True])
@pytest.mark.parametrize(("count", "checks"), [(1, "spot"), (3, "spot"), (3, "all")])
def test_a_timing_is_studied_once_and_blames_nobody(count, checks, runs_here):
    sellers = [seller(slots=8)] * count
    world = run([0.5] * 400, *sellers, checks=checks, runs_here=runs_here, has_timing=True)
    assert is_right(world)
    assert len(list_studies(world)) == 1
    assert not list_actions(world, (actions.Distrust, actions.Warn, actions.DisputeResult))


def test_a_timing_hides_no_liar_from_other_sellers():
    world = run([0.1] * 300, seller(), seller(), seller("lies"), has_timing=True)
    assert is_right(world)
    assert world.scheduler.list_banned() == ["lies2"]


@pytest.mark.parametrize("has_timing", [False, True])
@pytest.mark.parametrize("count", [3, 20, 34, 35, 66, 300])
def test_a_trusted_seller_delays_a_long_job_only_by_the_study_of_a_difference(count, has_timing):
    job = [3_600] * count, trusted()
    world = run(*job, runs_here=True, has_timing=has_timing)
    unchecked_s = run(*job, runs_here=True, checks="none").seconds
    assert world.seconds < 1.01 * unchecked_s + 2 * 3_600 * has_timing
    assert {each.label for each in list_actions(world, actions.ReleaseResult)} <= {"trusted"}
    assert not list_actions(world, actions.Recall)
    assert len({each.check for each in list_actions(world, actions.Compare)}) <= 1


@pytest.mark.parametrize(("seconds", "count"), [(0.5, 60), (10, 20), (3_600, 20), (3_600, 300)])
def test_a_setting_that_a_trusted_seller_lacks_is_found_and_not_held_against_it(seconds, count):
    world = run([seconds] * count, trusted("lies"), runs_here=True)
    assert is_right(world)
    assert not list_actions(world, actions.Distrust)
    assert not world.scheduler.records.has_unreported_checks


def test_an_outvoted_sellers_results_are_taken_back():
    world = run([0.01] * 500, seller("lies"), seller(), seller(), workers=0)
    assert [x[:2] for x in list_actions(world, actions.Recall)] == [(None, "lies0")]


def hide_speeds(monkeypatch):
    monkeypatch.setattr("econode.functions.scheduling.uplink._compute_seconds", lambda *_: 0.0)


def test_large_arguments_take_the_faster_link(monkeypatch):
    sellers = seller(slots=8, bytes_per_s=10**5), seller(slots=8, bytes_per_s=10**7)
    options = {"call_bytes": 10**7, "checks": "none"}
    assert count_sent(run([5] * 6, *sellers, **options)) == {"honest1": 6}
    hide_speeds(monkeypatch)
    assert count_sent(run([5] * 6, *sellers, **options))["honest0"]


def test_a_slow_link_gets_only_the_calls_that_it_can_carry_in_time(monkeypatch):
    partner = seller(slots=32, bytes_per_s=10**6)
    options = {"call_bytes": 10**7, "checks": "none", "runs_here": True}
    assert 1 <= count_sent(run([1] * 100, partner, **options)).total() <= 6
    hide_speeds(monkeypatch)
    assert count_sent(run([1] * 100, partner, **options)).total() >= 32

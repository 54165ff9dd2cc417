"""The simulated market's work: workers and queues, machines that disagree, and the switch."""

from msgspec.structs import replace

from crdt.facts import InputRejected, Outvoted, Progressed, Slashed, TaskEnded
from devnet.sim.market.parties.machine import SellerQueue, SimulatedRun
from devnet.sim.market.parties.workloads import RulesSetting
from devnet.sim.market.purse import compute_earnings, compute_gain, count_fees
from devnet.sim.market.trial import make_plan
from devnet.sim.market.world import MarketWorld
from protocols.ledger.semantics import SUPPORTED
from tests.sim.test_market import list_facts

WORK = b"c" * 32


def make_honest(seed, setting):
    """A world of tasks that are run again, without cheats."""
    return replace(make_plan(seed, "refuser", setting=setting), cheats=())


def test_runs_wait_for_a_worker_and_cost_only_once_begun():
    machine, begun = SellerQueue(1), []
    for name, give_up_ms in (("a", 9_000), ("b", 500), ("c", 1_500), ("d", 9_000), ("e", 9_000)):
        run = SimulatedRun(WORK, 1_000, give_up_ms, lambda name=name: begun.append(name))
        machine.add((name, b"", 1), run, 0)
    machine.keep_only([(name, b"", 1) for name in "abcd"], 0)
    machine.advance(2_000)
    assert {key[0]: end for key, end in machine.ended.items()} == {
        "a": "done",
        "b": "late",
        "c": "late",
    }
    assert (begun, machine.get_next_ms()) == (["a", "c", "d"], 2_500)
    load = machine.get_load(WORK, 2_000)
    assert (load.runs_ms, load.held, load.backlog_ms) == ((1_000,), 1, 500)


def test_a_batch_waits_for_single_workers_and_everybody_gains():
    plan = make_honest(1, RulesSetting())
    errands = [replace(each, at_ms=0, run_ms=5_000, flaw=None) for each in plan.errands[:12]]
    errands[:2] = replace(errands[0], run_ms=90_000), replace(errands[1], flaw="rejected")
    traders = tuple(replace(each, workers=1) for each in plan.traders)
    world = MarketWorld(replace(plan, errands=tuple(errands), traders=traders)).run()
    assert world.referee.violations == []
    assert sorted(x.outcome for x in list_facts(world, TaskEnded)) == ["failed", *["settled"] * 11]
    assert [x.checked for x in list_facts(world, InputRejected)] == [True]
    assert {bool(x.party) for x in list_facts(world, Progressed)} == {False, True}
    assert world.now_ms - world.start_ms > 2 * 90_000 * 3 // 4
    earnings = {each.name: compute_earnings(world, each.name) for each in traders}
    for name, each in earnings.items():
        assert min(each.executing, each.checking) >= 0
        gain = compute_gain(world, [name]) + count_fees(world, name)
        assert each.executing + each.checking == gain
    assert sum(each.executing for each in earnings.values()) > 0
    assert sum(each.checking for each in earnings.values()) > 0


def test_a_machine_that_disagrees_has_one_strike_and_keeps_its_bond():
    plan = make_honest(1, RulesSetting())
    odd = replace(plan.traders[0], drift_one_in=1, cost_max=1)
    world = MarketWorld(replace(plan, traders=(odd, *plan.traders[1:]))).run()
    assert world.referee.violations == []
    outvoted = list_facts(world, Outvoted)
    assert {world.by_key[x.party].name for x in outvoted} == {odd.name}
    assert (sum(x.strike for x in outvoted), list_facts(world, Slashed)) == (1, [])
    assert compute_earnings(world, odd.name).fined == sum(x.fine for x in outvoted) > 0


def test_tasks_are_under_way_when_a_world_switches():
    plan = make_honest(1, RulesSetting(4, switches=True))
    errands = tuple(replace(each, at_ms=1_000 * i) for i, each in enumerate(plan.errands[:10]))
    world = MarketWorld(replace(plan, errands=errands, switch_ms=4_500)).run()
    assert (world.referee.violations, world.state.committee.semantics) == ([], SUPPORTED)
    versions = [job.under_v5 for job in world.referee.fold.done.values()]
    assert versions.count(True) == versions.count(False) == 5
    assert versions != sorted(versions)  # an older task ended after a newer one

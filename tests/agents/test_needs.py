"""A node's side of needs and buyers: reading them, admitting runs, bidding."""

import sys
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest
import trio
from msgspec import UNSET
from trio.testing import wait_all_tasks_blocked

from crdt import facts
from crdt.facts import TaskTerms
from crdt.facts.resources import Needs, Resources
from econode.machine import machine_size
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities, list_capabilities
from node.agents.trials import Trials
from node.agents.work import admission
from node.agents.work.admission import RunAdmission, read_resources
from node.agents.work.context import NO_TASK, RunContext
from node.agents.work.executor import CallLimits, CapabilityExecutor, Completed, FailureReason
from node.home import config
from node.home.capability import pair_judges
from node.home.config_checks import check_config
from node.machine import gpus
from node.problem import Problem
from node.schemas.needs import read_avoided, read_needs, split_needs
from protocols.agents.plan_offer import are_offer_details_current, make_offer
from protocols.agents.workload import CapabilityLoad, adjust_for_needs, assess
from tests.agents.test_workload import make_duty
from tests.ledger.rules.town import Town
from tests.ledger.rules.world import CAPABILITY

GB, GIB = 10**9, 1 << 30
ME, FRIEND, STRANGER = (bytes([n] * 32) for n in (1, 2, 3))


def test_needs_are_read_as_people_write_them():
    written = {"memory": "1.5 GiB", "cores": 2, "gpus": "1", "labels": ("ssd", "eu", "eu")}
    assert read_needs(written) == Needs(3 * GIB // 2, 2, 1, ("eu", "ssd"))
    options = ["memory=1,5GB,labels=ssd,eu", "labels=x", "cores = 2"]
    assert read_needs(split_needs(options)) == Needs(3 * GB // 2, 2, 0, ("eu", "ssd", "x"))
    assert read_needs({"gpus": 0}) is UNSET


@pytest.mark.parametrize(
    ("option", "told"),
    [
        ("memroy=4GB", "did you mean memory?"),
        ("cpus=2", "did you mean cores?"),
        ("gpu=1", "did you mean gpus?"),
        ("memory=4", "with its unit"),
        ("memory=4G", "could mean 4GB or 4GiB"),
        ("cores=-1", "a whole number from 0"),
        ("cores=1.5", "a whole number from 0"),
        ("labels=EU", "a-z"),
        ("labels=" + ",".join("abcdefghijklmnopq"), "at most 16"),
        ("memory", "KEY=VALUE"),
        ("cores=1,cores=2", "each key once"),
    ],
)
def test_invalid_needs_are_refused_with_a_remedy(option, told):
    with pytest.raises(Problem) as raised:
        split_needs([option])
    assert told in f"{raised.value.detail} {raised.value.remedy}"


def test_at_most_16_whole_peer_ids_are_avoided():
    names = [compute_peer_id(bytes([n] * 32)) for n in range(17)]
    assert read_avoided([names[2], names[1], names[2]]) == (ME, FRIEND)
    for wrong in (names, [names[0][:-1]]):
        with pytest.raises(Problem):
            read_avoided(wrong)


@pytest.mark.parametrize(
    ("stated", "limit", "one", "whole"),
    [(0, 0, 31 * GIB // 4, 31 * GIB // 2), (5 * GB, 0, 5 * GB, 5 * GB), (9 * GB, GB, GB, 9 * GB)],
)
def test_memory_is_detected_unless_the_owner_states_it(monkeypatch, stated, limit, one, whole):
    monkeypatch.setattr(machine_size, "_read_physical_bytes", lambda: 16_700_000_000)
    monkeypatch.setattr(machine_size, "_list_groups", lambda _: [])
    monkeypatch.setattr(admission, "count_cores", lambda: 6)
    agent = config.AgentConfig(memory_bytes=stated, gpus=2, labels=("eu",))
    settings = config.Config(agent=agent, limits=config.LimitsConfig(memory_bytes=limit))
    assert read_resources(settings) == Resources(one, whole, 6, 2, ("eu",))


@pytest.mark.parametrize(
    ("visible", "found"), [(None, ["0", "1", "2"]), ("2,0", ["2", "0"]), ("", []), ("-1,1", [])]
)
def test_gpus_are_the_nvidia_devices_that_the_node_may_see(monkeypatch, tmp_path, visible, found):
    for name in ("nvidia0", "nvidia3", "nvidia12", "nvidiactl", "nvidia-uvm"):
        (tmp_path / name).touch()
    monkeypatch.setattr(gpus, "DEVICES", tmp_path)
    monkeypatch.delenv(gpus.VISIBLE_DEVICES_VARIABLE, raising=False)
    if visible is not None:
        monkeypatch.setenv(gpus.VISIBLE_DEVICES_VARIABLE, visible)
    assert gpus.list_gpus() == found


async def test_runs_never_exceed_the_machine_and_a_large_one_is_not_overtaken(nursery):
    gate, running, scopes = RunAdmission(Resources(8, 8, 4)), set(), {}

    async def run(name, needs):
        with trio.CancelScope() as scopes[name]:
            async with gate.hold(needs):
                running.add(name)
                await trio.sleep_forever()
        running.discard(name)

    async def end(name):
        scopes[name].cancel()
        await wait_all_tasks_blocked()
        return running

    asked = {"a": Needs(3), "b": Needs(3), "large": Needs(8), "c": Needs(1), "d": Needs(7)}
    for pair in (asked | {"cores": Needs(cores=4), "plain": UNSET}).items():
        nursery.start_soon(run, *pair)
        await wait_all_tasks_blocked()
    assert running == {"a", "b", "cores", "plain"}
    assert await end("a") == {"b", "cores", "plain"}
    assert await end("b") == {"large", "cores", "plain"}
    await end("c")  # while it waits
    assert await end("large") == {"d", "cores", "plain"}
    assert gate.get_unclaimed_resources() == (1, 0, 0)


async def start_offers(nursery, folder, *items, **agent):
    settings = config.Config(capability=items, agent=config.AgentConfig(**agent))
    specs = [spec for pair in pair_judges(settings, list_capabilities) for spec in pair if spec]
    executor = CapabilityExecutor(specs, CallLimits(), 2, folder / "scratch", folder)
    offers = SoldCapabilities(settings, executor, ME, list)
    await nursery.start(executor.run)
    return executor, offers, [spec.id for spec in specs]


async def test_a_run_sees_only_its_own_gpus(nursery, tmp_path):
    (tmp_path / "seen.py").write_text(
        "import os\ndef run(_): return os.environ.get('CUDA_VISIBLE_DEVICES', 'unset').encode()\n"
    )
    shown = (sys.executable, "-c", "import os; print(os.environ['CUDA_VISIBLE_DEVICES'], end='')")
    function = config.CapabilityConfig(name="f", kind="python", target="seen:run")
    command = config.CapabilityConfig(name="c", kind="command", target=shown)
    executor, _, ids = await start_offers(nursery, tmp_path, function, command, gpus=3)
    executor.admission = RunAdmission(Resources(gpus=3), gpus=["5", "6", "7"])
    two = RunContext(FRIEND, TaskTerms(needs=Needs(gpus=2)))
    async with executor.admission.hold(Needs(gpus=1)):
        for id_ in ids:
            assert await executor.execute(id_, b"", context=two) == Completed(b"6,7")
    assert await executor.execute(ids[0], b"") == Completed(b"unset")
    four = RunContext(FRIEND, TaskTerms(needs=Needs(gpus=4)))
    assert (await executor.execute(ids[0], b"", context=four)).reason == FailureReason.REFUSED


def make_guarded(**more):
    buyers = (compute_peer_id(FRIEND),)
    return config.CapabilityConfig(name="c", kind="command", target=("cat",), buyers=buyers, **more)


@pytest.mark.parametrize("enabled", [True, False])
async def test_the_executor_runs_nothing_for_other_buyers(nursery, tmp_path, enabled):
    item = make_guarded(verification="judged", judge=("cat",))
    executor, _, ids = await start_offers(nursery, tmp_path, item, enabled=enabled)
    assert len(ids) == 2
    for id_ in ids:
        for buyer in (FRIEND, ME):
            assert await executor.execute(id_, b"x", context=RunContext(buyer)) == Completed(b"x")
        for context in (RunContext(STRANGER), NO_TASK):
            one = await executor.execute(id_, b"x", context=context)
            several = await executor.execute_items(id_, [b"x"], context=context)
            assert (one.reason, several.reason) == (FailureReason.REFUSED, FailureReason.REFUSED)


async def test_a_trial_repeats_only_own_tasks_of_served_buyers(nursery, tmp_path):
    executor, offers, (id_,) = await start_offers(nursery, tmp_path, make_guarded())
    node = SimpleNamespace(executor=executor, key=SimpleNamespace(public=ME))

    def may_rerun(buyer, checker):
        row = SimpleNamespace(requester=buyer, winner=None, verifiers=checker, capability=id_)
        case = SimpleNamespace(row=row, place=SimpleNamespace(chain=Town()))
        return Trials(node, offers)._may_rerun(case)

    assert may_rerun(FRIEND, ME)
    assert not may_rerun(STRANGER, ME)
    assert not may_rerun(FRIEND, STRANGER)


def test_invalid_buyers_are_refused_when_the_config_is_read():
    def check(*lists):
        make = partial(config.CapabilityConfig, kind="command", target=("cat",))
        items = tuple(make(name=f"c{n}", buyers=each) for n, each in enumerate(lists))
        check_config(config.Config(capability=items), str)

    many = tuple(compute_peer_id(bytes([n] * 32)) for n in range(64))
    check(("all",), *[many] * 4)
    for wrong in ([("alice",)], [("all", many[0])], [many] * 5):
        with pytest.raises(Problem, match="buyers"):
            check(*wrong)


@pytest.mark.parametrize("semantics", [4, 5])
def test_an_agent_neither_bids_nor_verifies_for_others_whatever_the_committee_says(semantics):
    town = Town(sellers=("m1", "m2"), run_ms=100, semantics=semantics)
    town.planners["m2"] = replace(town.planners["m2"], buyers={CAPABILITY: frozenset({FRIEND})})
    town.submit(budget=200)
    town.until(facts.WorkFailed)
    choosy = town.keys["m2"]
    assert [x.commitment for x in town.of(facts.BidCommitted) if x.bidder == choosy] == [None]
    assert [(x.party, x.reason) for x in town.of(facts.WorkFailed)] == [(choosy, "refused")]


@pytest.mark.parametrize("semantics", [4, 5])
def test_resources_and_buyers_are_offered_from_version_5_on_and_again_when_they_change(semantics):
    town, machine = Town(semantics=semantics), Resources(GB, GB, 1)
    make = partial(make_offer, town.state, (town.offered,), ())
    offer = make(machine, {CAPABILITY: frozenset({FRIEND})})
    assert bool(offer.resources) == bool(offer.buyers) == (semantics == 5)
    town.run(town.sign("m1", offer))
    assert are_offer_details_current(town.state, town.keys["m1"], offer)
    for other in (make(machine), make(None, {CAPABILITY: frozenset({FRIEND})})):
        assert are_offer_details_current(town.state, town.keys["m1"], other) == (semantics == 4)


@pytest.mark.parametrize(("left", "fit"), [(8, "fits"), (2, "busy")])
def test_an_agent_whose_memory_is_taken_is_busy_although_workers_are_free(left, fit):
    load = CapabilityLoad(
        8, (60_000,), held=1, backlog_ms=60_000, whole=(12, 8, 0), left=(left, 8, 0)
    )
    duty = make_duty(5)[1]
    assert (assess(adjust_for_needs(load, Needs(8)), duty, 0), assess(load, duty, 0)) == (
        fit,
        "fits",
    )

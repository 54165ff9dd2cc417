"""Each kind of fault really takes place, and the committee survives it."""

import pytest

from crdt.facts import AnswersCounted
from devnet.sim.plan import (
    BEHAVIOURS,
    POWER_LOSSES,
    ByzantineMember,
    LinkConditions,
    SimulatedFault,
    WorldPlan,
)
from devnet.sim.run import run_world


def run(**parts):
    plan = WorldPlan(seed=5, n=4, safety_ms=14_000, healed_ms=8_000, commits_min=5, **parts)
    world = run_world(plan)
    assert world.judge.violations == []
    return world.count_all_faults()


@pytest.mark.parametrize("how", POWER_LOSSES)
def test_power_loss(how):
    fault = SimulatedFault(kind="power_loss", at_ms=2_000, until_ms=6_000, nodes=(0,), detail=how)
    counts = run(faults=(fault,))
    assert counts[f"power_loss_{how}"] == counts["restart"] == 1


def test_everybody_loses_power_at_once():
    nodes = (0, 1, 2, 3)
    fault = SimulatedFault(
        kind="power_loss", at_ms=2_000, until_ms=3_000, nodes=nodes, detail="idle"
    )
    assert run(faults=(fault,))["power_loss_idle"] == 4


def test_who_is_told_to_stop_ends_although_it_writes_nothing_more():
    """Seed 1359: members that resigned and lived on replaced each other for ever."""
    times = {"at_ms": 2_000, "until_ms": 2_050, "value": 49}
    fault = SimulatedFault(kind="power_loss", nodes=(0, 1, 2, 3), detail="before_sync", **times)
    assert run(faults=(fault,))["restart"] == 4


@pytest.mark.parametrize(
    ("kind", "nodes", "value", "counted"),
    [
        ("cut", (0, 1), 0, "cut"),
        ("partition", (0,), 0, "cut"),
        ("pause", (0,), 0, "pause"),
        ("clock_jump", (2,), 3_600_000, "clock_jump"),
        ("clock_jump", (0,), -3_600_000, "clock_jump"),
        ("disk_full", (1,), 0, "disk_full_stop"),
        ("loss_burst", (), 300_000, "loss"),
        ("corrupt_burst", (), 300_000, "corrupt"),
        ("delay_burst", (), 300_000, "delay_burst"),
    ],
)
def test_a_fault_for_some_time(kind, nodes, value, counted):
    fault = SimulatedFault(kind=kind, at_ms=2_000, until_ms=9_000, nodes=nodes, value=value)
    assert run(faults=(fault,))[counted] > 0


def test_a_rough_network():
    link = LinkConditions(
        loss_ppm=50_000, duplicate_ppm=50_000, reorder_ppm=300_000, corrupt_ppm=20_000
    )
    counts = run(link=link)
    assert min(counts[kind] for kind in ("loss", "duplicate", "reorder", "corrupt")) > 0


@pytest.mark.parametrize("node", [0, 2], ids=["primary", "backup"])
@pytest.mark.parametrize("behaviour", BEHAVIOURS)
def test_a_byzantine_member(behaviour, node):
    counts = run(byzantine=(ByzantineMember(node, behaviour),), clients=2)
    assert counts[behaviour] > 0 or (behaviour == "censor" and node == 2)


def test_an_equivocating_primary_is_seen():
    assert run(byzantine=(ByzantineMember(0, "equivocate"),))["evidence"] > 0


def test_tasks_are_settled_under_faults():
    plan = WorldPlan(
        seed=3, n=4, safety_ms=30_000, has_tasks=True, byzantine=(ByzantineMember(3, "slow"),)
    )
    world = run_world(plan)
    assert world.judge.violations == []
    kinds = {type(fact).__name__ for entry in world.judge.entries for fact in entry.facts}
    assert {"TaskOpened", "Awarded", "Accepted", "Settled"} <= kinds


def test_agents_vote_in_some_worlds():
    """Those whose seed is 7 more than a multiple of 16, if they have tasks."""
    plan = WorldPlan(seed=7, n=4, safety_ms=9_000, healed_ms=3_000, commits_min=5, has_tasks=True)
    world = run_world(plan)
    assert world.judge.violations == []
    facts = [fact for entry in world.judge.entries for fact in entry.facts]
    assert any(isinstance(fact, AnswersCounted) for fact in facts)


def test_tasks_go_on_after_all_clocks_were_an_hour_ahead():
    """They are put right after 8 s. From then on agreed time is ahead of all of them."""
    hour_ms, everybody = 3_600_000, (0, 1, 2, 3)
    right = SimulatedFault(
        kind="clock_jump", at_ms=8_000, until_ms=30_000, nodes=everybody, value=-hour_ms
    )
    plan = WorldPlan(seed=3, n=4, has_tasks=True, skews_ms=(hour_ms,) * 4, faults=(right,))
    world = run_world(plan)
    assert world.judge.violations == []
    times = [entry.time_ms - world.start_ms - hour_ms for entry in world.judge.entries]
    meanwhile = [time_ms for time_ms in times if 12_000 < time_ms < 26_000]
    assert len(set(meanwhile)) > 5
    settled = [
        entry.time_ms - world.start_ms - hour_ms
        for entry in world.judge.entries
        for fact in entry.facts
        if type(fact).__name__ == "Settled"
    ]
    assert any(12_000 < time_ms < 26_000 for time_ms in settled)

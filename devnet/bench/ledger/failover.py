"""Measures failover: kills the primary under load (kill -9), and times the pause in execution.

A backup (a member other than the primary) submits transfers all the time. The time runs from the
kill to the end of the longest gap in which that backup executed nothing. Batches committed before
the kill may still be executed after it, and do not count. The killed member is restarted, and the
next round begins once it has caught up.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path

import trio

from devnet.bench.ledger.group import MemberProcess, MemberProcesses, open_group
from devnet.bench.ledger.member_protocol import Event, LoadOrder, MemberReading, ReadingRequest
from devnet.bench.report import BenchReport, FigureRecorder
from node.problem import Problem

OUTSTANDING = 8
SETTLE_BATCHES = 20
"""Batches that all members execute before a primary is killed."""
REST_SECONDS = 5.0
"""The pause between two kills. It is needed because members limit how often they replace a primary
early (`suspicion.EARLY_PAUSE_MS`).
"""
RECOVERY_SECONDS_MAX = 60.0
POLL_SECONDS = 0.05

Samples = dict[str, list[float]]
"""The milliseconds measured in each round, by the figure's name."""


def measure_failover(
    nodes: int,
    kills: int,
    directory: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
    rest_seconds: float = REST_SECONDS,
) -> BenchReport:
    """Kill the primary of `nodes` members `kills` times, with `rest_seconds` of load before each.
    Raises Problem when nothing is executed within RECOVERY_SECONDS_MAX, or members disagree."""
    settings = {"nodes": nodes, "kills": kills, "outstanding": OUTSTANDING}
    recorder = FigureRecorder("failover", settings)
    for name, found in trio.run(_measure, nodes, kills, directory, progress, rest_seconds).items():
        recorder.add(name, "ms", found)
        if name == "recovery":
            recorder.add("recovery_max", "ms", [max(found)])
    return recorder.finish()


async def _measure(
    nodes: int,
    kills: int,
    directory: Path | None,
    progress: Callable[[str], None],
    rest_seconds: float,
) -> Samples:
    samples: Samples = defaultdict(list)
    async with open_group(nodes, 1, directory) as group:
        for kill in range(kills):
            progress(f"kill {kill + 1} of {kills}")
            for name, value in (await _kill_primary(group, rest_seconds)).items():
                samples[name].append(value)
        await wait_equal(group)
    return samples


async def _kill_primary(group: MemberProcesses, rest_seconds: float) -> dict[str, float]:
    """Kill and restart the primary once; return the failover's phases in milliseconds."""
    view = (await group.members[0].ask(ReadingRequest())).view
    primary = view % len(group.members)
    loaded = group.members[(primary + 2) % len(group.members)]
    await loaded.ask(LoadOrder(OUTSTANDING))
    position = max(reading.position for reading in await group.read())
    await _wait(group, lambda found: min(r.position for r in found) > position + SETTLE_BATCHES)
    await trio.sleep(rest_seconds)
    before = await loaded.ask(ReadingRequest())
    killed_s = time.monotonic()
    await group.members[primary].kill()
    events, executed_s = await _watch_recovery(loaded, view, before.operations + 2 * OUTSTANDING)
    phases = evaluate(killed_s, executed_s, events, group.members[primary].home.load_peer_id())
    # Keep a little load: the restarted member asks for the new view only while it waits for a
    # batch.
    await loaded.ask(LoadOrder(1))
    await group.restart(primary)
    others = len(group.members) - 1
    await _wait(group, lambda found: min(reading.connected for reading in found) >= others)
    await _wait(group, lambda found: len({reading.view for reading in found}) == 1)
    await loaded.ask(LoadOrder(0))
    await wait_equal(group)
    return phases


async def _watch_recovery(
    member: MemberProcess, view: int, operations: int
) -> tuple[list[Event], float]:
    """Wait until the member has executed `operations` operations, and is in a later view.

    Returns its events, and the time when it began to execute again.
    """
    events: list[Event] = []
    gap_s = (0.0, 0.0)
    with trio.move_on_after(RECOVERY_SECONDS_MAX):
        while True:
            reading = await member.ask(ReadingRequest())
            events += reading.events
            gap_s = max(gap_s, reading.longest_gap_s, key=lambda gap: gap[1] - gap[0])
            if reading.view > view and reading.operations >= operations:
                return events, gap_s[1]
            await trio.sleep(POLL_SECONDS)
    raise Problem("bench-stalled", f"nothing was executed for {RECOVERY_SECONDS_MAX:.0f} s")


def evaluate(
    killed_s: float, executed_s: float, events: Iterable[Event], primary: str
) -> dict[str, float]:
    """Milliseconds from the kill to the first executed operation, and of the phases in between."""
    phases = {"recovery": (executed_s - killed_s) * 1000}
    last_s = killed_s
    for event in events:
        if event.at_s < killed_s or (event.name == "link_lost" and event.subject != primary):
            continue
        if event.at_s <= executed_s and f"until_{event.name}" not in phases:
            phases[f"until_{event.name}"] = (event.at_s - last_s) * 1000
            last_s = event.at_s
    phases["until_executed"] = (executed_s - last_s) * 1000
    return phases


async def wait_equal(group: MemberProcesses) -> None:
    """Wait until all members are at the same log position and have the same primary (view).

    Raises Problem if their logs differ.
    """
    found = await _wait(group, lambda found: len({(r.position, r.view) for r in found}) == 1)
    if len({reading.head for reading in found}) > 1:
        raise Problem("bench-diverged", f"different logs up to position {found[0].position}")


async def _wait(
    group: MemberProcesses, is_done: Callable[[list[MemberReading]], bool]
) -> list[MemberReading]:
    with trio.move_on_after(RECOVERY_SECONDS_MAX):
        while not is_done(found := await group.read()):
            await trio.sleep(POLL_SECONDS)
        return found
    places = [(reading.position, reading.view) for reading in await group.read()]
    detail = f"after {RECOVERY_SECONDS_MAX:.0f} s the members' positions and views are {places}"
    raise Problem("bench-stalled", detail)

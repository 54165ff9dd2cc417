"""Measures the latency, throughput and cost of transfers in a committee of real nodes.

Each phase of the benchmark keeps a set number of operations pending. Its figures come from readings
of all members at the start and the end of the measured time, after a warm-up. All repetitions of
the first three phases run before any other phase, so that their figures stay comparable with
releases that have only those three.
"""

import os
from collections import defaultdict
from collections.abc import Callable, Sequence
from itertools import product
from pathlib import Path

import trio

from devnet.bench import limits
from devnet.bench.ledger.group import MemberProcesses, open_group
from devnet.bench.ledger.member import ACCOUNT_OUTSTANDING_MAX
from devnet.bench.ledger.member_protocol import MemberReading
from devnet.bench.report import BenchReport, FigureRecorder, Setting

PHASES = {
    "single": 1,
    "outstanding_64": 64,
    "saturated": 1_024,
    "bundles": 64,
    "apart_64": 64,
    "apart_saturated": 1_024,
}
ACCOUNTS = -(-max(PHASES.values()) // ACCOUNT_OUTSTANDING_MAX)
BUNDLE = 100
"""The payments in each operation of the phase `bundles`, whose figures count payments."""
FIRST = ("single", "outstanding_64", "saturated")
APART = ("apart_64", "apart_saturated")
"""The phases in which each transfer has its own signature, as if no two had the same payer. In the
other phases, transfers that wait at one account share a signature, as usual on a node."""
REPETITIONS = 3
WARM_UP_SHARE = 0.3
EXTENSIONS_MAX = 20
"""A phase is extended, to at most this multiple of its length, until it has executed as many
operations as it keeps pending."""
_MIB = 1 << 20

Samples = dict[tuple[str, str], list[float]]
"""The measured values, one for each repetition, by the figure's name and unit."""


def measure_consensus(
    nodes: int,
    seconds: float,
    directory: Path | None = None,
    repetitions: int = REPETITIONS,
    progress: Callable[[str], None] = lambda _: None,
    is_short: bool = False,
) -> BenchReport:
    """Measure `nodes` members for about `seconds`; a tenth of that goes to the machine's raw speed.

    With `is_short` only the first three phases run; otherwise the later ones take `seconds` more.
    Raises Problem when a node fails.
    """
    phases = {name: PHASES[name] for name in FIRST} if is_short else PHASES
    settings: dict[str, Setting] = {"nodes": nodes, "seconds": seconds, **phases}
    recorder = FigureRecorder("consensus", settings)
    progress("the machine's limits")
    share = seconds / 40
    sign_us, verify_us = limits.add_signatures(recorder, share)
    sync_us = limits.add_syncs(recorder, share, directory)
    round_trip_us = limits.add_links(recorder, 2 * share)
    phase_seconds = 0.9 * seconds / repetitions / len(FIRST)
    samples = trio.run(_measure, nodes, directory, phases, phase_seconds, repetitions, progress)
    medians = {name: recorder.add(name, unit, found) for (name, unit), found in samples.items()}
    latency_us = medians["single_latency_p50"] * 1000
    recorder.add(
        "single_latency_over_link_and_sync", "ratio", [latency_us / (round_trip_us + sync_us)]
    )
    ceiling = compute_signature_ceiling(nodes, sign_us, verify_us)
    recorder.add("signature_ceiling", "operations/s", [ceiling])
    recorder.add("saturated_over_ceiling", "ratio", [medians["saturated_throughput"] / ceiling])
    return recorder.finish()


def compute_signature_ceiling(nodes: int, sign_us: float, verify_us: float) -> float:
    """The operations per second that this machine could reach if it only computed signatures.

    Each operation is signed once (Ed25519) and verified by every member except its signer.
    Consensus votes are left out, since many operations share them.
    """
    cores = min(len(os.sched_getaffinity(0)), nodes)
    return cores * 1e6 / (sign_us + (nodes - 1) * verify_us)


async def _measure(
    nodes: int,
    directory: Path | None,
    phases: dict[str, int],
    phase_seconds: float,
    repetitions: int,
    progress: Callable[[str], None],
) -> Samples:
    samples: Samples = defaultdict(list)
    progress(f"starting {nodes} nodes")
    async with open_group(nodes, ACCOUNTS, directory) as group:

        async def repeat(names: Sequence[str]) -> None:
            for repetition, name in product(range(repetitions), names):
                progress(f"{name}, repetition {repetition + 1} of {repetitions}")
                bundle = BUNDLE if name == "bundles" else 1
                before, after = await run_phase(
                    group, phases[name], phase_seconds, bundle, name not in APART
                )
                for key, value in evaluate(before, after).items():
                    samples[f"{name}_{key[0]}", key[1]].append(value)

        await repeat(FIRST)
        for index, reading in enumerate(await group.read()):
            samples[f"node{index}_rss", "MiB"].append(reading.rss_bytes / _MIB)
        await repeat([name for name in phases if name not in FIRST])
    return samples


async def run_phase(
    group: MemberProcesses,
    outstanding: int,
    seconds: float,
    bundle: int = 1,
    together: bool = False,
) -> tuple[list[MemberReading], list[MemberReading]]:
    await group.set_load(outstanding, bundle, together)
    await trio.sleep(seconds * WARM_UP_SHARE)
    before = await group.read()
    for _ in range(EXTENSIONS_MAX):
        await trio.sleep(seconds * (1 - WARM_UP_SHARE))
        after = await group.read()
        if after[-1].operations - before[-1].operations >= outstanding:
            break
    await group.set_load(0)
    return before, after


def evaluate(
    before: list[MemberReading], after: list[MemberReading]
) -> dict[tuple[str, str], float]:
    """Compute one phase's figures, by name and unit, from the members' readings before and after.

    The last reading in each list is from the member that generates the load.
    """
    start = before[-1]
    end = after[-1]
    elapsed_s = end.at_s - start.at_s
    operations = max(1, end.operations - start.operations)
    batches = max(1, end.batches - start.batches)
    cpu_us = [(b.cpu_s - a.cpu_s) * 1e6 / operations for a, b in zip(before, after, strict=True)]
    frames = sum(b.frames_out - a.frames_out for a, b in zip(before, after, strict=True))
    sent = sum(b.bytes_out - a.bytes_out for a, b in zip(before, after, strict=True))
    times = end.latencies_ms or (0.0,)
    return {
        ("throughput", "operations/s"): (end.operations - start.operations)
        / (end.at_s - start.at_s),
        ("latency_p50", "ms"): times[len(times) // 2],
        ("latency_p99", "ms"): times[len(times) * 99 // 100],
        ("batches", "batches/s"): batches / elapsed_s,
        ("operations_per_batch", "operations"): operations / batches,
        ("messages_per_operation", "frames"): frames / operations,
        ("bytes_per_operation", "bytes"): sent / operations,
        ("cpu_per_operation", "us CPU, all nodes"): sum(cpu_us),
        ("cpu_per_operation_primary", "us CPU"): cpu_us[0],
        ("cpu_per_operation_loaded", "us CPU"): cpu_us[-1],
        ("cpu_per_operation_backup", "us CPU"): sum(cpu_us[1:-1]) / max(1, len(cpu_us) - 2),
        ("faults_and_drops", "count"): float(
            sum(b.faults - a.faults + b.drops - a.drops for a, b in zip(before, after, strict=True))
        ),
    }

"""Measures the delays for honest users while misbehaving peers overload one of four members.

For each kind of attack, a fresh network is started on this machine and measured twice: while it is
quiet, and with ten misbehaving peers for each honest client. The target is the primary, on which
everybody depends. Two clients make payments all the time, one through the target and one through
another member, while new accounts connect to the target.

A misdeed is one kind of attack, and the crowd is the process that runs the attacking peers.
Culprits are the peers that the target must ban ("keep out"). Newcomers are the new accounts.
"""

import json
import re
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median

import msgspec

from devnet.bench.overload.crowd import assign, make_account_key
from devnet.bench.overload.honest import (
    JOIN_SECONDS_MAX,
    SteadyPayer,
    join_often,
    make_newcomer_key,
)
from devnet.bench.overload.misdeeds import BLOB, LOOPBACK, MISDEEDS, read_target
from devnet.bench.report import BenchMachine, FigureRecorder, Setting, describe_machine
from devnet.bench.trading.auctions import compute_p99, open_village, wait_connected
from identity.keys import compute_peer_id
from node.commands.common import render_pairs, render_table
from node.home.folder import Home
from node.machine.installation import make_command
from node.machine.memory import read_rss_bytes
from node.problem import Problem

NODES = 4
CLIENTS = 2
PEERS = 10 * CLIENTS
NEWCOMERS = 64
TOGETHER = "together"
"""The name for all attacks at once, shared among the same number of peers."""
RATIO_MAX = 5.0
GROWTH_MIB_MAX = 100.0
SETTLE_SECONDS = 2.0
READ_SECONDS = 0.2
CROWD_SECONDS_MAX = 30.0
"""The time allowed for starting and ending the crowd, besides the measurement."""
_MIB = 1 << 20


class AttackEffect(msgspec.Struct, frozen=True, kw_only=True):
    """The effect of one kind of attack. Times are in milliseconds; memory is the target's, in
    MiB."""

    name: str
    quiet_p50: float
    quiet_p99: float
    p50: float
    p99: float
    """These four fields are percentiles of the payment latency, without and with the attack, for
    the client that suffered more.
    """
    ratio: float
    """`p99` divided by `quiet_p99`."""
    newcomers: int
    newcomer_longest: float
    memory_before: float
    memory_most: float
    misdeeds_per_second: float
    crowd_cores: float
    """The CPU cores that the misbehaving peers used."""
    kept_out: int
    culprits: int
    """The number of peers that must be banned. The other attackers only do too much of what honest
    peers also do.
    """
    failures: tuple[str, ...]
    """Failures that no load excuses: a member ended, an honest peer was banned, a payment
    failed."""
    misses: tuple[str, ...]
    """Messages about the limits on latency, memory and bans that were exceeded."""

    @property
    def is_good(self) -> bool:
        return not (self.failures or self.misses)


class Floods(msgspec.Struct, frozen=True, kw_only=True):
    """The result of the benchmark."""

    bench: str
    settings: dict[str, Setting]
    machine: BenchMachine
    outcomes: tuple[AttackEffect, ...]


def measure_floods(
    names: Sequence[str],
    seconds: float,
    directory: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
) -> Floods:
    """Measure each attack of `names` for `seconds`, after an equally long quiet time.

    A name is a key of MISDEEDS, or TOGETHER. Raises Problem when a node does not start.
    """
    recorder = FigureRecorder("floods", {"seconds": seconds, "clients": CLIENTS, "peers": PEERS})
    outcomes = []
    for number, name in enumerate(names):
        progress(f"{number + 1} of {len(names)}: {name}")
        outcomes.append(evaluate(name, _measure(list_misdeeds(name), seconds, directory)))
    found = recorder.finish()
    return Floods(
        bench=found.bench,
        settings=found.settings,
        machine=found.machine,
        outcomes=tuple(outcomes),
    )


def list_misdeeds(name: str) -> list[str]:
    return list(MISDEEDS) if name == TOGETHER else [name]


# --- measuring --------------------------------------------------------------------------------


@dataclass(frozen=True, kw_only=True)
class FloodMeasurements:
    """The measurements of one network. `quiet` and `loaded` hold the milliseconds of each client's
    payments; `memory` is in bytes, and its first value is from before the attack."""

    quiet: Sequence[Sequence[float]]
    loaded: Sequence[Sequence[float]]
    joined_ms: Sequence[float]
    memory: Sequence[int]
    crowd: Mapping[str, float]
    culprits: frozenset[str]
    kept_out: frozenset[str]
    failures: Sequence[str]


def _measure(names: Sequence[str], seconds: float, directory: Path | None) -> FloodMeasurements:
    keys = [make_newcomer_key(number) for number in range(2 * NEWCOMERS)]
    accounts = [*map(make_account_key, range(PEERS)), *keys]
    with open_village(NODES, directory, accounts=accounts) as homes:
        for home in homes:
            client = wait_connected(home, NODES - 1)
            client.put_blob(BLOB)
            client.close()
        pids = list(map(_read_pid, homes))
        target = read_target(homes[0])
        payee = homes[1].load_peer_id()
        payers = [SteadyPayer(home, payee) for home in (homes[0], homes[-1])]
        try:
            time.sleep(SETTLE_SECONDS)
            _take(payers)
            join_often(target, keys[:NEWCOMERS], seconds)
            quiet = _take(payers)
            crowd = _Crowd(homes[0], names, seconds)
            _take(payers)  # discard the payments made while the crowd started
            joined_ms = join_often(target, keys[NEWCOMERS:], seconds)
            did = crowd.finish()
            loaded = _take(payers)
        finally:
            for payer in payers:
                payer.stop()
        failures = [failure for payer in payers for failure in payer.failures]
        if list(map(_read_pid, homes)) != pids:
            failures.append("a member ended")
        logs = [home.path.with_suffix(".log").read_text(errors="replace") for home in homes]
        honest = {home.load_peer_id() for home in homes}
    honest |= {compute_peer_id(key.public) for key in keys}
    for peer in sorted(honest & find_kept_out("".join(logs))):
        failures.append(f"{peer} is honest and was kept out")
    kept_out = find_kept_out(logs[0])
    if f"/ip4/{LOOPBACK}" in kept_out:  # a banned address also bans later strangers
        kept_out |= list_culprits(names) - {compute_peer_id(key.public) for key in accounts}
    return FloodMeasurements(
        quiet=quiet,
        loaded=loaded,
        joined_ms=joined_ms,
        memory=crowd.memory,
        crowd=did,
        culprits=list_culprits(names),
        kept_out=kept_out,
        failures=failures,
    )


class _Crowd:
    """The process of the misbehaving peers, and the target's memory while it runs."""

    def __init__(self, home: Home, names: Sequence[str], seconds: float) -> None:
        self._pid = _read_pid(home)
        self.memory = [_read_memory(self._pid)]
        self._seconds = seconds
        self._stopping = threading.Event()
        command = [
            *make_command("devnet.bench.overload.crowd"),
            str(home.path),
            str(PEERS),
            str(seconds),
        ]
        self._process = subprocess.Popen([*command, *names], stdout=subprocess.PIPE, text=True)
        assert self._process.stdout is not None
        self._process.stdout.readline()
        self._thread = threading.Thread(target=self._watch, daemon=True)
        self._thread.start()

    def finish(self) -> dict[str, float]:
        """Wait for the process to end; return its attack rate and CPU use. Raises Problem."""
        try:
            said, _ = self._process.communicate(timeout=self._seconds + CROWD_SECONDS_MAX)
            found: dict[str, float] = json.loads(said)
        except subprocess.TimeoutExpired, json.JSONDecodeError:
            raise Problem("bench-crowd", "the misbehaving peers failed") from None
        finally:
            self._process.kill()
            self._stopping.set()
            self._thread.join()
        return found

    def _watch(self) -> None:
        while not self._stopping.wait(READ_SECONDS):
            self.memory.append(_read_memory(self._pid))


def _take(payers: Sequence[SteadyPayer]) -> list[list[float]]:
    return [payer.take() for payer in payers]


def _read_pid(home: Home) -> int:
    info = home.load_info()
    return 0 if info is None else info.pid


def _read_memory(pid: int) -> int:
    """A process's resident memory in bytes; 0 if it has ended."""
    try:
        return read_rss_bytes(pid)
    except OSError:
        return 0


def find_kept_out(log: str) -> frozenset[str]:
    """The peers and addresses that nodes banned, according to their logs."""
    return frozenset(re.findall(r"peer (\S+) is banned for", log))


def list_culprits(names: Sequence[str]) -> frozenset[str]:
    """The peers of the crowd that the target must ban."""
    parts = assign(names, PEERS)
    return frozenset(compute_peer_id(part.key.public) for part in parts if part.is_culprit)


# --- judging ----------------------------------------------------------------------------------


def evaluate(name: str, seen: FloodMeasurements) -> AttackEffect:
    """Compare what was measured with the bounds."""
    pairs = zip(seen.quiet, seen.loaded, strict=True)
    before, after = max(pairs, key=lambda pair: compute_p99(pair[1]) / compute_p99(pair[0]))
    outcome = AttackEffect(
        name=name,
        quiet_p50=_round(median(before)),
        quiet_p99=_round(compute_p99(before)),
        p50=_round(median(after)),
        p99=_round(compute_p99(after)),
        ratio=_round(compute_p99(after) / compute_p99(before)),
        newcomers=len(seen.joined_ms),
        newcomer_longest=_round(max(seen.joined_ms)),
        memory_before=_round(seen.memory[0] / _MIB),
        memory_most=_round(max(seen.memory) / _MIB),
        misdeeds_per_second=_round(seen.crowd["per_second"]),
        crowd_cores=_round(seen.crowd["cores"]),
        kept_out=len(seen.culprits & seen.kept_out),
        culprits=len(seen.culprits),
        failures=tuple(dict.fromkeys(seen.failures)),
        misses=(),
    )
    return msgspec.structs.replace(outcome, misses=_list_misses(outcome))


def _list_misses(outcome: AttackEffect) -> tuple[str, ...]:
    growth = outcome.memory_most - outcome.memory_before
    misses = {
        f"p99 is {outcome.ratio:g} times as long": outcome.ratio > RATIO_MAX,
        f"memory grew by {growth:.0f} MiB": growth > GROWTH_MIB_MAX,
        "a newcomer got no answer": outcome.newcomer_longest >= 1000 * JOIN_SECONDS_MAX,
        "not all culprits were kept out": outcome.kept_out < outcome.culprits,
    }
    return tuple(text for text, is_missed in misses.items() if is_missed)


def _round(value: float) -> float:
    return float(f"{value:.3g}")


def render(floods: Floods) -> list[str]:
    """A table for people, then the machine."""
    head = (
        *("misdeed", "a second", "cores", "quiet p50/p99 ms", "p50/p99 ms", "times"),
        *("newcomers", "MiB", "kept out", "verdict"),
    )
    rows = [
        (
            each.name,
            f"{each.misdeeds_per_second:g}",
            f"{each.crowd_cores:.2f}",
            f"{each.quiet_p50:g} / {each.quiet_p99:g}",
            f"{each.p50:g} / {each.p99:g}",
            f"{each.ratio:g}",
            f"{each.newcomers} in {each.newcomer_longest:g} ms",
            f"{each.memory_before:.0f} to {each.memory_most:.0f}",
            f"{each.kept_out} of {each.culprits}",
            "; ".join((*each.failures, *each.misses)) or "good",
        )
        for each in floods.outcomes
    ]
    pairs = [*floods.settings.items(), *describe_machine(floods.machine)]
    return [*render_table(head, rows), "", *render_pairs(pairs)]

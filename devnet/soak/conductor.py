"""Runs the soak test: user actions (chores) in threads, then the final checks.

Meanwhile the main thread kills nodes and does maintenance.

A finding is anything that went wrong; a single one fails the test. The first node is spared until
the end, so that leaks show in its memory.
"""

import os
import random
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import msgspec
import trio

from devnet.manifest import choose_ports
from devnet.processes import DevnetInterrupted, stop_all
from devnet.soak import growth
from devnet.soak.changes import CHANGES, form_second, prune, type_command
from devnet.soak.chores import CHORES, Chore
from devnet.soak.fines import list_unexplained, read_entries
from devnet.soak.growth import ResourceGrowth
from devnet.soak.long_runs import queue_commands, run_a_long_command, run_a_long_function
from devnet.soak.programs import PROGRAMS, deploy_counters
from devnet.soak.sharing import SHARING, open_space, run_a_function
from devnet.soak.tally import ChoreTally, Wrong
from devnet.soak.town import (
    FOUNDERS,
    SoakNode,
    found_town,
    make_home,
    make_process,
    spread_credits,
    wait_ready,
)
from devnet.soak.trades import TRADES
from identity.keys import PrivateKey, compute_peer_id
from node.client.client import NodeClient
from node.home.folder import Home
from node.native.fitness import check_fitness
from node.problem import Problem
from node.sandbox.containers.fitness import find_obstacle

KILL_EVERY_S = 60.0
CARE_EVERY_S = 420.0
"""A node is backed up, stopped, pruned, started again and checked this often."""
READ_EVERY_S = 15.0
PAUSE_S = 2.0
"""Pause before a chore is repeated."""
STALL_S_MAX = 600.0
"""It is a finding if a chore did not succeed for this long."""
TICK_S = 0.2
KEPT_POSITIONS = 300

Say = Callable[[str], None]


class SoakOutcome(msgspec.Struct, frozen=True, kw_only=True):
    """One JSON document. `ok`: there are no findings. `chores`: how often each was done, what
    refused it, and the longest time without a success."""

    ok: bool
    findings: tuple[str, ...]
    seed: int
    seconds: float
    kills: int
    positions: int
    chores: dict[str, dict[str, object]]
    readings: tuple[growth.ResourceReading, ...]
    folder: str


class _Event:
    """Something that the main thread does repeatedly."""

    def __init__(self, act: Callable[[], None], every_s: float) -> None:
        self._act = act
        self._every_s = every_s
        self._due_s = time.monotonic() + every_s

    def act_if_due(self) -> None:
        if time.monotonic() >= self._due_s:
            self._due_s = time.monotonic() + self._every_s
            self._act()


class SoakConductor:
    """Runs the test. Use it from the main thread: a node dies with the thread that started it."""

    def __init__(self, folder: Path, seed: int, say: Say) -> None:
        self._seed = seed
        self._say = say
        self._draw = random.Random(seed)
        self._chores = [*CHORES, *TRADES, *CHANGES, *PROGRAMS, *SHARING]
        try:
            folder.mkdir(parents=True, exist_ok=True)
            check_fitness(folder)
            self._chores += [run_a_function, run_a_long_function]
        except Problem as problem:
            say(f"SKIPPED: functions: {problem.detail}; {problem.remedy}")
        if obstacle := trio.run(find_obstacle, folder):
            say(f"SKIPPED: commands: {obstacle}")
        elif run_a_function in self._chores:
            self._chores += [run_a_long_command, queue_commands]
        say("growing a network by `econode up` and `econode join`")
        self._town = found_town(folder, self._draw, shares=run_a_function in self._chores)
        self._tally = ChoreTally()
        self._stopping = threading.Event()
        self._readings: list[growth.ResourceReading] = []
        self._kills_ms: defaultdict[str, list[int]] = defaultdict(list)
        self._events: list[_Event] = []
        self._in_care: SoakNode | None = None

    def run(self, seconds: float) -> SoakOutcome:
        """Run for this long, or until interrupted; every node has ended when it returns or
        raises."""
        began_s = time.monotonic()
        town = self._town
        try:
            for node in town.nodes:
                node.process.start()
            wait_ready(town.nodes, FOUNDERS)
            spread_credits(town)
            form_second(town)
            deploy_counters(town)
            open_space(town)
            self._say(
                f"{len(town.nodes)} nodes in two committees; dashboard of {town.first.name}: "
                f"{town.first.home.find_dashboard()}"
            )
            self._live(seconds)
            town.first.ask(self._check_fines)
            self._settle()
            position = town.first.ask(lambda client: client.status().position)
        finally:
            self._stopping.set()
            faults = stop_all([node.process for node in self._town.nodes])
        for fault in faults:
            self._tally.find(fault)
        self._check_ledgers()
        return self._summarise(time.monotonic() - began_s, position)

    # --- the main phase ---------------------------------------------------------------------------

    def _live(self, seconds: float) -> None:
        threads = [
            threading.Thread(target=self._repeat, args=(chore, self._draw.random()), daemon=True)
            for chore in self._chores
        ]
        for thread in threads:
            thread.start()
        end_s = time.monotonic() + seconds
        self._events = [_Event(self._kill, KILL_EVERY_S), _Event(self._read, READ_EVERY_S)]
        care = _Event(self._care, CARE_EVERY_S)
        try:
            while time.monotonic() < end_s:
                care.act_if_due()
                self._tick()
        except DevnetInterrupted:
            self._say("ending early; the final checks follow, unless you interrupt again")
            for node in self._town.nodes:  # the interrupt may have left one down
                if not node.process.is_running():
                    node.process.start()
        self._stopping.set()
        for chore, thread in zip(self._chores, threads, strict=True):
            thread.join(2 * STALL_S_MAX)
            if thread.is_alive():
                self._tally.find(f"{chore.__name__}: it did not end")

    def _tick(self) -> None:
        for event in self._events:
            event.act_if_due()
        self._check_alive()
        time.sleep(TICK_S)

    def _repeat(self, chore: Chore, seed: float) -> None:
        """Repeat a chore until the run ends, whether it succeeds or not."""
        name = chore.__name__
        draw = random.Random(seed)
        self._tally.begin(name)
        while not self._stopping.is_set():
            try:
                chore(self._town, draw)
                self._tally.succeed(name)
            except Problem as problem:
                self._tally.refuse(name, problem.type)
                self._say(f"{name}: {problem.detail}")
            except Wrong as wrong:
                self._tally.find(f"{name}: {wrong}")
                self._say(f"WRONG: {name}: {wrong}")
            except Exception as error:  # a bug in the chore must be reported
                self._tally.find(f"{name}: {error!r}")
                self._say(f"WRONG: {name}: {error!r}")
            self._stopping.wait(PAUSE_S)

    def _check_alive(self) -> None:
        """A node that ended by itself is a finding; it is started again so that the run can
        continue."""
        for node in self._town.nodes:
            if node is not self._in_care and not node.process.is_running():
                end = node.process.read_log_end()
                self._tally.find(f"{node.name} ended with {node.process.exit_code}: {end}")
                self._say(f"WRONG: {node.name} ended by itself")
                node.process.start()

    def _kill(self) -> None:
        others = [node for node in self._town.nodes[1:] if node is not self._in_care]
        self._restart(self._draw.choice(others))

    def _restart(self, node: SoakNode) -> None:
        self._say(f"kill -9 {node.name}")
        self._kills_ms[node.peer_id].append(time.time_ns() // 1_000_000)
        node.process.kill()
        node.process.start()

    def _care(self) -> None:
        """An operator's routine: a backup, a stop for pruning, and a check of the running node."""
        node = self._in_care = self._draw.choice(self._town.nodes[1:])
        self._say(f"{node.name} is backed up, pruned and checked")
        before = self._tick_during(lambda: self._back_up(node)) - KEPT_POSITIONS
        for fault in stop_all([node.process]):
            self._tally.find(fault)
        self._tick_during(lambda: self._prune(node, before))
        node.process.start()
        self._in_care = None
        self._tick_during(lambda: self._check_ledger(node))

    def _tick_during[T](self, work: Callable[[], T]) -> T:
        """Other nodes are still killed on time while a long command runs."""
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(work)
            while not running.done():
                self._tick()
        return running.result()

    def _back_up(self, node: SoakNode) -> int:
        """Return the node's stable checkpoint, or 0 if the backup failed."""
        file = self._town.folder / f"{node.name}.backup"
        try:
            status = node.wait(NodeClient.status, "its start after a kill")
            type_command(node, "ledger", "backup", str(file))
        except (Problem, Wrong) as error:
            self._tally.find(f"backup of {node.name}: {error}")
            return 0
        finally:
            file.unlink(missing_ok=True)
        return status.stable_checkpoint

    def _prune(self, node: SoakNode, before: int) -> None:
        try:
            if before > 0:
                prune(node, before)
        except (Problem, Wrong) as error:
            self._tally.find(f"pruning of {node.name}: {error}")

    def _read(self) -> None:
        self._readings.append(growth.read(self._town.first))

    # --- the end ----------------------------------------------------------------------------------

    def _check_fines(self, client: NodeClient) -> None:
        for finding in list_unexplained(read_entries(client), self._kills_ms):
            self._tally.find(finding)

    def _settle(self) -> None:
        """Wait until all nodes are at one position, and so is a new node that has only the genesis.
        Somebody pays the new node first, because members accept connections from accounts alone."""
        self._say("waiting until all nodes agree; a new one catches up from the genesis")
        newcomer = self._make_newcomer()
        newcomer.process.start()
        town = self._town = replace(self._town, nodes=(*self._town.nodes, newcomer))
        wanted = town.first.ask(lambda client: client.transfer(newcomer.peer_id, 1)).position
        self._restart(town.first)  # the only node not yet killed
        for node in town.nodes:
            try:
                node.wait_position(wanted)
            except Problem as problem:
                self._tally.find(problem.detail)

    def _make_newcomer(self) -> SoakNode:
        key = PrivateKey.generate()
        (port,) = choose_ports(1)
        home = Home(self._town.folder / "newcomer")
        make_home(home, key, self._town.genesis, f"/ip4/127.0.0.1/tcp/{port}", self._draw)
        return SoakNode(home.path.name, home, compute_peer_id(key.public), make_process(home))

    def _check_ledgers(self) -> None:
        self._say("proving every ledger")
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            list(pool.map(self._check_ledger, self._town.nodes))

    def _check_ledger(self, node: SoakNode) -> None:
        try:
            type_command(node, "ledger", "verify")
        except (Problem, Wrong) as error:
            self._tally.find(f"the ledger of {node.name}: {error}")

    def _summarise(self, seconds: float, positions: int) -> SoakOutcome:
        chores: dict[str, dict[str, object]] = {}
        for name, count in self._tally.list_counts():
            chores[name] = {
                "done": count.done,
                "refused": dict(count.refused),
                "longest_s": round(count.longest_s, 1),
            }
            if count.longest_s > STALL_S_MAX or not count.done:
                self._tally.find(f"{name}: {count.longest_s:.0f} s without a success")
        usage = ResourceGrowth(self._readings)
        if not usage.can_judge_open_files():
            self._say("SKIPPED: leaks of open files: the run was shorter than 16 minutes")
        for finding in usage.list_findings():
            self._tally.find(f"{self._town.first.name}: {finding}")
        findings = tuple(self._tally.findings)
        return SoakOutcome(
            ok=not findings,
            findings=findings,
            seed=self._seed,
            seconds=round(seconds, 1),
            kills=sum(map(len, self._kills_ms.values())),
            positions=positions,
            chores=chores,
            readings=tuple(self._readings),
            folder=str(self._town.folder),
        )

"""Runs a devnet (a local test network): starts its nodes, runs the main job, checks the results.

Node 1 is the buyer (role `requester`), and honest sellers have the role `agent`. A `LogPoller`
thread polls each node's API. With a fault plan, a `ChaosConductor` injects faults while the job
repeats.
"""

import queue
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from devnet import ledger_files, manifest, workload
from devnet.byzantine.costs import choose_victim, list_kept_out
from devnet.byzantine.extras import ExtraWork
from devnet.chaos.conductor import ChaosConductor
from devnet.chaos.deeds import make_clock
from devnet.chaos.plan import ChaosPlan
from devnet.chaos.wires import Wires
from devnet.follower import Arrival, LogPoller
from devnet.history import CommitteeHistory
from devnet.ledger_files import UnreadableLedger
from devnet.manifest import PRICE_BASE_RANGE, DevnetManifest, NodePlan
from devnet.pace import DevnetPace, Prober
from devnet.processes import NodeProcess, stop_all
from devnet.progress import JobProgress
from devnet.reporter import DevnetReporter
from devnet.roles import LEADERS, PROGRAMS, SLASHED, VICTIM
from devnet.summary import Observed, Restarted, Seconds
from devnet.view import NodeLine, Scene
from devnet.workload import PlainRun, SourceFile
from identity.keys import compute_peer_id
from node import file_stats
from node.client import client
from node.client.client import NodeClient
from node.exec.routes import BIDS
from node.home.folder import Home
from node.machine.installation import make_command
from node.problem import Problem
from node.schemas.tasks import TASKS_PER_REQUEST_MAX, TaskRequest

READY_S_MAX = 120.0
STALL_S_MAX = 120.0
"""The job has failed if nothing was ordered for this long."""
AT_REST_S_MAX = 60.0
"""How long the nodes have, after the job, to reach the same position."""
LEDGER_LAG_S_MAX = 10.0
"""How long a running node may take to write what it has executed."""
EXTRAS_S_MAX = 60.0
"""How long after the main job the extra work for dishonest roles may take to finish
(`devnet/byzantine/extras.py`).
"""
THREAD_S_MAX = 2.0
TICK_S = 0.1
TASK_MS_MIN = 600_000
TASK_MS_EACH = 5_000
"""A task's time from opening to deadline is TASK_MS_MIN, plus this for each task of the job."""
BUDGET_FACTOR = 2
RESTART_SHARE = 3
"""With --restart, a node is killed once 1/RESTART_SHARE of the tasks have settled."""

Restart = Literal["none", "backup", "primary"]


@dataclass(slots=True)
class SubmittedJob:
    """The part of the job that was submitted. `files`: file name by task id (hex)."""

    files: dict[str, str] = field(default_factory=dict)
    plain: PlainRun = field(default_factory=PlainRun)
    submitted: bool = False


class Devnet:
    """The running network of one manifest. Use it from the main thread.

    Every method may raise Problem; `stop` must be called at the end, whatever happened.
    """

    def __init__(
        self,
        folder: Path,
        plan: DevnetManifest,
        reporter: DevnetReporter,
        chaos: tuple[ChaosPlan, Wires] | None = None,
        tell: Callable[[str], None] | None = None,
    ) -> None:
        """`tell` prints fault reports; if given, the job repeats until the user's commands end."""
        self.folder = folder
        self.plan = plan
        self.job = SubmittedJob()
        self.progress = JobProgress()
        self.restarted: Restarted | None = None
        self.processes = [self._make_process(node, chaos is not None) for node in plan.nodes]
        self._arrivals: queue.SimpleQueue[Arrival] = queue.SimpleQueue()
        self._followers = [
            LogPoller(
                node.number, self._home(node), self._arrivals, detailed=node.role == "requester"
            )
            for node in plan.nodes
        ]
        self._reporter = reporter
        self._next_position = 0
        self._started_s = time.monotonic()
        self._step = ""
        self._victim: LogPoller | None = None
        self._killed_s = 0.0
        self._processes_before = 0
        self._goal: int | None = None
        self._pace = DevnetPace()
        self.conductor: ChaosConductor | None = None
        if chaos is not None:
            homes = [self._home(node) for node in plan.nodes]
            leader = lambda: self._get_number(self._find_primary())  # noqa: E731
            self.conductor = ChaosConductor(*chaos, self.processes, homes, leader, tell)
        self._setup_s = self._job_s = 0.0

    # --- the run ----------------------------------------------------------------------------------

    def start(self) -> None:
        """Start every node; returns once all are ready for the job."""
        self._step = "starting the nodes"
        # Start the dishonest primaries first, or a view change replaces them for being late.
        for leads in (True, False):
            for node in (each for each in self.plan.nodes if (each.role in LEADERS) is leads):
                self.processes[node.number - 1].start()
                self._followers[node.number - 1].start()
            self._wait(self._is_answering, READY_S_MAX, "a node did not start")
        self._wait(self._is_ready, READY_S_MAX, "the network was not ready")
        self._setup_s = time.monotonic() - self._started_s

    def wait_for_bids(self) -> None:
        """Wait until each honest seller bids for the buyer's commands, and a forger with a bond."""
        sellers = {node.peer_id for node in self.plan.nodes[1:] if node.role != "liar"}
        with client.connect(self._home(self.plan.nodes[0])) as buyer:
            if (forger := self.plan.find_forger()) and buyer.stake(forger.peer_id).accounts[
                0
            ].bonded:
                sellers.add(forger.peer_id)

            def do_all_bid() -> bool:
                return sellers <= {bid.peer for bid in buyer.call(BIDS).bids if not bid.obstacle}

            self.wait_until("asking for bids", do_all_bid, READY_S_MAX, "not all nodes bid")

    def wait_until(
        self, step: str, is_done: Callable[[], bool], s_max: float, otherwise: str
    ) -> None:
        """Show `step` until it is done. Raises Problem with the text `otherwise` after `s_max`."""
        self._step = step
        self._wait(is_done, s_max, otherwise)

    def run_job(self, files: tuple[SourceFile, ...], restart: Restart) -> None:
        """Submit the job through the buyer's API and wait for its last task to end.

        The job is repeated for as long as faults are being injected.
        """
        start_s = time.monotonic()
        extras = ExtraWork(self._home(self.plan.nodes[0]), [node.role for node in self.plan.nodes])
        prober = Prober(self._home(self.plan.nodes[0]), self.plan.nodes[1].peer_id, self._pace)
        if self.conductor is not None:
            self.conductor.begin()
            prober.start()
        while not self.job.submitted or (self.conductor and not self.conductor.is_over()):
            self._step = "submitting tasks"
            with client.connect(self._home(self.plan.nodes[0])) as requester:
                largest_first = sorted(files, key=lambda file: (-file.size_bytes, file.name))
                for first in range(0, len(files), TASKS_PER_REQUEST_MAX):
                    self._submit(requester, largest_first[first : first + TASKS_PER_REQUEST_MAX])
            self.job.submitted = True
            self._step = "working"
            self._follow_job(restart)
            if self.conductor is not None:
                self._rest(self.conductor)
        if self.conductor is not None:
            prober.stop()
        self._job_s = time.monotonic() - start_s
        self._wait(extras.is_over, EXTRAS_S_MAX, "judges, or sales, failed")

    def _rest(self, conductor: ChaosConductor) -> None:
        end_s = time.monotonic() + conductor.plan.rest_s
        while time.monotonic() < end_s and not conductor.is_over():
            self.tick()

    def wait_at_rest(self) -> None:
        """Wait until all nodes report the same log position.

        A timeout is no error here: the later check of the ledgers reports nodes that are behind.
        """
        self._step = "waiting for all nodes to agree"
        deadline = time.monotonic() + AT_REST_S_MAX
        while not self._is_at_rest() and time.monotonic() < deadline:
            self.tick()
            self._note_caught_up()

    def set_step(self, step: str, reporter: DevnetReporter) -> None:
        """Set the current step and show it."""
        self._step = step
        self._reporter = reporter

    def leave_alone(self) -> None:
        """Stop polling the nodes: each request costs them time, and the responses accumulate."""
        for follower in self._followers:
            follower.stop()

    def stop(self) -> list[str]:
        """Stop all nodes; return a message for each that did not stop cleanly."""
        self.leave_alone()
        faults = stop_all(self.processes)
        if self.conductor is not None:
            self.conductor.close()
        for follower in self._followers:
            if follower.is_alive():
                follower.join(THREAD_S_MAX)
        return faults

    def tick(self) -> None:
        """Call `look` once. Raises Problem if a node has ended that no injected fault stopped."""
        down = self.conductor.deeds.down if self.conductor else set()
        for process in (each for each in self.list_ended() if each.name not in down):
            if process.is_running():  # it was started again just now
                continue
            raise Problem(
                "node-failed",
                f"{process.name} ended with exit code {process.exit_code}; the end of its "
                f"log:\n{process.read_log_end()}",
                where=str(process.log_path),
            )
        self.look()

    def look(self) -> None:
        """Apply the entries that the nodes reported, update the display, and sleep for one tick."""
        self._drain()
        self._reporter.show(self.describe())
        time.sleep(TICK_S)

    def list_ended(self) -> list[NodeProcess]:
        """Nodes that were started and do not run."""
        return [each for each in self.processes if each.starts and not each.is_running()]

    def _wait(self, is_done: Callable[[], bool], s_max: float, otherwise: str) -> None:
        deadline = time.monotonic() + s_max
        while not is_done():
            if time.monotonic() > deadline:
                seen = [f"node-{f.number}: {f.sight.error or 'up'}" for f in self._followers]
                raise Problem(
                    "timeout",
                    f"{otherwise} within {s_max:.0f} s ({', '.join(seen)})",
                    where=str(self.folder),
                    remedy="see node.log in each home for details",
                )
            self.tick()

    def _is_answering(self) -> bool:
        return not any(f.sight.error for f in self._followers if f.is_alive())

    def _is_ready(self) -> bool:
        """Whether all nodes respond and are fully connected, and all sellers offer the
        capability."""
        everybody = len(self.plan.nodes) - 1
        for follower in self._followers:
            sight = follower.sight
            if sight.error or sight.status is None or sight.status.connected_peers < everybody:
                return False
        offered = self._followers[0].sight.capabilities
        agents = {
            agent
            for item in (offered.capabilities if offered else ())
            if (item.name, item.version) == (file_stats.NAME, file_stats.VERSION)
            for agent in item.agents
        }
        return self._list_able() <= agents

    def _list_able(self) -> set[str]:
        """PeerIds that should offer the capability: all except those banned in an earlier run."""
        reputation = self._followers[0].sight.reputation
        banned = (
            {score.peer_id for score in reputation.scores if score.banned} if reputation else ()
        )
        able = {node.peer_id for node in self.plan.nodes if node.role != "silent"}
        return able - set(banned)

    def _submit(self, requester: NodeClient, files: list[SourceFile]) -> None:
        def read(file: SourceFile) -> bytes:
            data = workload.read_file(file)
            self.job.plain.add(file.name, data)
            self._drain()
            self._reporter.show(self.describe())
            return data

        digests = requester.put_blobs(map(read, files))
        requests = [TaskRequest(capability=file_stats.NAME, input=each) for each in digests]
        budget = compute_budget(max(file.size_bytes for file in files))
        duration_ms = TASK_MS_MIN + TASK_MS_EACH * len(files)
        done = requester.submit_tasks(requests, budget, duration_ms)
        self.job.files.update(zip(done.tasks, (file.name for file in files), strict=True))

    def _follow_job(self, restart: Restart) -> None:
        position = -1
        moved_s = time.monotonic()
        while self.progress.count_ended(self.job.files) < len(self.job.files):
            self.tick()
            if self._next_position != position:
                position = self._next_position
                moved_s = time.monotonic()
            if time.monotonic() - moved_s > STALL_S_MAX:
                ended = self.progress.count_ended(self.job.files)
                raise Problem(
                    "stalled",
                    f"nothing was ordered for {STALL_S_MAX:.0f} s at position {position - 1}; "
                    f"{ended} of {len(self.job.files)} tasks have ended",
                    where=str(self.folder),
                    remedy="see node.log in each home for details",
                )
            settled = self.progress.count_states(self.job.files)["settled"]
            due = restart != "none" and self.restarted is None
            if due and settled * RESTART_SHARE >= len(self.job.files):
                self._restart(restart)
            self._note_caught_up()

    # --- a node killed on purpose -----------------------------------------------------------------

    def _restart(self, kind: Restart) -> None:
        follower = self._pick_victim(kind)
        self._killed_s = time.monotonic()
        self.restarted = Restarted(
            node=f"node-{follower.number}", was=kind, position=max(follower.heads, default=-1)
        )
        self._victim = follower
        self._processes_before = follower.processes_seen
        process = self.processes[follower.number - 1]
        process.kill()
        process.start()

    def _pick_victim(self, kind: Restart) -> LogPoller:
        """The node to kill: the primary, or else the last honest seller that is not the primary."""
        primary = self._find_primary()
        if kind == "primary":
            number = self._get_number(primary)
        else:
            number = next(
                node.number
                for node in reversed(self.plan.nodes)
                if node.role == "agent" and node.peer_id != primary
            )
        return self._followers[number - 1]

    def _find_primary(self) -> str:
        """The primary's PeerId, according to the node that is in the highest view."""
        views = [f.sight.status for f in self._followers if f.sight.status is not None]
        return max(views, key=lambda status: status.view).primary

    def _get_number(self, peer_id: str) -> int:
        return next(node.number for node in self.plan.nodes if node.peer_id == peer_id)

    def _note_caught_up(self) -> None:
        """Record when the node that was killed and restarted (the victim) has caught up.

        It has caught up once it reports all entries that any node had reported when the victim's
        new process first answered.
        """
        if self.restarted is None or self._victim is None or self.restarted.caught_up_s:
            return
        if self._victim.processes_seen <= self._processes_before:
            return
        if self._goal is None:
            self._goal = max(max(follower.heads, default=-1) for follower in self._followers)
        if max(self._victim.heads, default=-1) >= self._goal:
            self.restarted = Restarted(
                node=self.restarted.node,
                was=self.restarted.was,
                position=self.restarted.position,
                caught_up_s=round(time.monotonic() - self._killed_s, 3),
            )

    # --- what is seen -----------------------------------------------------------------------------

    def _drain(self) -> None:
        """Apply each entry once, whichever node reported it first; each node reports its entries in
        order."""
        while not self._arrivals.empty():
            at_s, entry = self._arrivals.get()
            if entry.position == self._next_position:
                self._next_position += 1
                if entry.position:  # entry 0 has the genesis's time, not the current one
                    self._pace.note_time(at_s, entry.time_ms)
                for fact in entry.facts:
                    self.progress.apply(fact)

    def _is_at_rest(self) -> bool:
        ends = {
            (f.sight.status.position, f.sight.status.head) if f.sight.status else None
            for f in self._followers
            if not f.sight.error
        }
        heads = {max(follower.heads, default=-1) for follower in self._followers}
        answering = all(not follower.sight.error for follower in self._followers)
        answering &= self.restarted is None or self.restarted.caught_up_s is not None
        return answering and len(ends) == 1 and len(heads) == 1 and None not in ends

    def describe(self) -> Scene:
        return Scene(
            step=self._step,
            elapsed_s=time.monotonic() - self._started_s,
            nodes=[self._describe_node(node) for node in self.plan.nodes],
            tasks=len(self.job.files),
            counts=self.progress.count_states(self.job.files),
            recent=list(self.progress.recent),
        )

    def _describe_node(self, node: NodePlan) -> NodeLine:
        sight = self._followers[node.number - 1].sight
        details = self._followers[0].sight
        accounts = details.stake.accounts if details.stake else ()
        account = next((item for item in accounts if item.peer_id == node.peer_id), None)
        scores = details.reputation.scores if details.reputation else ()
        score = next((item for item in scores if item.peer_id == node.peer_id), None)
        mark = "slashed" if node.peer_id in self.progress.slashed else ""
        if mark and score is not None and score.banned:
            mark = "banned"
        status = sight.status
        return NodeLine(
            number=node.number,
            peer_id=node.peer_id,
            role=node.role,
            state="up" if not sight.error else "down" if status else "starting",
            is_primary=status is not None and status.primary == node.peer_id,
            position=status.position if status else None,
            view=status.view if status else None,
            rss_bytes=status.rss_bytes if status else None,
            bonded=account.bonded if account else None,
            free=account.free if account else None,
            score_ppm=score.score_ppm if score else None,
            mark=mark,
        )

    # --- the end ----------------------------------------------------------------------------------

    def examine_ledgers(self, seen: Observed) -> None:
        """Read and verify every node's ledger file; a file that cannot be read counts as a
        failure.
        """
        self.set_step("examining the ledgers", self._reporter)
        histories: list[CommitteeHistory] = []
        for node, follower in zip(self.plan.nodes, self._followers, strict=True):
            self._reporter.show(self.describe())
            home = self._home(node)
            try:
                histories.append(self._read_history(node, max(follower.heads, default=-1)))
                genesis = home.load_genesis()
                seen.violations += ledger_files.verify_file(home.ledger_path, node.name, genesis)
            except UnreadableLedger as error:
                seen.faults.append(str(error))
        seen.histories = histories

    def _read_history(self, node: NodePlan, wanted: int) -> CommitteeHistory:
        """Read a node's ledger, waiting up to LEDGER_LAG_S_MAX until it contains position
        `wanted`.
        """
        deadline = time.monotonic() + LEDGER_LAG_S_MAX
        path = self._home(node).ledger_path
        while True:
            history = ledger_files.read_history(path, node.name, self.plan.committee)
            if len(history.entries) > wanted or time.monotonic() > deadline:
                return history
            time.sleep(TICK_S)

    def observe(self) -> Observed:
        """Collect the run's observations and fetch its results; the ledgers are not read yet."""
        results, faults = self._fetch_results()
        reputation = self._followers[0].sight.reputation
        return Observed(
            nodes=len(self.plan.nodes),
            seed=self.plan.seed,
            liars={node.key for node in self.plan.nodes if node.role in SLASHED},
            roles=self.plan.get_roles(),
            kept_out=list_kept_out(follower.sight.peers for follower in self._followers),
            files={bytes.fromhex(task): name for task, name in self.job.files.items()},
            plain=self.job.plain.outputs,
            seconds=Seconds(
                setup=round(self._setup_s, 3),
                job=round(self._job_s, 3),
                plain=round(self.job.plain.seconds, 3),
            ),
            results=results,
            heads={f"node-{f.number}": dict(f.heads) for f in self._followers},
            roots={f"node-{f.number}": dict(f.roots) for f in self._followers},
            banned=[s.peer_id for s in reputation.scores if s.banned] if reputation else [],
            messages=sum(follower.frames_sent for follower in self._followers),
            rss_bytes={f"node-{f.number}": f.sight.rss_bytes_max for f in self._followers},
            restarted=self.restarted,
            faults=faults + self._judge_chaos(),
            troubles=tuple(self.conductor.told) if self.conductor else (),
            longest_wait_s=round(self._pace.longest_wait_s, 3),
            served=round(self._pace.compute_served(), 4),
            folder=str(self.folder),
        )

    def _judge_chaos(self) -> list[str]:
        if self.conductor is None:
            return []
        plan = self.conductor.plan
        faults = self.conductor.deeds.faults
        return faults + self._pace.list_faults(plan.wait_s_max, plan.served_min)

    def _fetch_results(self) -> tuple[dict[bytes, bytes], list[str]]:
        """The outputs of settled tasks by task, and an error for each one that could not be
        fetched."""
        self._step = "fetching results"
        results = {}
        faults = []
        with client.connect(self._home(self.plan.nodes[0])) as requester:
            for task, name in self.job.files.items():
                if self.progress.tasks[task].state != "settled":
                    continue
                try:
                    results[bytes.fromhex(task)] = requester.result(task)
                except Problem as problem:
                    faults.append(f"the result of {name} cannot be fetched: {problem.detail}")
                self._drain()
                self._reporter.show(self.describe())
        return results, faults

    def _home(self, node: NodePlan) -> Home:
        return manifest.get_home(self.folder, node)

    def _make_process(self, node: NodePlan, clocked: bool) -> NodeProcess:
        home = self._home(node)
        program = PROGRAMS.get(node.role, "node.cli")
        command = [*make_command(program), "start", "--home", str(home.path)]
        victim = {VICTIM: compute_peer_id(choose_victim(self.plan.get_roles()))}
        told = {**victim, **(make_clock(home) if clocked else {})}
        return NodeProcess(node.name, command, manifest.get_log_path(self.folder, node), told)


def compute_budget(size_bytes: int) -> int:
    """A task's budget: every seller's cost for an input of `size_bytes`, plus a margin for bids."""
    cost = PRICE_BASE_RANGE[1] + -(-size_bytes // 1024)
    return BUDGET_FACTOR * cost

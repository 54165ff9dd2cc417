"""The benchmark scenario `lab`: Ann, Bob and Cy share a server of 32 cores, and Bob's 8.

Ann detaches a sweep and switches off, although her laptop has founded the network. Cy must not wait
for the whole sweep, Bob's wide jobs must get their turn, and nothing may start twice.
"""

import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

from devnet.bench.jobs.batch import Progress
from devnet.bench.jobs.functions import require
from devnet.bench.jobs.gates import SCRIPT, Gates
from devnet.bench.jobs.night import ANN, BOB, CY, Night
from devnet.bench.jobs.result import ScenarioPart
from devnet.bench.jobs.sites import Loopback
from node.problem import Problem

SERVER = "server"
_NAMES = ANN, BOB, CY, SERVER
_CORES = {SERVER: 32, BOB: 8}
_WIDE = "wide-1", "wide-2", "wide-3"
_WAIT_S_MAX = 180.0
_POLL_S = 0.3


def run_lab(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """With `full`, the sweep has 200 inputs. Raises Problem."""
    require()
    with (
        tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as name,
        closing(Night(Path(name).resolve(), Loopback(_NAMES), _NAMES, _CORES)) as night,
    ):
        night.gather(_NAMES[1:])
        day = _Day(night, 200 if full else 50)
        steps = {
            "Ann detaches a sweep": day.detach_sweep,
            "Bob and Cy queue": day.queue_others,
            "the server restarts": day.restart_server,
            "Cy is urgent": day.bid_for_turn,
            "the queue empties": day.finish_work,
            "Ann returns": day.fetch_sweep,
        }
        began_s = time.monotonic()
        for title, step in steps.items():
            progress(f"lab, {title}")
            step()
        yield day.audit(time.monotonic() - began_s)


class _Day:
    """The steps of the scenario, in their order. Each raises Problem if it cannot go on."""

    def __init__(self, night: Night, inputs: int) -> None:
        self._night = night
        self._gates = Gates(night.lab.folder)
        self._inputs = [f"input-{number}" for number in range(inputs)]
        self._jobs: dict[str, str] = {}
        """The ids of the single commands that must run, by name."""
        self._faults: list[str] = []

    def detach_sweep(self) -> None:
        (self._night.find_project(ANN) / "inputs.txt").write_text("\n".join(self._inputs))
        words = "--each", "inputs.txt", "--", "sh", "-c", SCRIPT
        self._night.type(ANN, "exec", "--yes", "--detach", *words)
        self._night.switch_off(ANN)
        cores = sum(_CORES.values())
        self._wait("a start on every core", lambda: len(self._gates.list_waiting()) == cores)

    def queue_others(self) -> None:
        self._detach(BOB, "serial")
        for name in _WIDE:
            self._detach(BOB, name, "--cores", str(_CORES[SERVER]))
        self._detach(CY, "short")
        self._gates.open("input", SERVER, count=4)
        self._wait("Cy's turn during the sweep", lambda: bool(self._gates.count_starts("short")))

    def restart_server(self) -> None:
        def is_drained() -> bool:
            jobs = self._ask_server("POST", "/v1/queue/drain")["jobs"]
            self._gates.open()
            return not any(job["started"] for job in jobs)

        self._ask_server("POST", f"/v1/queue/{self._jobs.pop(_WIDE[-1])}/cancel")
        self._wait("the end of the drain", is_drained)
        self._night.switch_off(SERVER)
        self._night.switch_on(SERVER)

    def bid_for_turn(self) -> None:
        def has_started() -> bool:
            for name in ("input", "serial", "short", _WIDE[0]):
                self._gates.open(name)
            return any(self._gates.count_starts(name) for name in ("urgent", "plain", _WIDE[1]))

        def is_offered() -> bool:
            bids = self._night.ask(CY, "/v1/commands/bids")["bids"]
            return any(
                bid["cores"] == _CORES[SERVER] and bid["free_cores"] < bid["cores"] for bid in bids
            )

        self._wait("a bid of the busy server", is_offered)
        self._detach(CY, "plain", "--cores", str(_CORES[SERVER]))
        self._detach(CY, "urgent", "--cores", str(_CORES[SERVER]), "--urgent")
        self._wait("the next wide job", has_started)
        if not self._gates.count_starts("urgent"):
            self._faults.append("another wide job has started before the urgent one")

    def finish_work(self) -> None:
        def is_finished() -> bool:
            self._gates.open()
            if self._gates.count_starts().keys() < {*self._inputs, *self._jobs}:
                return False
            queues = [self._night.ask(name, "/v1/queue")["own"] for name in _CORES]
            return not any(job["started"] for queue in queues for job in queue["jobs"])

        self._wait("the end of all commands", is_finished)

    def fetch_sweep(self) -> None:
        night = self._night
        night.switch_on(ANN)
        night.lab.wait_trading(ANN)
        night.type(ANN, "job", "fetch", "--all")
        fetched = {path.stem for path in night.find_project(ANN).glob("input-*.txt")}
        if missing := set(self._inputs) - fetched:
            self._faults.append(f"Ann lacks the results of {sorted(missing)}")
        night.type(BOB, "job", "wait", *(self._jobs[name] for name in ("serial", *_WIDE[:-1])))
        self._wait("the sweep's release", lambda: self._read_sweep()["run_state"] == "released")

    def audit(self, seconds: float) -> ScenarioPart:
        starts = self._gates.count_starts()
        starts.subtract([*self._inputs, *self._jobs])
        if +starts:
            self._faults.append(f"these have started too often: {sorted(+starts)}")
        burned, unsound = self._night.owners.audit()
        sweep = self._read_sweep()
        return ScenarioPart(
            job="lab",
            name="sweep",
            tasks=sweep["done"],
            seconds=seconds,
            least_s=seconds,  # the work lasts until the scenario lets it end
            cost=sweep["paid"],
            failed=sweep["failed"],
            burned=burned,
            faults=(*self._faults, *unsound, *["credits were burned"] * bool(burned)),
        )

    def _detach(self, owner: str, name: str, *options: str) -> None:
        words = "exec", "--yes", "--detach", "--on", self._night.lab.peer_ids[SERVER], *options
        output = self._night.type(owner, *words, "--", "sh", "-c", SCRIPT, name)
        self._jobs[name] = output.split()[-1]

    def _read_sweep(self) -> Any:
        return self._night.ask(ANN, "/v1/jobs")["jobs"][0]

    def _ask_server(self, method: str, path: str) -> Any:
        with self._night.lab.visit(SERVER) as node:
            return node.ask(method, path)

    def _wait(self, what: str, holds: Callable[[], bool]) -> None:
        deadline_s = time.monotonic() + _WAIT_S_MAX
        while not holds():
            if time.monotonic() > deadline_s:
                queue = self._ask_server("GET", "/v1/queue")["own"]
                raise Problem("bench-jobs", f"expected {what}, but the server has {queue}")
            time.sleep(_POLL_S)

"""The machines of the benchmark scenario `overnight`, and the accidents that happen to them."""

import os
import re
import signal
import sys
import time
import venv
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import chdir, suppress
from pathlib import Path
from typing import Any

from devnet.bench.jobs.owners import BenchOwners
from devnet.bench.jobs.sites import BenchSite, Routers
from devnet.processes import NodeProcess, stop_all
from node.home.folder import Home
from node.problem import Problem

ANN, BOB, CY = NAMES = "ann", "bob", "cy"
WORKERS = 32
_POLL_S = 0.2


class Night:
    """Ann's laptop founds the network, Bob shares 32 workers, and Cy only buys.

    The work marks each of its starts by a file `start-NAME-RANDOM`, which is looked for at Bob's.
    Other scenarios give their own `names`, the founder first, and the `cores` of those who share.
    """

    def __init__(
        self,
        folder: Path,
        site: BenchSite,
        names: Sequence[str] = NAMES,
        cores: Mapping[str, int] = {BOB: WORKERS},
    ) -> None:
        self.owners = BenchOwners(folder, names, site)
        self._cores = cores
        self.lab = self.owners.lab
        self._site = site
        self._marks: set[str] = set()
        self._programs: list[NodeProcess] = []

    def gather(self, names: Sequence[str] = (BOB, CY)) -> None:
        lab = self.lab
        founder = lab.names[0]
        self.owners.switch_on(founder, "--no-share")
        lab.wait_trading(founder)
        for name in names:
            options = self._site.list_options(name)
            share = "--share" if name in self._cores else "--no-share"
            listen = options if "--listen" in options else []
            lab.type(name, "join", self.owners.invite(founder), share, "--no-start", *listen)
            self.switch_on(name)
        for seller in self._cores:
            lab.peer_ids[seller] = lab.type(seller, "id")["peer_id"]
            for name in (founder, *names):
                lab.wait_offer(name, "native", lab.peer_ids[seller])
        for name in names:
            lab.wait_trading(name)
            lab.allow_all(name)

    def switch_on(self, name: str) -> None:
        usual = dict(self.lab.environment)
        if cores := self._cores.get(name):
            self.lab.environment |= {f"ECONODE_AGENT_{x}": str(cores) for x in ("WORKERS", "CORES")}
        self.owners.switch_on(name)
        self.lab.environment = usual

    def close(self) -> None:
        for program in self._programs:
            program.kill()
        self.lab.close()

    def find_project(self, name: str) -> Path:
        project = self.lab.folder / f"{name}-project"
        project.mkdir(exist_ok=True)
        return project

    def start(self, name: str, *arguments: str) -> NodeProcess:
        """Start Python in an owner's project folder."""
        folder = self.lab.folder
        environment = {
            "ECONODE_HOME": str(folder / name),
            "ECONODE_CACHE": str(folder / f"{name}-cache"),
            "VIRTUAL_ENV": str(self._make_environment()),
            "CONDA_PREFIX": "",
            "PATH": f"{self._make_environment()}/bin:{os.defpath}",
        }
        log = folder / f"program-{len(self._programs)}.log"
        program = NodeProcess(name, [sys.executable, *arguments], log, environment)
        self._programs.append(program)
        with self._site.enter(name), chdir(self.find_project(name)):
            program.start()
        return program

    def _make_environment(self) -> Path:
        """The owners' active environment, which needs no package index."""
        folder = self.lab.folder / "environment"
        if not folder.exists():
            venv.create(folder, symlinks=True)
        return folder

    def type(self, name: str, *words: str, seconds_max: float = 600) -> str:
        """Run `econode` in an owner's project folder, and return all its output."""
        return self.finish(
            self.start(name, "-m", "econode_command", "node.cli", *words), seconds_max
        )

    def finish(self, program: NodeProcess, seconds_max: float) -> str:
        """Wait for a program, and return its output. Raises Problem if it fails."""
        self.watch(seconds_max, lambda: not program.is_running())
        if program.exit_code != 0:
            detail = f"a program has failed or hangs:\n{program.read_log_end()}"
            raise Problem("bench-jobs", detail, where=program.name)
        return program.log_path.read_text()

    def watch(self, seconds: float, is_done: Callable[[], bool] = lambda: False) -> None:
        """Let time pass, and note the starts at Bob's."""
        deadline_s = time.monotonic() + seconds
        while not is_done() and time.monotonic() < deadline_s:
            with suppress(OSError):  # a sandbox has just ended
                home = self.lab.folder / BOB
                marks = [
                    *home.glob("native/runs/**/start-*"),
                    *home.glob("commands/*/checkouts/*/start-*"),
                ]
                self._marks.update(path.name for path in marks)
            time.sleep(_POLL_S)

    def count_starts(self, prefix: str) -> Counter[str]:
        names = (re.sub(r"^start-|-[^-]*$", "", mark) for mark in self._marks)
        return Counter(name for name in names if name.startswith(prefix))

    def ask(self, name: str, path: str) -> Any:
        with self.lab.visit(name) as node:
            return node.ask("GET", path)

    def drop_line(self, seconds: float) -> None:
        """Cut Ann off. On loopback her node stands still instead, which looks the same to Bob."""
        if isinstance(self._site, Routers):
            self._site.internet.set_connected(ANN, False)
            self.watch(seconds)
            self._site.internet.set_connected(ANN, True)
        else:
            self.lab.nodes[ANN].send(signal.SIGSTOP)
            self.watch(seconds)
            self.lab.nodes[ANN].send(signal.SIGCONT)

    def sleep_and_move(self, program: NodeProcess, seconds: float) -> None:
        """Ann's laptop sleeps, and wakes at another address. On loopback that takes a restart."""
        home = Home(self.lab.folder / ANN)
        program.send(signal.SIGSTOP)
        if isinstance(self._site, Routers):
            self.lab.nodes[ANN].send(signal.SIGSTOP)
            self._site.move(ANN, home)
            self.drop_line(seconds)
            self.lab.nodes[ANN].send(signal.SIGCONT)
        else:
            self.switch_off(ANN)
            self._site.move(ANN, home)
            self.watch(seconds)
            self.owners.switch_on(ANN)
        program.send(signal.SIGCONT)

    def switch_off(self, name: str) -> None:
        stop_all([self.lab.nodes.pop(name)])

"""Sets up a benchmark network with the user guide's commands, as a new user would type them.

Only the addresses differ: everything stays on this machine.
"""

import contextlib
import json
import re
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from os import environ
from pathlib import Path
from typing import Any

import econode
from devnet.manifest import choose_ports
from devnet.polling import poll_for
from devnet.processes import NodeProcess, build_environment, stop_all
from devnet.warm import WarmProcess, can_start
from econode.connection import Connection
from econode.node import Node
from node.machine.installation import make_command
from node.problem import Problem
from protocols.genesis import Parameters

START_S_MAX = 120.0
POLL_S = 0.1
LOOPBACK = {"ECONODE_NETWORK_MULTICAST": "false", "ECONODE_SHARING_PRIORITY": "normal"}
"""Settings for running all nodes on one machine. Multicast is off, and sellers run at normal
priority, since otherwise they would yield the CPU to their own buyer.
"""


class Lab:
    """A network with one home (data directory) in `folder` for each name.

    The first name's node founds the network, and is the buyer. `environment` is added to the
    environment of the programs that start from now on. `enter(name)` is a context manager that runs
    a block on that home's machine, such as a network namespace.
    """

    def __init__(
        self,
        folder: Path,
        names: Sequence[str],
        environment: Mapping[str, str] | None = None,
        enter: Callable[[str], contextlib.AbstractContextManager[object]] = contextlib.nullcontext,
    ) -> None:
        self.folder = folder
        self.names = tuple(names)
        self._enter = enter
        self.environment = LOOPBACK | dict(environment or {})
        self.nodes: dict[str, NodeProcess] = {}
        self.sellers: dict[str, NodeProcess] = {}
        self.peer_ids: dict[str, str] = {}
        self.programs: dict[str, str] = {}
        """For dishonest owners: the module that runs in place of `node.cli`."""

    def found(self, configure: Callable[[Lab], None] | None = None) -> None:
        """Make the homes and the genesis, `configure` the homes, and start the nodes. Raises
        Problem."""
        founder, *others = self.names
        lines = {}
        for name, port in zip(self.names, choose_ports(len(self.names)), strict=True):
            address = f"/ip4/127.0.0.1/tcp/{port}"
            self.peer_ids[name] = self.type(name, "init", "--listen", address)["peer_id"]
            lines[name] = f"{self.peer_ids[name]}@{address}"
        self.type(founder, "genesis", "new", "labs")
        for name in others:
            self.type(founder, "genesis", "add", lines[name])
        for name in others:
            self.type(name, "init", "--genesis", str(self.folder / founder / "genesis.json"))
        if configure is not None:
            configure(self)
        for name in self.names:
            self.start(name)
        for name in self.names:
            self.wait_linked(name)

    def pair(self, ports: Sequence[int] = (), address: str = "", *, share: bool = True) -> None:
        """Start two nodes with `econode up` and `econode join`, which `share` their machines.

        `address` is where the founder is dialled, if not at its own port. Raises Problem.
        """
        words = ["up", *(["--address", address] if address else [])]
        for name, port in zip(self.names, ports or choose_ports(2), strict=True):
            options = "--share" if share else "--no-share", "--listen", f"/ip4/127.0.0.1/tcp/{port}"
            self.nodes[name] = self._start(name, f"{name}.log", *words, *options)
            self.wait(name, lambda _: bool(self._find_lines()), "start")
            words = ["join", self._find_lines()[0]]
        for name in self.names:
            if share:
                self.wait(name, lambda node: bool(node.plan("native")["asks"]), "see its partner")
            else:
                self.wait_trading(name)

    def _find_lines(self) -> list[str]:
        return re.findall(r"join (econode1-\S+)\s", self.nodes[self.names[0]].log_path.read_text())

    def type(self, name: str, *words: str) -> Any:
        """Run an `econode` command in a home; return the JSON that it prints. Raises Problem."""
        program = make_command("node.cli")
        command = [*self._make_command(name, *words), "--json"]
        environment = build_environment(environ) | self.environment
        with self._enter(name), tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as error:
            process = (
                WarmProcess(command[len(program) :], environment, out, error, self.folder)
                if can_start(self.environment)
                else subprocess.Popen(
                    command, stdout=out, stderr=error, cwd=self.folder, env=environment
                )
            )
            try:
                code = process.wait()
            finally:
                process.kill()  # if Ctrl-C ended the wait
            out.seek(0)
            error.seek(0)
            if code == 0:
                return json.load(out)
            said = " ".join((out.read() + error.read()).decode(errors="replace").split())[-400:]
        raise Problem("bench-jobs", f"econode {' '.join(words)} failed: {said}", where=name)

    def start(self, name: str, verb: str = "start", *words: str) -> None:
        self.nodes[name] = self._start(name, f"{name}.log", verb, *words)

    def sell(self, names: Sequence[str], *words: str) -> None:
        """Run `econode serve` in these homes, and wait until the buyer sees all offers."""
        for name in names:
            self.serve(name, *words)
        self.wait_offers(len(self.sellers))

    def serve(self, name: str, *words: str) -> NodeProcess:
        """Start `econode serve` in one home."""
        self.sellers[name] = self._start(name, f"serve-{name}.log", "serve", *words)
        return self.sellers[name]

    def stop_selling(self) -> None:
        stop_all(list(self.sellers.values()))
        self.sellers.clear()
        self.wait_offers(0)

    def invite(self, names: Sequence[str]) -> None:
        """Start further nodes that join by invitation, and pay the deposit that selling needs.

        The last founder invites them, because the first one spends its credits on tasks.
        """
        for name, port in zip(names, choose_ports(len(names)), strict=True):
            line = self.type(self.names[-1], "invite")["line"]
            self.type(name, "join", line, "--listen", f"/ip4/127.0.0.1/tcp/{port}", "--no-start")
            self.start(name)
        for name in names:
            self.wait_linked(name)
            self.type(name, "stake", "bond", str(Parameters().bond_min))
        for name in self.nodes:
            self.allow_all(name)

    def allow_all(self, name: str) -> None:
        """Let all accounts read an owner's work, as the people of a club agree once."""
        self.type(name, "peers", "--allow-all")

    def wait_offers(self, count: int) -> None:
        """Wait for `count` offers. A seller's versions of one capability count once, since it
        offers `native` for each Python that its machine has."""

        def has_offers(node: Node) -> bool:
            offered = node.ask("GET", "/v1/capabilities")["capabilities"]
            return len({(x["name"], seller) for x in offered for seller in x["agents"]}) == count

        self.wait(self.names[0], has_offers, f"see {count} offers")

    def wait_offer(self, name: str, capability: str, seller: str) -> None:
        """Wait until a node sees that the account `seller` offers a capability."""

        def sees_it(node: Node) -> bool:
            offered = node.ask("GET", "/v1/capabilities")["capabilities"]
            return any(each["name"] == capability and seller in each["agents"] for each in offered)

        self.wait(name, sees_it, f"see the offer of {capability}")

    def wait_trading(self, name: str) -> None:
        self.wait(name, lambda node: node.ask("GET", "/v1/status")["trading"]["works"], "trade")

    def wait_position(self, name: str, position: int) -> None:
        def has_reached(node: Node) -> bool:
            return bool(node.ask("GET", "/v1/status")["position"] >= position)

        self.wait(name, has_reached, f"reach position {position}")

    def wait_linked(self, name: str) -> None:
        def is_linked(node: Node) -> bool:
            peers = node.ask("GET", "/v1/peers")["peers"]
            return sum(peer["connected"] for peer in peers) >= len(self.names) - 1

        self.wait(name, is_linked, "link to the other nodes")

    def connect(self, name: str | None = None) -> Connection:
        """Connect to the node of the home `name`, or by default to the buyer's."""
        return econode.connect(self.folder / (name or self.names[0]))

    @contextlib.contextmanager
    def visit(self, name: str) -> Iterator[Node]:
        """Run the block on the machine of the home `name`, and yield a client of its node."""
        with self._enter(name), self.connect(name) as node:
            yield node

    def count_burned(self) -> int:
        return int(self.type(self.names[0], "stake", "show")["burned"])

    def kill(self, name: str) -> None:
        """Simulate a machine's crash: kill -9 its node and its `econode serve`."""
        self.nodes[name].kill()
        self.sellers[name].kill()

    def stop(self, name: str) -> None:
        """Simulate switching a machine off: stop its `econode serve`, and then its node."""
        stop_all([self.sellers.pop(name)])
        stop_all([self.nodes.pop(name)])

    def close(self) -> None:
        stop_all(list(self.sellers.values()))
        stop_all(list(self.nodes.values()))

    def _make_command(self, name: str, *words: str) -> list[str]:
        program = self.programs.get(name, "node.cli")
        return [*make_command(program), *words, "--home", str(self.folder / name)]

    def _start(self, name: str, log: str, *words: str) -> NodeProcess:
        command = self._make_command(name, *words)
        process = NodeProcess(f"{name} {words[0]}", command, self.folder / log, self.environment)
        with self._enter(name):
            process.start()
        return process

    def wait(self, name: str, holds: Callable[[Node], bool], what: str) -> None:
        """Poll a node until `holds` is true of it. Raises Problem on a timeout, or if a process
        ends.
        """
        for _ in poll_for(START_S_MAX):
            for process in (*self.nodes.values(), *self.sellers.values()):
                if not process.is_running():
                    raise Problem("bench-jobs", f"{process.name} ended:\n{process.read_log_end()}")
            with contextlib.suppress(econode.Error), self.visit(name) as node:
                if holds(node):
                    return
        raise Problem("bench-jobs", f"node {name} did not {what} in {START_S_MAX:.0f} s")


@contextlib.contextmanager
def open_lab(
    names: Sequence[str], directory: Path | None, configure: Callable[[Lab], None] | None = None
) -> Iterator[Lab]:
    """A running network in a temporary folder. Raises Problem."""
    with (
        tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as folder,
        contextlib.closing(Lab(Path(folder), names)) as lab,
    ):
        lab.found(configure)
        yield lab

"""Networks of real node processes: founded, started, killed, asked and stopped.

Every node is `python -m node.cli start` in a home of its own; nothing here waits without a deadline
or sleeps for a fixed time.
"""

import contextlib
import json
import os
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryFile
from typing import IO, Any

import msgspec

from devnet.founding import found, generate_keys, write_home
from devnet.manifest import choose_addresses
from devnet.polling import poll_for
from devnet.processes import NodeProcess, build_environment
from devnet.warm import WarmProcess, can_start
from econode.machine.syncing import write_atomic
from identity import schema
from identity.keys import PrivateKey
from node.client import client
from node.client.client import NodeClient
from node.client.http import not_running
from node.home.config import CapabilityConfig
from node.home.config_file import render_config, render_table
from node.home.folder import Home
from node.ledger.rows import decode_list
from node.problem import Problem
from protocols.genesis import Parameters
from protocols.ledger.semantics import SUPPORTED
from protocols.membership.invitation import Contact, Invitation, write_line
from tests.placing import require_networks_marker

ROOT = Path(__file__).resolve().parent.parent.parent
WAIT_S_MAX = 40.0
POLL_S = 0.02
BOND, FREE = 10_000, 1_000_000


def wait_until(is_done: Callable[[], Any], what: str, s_max: float = WAIT_S_MAX) -> Any:
    """The first true value of `is_done`; a Problem counts as not yet."""
    for _ in poll_for(s_max):
        with contextlib.suppress(Problem):
            value = is_done()
            if value:
                return value
    raise AssertionError(f"not within {s_max:.0f} s: {what}")


def wait_reached(node: RealNode, position: int, committee: str | None = None) -> None:
    """Wait until the node has executed the batch at `position`. A write returns once its own node
    has executed it: call this before reading its effect from another node."""

    def has_reached() -> bool:
        asked = node.client if committee is None else node.client.at(committee)
        return asked.status().position >= position

    wait_until(has_reached, f"position {position}: {node.log_path}")


def make_environment(root: Path = ROOT) -> dict[str, str]:
    """`root`: the folder of the program's packages. Work at idle priority would starve beside the
    other tests."""
    own = {"PYTHONPATH": str(root), "ECONODE_SHARING_PRIORITY": "normal"}
    return build_environment(os.environ) | own


class Done:
    """How a command ended. `document` is what it printed with --json."""

    def __init__(self, code: int, out: bytes, err: bytes) -> None:
        self.code = code
        self.out = out.decode(errors="replace")
        self.err = err.decode(errors="replace")
        assert "Traceback" not in self.err, self.err

    @property
    def document(self) -> Any:
        return json.loads(self.out)


def econode(
    *arguments: object,
    s_max: float = 60.0,
    root: Path = ROOT,
    environment: dict[str, str] | None = None,
    prefix: Sequence[str] = (),
) -> Done:
    """`econode ARGUMENTS` as a process of its own, of the program in `root`."""
    with TemporaryFile() as out, TemporaryFile() as err:
        process = start_process(arguments, out, err, root, environment or {}, prefix)
        try:
            code = process.wait(s_max)
        finally:
            process.kill()
        out.seek(0)
        err.seek(0)
        return Done(code, out.read(), err.read())


def run_warm(
    words: Sequence[object], cwd: Path, variables: Mapping[str, str], s_max: float = 120.0
) -> subprocess.CompletedProcess[bytes]:
    """`econode WORDS` with exactly these variables, and an empty pipe as its input. It spares the
    imports, which take far longer than most commands."""
    assert can_start(variables)
    reading, writing = os.pipe()
    os.close(writing)
    with open(reading, "rb") as given, TemporaryFile("a+b") as out, TemporaryFile("a+b") as err:
        process = WarmProcess(list(map(str, words)), variables, out, err, cwd, given)
        try:
            code = process.wait(s_max)
        finally:
            process.kill()
        out.seek(0)
        err.seek(0)
        return subprocess.CompletedProcess(words, code, out.read(), err.read())


def start_process(
    arguments: Sequence[object],
    out: IO[bytes],
    err: IO[bytes],
    root: Path,
    environment: Mapping[str, str],
    prefix: Sequence[str],
    cwd: Path | None = None,
) -> subprocess.Popen[bytes] | WarmProcess:
    """`econode ARGUMENTS` in a session of its own; see `econode` and `devnet/warm.py`."""
    words = [str(argument) for argument in arguments]
    told = make_environment(root) | environment
    if root == ROOT and not prefix and can_start(environment):
        return WarmProcess(words, told, out, err, cwd)
    return subprocess.Popen(
        [*prefix, sys.executable, "-m", "node.cli", *words],
        stdin=subprocess.DEVNULL,
        stdout=out,
        stderr=err,
        env=told,
        cwd=cwd or root,
        start_new_session=True,
    )


class RealNode(NodeProcess):
    """One home and, while it runs, its process; the log of all its starts is one file."""

    def __init__(self, path: Path) -> None:
        super().__init__(path.name, (), path.with_suffix(".log"))
        self.home = Home(path)
        self.root = ROOT
        """The folder of the program that `start` starts."""
        self.environment: dict[str, str] = {}
        """What its processes are given beside the usual."""
        self.prefix: tuple[str, ...] = ()
        """The command that runs its own, such as `ip netns exec NAME`."""
        self._client: NodeClient | None = None

    @property
    def key(self) -> PrivateKey:
        return self.home.load_key(lambda: None)

    @property
    def peer_id(self) -> str:
        return self.home.load_peer_id()

    def start(self, *flags: str) -> None:
        self.run("start", *flags)

    def run(self, verb: str, *arguments: str) -> None:
        """A verb that runs the node, as `start` does."""
        require_networks_marker()
        self.forget()
        words = (verb, "--home", self.home.path, *arguments)
        with open(self.log_path, "ab") as log:
            self.process = start_process(words, log, log, self.root, self.environment, self.prefix)

    @property
    def client(self) -> NodeClient:
        """A client of the running process. Raises Problem while there is none."""
        if self._client is None:
            info = self.home.load_info()
            if info is None or info.pid != self.pid:
                raise not_running(self.home)
            self._client = client.connect(self.home)
        return self._client

    def start_alone(self) -> None:
        """As the only member of its committee, and wait until it answers."""
        self.start("--allow-single")
        wait_until(lambda: self.client.status().version, "a node that answers")

    def forget(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def kill(self) -> None:
        """kill -9."""
        self.forget()
        super().kill()

    def stop(self) -> int:
        """SIGTERM; the exit code."""
        assert self.process is not None
        self.forget()
        self.process.send_signal(signal.SIGTERM)
        return self.process.wait(WAIT_S_MAX)

    def end(self) -> None:
        """However it stands: no process is left."""
        self.kill()

    def read_log(self) -> str:
        return self.log_path.read_text(errors="replace")

    def find_times(self, text: str) -> list[float]:
        """When the lines of the log with `text` were written, in seconds since 1970."""
        return [
            datetime.fromisoformat(line.split(" ", 1)[0]).timestamp()
            for line in self.read_log().splitlines()
            if text in line
        ]

    def count_connected(self) -> int:
        return sum(peer.connected for peer in self.client.peers().peers)

    def read_operations(self, position: int = 0) -> list[bytes]:
        """Every operation in its ledger file, once that holds the entry at `position`."""
        uri = f"{self.home.ledger_path.as_uri()}?mode=ro"
        with contextlib.closing(sqlite3.connect(uri, uri=True)) as db:
            last = "SELECT max(position) FROM batches"
            wait_until(lambda: db.execute(last).fetchone()[0] >= position, "a ledger on disk")
            rows = db.execute("SELECT operations FROM batches ORDER BY position").fetchall()
        return [data for (packed,) in rows for data in decode_list(packed)]

    def econode(self, *arguments: object) -> Done:
        flags = ("--home", self.home.path)
        given = {"root": self.root, "environment": self.environment, "prefix": self.prefix}
        return econode(*arguments, *flags, **given)

    def verify(self) -> dict[str, Any]:
        """What `econode ledger verify` finds in its ledger file."""
        done = self.econode("ledger", "verify", "--json")
        document = done.document
        assert (done.code == 0) == document["valid"]
        return document


class Network:
    """Nodes with one genesis. `outsiders` are member keys that no process holds, `accounts` are
    keys of no member with credits: a test's own. `semantics` unset: as the first releases do.
    Without `addresses` the nodes listen on loopback."""

    def __init__(
        self,
        folder: Path,
        nodes: int,
        *,
        outsiders: Sequence[PrivateKey] = (),
        accounts: Sequence[PrivateKey] = (),
        parameters: Parameters | None = None,
        semantics: int | msgspec.UnsetType = SUPPORTED,
        addresses: Sequence[str] = (),
    ) -> None:
        secrets = generate_keys(nodes)
        addresses = addresses or choose_addresses(nodes)
        rules = {"parameters": parameters or Parameters(), "semantics": semantics}
        members = [*secrets, *outsiders]
        self.genesis = found("village", members, addresses, BOND, FREE, accounts, **rules)
        self.id = self.genesis.compute_network_id()
        self._folder = folder
        self.nodes: list[RealNode] = []
        self.addresses: list[str] = []
        for number, (secret, address) in enumerate(zip(secrets, addresses, strict=True)):
            self.add(f"node-{number}", secret, address)

    def add(self, name: str, key: PrivateKey, address: str = "") -> RealNode:
        """One more of `nodes`, whose home has nothing but the genesis."""
        node = RealNode(self._folder / name)
        self.nodes.append(node)
        self.addresses.append(address or choose_addresses(1)[0])
        write_home(node.home, key, self.genesis)
        self.configure(node, {("network", "listen"): (self.addresses[-1],)})
        return node

    def invite(self, guest: PrivateKey) -> str:
        """The line that gives away the account `guest`, which the genesis gave FREE credits. The
        running nodes, which it names, hold the genesis for whoever comes."""
        for node in self.nodes:
            node.client.put_blob(schema.encode(self.genesis))
        pairs = zip(self.nodes, self.addresses, strict=True)
        contacts = tuple(Contact(node.key.public, address) for node, address in pairs)
        expires_ms = time.time_ns() // 1_000_000 + 3_600_000
        name = self.genesis.name
        return write_line(Invitation(self.id, name, contacts, guest.seed, FREE, expires_ms))

    def list_listen(self, node: RealNode) -> tuple[str, ...]:
        return (self.addresses[self.nodes.index(node)],)

    def configure(
        self,
        node: RealNode,
        values: dict[tuple[str, str], object],
        capabilities: Sequence[CapabilityConfig] = (),
    ) -> None:
        """Write the node's config.toml; it listens where the genesis says."""
        flat = {("agent", "price_per_run_second"): 0.0}  # so that sums do not depend on the machine
        values = {("network", "listen"): self.list_listen(node), **flat, **values}
        tables = [render_table("capability", each) for each in capabilities]
        text = "".join([render_config(values), *tables])
        write_atomic(node.home.config_path, text.encode())

    def start(self) -> None:
        for node in self.nodes:
            node.start()
        self.wait_linked()

    def wait_linked(self) -> None:
        others = len(self.nodes) - 1
        for node in self.nodes:
            wait_until(lambda node=node: node.count_connected() >= others, f"{node.log_path}")

    def wait_equal(self) -> None:
        """Until all nodes stand at one position, and its head and state are the same."""
        wait_until(lambda: len(set(map(read_place, self.nodes))) == 1, "one position and head")

    def check_alive(self, pids: Sequence[int]) -> None:
        """The same processes as before, and they order: a transfer reaches every node."""
        assert [node.pid for node in self.nodes if node.is_running()] == list(pids)
        for number, node in enumerate(self.nodes):
            other = self.nodes[number - 1]
            node.client.transfer(other.peer_id, 1)
        self.wait_equal()

    def end(self) -> None:
        for node in self.nodes:
            node.end()


@contextlib.contextmanager
def run_alone(
    folder: Path,
    values: dict[tuple[str, str], object] | None = None,
    environment: Mapping[str, str] | None = None,
) -> Iterator[RealNode]:
    """A node that is the only member of its committee, until the end of the block."""
    network = Network(folder, 1)
    (node,) = network.nodes
    network.configure(node, values or {})
    node.environment |= environment or {}
    node.start_alone()
    try:
        yield node
        assert "Traceback" not in node.read_log()
    finally:
        network.end()


def read_place(node: RealNode) -> tuple[int, str, str]:
    status = node.client.status()
    return (status.position, status.head, status.state_root)

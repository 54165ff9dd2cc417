"""The soak test's network: six nodes, four of which are members of the committee at first.

Processes are started and ended from the main thread (`devnet/launcher.py` says why); all other
threads use the nodes' local APIs.
"""

import random
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from devnet.bench.jobs.lab import LOOPBACK
from devnet.founding import Settings, write_home
from devnet.processes import NodeProcess
from devnet.processes import make_process as make_process
from devnet.soak.founding import grow_network
from identity.keys import PrivateKey
from node.client import client
from node.client.client import NodeClient
from node.home.built_in import FILE_STATS
from node.home.config import CapabilityConfig, Sell, WantConfig
from node.home.config_edits import set_keys
from node.home.config_file import render_table
from node.home.folder import Home
from node.machine.installation import make_command
from node.problem import Problem
from protocols.genesis import Genesis
from protocols.pbft.committee import BYZANTINE_MEMBERS_MIN

FOUNDERS = 5
"""The nodes besides the first. They found the second committee."""
BOND, FREE = 20_000, 300_000
"""The credits that each node bonds, and those that the first node gives to each other one."""
ANSWER_S_MAX = 120.0
"""How long a request may take if its node was killed meanwhile."""
POLL_S = 0.25
END_BYTES = 1_000
FILE_STORE_BYTES = 48 << 20
"""The file store's limit. Files are kept for days, so only a small store fills within an hour."""
SKILLS = (
    FILE_STATS,
    CapabilityConfig(
        name="end",
        kind="command",
        target=("tail", "-c", str(END_BYTES), "{input}", ">", "{output}"),
        verification="exact",
    ),
    CapabilityConfig(
        name="rhyme",
        kind="python",
        target="devnet.soak.skills:rhyme",
        verification="judged",
        judge="devnet.soak.skills:judge",
    ),
    CapabilityConfig(
        name="turn", kind="python", target="devnet.soak.skills:turn", verification="accepted"
    ),
    CapabilityConfig(
        name="length",
        kind="python",
        target="devnet.soak.skills:measure",
        verification="votes",
        answers="number",
    ),
)


@dataclass(frozen=True, slots=True)
class SoakNode:
    """One home and its process."""

    name: str
    home: Home
    peer_id: str
    process: NodeProcess

    def ask[T](self, question: Callable[[NodeClient], T]) -> T:
        """Make one request to the node. Raises Problem, for example `not-running`."""
        with client.connect(self.home) as asked:
            return question(asked)

    def wait[T](self, question: Callable[[NodeClient], T], what: str) -> T:
        """Repeat the request until the answer is true, whatever happens to the node meanwhile.
        Raises Problem `not-in-time`. Only for requests that may be repeated."""
        deadline = time.monotonic() + ANSWER_S_MAX
        last = ""
        while time.monotonic() < deadline:
            try:
                answer = self.ask(question)
                if answer:
                    return answer
                last = ""
            except Problem as problem:
                last = f" ({problem.detail})"
            time.sleep(POLL_S)
        raise Problem("not-in-time", f"{self.name}: {what}, not within {ANSWER_S_MAX:.0f} s{last}")

    def wait_position(self, position: int) -> None:
        """Wait until the node has executed the log up to `position`. Raises Problem."""
        self.wait(lambda client: client.status().position >= position, f"position {position}")


def wait_ready(nodes: Sequence[SoakNode], agents: int) -> None:
    """Wait until each node is connected to three others and knows `agents` sellers of `file-stats`.

    Raises Problem.
    """

    def is_ready(client: NodeClient) -> bool:
        offers = {each.name: len(each.agents) for each in client.capabilities().capabilities}
        linked = client.status().connected_peers >= BYZANTINE_MEMBERS_MIN - 1
        return linked and offers.get(FILE_STATS.name, 0) >= agents

    for node in nodes:
        node.wait(is_ready, "all nodes linked and offering")


@dataclass(frozen=True, slots=True)
class SoakTown:
    """All nodes. The first founded the network, and the last two are not members at first."""

    folder: Path
    nodes: tuple[SoakNode, ...]
    genesis: Genesis

    @property
    def first(self) -> SoakNode:
        """The node that is not killed before the end, so that leaks show in its memory."""
        return self.nodes[0]


def found_town(folder: Path, draw: random.Random, shares: bool = False) -> SoakTown:
    """Grow a new network in `folder`, and leave its nodes stopped. Raises Problem.

    All nodes offer the SKILLS. If `shares`, they also run each other's functions.
    """
    names = [f"node-{number}" for number in range(1, FOUNDERS + 2)]
    nodes = []
    for name, peer in grow_network(folder, names, shares).items():
        home = Home(folder / name)
        settings, tables = _draw_settings(draw)
        set_keys(home.config_path, settings)
        with home.config_path.open("a") as config:
            config.write(tables)
        command = [*make_command("node.cli"), "up", "--home", str(home.path)]
        process = NodeProcess(name, command, folder / f"{name}.log", LOOPBACK)
        nodes.append(SoakNode(name, home, peer, process))
    return SoakTown(folder, tuple(nodes), nodes[0].home.load_genesis())


def spread_credits(town: SoakTown) -> None:
    """Give each node enough of the founder's credits for an hour of work, and bond some."""
    for node in town.nodes[1:]:
        paid = town.first.ask(partial(NodeClient.transfer, to=node.peer_id, amount=FREE))
        node.wait_position(paid.position)
    for node in town.nodes:
        node.ask(lambda client: client.bond(BOND))


def make_home(
    home: Home, key: PrivateKey, genesis: Genesis, address: str, draw: random.Random
) -> None:
    """Write the home of a node that knows only the genesis."""
    write_home(home, key, genesis, address, *_draw_settings(draw))


def _draw_settings(draw: random.Random) -> tuple[Settings, str]:
    """A node's settings with random prices, and the tables for the end of its config.toml."""
    base = draw.randint(8, 16)
    values = {("agent", "price_base"): base, ("committees", "follow"): ("work",)}
    values["storage", "file_store_bytes_max"] = FILE_STORE_BYTES
    tables = [render_table("capability", skill) for skill in SKILLS]
    tables.append(
        render_table("want", WantConfig(lots=("gpu-*",), value=20 * base, units_max=100_000))
    )
    tables.append(render_table("sell", Sell(lots=("gpu-*",), cost=10 * base, units_max=100_000)))
    return values, "".join(tables)

"""Chores (repeated actions) of the soak test: votes, graphs, cells and actors.

They use the Python package `econode`.
"""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import econode
from devnet.bench.actors import programs as counters
from devnet.soak.chores import BUDGET, DURATION_MS, WORDS, Chore
from devnet.soak.tally import Wrong
from devnet.soak.town import SoakNode, SoakTown
from econode.node import Node as Connected
from node.client.http import explain
from node.extras.actors import routes as actor_routes
from node.extras.actors.schemas import ActorConsent, ActorOrder

COUNTERS = 50
SECONDS = DURATION_MS // 1_000


@contextmanager
def connect(node: SoakNode) -> Iterator[Connected]:
    """Connect to a node with the package `econode`, turning the package's errors into Problem."""
    with explain(), econode.connect(node.home.path) as connected:
        yield connected


def have_lengths_voted(town: SoakTown, draw: random.Random) -> None:
    """Get a word's length through `ask`, which must find out that this work is checked by vote."""
    word = draw.choice(WORDS)
    with connect(draw.choice(town.nodes)) as node:
        result = node.ask_for("length", word, budget=BUDGET, seconds=SECONDS)
    if float(result) != len(word):
        raise Wrong(f"task {result.task}: the vote gave {word!r} another length")


def turn_twice(town: SoakTown, draw: random.Random) -> None:
    """Run a graph of tasks that reverses two words, and reverses them again."""
    words = draw.sample(WORDS, 2)
    work = {"capability": "turn", "seconds": SECONDS}
    steps = {
        "there": {**work, "text": "\n".join(words), "each": "line", "most": len(words)},
        "back": {**work, "from": "there", "each": "output"},
    }
    with connect(draw.choice(town.nodes)) as node:
        ended = node.run_graph({"step": steps})
    if ended.results["back"].decode().split() != words:
        raise Wrong(f"graph {ended.graph} gave other words")


def count_under_lock(town: SoakTown, draw: random.Random) -> None:
    with connect(draw.choice(town.nodes)) as node, node.lock("soak/lock"):
        first = node.count("soak/count")
        second = node.count("soak/count")
    if second.value != first.value + 1 or second.fence <= first.fence:
        raise Wrong(f"a cell counted {second} after {first}")


def deploy_counters(town: SoakTown) -> None:
    """Deploy counter actors on the first node (whose memory is watched) and two that get killed."""
    for node in town.nodes[1:3]:
        node.ask(
            lambda client: client.call(actor_routes.CONSENT, ActorConsent(town.first.peer_id, True))
        )
    peers = tuple(node.peer_id for node in town.nodes)
    source = Path(counters.__file__).read_text()
    order = ActorOrder(
        "counter", source, class_name="Counter", hosts=peers[:3], callers=peers[3:], groups=3
    )
    town.first.wait(lambda client: client.call(actor_routes.DEPLOY, order), "actors are deployed")


def call_a_counter(town: SoakTown, draw: random.Random) -> None:
    """Two nodes add to an actor in turn. Each repeats its call until it is answered."""
    address = f"counter/{draw.randrange(COUNTERS)}@{town.first.peer_id}"

    def add(caller: SoakNode, key: str) -> int:
        def call(_: object) -> int:
            with connect(caller) as node:
                return int(node.actor(address, key=key).add(1))

        return caller.wait(call, f"an answer of {address}")

    first, second = (add(node, draw.randbytes(8).hex()) for node in draw.sample(town.nodes, 2))
    if second != first + 1:
        raise Wrong(f"{address} counted {second} after {first}")


PROGRAMS: tuple[Chore, ...] = (have_lengths_voted, turn_twice, count_under_lock, call_a_counter)

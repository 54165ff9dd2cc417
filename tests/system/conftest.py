"""Networks that several tests share, since founding and starting one takes seconds."""

import shutil

import pytest

from identity.keys import PrivateKey
from node.home.config import CapabilityConfig
from protocols.genesis import Parameters
from tests.system.collector import Collector
from tests.system.network import ROOT, Network, RealNode, wait_until
from tests.system.own_service import OwnService
from tests.system.trading import make_traders

INSIDER = max((PrivateKey(bytes([n]) * 32) for n in range(64)), key=lambda key: key.public)
"""A genesis member that no node runs: the tests speak, and lie, with its key. It is never the
primary, which is the member with the smallest key."""
ACCOUNT, OTHER_ACCOUNT = (PrivateKey(bytes([n]) * 32) for n in (100, 101))
"""Keys with credits that are no members."""
PATIENT = Parameters(
    bid_phase_ms=20_000, work_phase_ms=60_000, reveal_phase_ms=30_000, delivery_phase_ms=60_000
)
"""Rules for networks that several tests share, where one missed deadline would fine or pause an
honest node for all later tests. A phase ends once all have answered, so long ones cost no time.
A test that awaits a deadline names a short one in its task's terms, or has a network of its own."""
DURATION_MS = 600_000
"""For a task under PATIENT, which refuses less than two bid phases and a work phase."""
LIMITS = {
    ("limits", "wall_s"): 120.0,
    ("limits", "cpu_s"): 60,
    ("limits", "memory_bytes"): 256 << 20,
    ("limits", "output_bytes_max"): 64 << 10,
    ("agent", "workers"): 2,
}
MISBEHAVING = ("crashes", "floods", "eats_memory")


@pytest.fixture(scope="session")
def words_service():
    """The example of the README, running."""
    with OwnService(ROOT / "docs" / "examples" / "word_service.py") as service:
        yield service


@pytest.fixture(scope="session")
def village(tmp_path_factory, words_service):
    """Four running nodes of five members (f = 1); the fifth is INSIDER."""
    network = Network(
        tmp_path_factory.mktemp("village"),
        4,
        outsiders=[INSIDER],
        accounts=[ACCOUNT, OTHER_ACCOUNT],
        parameters=PATIENT,
    )
    for number, node in enumerate(network.nodes):
        shutil.copy(ROOT / "tests" / "system" / "wild.py", node.home.path)
        offered = [CapabilityConfig(name="words", kind="http", target=words_service.url)]
        offered += [
            CapabilityConfig(name=name, kind="python", target=f"wild:{name}")
            for name in MISBEHAVING
        ]
        flaw = "crashes" if number == 1 else "reverse"
        offered.append(CapabilityConfig(name="flaky", kind="python", target=f"wild:{flaw}"))
        if number == 3:
            offered.append(CapabilityConfig(name="lonely", kind="python", target="wild:reverse"))
        price = {("agent", "price_base"): 5 if number == 1 else 20}
        network.configure(node, LIMITS | price, offered)
    try:
        network.start()
        yield network
    finally:
        network.end()


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """See `make_traders`."""
    network = make_traders(tmp_path_factory.mktemp("auctions"))
    try:
        network.start()
        yield network
    finally:
        network.end()


COUNTER = """\
def count(text):
    return b"%d" % len(text.split())
"""


@pytest.fixture
def newcomer(tmp_path):
    """A node without a home yet."""
    node = RealNode(tmp_path / "newcomer")
    yield node
    node.end()


@pytest.fixture(scope="session")
def collector():
    with Collector() as running:
        yield running


@pytest.fixture(scope="session")
def network(tmp_path_factory, collector):
    """Four nodes that count words; `summary` is accepted by whoever asked, and not run again. They
    send their spans to `collector`."""
    yield from run_counting(tmp_path_factory, collector.environment)


@pytest.fixture(scope="module")
def own_network(tmp_path_factory):
    """The same for one file alone, whose tests depend on what came before or leave cells behind."""
    yield from run_counting(tmp_path_factory, {})


def run_counting(tmp_path_factory, environment):
    network = Network(tmp_path_factory.mktemp("programs"), 4, parameters=PATIENT)
    for node in network.nodes:
        node.environment = environment
        (node.home.path / "words.py").write_text(COUNTER)
        target = {"kind": "python", "target": "words:count"}
        offered = [
            CapabilityConfig(name="word-count", **target),
            CapabilityConfig(name="summary", verification="accepted", **target),
        ]
        network.configure(node, {}, offered)
    try:
        network.start()
        wait_until(lambda: count_offers(network) == 8, "all capabilities offered")
        yield network
    finally:
        network.end()


def count_offers(network):
    found = network.nodes[0].client.capabilities().capabilities
    return sum(len(item.agents) for item in found)

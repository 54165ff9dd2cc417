"""Homes of an older program, which a halted market had ended for good, start and go on. So does a
network in which half of the members still run that program."""

import tarfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
import pytest

from devnet.manifest import choose_ports
from node.home.config_file import load_config
from node.schemas.tasks import TaskRequest
from tests.archives import extract
from tests.system.fixtures.make_old_homes import OFFER
from tests.system.network import Network, RealNode, read_place, wait_until
from tests.system.releases import unpack_release

pytestmark = pytest.mark.timeout(300)
HOMES = Path(__file__).parent / "fixtures" / "old-homes.tar.xz"
NODES = 4
OLD_COMMIT = "a0f79c0"


@pytest.fixture
def nodes(tmp_path):
    with tarfile.open(HOMES) as tar:
        extract(tar, tmp_path)
    nodes = [RealNode(tmp_path / f"node-{number}") for number in range(NODES)]
    move(nodes)
    yield nodes
    for node in nodes:
        node.end()


def move(nodes: list[RealNode]) -> None:
    """To ports that are free here, as an owner would."""
    addresses = [f"/ip4/127.0.0.1/tcp/{port}" for port in choose_ports(NODES)]
    for node, address in zip(nodes, addresses, strict=True):
        peers = ", ".join(
            f'"{other.peer_id}" = "{theirs}"'
            for other, theirs in zip(nodes, addresses, strict=True)
            if other is not node
        )
        node.environment = {
            "ECONODE_NETWORK_LISTEN": f'["{address}"]',
            "ECONODE_NETWORK_PEERS": f"{{{peers}}}",
        }


def wait_linked(nodes: list[RealNode]) -> None:
    for node in nodes:
        wait_until(lambda node=node: node.count_connected() == NODES - 1, f"{node.log_path}", 90)


def count(node: RealNode) -> bytes:
    request = TaskRequest(capability="count", input=node.client.put_blob(b"some words").digest)
    (task,) = node.client.submit_tasks([request], 200, 120_000).tasks
    wait_until(lambda: node.client.task(task).state == "settled", "the task", 120)
    return node.client.result(task).strip()


@pytest.mark.full
def test_a_network_that_a_halt_had_ended_goes_on(nodes):
    first, *_, last = nodes
    for node in nodes:
        node.start()
    wait_linked(nodes)
    status = first.client.status()
    assert (status.semantics, status.alarms) == (1, ())
    first.client.transfer(last.peer_id, 5)
    assert count(first) == b"10"
    last.kill()
    first.client.transfer(last.peer_id, 5)
    last.start()
    wait_linked(nodes)
    assert count(last) == b"10"
    wait_until(lambda: len(set(map(read_place, nodes))) == 1, "one position and head", 90)
    kinds = {fact["kind"] for entry in first.client.facts().entries for fact in entry.facts}
    assert "market_halted" in kinds
    for node in nodes:
        assert node.stop() == 0
        assert node.verify()["valid"]
        config = load_config(node.home.config_path)
        assert config.ledger.retention_hours == config.storage.blob_retention_hours == 0
        assert config.storage.file_retention_hours == 0


@pytest.fixture
def mixed(tmp_path):
    """The first two primaries are an old and a new program."""
    program = unpack_release(OLD_COMMIT, tmp_path)
    network = Network(tmp_path, NODES, semantics=msgspec.UNSET)
    for node in network.nodes[::2]:
        node.root = program
    for node, address in zip(network.nodes, network.addresses, strict=True):
        node.home.config_path.write_text(f'[network]\nlisten = ["{address}"]\n{OFFER}')
    yield network
    network.end()


def test_a_network_with_half_its_members_on_the_old_program_goes_on(mixed):
    old, new, *_, last = mixed.nodes

    def work():
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda _: last.client.transfer(new.peer_id, 1), range(60)))
        assert count(last) == b"10"
        position = last.client.status().position
        wait_until(lambda: last.client.status().certified_position >= position, "a certificate")

    mixed.start()
    work()
    for primary in (old, new):
        primary.kill()
        work()
        primary.start()
        mixed.wait_linked()
        mixed.wait_equal()
    for node in mixed.nodes:
        assert node.stop() == 0
        assert node.verify()["valid"]

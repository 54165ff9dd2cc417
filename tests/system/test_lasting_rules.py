"""A network of the first releases, whose genesis names no version of the rules, switches to the
second one while tasks run."""

import msgspec
import pytest

from node.home.config import CapabilityConfig
from node.schemas.tasks import TaskRequest
from tests.system.conftest import DURATION_MS, PATIENT
from tests.system.network import BOND, FREE, Network, wait_until

pytestmark = pytest.mark.timeout(300)
CAPABILITY = CapabilityConfig(name="count", kind="command", target=["wc", "-c"])


@pytest.fixture
def network(tmp_path):
    found = Network(tmp_path, 4, parameters=PATIENT, semantics=msgspec.UNSET)
    for node in found.nodes:
        found.configure(node, {}, [CAPABILITY])
    try:
        found.start()
        yield found
    finally:
        found.end()


def submit(node, count: int) -> list[str]:
    digest = node.client.put_blob(b"some words").digest
    requests = [TaskRequest(capability="count", input=digest)] * count
    return list(node.client.submit_tasks(requests, budget=1_000, duration_ms=DURATION_MS).tasks)


def wait_settled(node, tasks: list[str]) -> None:
    for task in tasks:
        wait_until(lambda task=task: node.client.task(task).state == "settled", task, s_max=90)


@pytest.mark.full
def test_it_switches_while_tasks_run_and_fees_go_round(network):
    first, *others = network.nodes
    assert "semantics" not in msgspec.json.decode(first.home.genesis_path.read_bytes())

    def count_ready() -> int:
        return sum(member.semantics >= 2 for member in first.client.upgrades().members)

    wait_until(lambda: count_ready() == 4, "all announced")
    wait_settled(first, submit(first, 6))
    treasury = first.client.stake().treasury
    assert treasury > 6 * 2  # each task took at least a bid and a result, and each of them paid
    running = submit(first, 4)
    for node in others:
        node.client.consent_upgrade(2)
    wait_until(lambda: first.client.status().semantics == 2, "the switch")
    wait_settled(first, running + submit(others[0], 6))
    stake = first.client.stake()
    assert stake.conserved
    assert stake.treasury < 40
    assert sum(account.free for account in stake.accounts) > 4 * FREE - 100
    assert all(account.bonded == BOND for account in stake.accounts)
    network.wait_equal()
    network.check_alive([node.pid for node in network.nodes])
    assert all(node.verify()["valid"] for node in network.nodes)

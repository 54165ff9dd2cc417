"""Weeks of a network with two committees: one upgrades late, one machine is off, clocks go back."""

import pytest

from identity import envelope, schema
from identity.envelope import Context
from identity.keys import PrivateKey, compute_peer_id
from protocols.ledger.operations.operation import (
    OPERATION_KIND,
    STATEMENT_EPOCH,
    Export,
    Operation,
)
from tests.system.days import DAY_S, let_agreed_time_follow, refuse, send, set_clocks, wait_arrived
from tests.system.network import Network, RealNode, wait_until
from tests.system.town import form
from tests.system.trading import open_auction, wait_ended

pytestmark = [pytest.mark.full, pytest.mark.timeout(1_200)]
SENDER, NEWCOMER = (PrivateKey(bytes([number]) * 32) for number in (150, 151))
SENT = 70


@pytest.fixture
def network(tmp_path):
    network = Network(tmp_path, 4, accounts=[SENDER, NEWCOMER], semantics=1)
    set_clocks(network.nodes, 0)
    try:
        network.start()
        yield network
    finally:
        network.end()


def upgrade(nodes: list[RealNode], committee: str) -> None:
    clients = [node.client.at(committee) for node in nodes]
    known = clients[0].upgrades
    wait_until(lambda: all(m.semantics >= 2 for m in known().members), "all have announced", 90)
    for client in clients:
        client.consent_upgrade(2)
    for client in clients:
        wait_until(lambda client=client: client.status().semantics == 2, f"{committee} follows it")


def send_unasked(network: Network, target: str) -> None:
    """A transfer that no node has looked at: the committee orders it, and cannot know better."""
    main = network.genesis.make_committee()
    body = Export(bytes.fromhex(target), SENDER.public, SENT)
    context = Context(network.id, main.id, STATEMENT_EPOCH, OPERATION_KIND)
    statement = envelope.sign(SENDER, context, schema.encode(Operation(1, body)))
    network.nodes[0].client.submit_operation(statement.data)


def count_arrived(node: RealNode) -> int:
    accounts = node.client.at("work").stake(compute_peer_id(SENDER.public)).accounts
    return sum(account.free for account in accounts)


def welcome(network: Network, ahead_s: int) -> RealNode:
    """A node that has nothing but the genesis."""
    node = network.add("newcomer", NEWCOMER)
    network.configure(node, {("committees", "follow"): ("work",)})
    set_clocks([node], ahead_s)
    node.start()
    return node


def test_weeks_pass(network):
    first, second, third, away = network.nodes
    awake = [first, second, third]
    work = form(network.nodes, "work", 2_000, 5_000)
    set_clocks(network.nodes, 4 * DAY_S)
    for source, target in (("main", "work"), ("work", "main")):
        wait_arrived(first, source, send(first, source, target))

    upgrade(awake, "main")
    away.stop()
    assert refuse(first, "main", "work") == "newer-semantics"
    wait_arrived(first, "work", send(first, "work", "main"))
    send_unasked(network, work)
    wait_until(lambda: first.client.crossings().borders[0].sent == 2, "it has left main")

    set_clocks(network.nodes, 24 * DAY_S)
    let_agreed_time_follow(first, second, "main")
    upgrade(awake, "work")
    assert refuse(first, "main", "work") == refuse(first, "work", "main") == "stale-border"
    assert count_arrived(first) == 0
    for node in awake:
        done = node.econode("committee", "reopen", "work", "--json")
        assert done.code == 0, done.out
    wait_until(lambda: count_arrived(first), "what was sent before", 90)
    for source, target in (("main", "work"), ("work", "main")):
        wait_arrived(first, source, send(first, source, target))
    assert count_arrived(first) == SENT

    newcomer = welcome(network, 24 * DAY_S)
    wait_until(
        lambda: newcomer.client.status().position >= first.client.status().position, "it", 90
    )
    newcomer.client.join_committee()
    away.start()
    network.wait_linked()
    set_clocks(network.nodes, 4 * DAY_S)
    terms = ("--lot", "lamp:1", "--cap", 9, "--bid-for", "2s", "--reveal-for", "1s")
    wait_ended(first, open_auction(first, "vickrey", "--sell", *terms))
    for source, target in (("main", "work"), ("work", "main")):
        wait_arrived(second, source, send(second, source, target))
    wait_until(lambda: away.client.status().epoch == first.client.status().epoch, "it is back", 90)
    network.wait_equal()
    for node in network.nodes:
        assert node.verify()["valid"]

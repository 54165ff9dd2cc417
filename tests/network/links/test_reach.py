"""How a node's view of its reachability follows outages and moves, on a simulated clock."""

import pytest
import trio

from node.network.links import reach

INTERNET, LAN = "/ip4/198.51.100.2", "/ip4/192.168.1.2"


class Connection:
    is_closed = False

    def __init__(self, address, can_dial):
        self.address = address
        self.can_dial = can_dial


class Peers:
    """Stands in for the host, and for the peers that dial back and relay."""

    def __init__(self):
        self.connections = {}
        self.dial_backs = 0
        self.reach = reach.Reachability(self, dict, tuple, self.connections.keys)
        self.reach._request_dial_back = self.dial_back
        self.reach._reserve = self.reserve

    def connect(self, peer, *, can_dial, address=INTERNET):
        self.connections[peer] = Connection(address, can_dial)

    def cut(self, *peers):
        for peer in peers:
            self.connections.pop(peer).is_closed = True

    async def wait(self, seconds):
        for _ in range(int(seconds / reach.LOOK_SECONDS)):
            await self.reach._refresh()
            trio.lowlevel.current_clock().jump(reach.LOOK_SECONDS)

    async def dial_back(self, peer, connection):
        self.dial_backs += 1
        self.reach._record(peer, reach._Answer(connection.can_dial, connection))

    async def reserve(self, peer, connection, address):
        self.reach._reservations[peer] = reach._Reservation(connection, address, float("inf"))

    def get_direct(self, peer):
        return self.connections.get(peer)

    def find_address(self, peer):
        return self.connections[peer].address if peer in self.connections else ""

    find_dialled_address = find_address


@pytest.fixture
async def peers():
    """Ann and Bob could dial the node a while ago."""
    peers = Peers()
    peers.connect(b"ann", can_dial=True)
    peers.connect(b"bob", can_dial=True)
    await peers.wait(100)
    return peers


async def test_an_outage_does_not_let_an_old_failure_decide(peers, mock_clock):
    peers.connect(b"cy", can_dial=False)
    await peers.wait(100)
    peers.cut(b"ann", b"bob", b"cy")
    await peers.wait(100)
    assert peers.reach.is_dialable


async def test_a_move_counts_although_old_connections_are_found_dead_late(peers, mock_clock):
    peers.connect(b"cy", can_dial=False)
    await peers.wait(36)
    peers.cut(b"ann", b"bob")
    await peers.wait(2)
    assert (peers.reach.is_dialable, peers.reach.relays) == (False, (b"cy",))


async def test_a_port_that_opens_late_after_an_outage_is_noticed_and_relaying_goes_on(
    peers, mock_clock
):
    peers.cut(b"ann", b"bob")
    peers.connect(b"ann", can_dial=False)
    await peers.wait(200)
    assert (peers.reach.is_dialable, peers.reach.was_dialled) == (False, True)
    peers.connections[b"ann"].can_dial = True
    await peers.wait(reach.RECHECK_SECONDS + 2)
    assert (peers.reach.is_dialable, peers.reach.relays) == (True, ())


async def test_a_node_that_stays_hidden_stops_rechecking_and_relaying(peers, mock_clock):
    peers.cut(b"ann", b"bob")
    peers.connect(b"ann", can_dial=False)
    await peers.wait(reach.ANSWERS_SECONDS)
    peers.dial_backs = 0
    await peers.wait(reach.ANSWERS_SECONDS)
    assert (peers.dial_backs, peers.reach.was_dialled) == (1, False)


async def test_neighbours_on_the_lan_do_not_hide_a_move(peers, mock_clock):
    peers.reach.on_internet = {b"ann"}
    peers.connect(b"desk", can_dial=True, address=LAN)
    peers.connect(b"laptop", can_dial=True, address=LAN)
    await peers.wait(100)
    assert peers.reach.relays == ()
    peers.cut(b"ann", b"bob")
    peers.connect(b"ann", can_dial=False)
    await peers.wait(2)
    assert b"ann" in peers.reach.relays

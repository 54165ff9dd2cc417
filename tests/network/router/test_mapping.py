"""The choice, renewal and removal of a mapping, with routers that miniupnpd cannot imitate."""

import pytest

from node.network.router import way
from node.network.router.errors import RouterError, RouterRefused
from node.network.router.mapping import PortMapping
from node.network.router.upnp import UpnpEntry
from node.network.router.way import GatewayRoute

HERE, OTHER = "192.168.1.2", UpnpEntry("192.168.1.3", 4710, "a game")
LABEL = "Econode 12345678"


class TableRouter:
    """A router as a table in memory."""

    route = GatewayRoute("192.168.1.1", HERE, 4710)

    def __init__(self, outside="11.0.0.1", refuse=lambda port, seconds: None):
        self.outside, self.refuse, self.table, self.seconds = outside, refuse, {}, None

    async def read_outside_address(self):
        return self.outside

    async def look_up(self, port):
        if port not in self.table:
            raise RouterRefused(self.route.gateway, 714)
        return self.table[port]

    async def add(self, port, label, seconds):
        if code := self.refuse(port, seconds):
            raise RouterRefused(self.route.gateway, code)
        self.table[port], self.seconds = UpnpEntry(HERE, 4710, label), seconds

    async def delete(self, port):
        del self.table[port]


def make_mapping():
    return PortMapping("12D3KooW12345678", 600)


async def test_the_mapping_of_another_machine_is_neither_replaced_nor_removed():
    router, mapping = TableRouter(), make_mapping()
    await mapping.renew(router)
    router.table = {4710: OTHER}  # after a reboot
    assert await mapping.renew(router) == f"/ip4/11.0.0.1/tcp/{mapping.port}"
    assert router.table[4710] == OTHER
    router.table[mapping.port] = OTHER
    await mapping.remove(router)
    assert list(router.table.values()) == [OTHER, OTHER]


async def test_a_new_start_reuses_its_spare_port_though_the_first_is_free_again():
    router = TableRouter()
    router.table[4710] = OTHER
    before = await make_mapping().renew(router)
    del router.table[4710]
    assert await make_mapping().renew(router) == before
    assert len(router.table) == 1


async def test_a_mapping_to_an_earlier_local_address_is_replaced():
    router = TableRouter()
    router.table[4710] = UpnpEntry("192.168.1.77", 4710, LABEL)
    await make_mapping().renew(router)
    assert router.table == {4710: UpnpEntry(HERE, 4710, LABEL)}


async def test_a_router_with_only_permanent_leases_gets_one_which_a_stop_removes():
    router, mapping = TableRouter(refuse=lambda _, seconds: seconds and 725), make_mapping()
    await mapping.renew(router)
    assert (mapping.is_permanent, router.seconds) == (True, 0)
    await mapping.remove(router)
    assert router.table == {}


async def test_a_renewal_that_is_called_a_conflict_keeps_its_port():
    router, mapping = TableRouter(), make_mapping()
    router.refuse = lambda port, _: port in router.table and 718
    assert await mapping.renew(router) == await mapping.renew(router)


@pytest.mark.parametrize(
    ("outside", "code", "told"),
    [
        ("11.0.0.1", 718, "is taken"),
        ("11.0.0.1", 606, "refuses"),
        ("11.0.0.1", 501, "refuses"),
        ("100.64.0.7", None, "carrier-grade NAT"),
        ("192.168.0.7", None, "another router is in front"),
        ("224.0.1.1", None, "not public"),
        ("0.0.0.0", None, "offline"),
        ("11.0.0.1/tcp/1", None, "expected an IPv4 address"),
    ],
)
async def test_a_failure_is_named_and_leaves_no_mapping(outside, code, told):
    router, mapping = TableRouter(outside, lambda *_: code), make_mapping()
    with pytest.raises(RouterError, match=told):
        await mapping.renew(router)
    assert (router.table, mapping.port) == ({}, None)


@pytest.mark.parametrize(
    ("host", "listen", "is_found"),
    [
        (HERE, "/ip4/0.0.0.0/tcp/4710", True),
        (HERE, f"/ip4/{HERE}/tcp/4710", True),
        (HERE, "/ip4/127.0.0.1/tcp/4710", False),
        (HERE, "/ip4/10.8.0.2/tcp/4710", False),
        (HERE, "/ip4/0.0.0.0/tcp/4710/ws", False),
        ("11.0.0.2", "/ip4/0.0.0.0/tcp/4710", False),
    ],
)
def test_only_a_private_listener_behind_the_gateway_has_a_way(monkeypatch, host, listen, is_found):
    monkeypatch.setattr(way, "_read_gateway", lambda: "192.168.1.1")
    monkeypatch.setattr(way, "_find_local_address", lambda _: host)
    assert way.find_gateway_route([listen]) == (TableRouter.route if is_found else None)

"""The addresses that an invitation names."""

from unittest.mock import Mock

import pytest

from node.membership.invitations import service
from node.place import NodeContext

PUBLIC, LOCAL, WEB = "/ip4/11.0.0.1/tcp/1", "/ip4/10.0.0.1/tcp/1", "/dns4/a.example/tcp/443/wss"


def list_named(monkeypatch, *addresses):
    """For the inviter's addresses, followed by those of peers that claim to be reachable."""
    known = {bytes([number]) * 32: each for number, each in enumerate(addresses)}
    node = Mock()
    node.key.public, node.transport.reach.is_dialable = bytes(32), True
    node.transport.list_connected.return_value = list(known)[1:]
    node.transport.reach.standalone.addresses = ()
    reachable = Mock(record=Mock(reachable=True))
    node.addresses.list_confirmed.return_value = [(0, peer, reachable) for peer in known]
    monkeypatch.setattr(service, "_list_addresses", lambda _, peer: known[peer])
    return [each.address for each in service._list_contacts(node)]


def test_a_public_address_comes_first_and_with_a_local_one(monkeypatch):
    assert list_named(monkeypatch, [LOCAL, WEB, PUBLIC]) == [PUBLIC, LOCAL, WEB]


def test_nodes_of_the_local_network_do_not_crowd_out_a_public_one(monkeypatch):
    named = list_named(monkeypatch, *[[LOCAL]] * service.CONTACTS_MAX, [PUBLIC])
    assert named == [LOCAL, PUBLIC, LOCAL, LOCAL]


@pytest.mark.parametrize(
    ("announced", "listening", "added"),
    [
        ([PUBLIC], LOCAL, [LOCAL]),
        (["/dns4/a.example/tcp/2"], LOCAL, [LOCAL]),
        ([PUBLIC, LOCAL], LOCAL, []),
        ([PUBLIC], "/ip4/127.0.0.1/tcp/1", []),
        (["/ip4/100.64.0.1/tcp/1"], LOCAL, []),
        ([WEB], LOCAL, []),
    ],
)
def test_a_routers_address_comes_with_the_one_in_the_lan(announced, listening, added):
    node = Mock()
    node.config.network.announce = announced
    node.transport.listen_addresses.return_value = [listening]
    assert NodeContext._list_own_direct_addresses(node) == (*announced, *added)

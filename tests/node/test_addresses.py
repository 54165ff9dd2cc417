"""Which of its addresses a node tells others."""

import pytest

from node.home import addresses
from node.links.names import resolve
from node.maintenance.doctor_network import try_connect


@pytest.mark.parametrize(
    ("listen", "told"),
    [
        (["/ip4/0.0.0.0/tcp/1"], ["/ip4/192.0.2.7/tcp/1"]),
        (["/ip4/0.0.0.0/tcp/1", "/ip6/::/tcp/1"], ["/ip4/192.0.2.7/tcp/1"]),
        (["/ip4/0.0.0.0/tcp/1", "/ip4/192.0.2.7/tcp/1"], ["/ip4/192.0.2.7/tcp/1"]),
        (["/ip6/::/tcp/1"], ["/ip6/::1/tcp/1"]),
        (["/ip4/127.0.0.1/tcp/1"], ["/ip4/127.0.0.1/tcp/1"]),
    ],
)
def test_no_address_is_told_that_only_this_machine_can_dial_if_there_is_another(
    monkeypatch, listen, told
):
    """On a machine without a route for IPv6."""
    own = {addresses.socket.AF_INET: "192.0.2.7"}
    monkeypatch.setattr(
        addresses, "_find_own_address", lambda family, alone: own.get(family, alone)
    )
    assert list(addresses.list_dialable(listen)) == told


@pytest.mark.parametrize("name", ["a" * 64, "a..b", "é" * 64])
async def test_a_name_that_no_host_can_have_is_not_found(name):
    """Whoever writes a card chooses the names in it. No server is asked for these."""
    with pytest.raises(OSError, match="no host has such a name"):
        await resolve(f"/dns4/{name}/tcp/4710")
    assert try_connect(name, 4710) == "no host has such a name"

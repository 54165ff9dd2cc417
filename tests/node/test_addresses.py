"""Which of its addresses a node tells others."""

from ipaddress import IPv6Address
from unittest.mock import Mock

import ifaddr
import pytest

from node.home import addresses, interfaces
from node.home.distance import choose_varied, find_distance, find_internet_hosts
from node.maintenance.doctor_network import try_connect
from node.network.links.names import resolve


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


def test_a_laptop_tells_its_lan_vpn_and_stable_ipv6_addresses(monkeypatch, tmp_path):
    devices = {
        "lo": "127.0.0.1 ::1",
        "docker0": "172.17.0.1",
        "wlan0": "192.168.1.5 fe80::1 fd00::5 2001:db8::1 2001:db8::5",
        "tailscale0": "100.64.0.5",
        "usb0": "169.254.3.3",
    }
    adapters = [
        ifaddr.Adapter(
            name, name, [ifaddr.IP((x, 0, 0) if ":" in x else x, 24, name) for x in hosts.split()]
        )
        for name, hosts in devices.items()
    ]
    (tmp_path / "docker0/bridge").mkdir(parents=True)
    (tmp_path / "ipv6").write_text(f"{IPv6Address('2001:db8::1').packed.hex()} 03 40 00 01 wlan0")
    monkeypatch.setattr(ifaddr, "get_adapters", lambda: adapters)
    monkeypatch.setattr(interfaces, "_last_adapters", [])
    monkeypatch.setattr(interfaces, "_DEVICES", tmp_path)
    monkeypatch.setattr(interfaces, "_IPV6_ADDRESSES", tmp_path / "ipv6")
    monkeypatch.setattr(addresses, "_find_own_address", lambda *_: "192.168.1.5")
    lan, ipv6, vpn = "/ip4/192.168.1.5/tcp/1", "/ip6/2001:db8::5/tcp/1", "/ip4/100.64.0.5/tcp/1"
    assert interfaces.expand_wildcards(["/ip4/0.0.0.0/tcp/1", "/ip6/::/tcp/1"]) == (lan, ipv6, vpn)
    monkeypatch.setattr(ifaddr, "get_adapters", Mock(side_effect=OSError("too many open files")))
    assert interfaces.expand_wildcards(["/ip4/0.0.0.0/tcp/1"]) == (lan, vpn)
    assert interfaces.expand_wildcards([vpn]) == (vpn,)
    assert sorted([ipv6, vpn, lan], key=find_distance) == [lan, vpn, ipv6]
    assert choose_varied([lan, "/ip4/10.0.0.1/tcp/1", ipv6], 2) == [lan, ipv6]


def test_a_rendezvous_is_sought_only_on_the_internet():
    hosts = "127.0.0.1 0.0.0.0 169.254.1.1 224.0.0.1 255.255.255.255 10.0.0.1 100.64.0.1 x"
    hosts += " :: ::1 fe80::1 ff02::1 fd00::1 ::ffff:10.0.0.1 203.0.113.1 203.0.113.2"
    found = find_internet_hosts(addresses.format_tcp_address(host, 1) for host in hosts.split())
    assert list(found.values()) == ["203.0.113.1"]

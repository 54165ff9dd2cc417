"""The node keeps each outside address that it learns, so that containers reach none of them."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from node.network.links.observed import ExternalAddress
from node.network.router import outside, stun
from node.network.router.keeper import PortKeeper


async def test_a_peers_report_replaces_no_other(monkeypatch):
    by_stun, *by_peers = (ExternalAddress(f"192.0.2.{n}", "changes-ports") for n in (1, 2, 3))
    monkeypatch.setattr(stun, "ask_servers", AsyncMock(return_value=by_stun))
    monkeypatch.setattr(outside, "await_beat", AsyncMock())
    monkeypatch.setattr(outside, "find_dialable", str)
    monkeypatch.setattr(outside, "list_hosts", lambda: ["2001:db8::1"])
    node = Mock(services={PortKeeper: SimpleNamespace(outside_host="192.0.2.4")})
    node.config.network.announce = ["/dns4/home.test/tcp/1"]
    node.transport.listen_addresses = list
    node.transport.address_finder.ask = AsyncMock(side_effect=[*by_peers, EOFError])
    watch = outside.OutsideWatch(node)
    await watch.load()
    with pytest.raises(EOFError):
        await watch.run()
    reported = {f"192.0.2.{n}" for n in (1, 2, 3, 4)}
    assert watch.list_own_hosts() == {*reported, "home.test", "2001:db8::1"}

"""After an outage, neither a backoff nor an old refusal keeps a peer away."""

from unittest.mock import AsyncMock, Mock

import pytest
import trio

from node.network.links.faults import Faults
from node.network.links.host import STREAM_OPEN_SECONDS_MAX
from node.network.links.link import AWAY_SECONDS, PeerLink
from node.network.links.side_streams import SideStreams
from node.network.links.swarm import DialError

PEER = bytes(32)


@pytest.mark.parametrize("is_awaited", [True, False])
async def test_only_an_awaited_peer_is_still_dialled_often(autojump_clock, nursery, is_awaited):
    host = Mock(get_connection=lambda _: None, dial=AsyncMock(side_effect=DialError))
    link = PeerLink(PEER, is_awaited=lambda: is_awaited)
    link.addresses = ("/ip4/127.0.0.1/tcp/1",)
    nursery.start_soon(link.keep, host, "", lambda _: True)
    await trio.sleep(AWAY_SECONDS + 60)
    host.dial.reset_mock()
    await trio.sleep(60)
    assert (host.dial.call_count >= 19) == is_awaited


@pytest.mark.parametrize("is_outage", [True, False])
async def test_a_refusal_holds_only_for_its_connection(autojump_clock, nursery, is_outage):
    async def open_stream(*_):
        await trio.sleep(STREAM_OPEN_SECONDS_MAX * is_outage)
        raise DialError

    host, failed = Mock(open_stream=open_stream), trio.Event()
    streams = SideStreams(host, "/side", lambda _: True, Faults(), 64, None, lambda _: failed.set())
    await nursery.start(streams.run)
    streams.send(PEER, b"frame")
    await failed.wait()
    assert streams.can_reach(PEER) == is_outage
    host.get_connection.return_value = Mock()
    assert streams.can_reach(PEER)

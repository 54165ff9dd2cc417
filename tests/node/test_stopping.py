"""An error that a part survives while the node runs does not fail the node's stop either. It then
comes in one exception group with the cancellation, which a plain `except` does not catch."""

from types import SimpleNamespace
from unittest.mock import Mock

import trio
from libp2p.stream_muxer.exceptions import MuxedStreamReset

from node.ledger.troubles import Troubles
from node.network.links.faults import Faults
from node.network.links.side_streams import SideStreams


async def fail_at_the_stop(stop, *_):
    stop.cancel()
    raise MuxedStreamReset("the stream was reset")


async def test_a_side_stream_that_is_reset_at_the_stop():
    stop, cuts = trio.CancelScope(), []

    async def open_stream(*_):
        stream = SimpleNamespace(
            read=lambda _: fail_at_the_stop(stop),
            write=lambda _: trio.sleep_forever(),
            cut=lambda: cuts.append(True),
        )
        return SimpleNamespace(muxed_stream=stream, get_protocol=lambda: "/side")

    connection = Mock(is_closed=False)
    host = SimpleNamespace(
        serve=lambda *_: None, get_connection=lambda _: connection, open_stream=open_stream
    )
    streams = SideStreams(host, "/side", lambda _: True, Faults(), 64, None, lambda _: None)
    with stop:
        async with trio.open_nursery() as nursery:
            await nursery.start(streams.run)
            assert streams.send(b"peer", b"frame")
    assert cuts == [True]


async def test_a_background_service_that_fails_at_the_stop():
    stop, troubles = trio.CancelScope(), Troubles()

    async def part():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(fail_at_the_stop, stop)
            await trio.sleep_forever()

    with stop:
        await troubles.supervise(part)
    assert "the stream was reset" in troubles.list_alarms()[0]

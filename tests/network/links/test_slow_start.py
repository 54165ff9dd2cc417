"""A connection uses Cubic only from its first bulk data on."""

import socket

from node.network.links import wire
from node.network.links.speed import BULK_BYTES
from tests.network.links.linking import address_of, exchange, make, running


class CubicSocket:
    """Stands in for the options of a socket, since a system may forbid choosing Cubic."""

    name = b"cubic\0\0"

    def getsockopt(self, *_):
        return self.name

    def setsockopt(self, _level, option, name):
        assert option == socket.TCP_CONGESTION
        self.name = name


async def test_cubic_is_postponed(monkeypatch):
    tcp = CubicSocket()
    for function in (wire.postpone_cubic, wire.resume_cubic):
        monkeypatch.setattr(wire, function.__name__, lambda _, real=function: real(tcp))
    one = make(1)
    other = make(2)
    async with running(one, other):
        one.set_peers([address_of(other)])
        await exchange(one, other)
        assert tcp.name == b"reno"
        await exchange(one, other, bytes(BULK_BYTES))
        assert tcp.name == b"cubic"
        assert wire.measure_rate(one.list_connected()[other.public_key].muxed_conn.secured_conn) > 0

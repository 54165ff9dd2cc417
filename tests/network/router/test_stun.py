"""A STUN query, against a server on loopback."""

import trio
from aioice import stun

from node.network.router.stun import ask_servers


def make_response(transaction, host):
    attributes = {"XOR-MAPPED-ADDRESS": (host, 4710)}
    return bytes(stun.Message(stun.Method.BINDING, stun.Class.RESPONSE, transaction, attributes))


async def test_stray_packets_before_the_response_are_skipped(nursery):
    async def answer():
        request, sender = await server.recvfrom(1_500)
        response = make_response(stun.parse_message(request).transaction_id, "203.0.113.1")
        foreign = make_response(bytes(12), "203.0.113.2")
        for packet in (b"", b"noise" * 9, request, foreign, response[:-1], response):
            await server.sendto(packet, sender)

    with trio.socket.socket(trio.socket.AF_INET, trio.socket.SOCK_DGRAM) as server:
        await server.bind(("127.0.0.1", 0))
        nursery.start_soon(answer)
        outside = await ask_servers([f"127.0.0.1:{server.getsockname()[1]}"])
    assert outside.host == "203.0.113.1"

"""Asks STUN servers (RFC 8489) for this machine's outside address, using aioice's codec."""

import struct
from collections.abc import Callable, Sequence

import trio
from aioice import stun

from node.home.addresses import read_address
from node.network.links.observed import ExternalAddress, classify_nat
from node.problem import Problem
from node.text.causes import name_cause

_TIMEOUT_SECONDS = 2.5
_REPEAT_SECONDS = 0.5
_PACKET_BYTES = 1_500


async def ask_servers(servers: Sequence[str]) -> ExternalAddress:
    """Query the servers with staggered starts, and return the first answer. Raises Problem."""
    answers: list[ExternalAddress] = []
    causes = dict.fromkeys(servers, "no answer")

    async def ask(server: str) -> None:
        def note_cause(error: Exception) -> None:
            causes[server] = name_cause(error)

        try:
            answers.append(await _ask_server(server, note_cause))
            nursery.cancel_scope.cancel()
        except (OSError, ValueError) as error:
            note_cause(error)

    with trio.move_on_after(_TIMEOUT_SECONDS):
        async with trio.open_nursery() as nursery:
            for server in servers:
                nursery.start_soon(ask, server)
                await trio.sleep(_REPEAT_SECONDS)
    if answers:
        return answers[0]
    reasons = "; ".join(f"{server}: {cause}" for server, cause in causes.items())
    raise Problem(
        "unreachable",
        f"no STUN server told this machine's outside address ({reasons})",
        remedy="let UDP out, or name other servers in [network] stun_servers",
        status=504,
    )


async def _ask_server(server: str, on_stray: Callable[[Exception], None]) -> ExternalAddress:
    _, _, host, _, port, *_ = read_address(server).split("/")
    request = stun.Message(stun.Method.BINDING, stun.Class.REQUEST)
    with trio.socket.socket(trio.socket.AF_INET, trio.socket.SOCK_DGRAM) as socket:
        await socket.connect((host, int(port)))
        mapped = None
        while mapped is None:
            await socket.send(bytes(request))
            with trio.move_on_after(_REPEAT_SECONDS):
                mapped = await _receive_response(socket, request.transaction_id, on_stray)
        outside = classify_nat(socket.getsockname(), mapped)
    if outside is None:
        raise ValueError(f"it sees {mapped[0]}, which is no IPv4 address on the internet")
    return outside


async def _receive_response(
    socket: trio.socket.SocketType, transaction: bytes, on_stray: Callable[[Exception], None]
) -> tuple[str, int]:
    """Wait for the response to a request. Other packets are skipped: anybody can forge them."""
    while True:
        try:
            return parse_response(await socket.recv(_PACKET_BYTES), transaction)
        except ValueError as error:
            on_stray(error)


def parse_response(data: bytes, transaction: bytes) -> tuple[str, int]:
    """The host and the port that a server has seen. Raises ValueError."""
    try:
        message = stun.parse_message(data)
    except (struct.error, IndexError) as error:
        raise ValueError(f"its response is damaged: {error}") from None
    mapped: tuple[str, int] | None = message.attributes.get("XOR-MAPPED-ADDRESS")
    is_answer = message.message_class == stun.Class.RESPONSE
    if not is_answer or message.transaction_id != transaction or mapped is None:
        raise ValueError("its response does not answer the request")
    return mapped

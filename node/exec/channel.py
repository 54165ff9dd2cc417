"""Carries requests about commands to sellers, and their responses back.

They have a stream of their own, so that a folder does not hold up payments. Terminals have another,
so that keys overtake folders. A request that is lost fails, and its sender repeats it.
"""

import secrets
import struct
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

import trio

from econode.exec.formats.messages import (
    FEATURE,
    INTERACTIVE_FEATURE,
    MESSAGE_BYTES_MAX,
    decode,
    read_size,
)
from econode.exec.formats.streams import Read, Write
from identity.errors import InvalidSchema
from node.place import NodeContext
from node.problem import Problem

REQUESTS_MAX, REQUEST_BYTES_MAX = 1_024, 32 << 20
"""The limits on the number and total size of one buyer's requests in progress at a seller."""
_HEADER = struct.Struct(">?Q32s")
"""Whether the frame is a response, the request's number, and the id of its job."""
_RESPONSE_TIMEOUT_SECONDS = 300.0
_IN_FLIGHT_BYTES = 8 << 20
_PAUSE_SECONDS = 0.01
_INTERACTIVE_BYTES_MAX = 8 << 10


def _choose_lane(request: bytes) -> str:
    with suppress(InvalidSchema):  # it is another request
        is_small = read_size(request) <= _INTERACTIVE_BYTES_MAX
        if is_small and decode(request, Read | Write).is_interactive:
            return INTERACTIVE_FEATURE
    return FEATURE


class Channel:
    """Both ends of the request stream. The seller's side sets the handler `serve`, which gets a
    buyer, its job's id and a request, and returns the response."""

    serve: Callable[[bytes, bytes, bytes], Awaitable[bytes]]

    def __init__(self, node: NodeContext) -> None:
        frame_bytes_max = _HEADER.size + MESSAGE_BYTES_MAX
        self._lanes = {
            lane: node.transport.open_side(
                lane, frame_bytes_max, partial(self._on_frame, lane), self._on_stream_ended
            )
            for lane in (FEATURE, INTERACTIVE_FEATURE)
        }
        self._streams = self._lanes[FEATURE]
        self._waiting: dict[tuple[bytes, int], trio.MemorySendChannel[bytes]] = {}
        self._request_counts = Counter[bytes]()
        self._request_bytes = Counter[bytes]()
        self._nursery: trio.Nursery | None = None

    async def run(self) -> None:
        async with trio.open_nursery() as self._nursery:
            try:
                self._nursery.start_soon(self._lanes[INTERACTIVE_FEATURE].run)
                await self._streams.run()
            finally:
                self._nursery = None

    async def ask(self, seller: bytes, job: bytes, request: bytes) -> bytes:
        """Return the seller's response. Raises Problem."""
        try:  # the seller would count such a request as this node's fault
            if max(len(request), read_size(request)) > MESSAGE_BYTES_MAX:
                raise InvalidSchema(f"expected at most {MESSAGE_BYTES_MAX} bytes")
        except InvalidSchema as error:
            raise Problem("invalid-request", str(error)) from None
        number = secrets.randbits(64)
        self._waiting[seller, number], responses = trio.open_memory_channel[bytes](1)
        try:
            streams = self._lanes[_choose_lane(request)]
            if streams.send(seller, _HEADER.pack(False, number, job) + request):
                with trio.move_on_after(_RESPONSE_TIMEOUT_SECONDS):
                    async for response in responses:
                        return response
        finally:
            self._waiting.pop((seller, number), None)
        raise Problem("seller-away", "the seller cannot be reached", status=502)

    def exempt_from_rate_limit(self, peer: bytes, size: int) -> None:
        """Exempt useful data from the rate limit for peers outside the committee."""
        self._streams.refund_requested_data(peer, size, 1)

    async def wait_for_send_capacity(self, buyer: bytes) -> None:
        """Wait before making a large response, while the buyer has not read earlier ones."""
        while self._streams.count_waiting_bytes(buyer) > _IN_FLIGHT_BYTES:
            await trio.sleep(_PAUSE_SECONDS)

    async def _on_frame(self, lane: str, peer: bytes, frame: bytes) -> int:
        if len(frame) < _HEADER.size:
            raise InvalidSchema(f"expected a head of {_HEADER.size} bytes, got {len(frame)}")
        is_response, number, job = _HEADER.unpack_from(frame)
        body = frame[_HEADER.size :]
        if not is_response:
            size = len(body) + read_size(body)
            while (
                self._request_counts[peer] >= REQUESTS_MAX
                or self._request_bytes[peer] > REQUEST_BYTES_MAX
            ):
                await trio.sleep(_PAUSE_SECONDS)
            if self._nursery is not None:
                self._request_counts[peer] += 1
                self._request_bytes[peer] += size
                self._nursery.start_soon(self._respond, lane, peer, number, job, body, size)
        elif (waiting := self._waiting.pop((peer, number), None)) is not None:
            self.exempt_from_rate_limit(peer, len(body))
            waiting.send_nowait(body)
        return _IN_FLIGHT_BYTES

    async def _respond(
        self, lane: str, buyer: bytes, number: int, job: bytes, request: bytes, size: int
    ) -> None:
        try:
            response = await self.serve(buyer, job, request)
            self._lanes[lane].send(buyer, _HEADER.pack(True, number, job) + response)
        finally:
            self._request_counts -= Counter({buyer: 1})
            self._request_bytes -= Counter({buyer: size})

    def _on_stream_ended(self, peer: bytes) -> None:
        for key in [key for key in self._waiting if key[0] == peer]:
            self._waiting.pop(key).close()

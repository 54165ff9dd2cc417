"""The node's end of a line: the WebSocket over which a program sends one job's packs (batches of
function calls) to be run directly by sellers, many at a time.

`econode.formats.direct_packs` defines the frames. Closing the line cancels its packs, except
those that the program has asked to keep.

Each pack names its seller. The node buys the run, and answers with the output and the bill: the
price, the billed time, and the allowance, which is the most run time that the node agreed to pay
for.
"""

import json
from contextlib import nullcontext
from functools import lru_cache, partial
from typing import Protocol
from urllib.parse import parse_qs

import trio
from starlette.types import Receive, Scope, Send

from econode.formats.direct_packs import (
    BILL,
    CANCEL,
    DONE,
    DURABLE_RUN,
    FAILED,
    FRAME,
    MS_MAX,
    NOTICE,
    RUN,
    RUN_TERMS,
    SUBPROTOCOL,
    TARGET,
    FrameParser,
)
from econode.formats.pack_format import InvalidPack
from node.functions.purchases import PackPurchase, PackPurchases
from node.functions.sellers import FunctionSellerList
from node.machine.large_reads import allow_large_reads
from node.problem import Problem
from node.schemas.peer_ids import read_peer_id
from node.service_set import ServiceSet
from node.tasks.jobs.service import Jobs

PACKS_MAX, BUFFERED_BYTES_MAX = 2_048, 1 << 30
"""Limits for one line: the packs under way, and the total size of their inputs and unread
outputs."""
_MESSAGE_BYTES = 1 << 20


class PackBuyer(Protocol):
    """Gets each pack run and returns its output. `PackPurchases` implements it."""

    async def buy(self, purchase: PackPurchase) -> list[bytes]: ...

    def finish(self, purchase: PackPurchase, output_bytes: int | None) -> None: ...


async def serve_line(services: ServiceSet, scope: Scope, receive: Receive, send: Send) -> None:
    """Serve one WebSocket until it closes. Raises Problem only before the socket is accepted."""
    query = parse_qs(scope["query_string"].decode(errors="replace"))
    run, capability = (query.get(name, [""])[0] for name in ("run", "capability"))
    services[Jobs].get_run(run)
    await serve_packs(
        services[PackPurchases],
        run,
        services[FunctionSellerList].resolve_capability(capability),
        receive,
        send,
    )


async def serve_packs(
    shop: PackBuyer, run: str, native: bytes, receive: Receive, send: Send
) -> None:
    """Accept the WebSocket, and buy its packs for the job's `run` with the capability `native`."""
    line = _Line(shop, run, native, send)
    await receive()  # the `websocket.connect` event
    await send({"type": "websocket.accept", "subprotocol": SUBPROTOCOL})
    async with trio.open_nursery() as nursery:
        await line.read(receive, nursery)
        nursery.cancel_scope.cancel()
    await send({"type": "websocket.close"})


class _Line:
    def __init__(self, purchases: PackBuyer, run: str, native: bytes, send: Send) -> None:
        self._purchases = purchases
        self._run_id = run
        self._capability_id = native
        self._send = send
        self._packs: dict[int, tuple[PackPurchase, trio.CancelScope]] = {}
        self._buffered_bytes = 0
        self._send_lock = trio.StrictFIFOLock()

    async def read(self, receive: Receive, nursery: trio.Nursery) -> None:
        """Start and cancel packs, until the program hangs up or breaks the format."""
        frames = FrameParser()
        try:
            while data := await _receive_bytes(receive, frames.is_partial):
                for kind, number, body in frames.feed(data):
                    if kind == CANCEL and number in self._packs:
                        self._cancel(number)
                    elif kind != CANCEL:
                        purchase = self._register_pack(kind, number, body)
                        purchase.on_notice = partial(self._start_notice, nursery, number)
                        seller_peer_id = TARGET.unpack_from(body)[0]
                        nursery.start_soon(self._serve_pack, number, seller_peer_id)
        except InvalidPack:
            return

    def _register_pack(self, kind: bytes, number: int, body: memoryview) -> PackPurchase:
        header_bytes = TARGET.size
        if kind == DURABLE_RUN:
            header_bytes += RUN_TERMS.size
        is_full = (
            len(self._packs) >= PACKS_MAX or self._buffered_bytes + len(body) > BUFFERED_BYTES_MAX
        )
        if (
            kind not in (RUN, DURABLE_RUN)
            or number in self._packs
            or len(body) < header_bytes
            or is_full
        ):
            raise InvalidPack("the frame starts no pack")
        least_ms = TARGET.unpack_from(body)[1]
        purchase = PackPurchase(
            self._run_id, self._capability_id, b"", bytes(body[header_bytes:]), least_ms
        )
        if kind == DURABLE_RUN:
            terms = RUN_TERMS.unpack_from(body, TARGET.size)
            purchase.id, purchase.limit_ms, purchase.is_kept = terms
        self._buffered_bytes += len(purchase.data)
        self._packs[number] = purchase, trio.CancelScope()
        return purchase

    def _cancel(self, number: int) -> None:
        purchase, scope = self._packs[number]
        purchase.is_kept = False
        if purchase.bought is not None:
            purchase.bought.is_kept = False
        scope.cancel()

    def _start_notice(self, nursery: trio.Nursery, number: int, text: str) -> None:
        if number in self._packs:
            body = text.encode()
            nursery.start_soon(self._write, [FRAME.pack(NOTICE, number, len(body)), body])

    async def _serve_pack(self, number: int, peer: bytes) -> None:
        purchase, _ = self._packs[number]
        input_bytes = len(purchase.data)  # its buyer may amend it
        size = None
        try:
            size = await self._buy(number, peer)
        finally:
            self._purchases.finish(purchase, size)
            self._buffered_bytes -= input_bytes
            del self._packs[number]

    async def _buy(self, number: int, peer: bytes) -> int:
        """Buy a pack and send the response. Returns the response's size."""
        purchase, scope = self._packs[number]
        kind = FAILED
        pieces = [b'{"type": "cancelled", "detail": "the pack was cancelled"}']
        try:
            with scope:
                purchase.seller = _parse_seller(peer)
                pieces = await self._purchases.buy(purchase)
                kind = DONE
        except Problem as problem:
            error_body = {"type": problem.type, "detail": problem.detail, "remedy": problem.remedy}
            pieces = [json.dumps(error_body).encode()]
        price, billed_ms = purchase.read_bill()
        size = BILL.size + sum(map(len, pieces))
        bill = BILL.pack(price, min(billed_ms, MS_MAX), min(purchase.allowance_ms, MS_MAX))
        head = FRAME.pack(kind, number, size) + bill
        self._buffered_bytes += size
        await self._write([head, *pieces])
        self._buffered_bytes -= size
        return size

    async def _write(self, pieces: list[bytes]) -> None:
        try:
            self._send_lock.acquire_nowait()  # saves a turn of the loop
        except trio.WouldBlock:
            await self._send_lock.acquire()
        try:
            start = size = 0
            for end, piece in enumerate(pieces, 1):
                size += len(piece)
                if size >= _MESSAGE_BYTES or end == len(pieces):
                    await self._send(
                        {"type": "websocket.send", "bytes": b"".join(pieces[start:end])}
                    )
                    start = end
                    size = 0
        finally:
            self._send_lock.release()


async def _receive_bytes(receive: Receive, expects_more: bool) -> bytes | None:
    with allow_large_reads() if expects_more else nullcontext():
        return (await receive()).get("bytes")


@lru_cache(256)
def _parse_seller(padded: bytes) -> bytes:
    return read_peer_id(padded.rstrip(b"\0").decode(errors="replace"), "seller")

"""Passes a buyer's request to the seller's OpenAI-compatible server, and its answer back."""

import base64
import re
import struct
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import httpx
import msgspec
import trio

from econode.selling.calling import REJECTING_STATUSES
from node.features.calls.market import make_plain
from node.features.calls.wares import CallFailed, Work
from node.features.models.forwarding import make_request
from node.features.models.schemas import ModelOfferRequest, ServedModel
from node.text.causes import name_cause
from protocols.calls.metering import BODY_BYTES_MAX, PICTURE, TokenMeter
from protocols.calls.rates import Rates

_BYTES_PER_TOKEN = 4
"""Stands in for the server's count, where that gives none or the buyer hangs up before it."""
_PICTURE_TOKENS = 1_000
_ERROR_BYTES_MAX = 4_096
_ABOUT_THE_LIMIT = re.compile("max_tokens|in the completion|output tokens")
_Fields = dict[str, msgspec.Raw]
_FIELDS = msgspec.json.Decoder(_Fields)
_NO_CHOICES = (b"[]", b"null")


class _Usage(msgspec.Struct, frozen=True):
    prompt_tokens: int = 0
    completion_tokens: int | None = None


@dataclass(slots=True, eq=False)
class Server:
    """A server that `econode serve --openai` has lent, `until` a time on trio's clock.
    `stocked_until` ends the last lease that had models."""

    offer: ModelOfferRequest
    buyers: frozenset[bytes] | None
    client: httpx.AsyncClient
    until: float = 0.0
    stocked_until: float = 0.0
    turns: trio.CapacityLimiter = field(default_factory=lambda: trio.CapacityLimiter(1))
    under_way: int = 0
    done: int = 0
    failed: int = 0
    tokens_in: int = 0
    tokens_out: int = 0
    failure: str = ""


class SoldModel:
    """One model of a server, as a ware."""

    def __init__(self, server: Server, model: ServedModel) -> None:
        self.server, self.name, self._id = server, model.name, model.id
        self.rates = Rates(0, server.offer.price_in, server.offer.price_out)
        self.jobs = server.offer.jobs

    def serves(self, buyer: bytes) -> bool:
        return self.server.buyers is None or buyer in self.server.buyers

    def make_meter(self, data: bytes) -> TokenMeter:
        return TokenMeter(data)

    async def run(self, work: Work) -> None:
        server, meter = self.server, work.meter
        assert isinstance(meter, TokenMeter)
        request = make_request(meter, self._id)
        text, pictures = PICTURE.subn(b"", meter.body)
        work.units = (len(text) // _BYTES_PER_TOKEN + pictures * _PICTURE_TOKENS, 0)
        server.under_way += 1
        try:
            async with server.turns:
                await self._ask_to_fit(work, meter, request)
        except CallFailed as failed:
            server.failed += 1
            server.failure = ": ".join([failed.detail, *getattr(failed, "__notes__", ())])
            raise
        else:
            server.done += 1
        finally:
            server.under_way -= 1
            if meter.size:
                server.tokens_in += work.units[0]
                server.tokens_out += work.units[1]

    async def _ask_to_fit(self, work: Work, meter: TokenMeter, request: dict[str, Any]) -> None:
        """vLLM refuses a limit that its context has no room for. If the limit is not the buyer's,
        the context takes its place."""
        try:
            await self._ask(work, meter, request)
        except CallFailed as failed:
            is_ours = "max_tokens" in request and meter.asked.get_limit() is None
            if meter.size or not is_ours or not _ABOUT_THE_LIMIT.search(failed.detail):
                raise
            del request["max_tokens"]
            await self._ask(work, meter, request)

    async def _ask(self, work: Work, meter: TokenMeter, request: dict[str, Any]) -> None:
        offer = self.server.offer
        headers = {"content-type": "application/json", "accept-encoding": "identity"}
        headers |= {"authorization": f"Bearer {offer.key}"} if offer.key else {}
        url, body = f"{offer.url.rstrip('/')}/{meter.path}", msgspec.json.encode(request)
        reader = _Reader(work, meter, self.name, request.get("encoding_format") == "base64")
        try:
            async with self.server.client.stream("POST", url, content=body, headers=headers) as got:
                await reader.read(got)
        except httpx.HTTPError as error:
            reader.failed = CallFailed("failed", "the seller's model server is down, or hung up")
            reader.failed.add_note(name_cause(error))
        if reader.failed is not None:
            told = reader.failed.detail.replace(self._id, self.name)
            reader.failed.detail = told.replace(offer.key or "\0", "[key]")
            raise reader.failed


class _Reader:
    """Reads one response of the server into lines of JSON, and keeps the call's units."""

    def __init__(self, work: Work, meter: TokenMeter, name: str, wants_base64: bool) -> None:
        self._work, self._meter, self._name = work, meter, msgspec.Raw(msgspec.json.encode(name))
        self._is_counted, self._wants_base64 = False, wants_base64
        self._last: _Fields = {}
        self.failed: CallFailed | None = None

    async def read(self, response: httpx.Response) -> None:
        is_streamed = self._meter.is_streamed and response.is_success
        size_max = BODY_BYTES_MAX if response.is_success else _ERROR_BYTES_MAX
        held, is_done = bytearray(), not is_streamed
        # Leaving the loop would strand httpx's inner generators; a cancelled read unwinds them.
        with trio.CancelScope() as enough:
            async for chunk in response.aiter_raw():
                held += chunk
                if is_streamed and b"\n" in chunk and not enough.cancel_called:
                    *lines, rest = held.split(b"\n")
                    held = rest
                    events = [
                        bytes(x[5:].strip()) for x in lines if x.startswith((b"data:", b"error"))
                    ]
                    is_done |= b"[DONE]" in events
                    await self._pass_on([each for each in events if each != b"[DONE]"])
                if len(held) > size_max or self.failed or self._is_too_long():
                    enough.cancel()
        if not response.is_success:
            self.failed = _explain(response.status_code, bytes(held))
        elif len(held) > size_max:
            self.failed = CallFailed("rejected", f"the answer has more than {size_max} bytes")
        elif not is_streamed:
            await self._pass_on([bytes(held)])
        elif self._is_too_long():
            await self._cut()
        is_done |= self._meter.finished >= self._meter.asked.count_choices()
        if self.failed is None and not (is_done and self._meter.is_answer):
            await trio.lowlevel.checkpoint()  # a cancelled call lacks its end, too, and is billed
            self.failed = CallFailed(
                "failed", "the seller's model server did not finish its answer"
            )

    def _is_too_long(self) -> bool:
        return self._meter.is_streamed and self._meter.texts > self._meter.outputs_max

    async def _cut(self) -> None:
        rest: dict[str, Any] = (
            {"delta": {}} if self._meter.path == "chat/completions" else {"text": ""}
        )
        count = self._meter.asked.count_choices()
        ends = [{"index": each, **rest, "finish_reason": "length"} for each in range(count)]
        await self._work.emit(msgspec.json.encode({**self._last, "choices": ends}) + b"\n")

    async def _pass_on(self, events: list[bytes]) -> None:
        lines = []
        for event in events:
            try:
                lines += self._convert(_FIELDS.decode(event))
            except (ValueError, RecursionError):
                self.failed = CallFailed("failed", "the seller's model server sent an error")
                return
        if lines:
            await self._work.emit(b"".join(lines))
        meter = self._meter
        if not self._is_counted or meter.asked.count_choices() > 1:  # llama.cpp counts one choice
            guess = meter.texts if meter.is_streamed else meter.outputs_seen // _BYTES_PER_TOKEN
            self._work.units = (self._work.units[0], max(self._work.units[1], guess))

    def _convert(self, fields: _Fields) -> list[bytes]:
        """Raises ValueError."""
        if bytes(fields.get("error", b"null")) != b"null":
            raise ValueError("an error in the place of an answer")
        if usage := msgspec.json.decode(fields.get("usage", b"null"), type=_Usage | None):
            self._work.units = (max(usage.prompt_tokens, 0), max(usage.completion_tokens or 0, 0))
            self._is_counted = True
        if self._meter.is_streamed:
            fields.pop("usage", None)
            if bytes(fields.get("choices", b"null")) in _NO_CHOICES:
                return []
        if self._wants_base64 and "data" in fields:
            fields["data"] = _encode_vectors(fields["data"])
        self._last = fields = {**fields, "model": self._name}
        return [msgspec.json.encode(fields).translate(None, b"\r\n") + b"\n"]


def _encode_vectors(data: msgspec.Raw) -> msgspec.Raw:
    """Some servers send floats where base64 was asked for, which JavaScript's client reads as
    base64 all the same. Raises ValueError."""
    items = msgspec.json.decode(data, type=list[dict[str, Any]])
    for item in items:
        if isinstance(vector := item.get("embedding"), list):
            try:
                packed = struct.pack(f"<{len(vector)}f", *vector)
            except (struct.error, OverflowError) as error:
                raise ValueError(error) from None
            item["embedding"] = base64.b64encode(packed).decode()
    return msgspec.Raw(msgspec.json.encode(items))


def _explain(status: int, body: bytes) -> CallFailed:
    """Only the text of a rejection is for the buyer: other errors may hold the owner's secrets.
    Theirs is a note, which only the owner reads."""
    said: Any = body.decode(errors="replace")
    with suppress(ValueError, RecursionError, AttributeError):
        said = msgspec.json.decode(body)
        said = said.get("error", said)
        said = said.get("message", said)
    if status in (*REJECTING_STATUSES, 501):
        return CallFailed("rejected", str(said))
    failed = CallFailed("failed", f"the seller's model server answered {status}")
    failed.add_note(make_plain(str(said)[:300]))
    return failed

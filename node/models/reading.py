"""Reads a model server's response, passes it to the buyer as lines of JSON, and counts its tokens
as the server does.

This runs on the seller's node. `CallWork` is the call being sold, and its meter holds the most
tokens that the buyer pays for. A stream that exceeds them, or its last ceiling, is cut off. If the
buyer wants a whole answer but the server was asked for a stream, `Joiner` puts the events together.
"""

import base64
import struct
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import httpx
import msgspec
import trio

from identity.errors import InvalidBytes
from node.calls.products import CallFailed, CallWork
from node.models.joining import Joiner, MessageJoiner
from node.models.nesting import Json, decode_object
from node.models.pacing import AnswerPricer
from node.models.server_errors import ERROR_BYTES_MAX, explain_error
from node.models.usage import TokenCounter
from protocols.calls.metering import (
    BODY_BYTES_MAX,
    BYTES_PER_TOKEN,
    TokenMeter,
    measure_choice,
    read_choices,
)

_Fields = dict[str, msgspec.Raw]
_FIELDS = msgspec.json.Decoder(_Fields)
_NO_CHOICES = (b"[]", b"null")
_SPARE_EVENTS = 64


class ResponseReader:
    """Reads the response to `request`, and keeps `usage` up to date. `name` is the model's name in
    the network. `secrets` maps texts that the buyer must not see to their replacements."""

    def __init__(
        self,
        work: CallWork,
        request: Json,
        usage: TokenCounter,
        name: str,
        secrets: Mapping[str, str],
        pace: AnswerPricer | None = None,
    ) -> None:
        assert isinstance(work.meter, TokenMeter)
        self._work = work
        self._meter = work.meter
        self._usage = usage
        self._secrets = secrets
        self._name = msgspec.Raw(msgspec.json.encode(name))
        self._wants_base64 = request.get("encoding_format") == "base64"
        self._is_stream = bool(request.get("stream"))
        self._joiner = (
            self._make_joiner() if self._is_stream and not self._meter.is_streamed else None
        )
        self._pace = pace
        self._is_cut = False
        self._last_fields: _Fields = {}
        self._text_events = self._finished_choices = 0
        self._is_done = False
        self._failure: CallFailed | None = None
        # `_text_events_max` counts the events with text after which the stream is cut off. If the
        # request has a token limit, the server enforces it, but may send more events than tokens.
        # So the cut-off is then only a generous safeguard.
        self._text_events_max = self._meter.outputs_max
        if self._meter.request.get_limit() is not None:
            self._text_events_max = 2 * self._text_events_max + _SPARE_EVENTS

    def _make_joiner(self) -> Joiner | MessageJoiner:
        return Joiner()

    async def read(self, response: httpx.Response) -> CallFailed | None:
        """Pass the answer to the buyer. A failure is returned, not raised: raising it would leave
        httpx's inner generators unclosed."""
        if not response.is_success:
            body = await read_body(response, ERROR_BYTES_MAX)
            return explain_error(response.status_code, body, self._secrets)
        if self._is_stream:
            await self._read_stream(response)
        else:
            await self.forward_whole(await read_body(response, BODY_BYTES_MAX))
        if self._failure is None and not (self._is_done and self._meter.is_answer):
            await trio.lowlevel.checkpoint()  # raises if cancelled, so the call is billed
            return CallFailed("failed", "the seller's model server did not finish its answer")
        return self._failure

    async def forward_whole(self, body: bytes) -> CallFailed | None:
        """Pass on an answer that was not streamed. Returns the failure, if any."""
        if len(body) > BODY_BYTES_MAX:
            self._failure = CallFailed(
                "rejected", f"the answer has more than {BODY_BYTES_MAX} bytes"
            )
        elif line := self._convert(body):
            await self._work.emit(line)
            self._usage.set_output_estimate(self._meter.outputs_seen // BYTES_PER_TOKEN)
            self._is_done = True
        return self._failure

    async def _read_stream(self, response: httpx.Response) -> None:
        if self._meter.is_streamed and self._work.announce is not None:
            await self._work.announce()
        buffer = bytearray()
        # A `break` would leave httpx's inner generators unclosed; cancelling unwinds them.
        with trio.CancelScope() as reading:
            async for chunk in response.aiter_raw():
                buffer += chunk
                if b"\n" in chunk and not (reading.cancel_called or self._is_whole(buffer)):
                    *lines, buffer = buffer.split(b"\n")
                    await self._handle_events(lines)
                if len(buffer) > BODY_BYTES_MAX or self._failure or self._is_cut:
                    reading.cancel()
        if self._failure is not None:
            return
        if self._is_whole(buffer) and self._joiner is None:
            await self._forward_as_event(bytes(buffer))
        elif self._is_whole(buffer):
            self._is_stream = False
            await self.forward_whole(bytes(buffer))
            return
        if self._is_cut:
            await self._send_truncation_events()
        self._is_done |= self._finished_choices >= self._meter.request.count_choices()
        if self._joiner is not None and self._is_done and self._finished_choices:
            await self._work.emit(msgspec.json.encode(self._joiner.finish()) + b"\n")

    async def _forward_as_event(self, answer: bytes) -> None:
        if line := self._convert(event := _make_event(answer)):
            self._usage.record_counts(_FIELDS.decode(event), is_whole=True)
            await self._work.emit(line)
            self._usage.set_output_estimate(self._meter.outputs_seen // BYTES_PER_TOKEN)

    def _is_whole(self, unread: bytearray) -> bool:
        """Whether a server that cannot stream has ignored the request for a stream."""
        can_convert = self._joiner is not None or self._meter.path == "chat/completions"
        is_first = can_convert and not self._last_fields
        return is_first and unread[:64].lstrip().startswith(b"{")

    async def _handle_events(self, lines: list[bytearray]) -> None:
        ready = []
        for line in lines:
            field, _, data = (bytes(part.strip()) for part in line.partition(b":"))
            if field == b"error":  # llama.cpp's earlier form
                self._failure = explain_error(None, data, self._secrets)
            elif field == b"data" and data == b"[DONE]":
                self._is_done = True
            elif field == b"data" and data and (event := self._convert(data)):
                ready.append(event)
                self._is_cut = self._text_events > self._text_events_max
                is_open = self._finished_choices < self._meter.request.count_choices()
                if self._pace and is_open and not self._pace.check_and_request_cover():
                    await self._forward(ready)
                    ready = []
                    self._usage.is_cut = not await self._pace.wait_covered()
                    self._is_cut |= self._usage.is_cut
            if self._failure or self._is_cut:
                break
        await self._forward(ready)

    async def _forward(self, events: list[bytes]) -> None:
        if self._joiner is not None:
            for event in events:
                self._joiner.add(msgspec.json.decode(event))
        elif events:
            await self._work.emit(b"".join(events))

    async def _send_truncation_events(self) -> None:
        """End each choice with the finish reason "length", as the server would at a limit."""
        is_chat = self._meter.path != "completions"
        empty_content: Json = {"delta": {}} if is_chat else {"text": ""}
        self._finished_choices = count = self._meter.request.count_choices()
        ends = [
            {"index": index, **empty_content, "finish_reason": "length"} for index in range(count)
        ]
        await self._forward([msgspec.json.encode({**self._last_fields, "choices": ends}) + b"\n"])

    def _convert(self, event: bytes) -> bytes:
        """Convert an event or a whole answer into a line for the buyer. Empty for an error, or for
        an event without choices."""
        try:
            fields = _FIELDS.decode(event)
            is_error = bytes(fields.get("object", b"")) == b'"error"'
            if is_error or bytes(fields.get("error", b"null")) != b"null":
                self._failure = explain_error(None, event, self._secrets)
                return b""
            if self._is_stream:
                choices = read_choices(event)
                if any(map(measure_choice, choices)):
                    self._text_events += 1
                self._finished_choices += sum(bool(choice.finish_reason) for choice in choices)
                self._usage.set_output_estimate(self._text_events)
            self._usage.record_counts(fields, is_whole=not self._is_stream)
            if self._is_stream:
                fields.pop("usage", None)
                if bytes(fields.get("choices", b"null")) in _NO_CHOICES:
                    return b""
            if self._joiner is not None:
                decode_object(event)  # the joiner must be able to read it
            if self._wants_base64 and "data" in fields:
                fields["data"] = _encode_vectors(fields["data"])
        except (ValueError, RecursionError, InvalidBytes) as error:
            self._failure = CallFailed("failed", "the seller's model server sent no valid answer")
            self._failure.add_note(str(error))
            return b""
        self._last_fields = fields = {**fields, "model": self._name}
        return msgspec.json.encode(fields).translate(None, b"\r\n") + b"\n"


def _make_event(answer: bytes) -> bytes:
    """A whole answer to a chat as a stream's only event. Anything else stays, and fails later."""
    with suppress(ValueError, RecursionError, LookupError, TypeError, AttributeError):
        fields = decode_object(answer)
        for choice in fields["choices"]:
            choice["delta"] = choice.pop("message")
            choice["finish_reason"] = choice.get("finish_reason") or "stop"
            for index, call in enumerate(choice["delta"].get("tool_calls") or ()):
                call["index"] = index
        return msgspec.json.encode(fields | {"object": "chat.completion.chunk"})
    return answer


async def read_body(response: httpx.Response, size_max: int) -> bytes:
    """A response's body. Reading stops once it has more than `size_max` bytes."""
    body = bytearray()
    # A `break` would leave httpx's inner generators unclosed; cancelling unwinds them.
    with trio.CancelScope() as reading:
        async for chunk in response.aiter_raw():
            body += chunk
            if len(body) > size_max:
                reading.cancel()
    return bytes(body)


def _encode_vectors(data: msgspec.Raw) -> msgspec.Raw:
    """Encode float embeddings as base64. Some servers send floats although base64 was requested,
    and the JavaScript client would decode them as base64 anyway. Raises ValueError."""
    items = msgspec.json.decode(data, type=list[dict[str, Any]])
    for item in items:
        if isinstance(vector := item.get("embedding"), list):
            try:
                packed = struct.pack(f"<{len(vector)}f", *vector)
            except (struct.error, OverflowError) as error:
                raise ValueError(error) from None
            item["embedding"] = base64.b64encode(packed).decode()
    return msgspec.Raw(msgspec.json.encode(items))

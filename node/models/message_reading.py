"""Reads the response of a model server's own route for Anthropic's API, on the seller's node."""

from functools import cached_property

import msgspec

from identity.errors import InvalidBytes
from node.calls.products import CallFailed
from node.models.joining import MessageJoiner
from node.models.nesting import Json, decode_object
from node.models.reading import ResponseReader
from node.models.server_errors import explain_error
from protocols.calls.message_lines import MessageLine
from protocols.calls.metering import measure_message_line, read_message_line


class MessageReader(ResponseReader):
    """Forwards the server's events to the buyer, and changes only the model's name in them."""

    @cached_property
    def _open_blocks(self) -> set[int]:
        return set()

    def _make_joiner(self) -> MessageJoiner:
        return MessageJoiner()

    async def _send_truncation_events(self) -> None:
        events: list[Json] = [
            {"type": "content_block_stop", "index": index} for index in sorted(self._open_blocks)
        ]
        delta = {"stop_reason": "max_tokens", "stop_sequence": None}
        events.append({"type": "message_delta", "delta": delta})
        self._finished_choices = self._meter.request.count_choices()
        await self._forward([msgspec.json.encode(event) + b"\n" for event in events])

    def _convert(self, event: bytes) -> bytes:
        try:
            fields = decode_object(event)
            line = read_message_line(event)
            # llama.cpp sends an error within a stream without the usual wrapping.
            if fields.get("error") or line.type.endswith("error"):
                self._failure = explain_error(None, event, self._secrets)
                return b""
            message = fields.get("message") if line.type == "message_start" else fields
            if not line.type or not isinstance(message, dict):
                raise ValueError("expected a message of Anthropic's API, or one of its events")
        except (ValueError, InvalidBytes) as error:
            self._failure = CallFailed("failed", "the seller's model server sent no valid answer")
            self._failure.add_note(str(error))
            return b""
        self._track_progress(line)
        self._usage.record_message_counts(message.get("usage"), is_last=line.is_last)
        if "model" in message:
            message["model"] = self._name
        # The buyer's node sends these two itself.
        if line.type in ("ping", "message_stop"):
            return b""
        return msgspec.json.encode(fields) + b"\n"

    def _track_progress(self, line: MessageLine) -> None:
        if line.type == "content_block_start":
            self._open_blocks.add(line.index)
        elif line.type == "content_block_stop":
            self._open_blocks.discard(line.index)
        elif line.is_last:
            self._finished_choices = self._meter.request.count_choices()
        if measure_message_line(line):
            self._text_events += 1
        self._usage.set_output_estimate(self._text_events)

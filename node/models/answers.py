"""Turns a seller's lines of JSON into a response of the OpenAI API, with usage and cost.

A seller is the node that runs the model. It sends each event of a stream, or a whole answer, as one
line. The call's meter checks the lines and counts their tokens, and its `CallReceipt` holds the
seller's bill.
"""

import re
from contextlib import suppress
from typing import Any, Protocol

import msgspec

from node.calls.orders import CallReceipt
from node.models.nesting import Json, decode_object
from node.models.usage import build_report
from node.problem import Problem

DONE = b"data: [DONE]\n\n"
_COMMENT = b": keep-alive\n\n"
_FINISHED = re.compile(rb'"finish_reason":\s*"')
_FIELDS = msgspec.json.Decoder(dict[str, msgspec.Raw])


class ResponseFormat(Protocol):
    """Formats one response for one API. The lines that it takes are the seller's JSON lines,
    already checked and counted by the call's meter."""

    def convert_lines(self, lines: list[bytes]) -> bytes:
        """Convert the seller's lines into server-sent events; the result may be empty."""

    def keep_alive(self) -> bytes:
        """Bytes that show the client that a silent stream goes on."""

    def end(self, receipt: CallReceipt) -> bytes:
        """The last events of a stream."""

    def fail(self, status: int, error: Json) -> bytes:
        """The last events of a stream that has failed. `error` has the form of the OpenAI API."""

    def encode_unstreamed(self, receipt: CallReceipt) -> bytes:
        """The body of an answer that was not streamed."""


def frame(event: bytes) -> bytes:
    return b"data: " + event + b"\n\n"


def frame_named(event: Json) -> bytes:
    """Encode a server-sent event whose name is its `type`."""
    return f"event: {event['type']}\n".encode() + frame(msgspec.json.encode(event))


def decode_fields(line: bytes) -> Json:
    """The fields of a line that has passed the meter, with their values still as JSON. Raises
    Problem."""
    try:
        return _FIELDS.decode(line)
    except (ValueError, RecursionError) as error:  # the meter skips keys that it does not know
        raise Problem("seller-failed", f"its answer is no JSON: {error}", status=502) from None


def _add_usage(line: bytes, receipt: CallReceipt, **changes: Any) -> bytes:
    fields = decode_fields(line)
    reported_usage = None
    with suppress(ValueError):
        reported_usage = decode_object(fields.get("usage", b""))
    return msgspec.json.encode(fields | changes | build_report(receipt, reported_usage))


class PassthroughFormat:
    """Passes the seller's answer on unchanged, in the form of the OpenAI API.

    An event with a `finish_reason` is held back until the next event or the bill arrives, so that
    the token usage can be added to it. A separate usage event has no `choices`, and may break
    clients that did not ask for one. Holding it back also means that the bill is complete if the
    client hangs up at that event.
    """

    def __init__(self, wants_usage: bool) -> None:
        self._wants_usage = wants_usage
        self._withheld_event = self._last_event = b""

    def convert_lines(self, lines: list[bytes]) -> bytes:
        if not lines:
            return b""
        ready = [self._withheld_event, *lines] if self._withheld_event else lines
        self._last_event = ready[-1]
        self._withheld_event = self._last_event if _FINISHED.search(self._last_event) else b""
        return b"".join(map(frame, ready[:-1] if self._withheld_event else ready))

    def keep_alive(self) -> bytes:
        return _COMMENT

    def end(self, receipt: CallReceipt) -> bytes:
        if self._wants_usage:
            return (
                self._frame_withheld()
                + frame(_add_usage(self._last_event, receipt, choices=[]))
                + DONE
            )
        if self._withheld_event:
            return frame(_add_usage(self._withheld_event, receipt)) + DONE
        return DONE

    def fail(self, status: int, error: Json) -> bytes:
        return self._frame_withheld() + frame(msgspec.json.encode({"error": error}))

    def encode_unstreamed(self, receipt: CallReceipt) -> bytes:
        return _add_usage(receipt.pieces[0], receipt)

    def _frame_withheld(self) -> bytes:
        return frame(self._withheld_event) if self._withheld_event else b""

"""Turns a seller's lines of JSON into a response of the OpenAI API, with usage and cost."""

import re
from typing import Any

import msgspec

from identity.keys import compute_peer_id
from node.features.calls.buyer import Receipt
from protocols.calls.rates import MICRO

DONE = b"data: [DONE]\n\n"
_FINISHED = re.compile(rb'"finish_reason":\s*"')
_FIELDS = msgspec.json.Decoder(dict[str, msgspec.Raw])


def frame(event: bytes) -> bytes:
    return b"data: " + event + b"\n\n"


def describe_cost(receipt: Receipt) -> dict[str, Any]:
    """The fields of `usage` that all routes have."""
    paid, seller = receipt.paid, compute_peer_id(receipt.seller)
    return {
        "total_tokens": paid.inputs + paid.outputs,
        "cost": paid.price / MICRO,
        "seller": seller,
    }


def _add_usage(line: bytes, receipt: Receipt, **changes: Any) -> bytes:
    """The counts are those that were billed, whatever the seller's own `usage` says."""
    fields: dict[str, Any] = _FIELDS.decode(line)
    paid, told = receipt.paid, bytes(fields.get("usage", b""))
    usage: dict[str, Any] = _FIELDS.decode(told) if told.startswith(b"{") else {}
    usage |= {"prompt_tokens": paid.inputs, "completion_tokens": paid.outputs}
    usage |= describe_cost(receipt)
    return msgspec.json.encode(fields | changes | {"usage": usage})


class Events:
    """Frames an answer. An event that ends a choice is held back until the next one or the
    bill, so that it can carry the usage: a client that has not asked for an event without choices
    may not bear one."""

    def __init__(self, wants_usage: bool) -> None:
        self._wants_usage = wants_usage
        self._held = self._last = b""

    def take(self, lines: list[bytes]) -> bytes:
        ready = [self._held, *lines] if self._held else lines
        self._last = ready[-1]
        self._held = self._last if not self._wants_usage and _FINISHED.search(self._last) else b""
        return b"".join(map(frame, ready[:-1] if self._held else ready))

    def end(self, receipt: Receipt) -> bytes:
        if self._held:
            return frame(_add_usage(self._held, receipt)) + DONE
        return frame(_add_usage(self._last, receipt, choices=[])) * self._wants_usage + DONE

    def fail(self, document: dict[str, Any]) -> bytes:
        return frame(msgspec.json.encode(document))

    def make_whole(self, receipt: Receipt) -> bytes:
        """The body of an answer that was not streamed."""
        return _add_usage(receipt.pieces[0], receipt)

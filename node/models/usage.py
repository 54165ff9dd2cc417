"""Token usage of a call: the seller collects its server's counts, and the buyer reports them to its
client."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import msgspec

from identity.keys import compute_peer_id
from node.calls.orders import CallReceipt
from node.models.nesting import Json, decode_object
from protocols.calls.messages import REPORT_BYTES_MAX
from protocols.calls.metering import TokenMeter
from protocols.calls.rates import MICRO

_COUNT_MAX = 1 << 40
_REPORT_FIELDS = ("usage", "timings")
"""llama.cpp adds `timings`, from which chat pages show their speed."""


class TokenCounter:
    """Counts one call's tokens at its seller. Estimates are used until the model server reports its
    own counts.
    """

    def __init__(self, inputs_estimate: int) -> None:
        self.inputs = inputs_estimate
        self.reported_cached: int | None = None
        self.repeated = 0
        """The input tokens that repeat the start of one of the buyer's recent prompts."""
        self._counted = self._estimated = self._estimated_at_last_count = 0
        self._is_final = False
        self.is_cut = False
        """Whether the answer was ended at its ceiling."""
        self._reported: dict[str, Json] = {}

    @property
    def cached(self) -> int:
        if self.reported_cached is None:
            return min(self.repeated, self.inputs)
        return self.reported_cached

    @property
    def outputs(self) -> int:
        if self._is_final:
            return self._counted
        return self._counted + self._estimated - self._estimated_at_last_count

    def set_output_estimate(self, tokens: int) -> None:
        """Note an estimate of all output so far."""
        self._estimated = tokens

    def record_counts(self, fields: Mapping[str, msgspec.Raw], *, is_whole: bool) -> None:
        """Record the token counts that the server has put into an event or a whole answer. Counts
        of zero, which Ollama puts into every event, are ignored. Raises ValueError.
        """
        present = (key for key in _REPORT_FIELDS if bytes(fields.get(key, b"")).startswith(b"{"))
        reported = {key: decode_object(fields[key]) for key in present}
        if not reported:
            return
        outputs = read_count(reported.get("usage"), "completion_tokens")
        inputs = read_count(reported.get("usage"), "prompt_tokens")
        inputs = inputs or read_count(reported.get("usage"), "total_tokens") - outputs
        if inputs > 0 or (outputs and reported["usage"].get("prompt_tokens") == 0):
            self.inputs = max(inputs, 0)
        elif not outputs:
            reported.pop("usage", None)
        if outputs:
            # llama.cpp counts each choice of a stream on its own; the others send running totals.
            is_one_choice = "timings" in reported and bytes(fields.get("choices", b"")) == b"[]"
            self._counted = outputs + (self._counted if is_one_choice else 0)
            self._estimated_at_last_count = self._estimated
            self._is_final = is_whole
        self._reported |= reported
        cached_in_timings = read_count(self._reported.get("timings"), "cache_n")
        details = self._reported.get("usage", {}).get("prompt_tokens_details")
        if cached_in_timings or _has_count(details, "cached_tokens"):
            self.reported_cached = read_count(details, "cached_tokens") or cached_in_timings

    def record_message_counts(self, usage: object, *, is_last: bool) -> None:
        """Record the counts of a `usage` in Anthropic's form, whose input excludes the cache.
        llama.cpp counts the input in a stream's first event, and Ollama in its last."""
        cached = read_count(usage, "cache_read_input_tokens")
        fresh = read_count(usage, "input_tokens") + read_count(usage, "cache_creation_input_tokens")
        if fresh or cached:
            if _has_count(usage, "cache_read_input_tokens"):
                self.reported_cached = cached or self.reported_cached or 0
            self.inputs = fresh + (self.reported_cached or 0)
        if is_last and (outputs := read_count(usage, "output_tokens")):
            self._counted = outputs
            self._is_final = True

    def report(self, meter: TokenMeter) -> bytes:
        """Encode the server's `usage` and `timings` as JSON, to be sent with the bill. A token
        count is lowered if the call's input or output has too few bytes for that many tokens. Empty
        if the JSON is too large for a bill.
        """
        inputs = min(self.inputs, meter.inputs_possible)
        counts = {
            "prompt_tokens": inputs,
            "completion_tokens": min(self.outputs, meter.outputs_seen),
        }
        usage = self._reported.get("usage", {}) | counts
        if self.cached:
            details = _dict_or_empty(usage.get("prompt_tokens_details"))
            usage["prompt_tokens_details"] = details | {"cached_tokens": min(self.cached, inputs)}
        cut = {"cut": True} if self.is_cut else {}
        report = msgspec.json.encode({**self._reported, "usage": usage, **cut})
        return report if len(report) <= REPORT_BYTES_MAX else b""


def read_count(untrusted: object, key: str) -> int:
    """Read a count from an untrusted object; 0 if it is missing or invalid."""
    value = _dict_or_empty(untrusted).get(key)
    return value if type(value) is int and 0 <= value <= _COUNT_MAX else 0


def _has_count(untrusted: object, key: str) -> bool:
    return type(_dict_or_empty(untrusted).get(key)) is int


def _dict_or_empty(untrusted: object) -> Json:
    return untrusted if isinstance(untrusted, dict) else {}


def build_report(receipt: CallReceipt, answer_usage: Any = None) -> Json:
    """Build the fields `usage` and `timings` of the response to the buyer's program.

    `usage` has the counts and details that the seller has reported, but never fewer tokens than
    were billed, and also the `cost` and the `seller`. If the seller has sent no report, the details
    are taken from `answer_usage`, the `usage` within the answer itself.
    """
    paid = receipt.paid
    report = dict[str, Any]()
    with suppress(ValueError):
        report = decode_object(paid.report)
    parts = {key: report[key] for key in _REPORT_FIELDS if isinstance(report.get(key), dict)}
    inputs = max(paid.inputs, read_count(parts.get("usage"), "prompt_tokens"))
    outputs = max(paid.outputs, read_count(parts.get("usage"), "completion_tokens"))
    usage = _dict_or_empty(parts.get("usage", answer_usage)) | {
        "prompt_tokens": inputs,
        "completion_tokens": outputs,
        "total_tokens": inputs + outputs,
        "cost": paid.price / MICRO,
        "seller": compute_peer_id(receipt.seller),
    }
    if report.get("cut"):
        reason = paid.refusal or "its seller got no further payment in time"
        usage["cut_short"] = f"the answer was ended early: {reason}"
    return parts | {"usage": usage}


def pick_econode_fields(usage: Json) -> Json:
    """The fields of a `usage` from `build_report` that Econode adds in every API."""
    return {key: usage[key] for key in ("cost", "seller", "cut_short", "panel") if key in usage}


def read_cached(usage: Json) -> int:
    """The number of prompt tokens that the server had cached, according to a `usage` object from
    `build_report`.
    """
    cached = read_count(usage.get("prompt_tokens_details"), "cached_tokens")
    return min(cached, read_count(usage, "prompt_tokens"))

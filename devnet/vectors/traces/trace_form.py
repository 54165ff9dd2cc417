"""The file format of test traces: cases of several steps, each with its expected output.

An economy trace lists batches of operations with the log entries that they give. A consensus trace
lists the inputs and outputs of one committee member. A step that must fail names the rejecting
stage of validation (the layer) in `refused`, and does not change any state.
"""

from typing import Annotated, Literal

import msgspec

from devnet.vectors.form import Hex, InvalidVectors, Layer, Name

TRACE_PREFIX = "traces-"
TRACE_FORMAT: Literal["econode/traces"] = "econode/traces"
STEPS_MAX = 10_000
Outputs = Annotated[tuple[Hex, ...], msgspec.Meta(max_length=STEPS_MAX)]


class BatchStep(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A committed batch: `operations` at the proposed time. `entry` is the resulting log entry,
    encoded; `state_digest` is what a checkpoint there certifies."""

    time_ms: int
    operations: tuple[Hex, ...] = ()
    facts: tuple[str, ...] = ()
    """The types of the records (facts) in the entry; only for human readers."""
    entry: Hex = ""
    state_digest: Hex = ""
    refused: Layer | None = None


class EconomyTrace(
    msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="economy", tag_field="kind"
):
    """Batches executed one after the other, from the genesis on."""

    format: Literal["econode/traces"]
    version: Literal[1]
    name: Name
    about: str
    genesis: Hex
    state: Hex
    """The state after position 0, in deterministic CBOR."""
    head: Hex
    steps: Annotated[tuple[BatchStep, ...], msgspec.Meta(max_length=STEPS_MAX)]


class Sent(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A frame to one peer; without `to`, to every other member."""

    frame: Hex
    to: Hex = ""


class MemberStep(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """One input of a member, and all outputs that it causes."""

    input: Literal["start", "frame", "timer", "durable"]
    now_ms: int
    peer: Hex = ""
    """For the input "frame": the peer that delivered the frame."""
    frame: Hex = ""
    position: int = 0
    """For the input "durable": the position up to which the ledger has reached the disk."""
    durable: tuple[str, ...] = ()
    """The kinds of records that the member must sync to its vote log before it sends anything."""
    sends: tuple[Sent, ...] = ()
    executed: tuple[Hex, ...] = ()
    """Hashes of the entries that were added to the log."""
    certified: tuple[int, ...] = ()
    """The log positions for which the member has now collected a quorum's signatures."""
    evidence: tuple[tuple[Hex, Hex], ...] = ()
    """Pairs of contradicting statements."""
    refused: Layer | None = None
    """The layer that refuses the frame; it is a fault of its sender and changes nothing."""
    view: int = 0
    position_after: int = 0


class ConsensusTrace(
    msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag="consensus", tag_field="kind"
):
    """All inputs and outputs of one member, whose key has the seed `seed`."""

    format: Literal["econode/traces"]
    version: Literal[1]
    name: Name
    about: str
    genesis: Hex
    seed: Hex
    steps: Annotated[tuple[MemberStep, ...], msgspec.Meta(max_length=STEPS_MAX)]


Trace = EconomyTrace | ConsensusTrace


def encode_trace(trace: Trace) -> bytes:
    """Encode a trace as JSON, with one line for each field and one for each step."""
    fields = msgspec.to_builtins(trace)
    steps = b",\n".join(msgspec.json.encode(step) for step in fields.pop("steps"))
    lines = [f'"{name}": '.encode() + msgspec.json.encode(value) for name, value in fields.items()]
    return b"{\n" + b",\n".join(lines) + b',\n"steps": [\n' + steps + b"\n]\n}\n"


def decode_trace(data: bytes, name: str) -> Trace:
    """Decode a trace; `name` is for error messages. Raises InvalidVectors."""
    try:
        return msgspec.json.decode(data, type=Trace)
    except (msgspec.DecodeError, RecursionError) as error:
        raise InvalidVectors(f"{name}: {error}") from None

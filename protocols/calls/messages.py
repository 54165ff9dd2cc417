"""The messages of direct calls between a buyer and a seller.

They travel in order on a stream of their own, apart from consensus. The buyer pays by signing a
running total of its tab (its prepaid payment channel with that seller).

A call outlives its session: the next session resumes it by its `run` id. A seller whose quote lacks
`keeps_runs` gets no calls, and a buyer whose `BeginSession` lacks `runs` gets no session.
"""

from typing import Annotated, Literal, get_args

import msgspec

from identity import cbor, schema
from identity.schema import U63, Digest
from protocols.calls.metering import CONTEXT_MAX, Limits
from protocols.calls.rates import RATE_MAX, Rates
from protocols.ledger.operations.tabs import STATEMENT_BYTES_MAX

FEATURE = "calls"
"""The last part of the stream's protocol id."""
PIECE_BYTES_MAX = 128 << 10
MESSAGE_BYTES_MAX = PIECE_BYTES_MAX + 8_192
WINDOW_MAX = 512
WATCH_MS = 60_000
DETAIL_CHARS_MAX = 1_024
REPORT_BYTES_MAX = 8_192
ANY_PRODUCT = bytes(32)
"""Asks for a quote of anything that the seller would sell now, preferably run time."""
RUN_ID_BYTES = 16
RUNS_MAX = 4_096
"""The most runs that one buyer has at one seller, including unfetched results."""

RunId = Annotated[bytes, msgspec.Meta(min_length=RUN_ID_BYTES, max_length=RUN_ID_BYTES)]
_RUNS = msgspec.Meta(max_length=RUNS_MAX)
_Piece = Annotated[bytes, msgspec.Meta(max_length=PIECE_BYTES_MAX)]
_Signed = Annotated[bytes, msgspec.Meta(max_length=STATEMENT_BYTES_MAX)]
_Detail = Annotated[str, msgspec.Meta(max_length=DETAIL_CHARS_MAX)]
_Report = Annotated[bytes, msgspec.Meta(max_length=REPORT_BYTES_MAX)]
Ending = Literal["unknown", "lost"]
"""Why a seller has no session. "unknown": the two sides' ledgers show different prepaid balances,
so one of them lags. "lost": the session has ended, and the buyer may begin a new one.
"""
Failure = Literal["rejected", "failed", "cancelled", "repriced"]
"""Why a call has no result. "rejected": the input is at fault. "repriced": the seller has changed
its rates or allows fewer concurrent calls, and has just sent a new `Quote`.
"""


Frozen = Literal["pause", "ceiling", "credit"]
"""Why a run stands still: the seller's owner has paused sharing, the run has reached the buyer's
ceiling, or the buyer owes as much as the seller allows."""


class Ask(msgspec.Struct, frozen=True, tag="call-ask"):
    """Asks a seller for its present rates for a capability or a model."""

    capability: Digest


class Capacity(msgspec.Struct, frozen=True):
    """A seller's present load: its free slots, the calls of all buyers that wait for one, and the
    memory that further calls may use."""

    free_slots: U63
    queue: U63
    memory_bytes: U63


class ModelLoad(msgspec.Struct, frozen=True):
    """The state of a model's server. `others` counts the running and waiting calls of everybody but
    the recipient, the owner included.

    The rest are recent averages, or 0 if unknown: how long a call holds a slot, and the time for
    one token of input and of output.
    """

    slots: Annotated[int, msgspec.Meta(ge=1, le=WINDOW_MAX)]
    others: U63
    call_ms: U63
    input_us: U63
    output_us: U63


class RunBid(msgspec.Struct, frozen=True):
    """A seller's bid for a command. `rate` is the price of a millisecond on one core.

    Each of `waits` is a rising number of cores, and the expected seconds until so many are free. If
    the recipient must wait at all, those before it add `turn_s`, unless it outbids them.
    `idle_cores` are neither reserved nor borrowed.
    """

    rate: Annotated[int, msgspec.Meta(ge=0, le=RATE_MAX)]
    idle_cores: U63
    waits: Annotated[tuple[tuple[U63, U63], ...], msgspec.Meta(min_length=1, max_length=32)]
    turn_s: U63


class Quote(msgspec.Struct, frozen=True, tag="call-quote"):
    """The seller's rates, and how many calls (`window`) one buyer may have under way or unpaid.

    If `rates` is None, the seller declines for the reason in `detail`. `slots`, the number of calls
    that it runs at once, is set only for a capability that is paid by time. `context` is set only
    if the seller accepts calls with `limits`; it is the model's context length, or 0 if unknown.

    With `wide_tabs`, the seller honours any unspent cover that is in escrow. With `per_core`, its
    rate for time applies to each core that a call reserves. With `keeps_runs`, calls outlive their
    session. `account_max` is the highest total on account up to which it begins new work now.
    A quote with `load` is sent again whenever that changes, for WATCH_MS after the last `Ask`.
    With `grows`, a call of this model may have a `ceiling`. With `takes_messages`, its input may be
    a request of Anthropic's API. With `queues`, a call may wait for long, and reserves no cover.
    A buyer that reads the `bid` pays its rate, and any other the posted `rates`.

    Each flag must be sent wherever it applies, since buyers of release 0.7.0 depend on it.
    """

    capability: Digest
    rates: Rates | None
    window: Annotated[int, msgspec.Meta(ge=1, le=WINDOW_MAX)]
    detail: _Detail = ""
    slots: Annotated[int, msgspec.Meta(ge=1, le=WINDOW_MAX)] | msgspec.UnsetType = msgspec.UNSET
    context: Annotated[int, msgspec.Meta(ge=0, le=CONTEXT_MAX)] | msgspec.UnsetType = msgspec.UNSET
    wide_tabs: bool | msgspec.UnsetType = msgspec.UNSET
    per_core: bool | msgspec.UnsetType = msgspec.UNSET
    capacity: Capacity | msgspec.UnsetType = msgspec.UNSET
    keeps_runs: bool | msgspec.UnsetType = msgspec.UNSET
    account_max: U63 | msgspec.UnsetType = msgspec.UNSET
    load: ModelLoad | msgspec.UnsetType = msgspec.UNSET
    grows: bool | msgspec.UnsetType = msgspec.UNSET
    takes_messages: bool | msgspec.UnsetType = msgspec.UNSET
    queues: bool | msgspec.UnsetType = msgspec.UNSET
    bid: RunBid | msgspec.UnsetType = msgspec.UNSET


class WantedRun(msgspec.Struct, frozen=True, array_like=True):
    """A run that its buyer still wants, and the amount that it has signed for it."""

    run: RunId
    paid: U63


class KnownRun(msgspec.Struct, frozen=True, array_like=True):
    """A run that the seller has. `received` is the size of its input so far, or None if whole."""

    run: RunId
    received: U63 | None


class BeginSession(msgspec.Struct, frozen=True, tag="call-begin"):
    """Begins a session, replacing any earlier one. `total` is the buyer's latest signed total.

    The seller keeps the buyer's `runs`, and drops all others. `account` is the buyer's signed total
    on account, if it can pay that way.
    """

    session: U63
    total: _Signed
    runs: Annotated[tuple[WantedRun, ...], _RUNS] | msgspec.UnsetType = msgspec.UNSET
    account: _Signed | msgspec.UnsetType = msgspec.UNSET


class Ping(msgspec.Struct, frozen=True, tag="call-ping"):
    """A keep-alive from the buyer, which is still waiting for its calls."""

    session: U63


class Ready(msgspec.Struct, frozen=True, tag="call-ready"):
    """The seller knows the session. In answer to BeginSession, `total` and `account` are the
    highest signed totals that it holds, and `runs` are those of the wanted runs that it has.
    """

    session: U63
    total: _Signed | None = None
    runs: Annotated[tuple[KnownRun, ...], _RUNS] | msgspec.UnsetType = msgspec.UNSET
    account: _Signed | msgspec.UnsetType = msgspec.UNSET


class Gone(msgspec.Struct, frozen=True, tag="call-gone"):
    """The seller has no such session. Its calls without a run id have ended unbilled."""

    session: U63
    reason: Ending
    detail: _Detail = ""


class Call(msgspec.Struct, frozen=True, tag="call-input"):
    """A piece of a call's input; `more` says that further pieces follow. The call starts when the
    last piece arrives, with the rates and limits that the first piece named.

    A run that is paid by time may outlast the allowance in its input. It is frozen at `ceiling_ms`,
    which the buyer can raise, and fails at `limit_ms`.

    A model's answer with a `ceiling` costs at most that amount. The buyer raises it on request, and
    expects to be able to go up to `budget`.
    """

    session: U63
    call: U63
    capability: Digest
    rates: Rates
    data: _Piece
    more: bool
    limits: Limits | msgspec.UnsetType = msgspec.UNSET
    run: RunId | msgspec.UnsetType = msgspec.UNSET
    ceiling_ms: U63 | msgspec.UnsetType = msgspec.UNSET
    limit_ms: U63 | msgspec.UnsetType = msgspec.UNSET
    ceiling: U63 | msgspec.UnsetType = msgspec.UNSET
    budget: U63 | msgspec.UnsetType = msgspec.UNSET


class Follow(msgspec.Struct, frozen=True, tag="call-follow"):
    """Continues a run as `call` in this session, or raises its ceiling.

    The first `offset` in a session asks for the output from that byte on. Only a run that is
    `cancelled` when it is continued can get a lower ceiling. `ceiling` is that of a model's answer;
    if it is `final`, it will not rise again.
    """

    session: U63
    call: U63
    run: RunId
    offset: U63 | None
    ceiling_ms: U63
    cancelled: bool
    ceiling: U63 | msgspec.UnsetType = msgspec.UNSET
    final: bool | msgspec.UnsetType = msgspec.UNSET


class Release(msgspec.Struct, frozen=True, tag="call-release"):
    """The buyer no longer needs these runs or their results."""

    session: U63
    runs: Annotated[tuple[RunId, ...], _RUNS]


class Cancel(msgspec.Struct, frozen=True, tag="call-cancel"):
    """The buyer cancels a call. The seller still ends it with a `Bill` or a `Fail`."""

    session: U63
    call: U63


class Started(msgspec.Struct, frozen=True, tag="call-started"):
    """The model's server has accepted a streamed call with `limits`; its output may come later."""

    session: U63
    call: U63


class Output(msgspec.Struct, frozen=True, tag="call-output"):
    """A piece of a call's output."""

    session: U63
    call: U63
    data: _Piece


class Charge(msgspec.Struct, frozen=True, tag="call-charge"):
    """Bills a run's time so far: `price` is due now, and `charged` was billed before. If the run
    has `ended`, its result waits, and costs nothing more.

    For a model's answer it bills output that was streamed, and asks for the ceiling `wanted`.
    """

    session: U63
    call: U63
    run_ms: U63
    charged: U63
    price: U63
    on_account: bool
    frozen: Frozen | None
    ended: bool = False
    wanted: U63 | msgspec.UnsetType = msgspec.UNSET


class Bill(msgspec.Struct, frozen=True, tag="call-bill"):
    """Ends a call with the units that it is billed for. In a call with `limits`, `discount` is
    taken off the price for cached input, and `report` is the server's usage as JSON.

    `charged` is the part of a run's price that was billed before. With `on_account`, the rest is
    added to the total on account, and not to the tab's. `ran_ms` is the real run time, for
    statistics, if the billed time is scaled to the cores that were used.
    """

    session: U63
    call: U63
    inputs: U63
    outputs: U63
    discount: U63 | msgspec.UnsetType = msgspec.UNSET
    report: _Report | msgspec.UnsetType = msgspec.UNSET
    charged: U63 | msgspec.UnsetType = msgspec.UNSET
    on_account: bool | msgspec.UnsetType = msgspec.UNSET
    ran_ms: U63 | msgspec.UnsetType = msgspec.UNSET


class Fail(msgspec.Struct, frozen=True, tag="call-fail"):
    """Ends a call without a bill. `code` is that of a rejected input, such as `KeyError`.
    `report` is the error with which a model's server rejected it, as JSON."""

    session: U63
    call: U63
    failure: Failure
    detail: _Detail = ""
    code: Annotated[str, msgspec.Meta(max_length=64)] = ""
    report: _Report | msgspec.UnsetType = msgspec.UNSET


class Pay(msgspec.Struct, frozen=True, tag="call-pay"):
    """The buyer's signed total, after a bill."""

    session: U63
    total: _Signed
    on_account: bool | msgspec.UnsetType = msgspec.UNSET


ToSeller = Ask | BeginSession | Ping | Call | Follow | Release | Cancel | Pay
ToBuyer = Quote | Ready | Gone | Started | Output | Charge | Bill | Fail
CallMessage = ToSeller | ToBuyer
_KINDS: dict[object, type[CallMessage]] = {
    kind.__struct_config__.tag: kind for kind in get_args(CallMessage)
}


def decode_call_message(frame: bytes) -> CallMessage:
    """Decode a frame into a message about calls. Raises InvalidBytes."""
    value = cbor.decode_hop(frame, size_max=MESSAGE_BYTES_MAX)
    message: CallMessage = schema.convert_tagged(value, _KINDS, "a message about calls")
    return message

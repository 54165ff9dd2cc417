"""A buyer's records of its calls under way. Amounts are in millionths of a credit."""

from collections.abc import Callable
from dataclasses import dataclass, field

import msgspec
import trio

from identity.schema import U63, Digest, Key
from node.calls.payer import RunPayer
from node.problem import Problem
from protocols.calls.buying import Tab
from protocols.calls.messages import Frozen, RunId
from protocols.calls.metering import ByteMeter, Limits
from protocols.calls.rates import Rates


@dataclass(frozen=True, slots=True)
class BilledCall:
    """The end of a call that was billed. `price` is in millionths of a credit. `report` is the
    token usage that the seller's model server has reported, which the buyer cannot verify.
    """

    price: int
    inputs: int
    outputs: int
    report: bytes = b""
    refusal: str = ""
    """Why this node refused to raise the answer's ceiling, if it did."""


@dataclass(frozen=True, slots=True)
class Unpaid:
    """The end of a call without a bill. `may_repeat` is true if the seller is not at fault, so that
    the call may be sent to it again.
    """

    detail: str
    rejection: str | None = None
    """The rejection code, if the input is at fault."""
    may_repeat: bool = False
    report: bytes = b""
    """The error response of the seller's model server, which the buyer cannot verify."""
    is_outage: bool = False
    """Whether the seller was merely unreachable, which may be either side's doing."""
    is_refusal: bool = False
    """Whether the seller has declined the call at once."""

    @property
    def may_be_inputs_fault(self) -> bool:
        """Many model servers fail, instead of rejecting, at an option that they lack."""
        return not (self.may_repeat or self.is_outage)


class BoughtRun(msgspec.Struct, array_like=True):
    """A call that is paid as it runs, as it is stored to outlive the buyer's node.

    The seller freezes it at `ceiling_ms`, and ends it at `limit_ms`. If it `is_kept`, it also
    outlives its program. `grant` is the id of the API token that pays, or None for the owner.
    """

    id: RunId
    seller: Key
    capability: Digest
    rates: Rates
    input_bytes: U63
    ceiling_ms: U63
    limit_ms: U63
    began_ms: U63
    job: bytes
    grant: int | None
    is_kept: bool
    is_cancelled: bool = False
    has_ended: bool = False
    paid: U63 = 0
    paid_ms: U63 = 0


@dataclass(slots=True, eq=False)
class BoughtCeiling:
    """The most that a model's answer may cost so far: `amount`, which the seller asks to have
    raised to `wanted`. `budget` is what could be spent when the call began."""

    payer: RunPayer
    amount: int
    budget: int
    wanted: int = 0
    paid: int = 0
    frozen_at: float | None = None
    """Since when the answer has stood still for want of a higher ceiling."""
    refusal: str = ""
    """Why the ceiling will not rise again; empty while it may."""


@dataclass(slots=True, eq=False)
class CallExchange:
    """One call at one seller. It lasts until the seller ends it, even if the caller has left."""

    id: bytes
    seller: bytes
    capability: bytes
    meter: ByteMeter
    rates: Rates
    on_end: Callable[[BilledCall | Unpaid], None]
    data: bytes | None = None
    """The input; None once the caller has left."""
    limits: Limits | None = None
    run: BoughtRun | None = None
    payer: RunPayer | None = None
    ceiling: BoughtCeiling | None = None
    may_move: Callable[[], bool] = lambda: False
    """Whether the call could begin anew at another seller now."""
    on_notice: Callable[[str], None] = lambda _: None

    call: int = 0
    """The call's number in its tab."""
    pieces: list[bytes] = field(default_factory=list)
    held_bytes: int = 0
    wants_output: bool = True
    is_sent: bool = False
    """Whether any part of the call has been sent to the seller."""
    is_started: bool = False
    """Whether a model's server has accepted the call."""
    is_overdue: bool = False
    """Whether the call was given up because no output came."""
    frozen: Frozen | None = None
    stalled_s: float = 0.0
    """For how long this node has been awake while the seller was unreachable or the run frozen."""
    movable_s: float = 0.0
    """The part of `stalled_s` in which another seller could have taken the call."""
    began_at: float = field(default_factory=trio.current_time)
    first_at: float | None = None
    cancelled_at: float | None = None
    problem: Problem | None = None
    """Why this node has ended the call for its caller."""
    end: BilledCall | Unpaid | None = None
    news: trio.Event = field(default_factory=trio.Event)

    @property
    def paid(self) -> int:
        record = self.run or self.ceiling
        return record.paid if record else 0


@dataclass(slots=True, eq=False)
class Supplier:
    """The tab at one seller, the total on `account` there, and the session."""

    tab: Tab
    account: Tab
    session: int | None = None
    is_ready: bool = False
    exchanges: dict[int, CallExchange] = field(default_factory=dict)
    delivered: dict[bytes, BoughtRun] = field(default_factory=dict)
    """The runs whose results the seller must keep until their programs have them."""
    used: float = field(default_factory=trio.current_time)
    heard: float = field(default_factory=trio.current_time)

    @property
    def seller(self) -> bytes:
        return self.tab.terms.seller

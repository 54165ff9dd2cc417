"""The `CallOrder` for a direct call, and the `CallReceipt` that the `Buyer` returns for it."""

import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from econode.outcomes import REJECTED
from node.calls.exchanges import BilledCall, BoughtRun, Unpaid
from node.calls.payer import RunPayer
from node.calls.ranking import CallRanking
from node.problem import Problem
from protocols.calls import routing
from protocols.calls.metering import ByteMeter
from protocols.calls.rates import Rates
from protocols.calls.routing import CallExperience

Deliver = Callable[[list[bytes]], Awaitable[None]]
"""A callback that takes output as it arrives. Once output is delivered, the call cannot move to
another seller. An empty list only signals that a model's server has accepted the call; the call may
still move."""


def explain_rejection(end: Unpaid) -> Problem:
    return Problem("input-rejected", REJECTED + end.detail, where=end.rejection or "", status=422)


@dataclass(slots=True)
class CallOrder:
    """One call to make: its input, its possible sellers, and the caller's callbacks."""

    capability: bytes
    name: str
    list_sellers: Callable[[], Sequence[bytes]]
    data: bytes
    make_meter: Callable[[bytes], ByteMeter] = ByteMeter
    conversation: bytes | None = None
    judge: Callable[[bytes, Rates], str] = lambda *_: ""
    """Given a seller and its quoted rates, returns the reason to refuse them, or an empty string to
    accept them.
    """
    choose: Callable[
        [Sequence[tuple[CallExperience, int]], int, bytes | None], CallExperience | None
    ] = routing.choose
    ranking: CallRanking | None = None
    """If given, the buyer's ratings decide among which sellers `choose` chooses."""
    work: str = ""
    """The kind of work whose agreed price holds; empty if the caller has checked that."""
    seller: bytes | None = None
    """The only seller that may get the call. If it fails, the call fails."""
    on_paid: Callable[[BilledCall], None] = lambda _: None
    """Receives the bill, even for a cancelled call."""
    on_part_paid: Callable[[int], None] = lambda _: None
    """Receives the millionths of a credit that were paid for an answer which then broke off."""
    is_withdrawn: Callable[[], bool] = lambda: False
    """Whether a caller that leaves has not given up on the seller, but needs no answer any more."""
    message: bytes | None = None
    """A request of Anthropic's API, which sellers get in place of `data`. That is then its
    translation to a chat, by which their prices are compared."""
    preferred: bytes | None = None
    """A variant of `data` that sellers get first. One that rejects it gets `data`, and is not at
    fault."""
    is_rated: bool = True
    """Whether a paid answer counts for its seller's reputation. If not, the caller decides."""
    silence_s: float = math.inf
    """A seller that sends no output for this long has failed."""
    explain: Callable[[Unpaid], Problem] = explain_rejection
    """Makes the caller's error from a seller's rejection."""
    cores: int = 1
    """The number of cores whose time the call pays for."""
    rates: Rates | None = None
    """The rates of an awarded bid, which replace the posted ones."""
    payer: RunPayer | None = None
    """If given, it already holds the call's highest price, and the caller releases it."""
    run: BoughtRun | None = None
    """If given, the call is paid as it runs. The caller must pass it to `BoughtRuns.finish`."""
    may_move: bool = True
    """Whether the caller would rather begin anew elsewhere than wait for a stalled seller."""
    on_notice: Callable[[str], None] = lambda _: None
    """Receives a line for the user if the call stalls."""

    def choose_rates(self, posted: Rates) -> Rates:
        return (self.rates or posted).scale_to_cores(self.cores)


@dataclass(frozen=True, slots=True)
class CallReceipt:
    """A successful call. `pieces` is the output that was not passed to a `Deliver` callback."""

    seller: bytes
    paid: BilledCall
    pieces: list[bytes]

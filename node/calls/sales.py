"""A seller's records: its customers, their runs, and their sessions.

A run is one direct call at its seller. It belongs to the buyer's account, and outlives the sessions
over which the buyer follows it. Amounts are in millionths of a credit.
"""

import logging
from dataclasses import dataclass, field

import trio

from crdt.facts.tasks import FileRef
from econode.exec.formats.states import NEXT_STATES, RunState
from node.calls.products import CallFailed, CallWork
from node.calls.run_output import RunOutput
from node.calls.sold_ceiling import SoldCeiling
from node.logger.lines import about
from protocols.calls.messages import Frozen
from protocols.calls.metering import Limits
from protocols.calls.rates import Rates
from protocols.calls.selling import SellerTab

logger = logging.getLogger("econode.calls")


@dataclass(slots=True, eq=False)
class BuyerSession:
    """One session with a buyer. `account` is its total on account, if it can pay that way."""

    number: int
    account: SellerTab | None
    runs: dict[int, SoldRun] = field(default_factory=dict)
    windows: dict[bytes, int] = field(default_factory=dict)
    """By capability: the largest window that has applied in this session. The seller keeps
    honouring it, because the buyer may not know yet that the window has shrunk.
    """
    last_message_at: float = field(default_factory=trio.current_time)
    answered_at: float = field(default_factory=trio.current_time)


@dataclass(slots=True, eq=False)
class RunCursor:
    """A run's state in the present session. `offset` is the next byte of output to send, or None
    while the buyer wants none."""

    session: BuyerSession
    call: int
    offset: int | None
    charged: int = 0
    charged_ms: int = 0
    charged_at: float = field(default_factory=trio.current_time)
    frozen: Frozen | None = None
    wanted: int = 0
    is_end_reported: bool = False
    is_outcome_sent: bool = False


@dataclass(slots=True, eq=False)
class SoldRun:
    """One call at this seller: its terms, input, output and billing.

    It is QUEUED while it waits for cover, and RUNNING once its product has it. It has `work` from
    QUEUED until ENDED, and `ended_ms` from then on. Its customer lists it until it is RELEASED.
    """

    customer: Customer
    id: bytes
    capability: bytes
    rates: Rates
    limits: Limits | None = None
    state: RunState = RunState.RECEIVING
    is_timed: bool = False
    is_stored: bool = False
    """Whether it outlives a restart even while unfinished; see `stored_calls`."""
    holds_tab: bool = False
    ceiling_ms: int = 0
    """The run time that the buyer has agreed to so far. The run is frozen there."""
    limit_ms: int = 0
    """The run's time limit; 0 unless it is paid as it runs."""
    ceiling: SoldCeiling | None = None
    follower: RunCursor | None = None
    detached_at: float = 0.0
    """When the run last lost its follower."""
    is_in_window: bool = True
    """Whether the run counts towards the buyer's window: its limit on running or unpaid calls."""

    pieces: list[bytes] = field(default_factory=list)
    input_bytes: int = 0
    work: CallWork | None = None
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    is_announced: bool = False
    is_cancelled: bool = False
    frozen: Frozen | None = None
    frozen_at: float = 0.0

    output: RunOutput = field(default_factory=RunOutput)
    """Empty while the output is only on disk."""
    output_bytes: int = 0
    files: list[FileRef] = field(default_factory=list)
    is_sending: bool = False
    ended_ms: int | None = None
    failed: CallFailed | None = None
    units: tuple[int, int] = (0, 0)
    """The billable units of input and of output."""
    ran_ms: int = 0
    discount: int = 0
    report: bytes = b""

    reserved: int = 0
    """The cover that is set aside for the run until its first bill."""
    may_owe: bool = False
    billed: int = 0
    """The most that any session has billed."""
    billed_on_account: int = 0
    paid: int = 0
    forgiven: int = 0
    """The part of `paid` for which there is only the buyer's word."""
    is_in_statistics: bool = False

    @property
    def has_input(self) -> bool:
        return self.state is not RunState.RECEIVING

    @property
    def is_paid_as_it_runs(self) -> bool:
        return self.limit_ms > 0

    @property
    def needs_no_output(self) -> bool:
        return self.failed is not None or (self.is_cancelled and self.is_timed)

    def change_state(self, state: RunState) -> None:
        if state is not self.state:
            assert state in NEXT_STATES[self.state], (self.state, state)
            self.state = state
            logger.debug("the call %s is %s", self.id.hex(), state, extra=about("call_state"))

    def count_units(self) -> tuple[int, int]:
        """The billable units so far."""
        is_working = self.work is not None and self.work.has_begun
        inputs, outputs = self.work.count_units() if self.work and is_working else self.units
        if self.is_paid_as_it_runs:
            outputs = min(outputs, self.ceiling_ms)
        return inputs, outputs

    def compute_price(self) -> int:
        has_begun = self.work.has_begun if self.work else self.state.is_over
        if self.failed or not has_begun:
            return 0
        return self.rates.compute_price(*self.count_units()) - self.discount

    def count_unpaid(self) -> int:
        return max(0, self.compute_price() - self.paid)

    def fills_window(self) -> bool:
        # After a broken session, a result can be paid in full without a last bill.
        is_settled = self.is_paid_as_it_runs and self.state.is_over and not self.count_unpaid()
        return self.is_in_window and not (is_settled or self.is_stored)


@dataclass(slots=True, eq=False)
class Customer:
    """A buyer with a session or with runs. `till` is its tab as of the last session, if usable."""

    buyer: bytes
    till: SellerTab | None = None
    session: BuyerSession | None = None
    has_account: bool = False
    runs: dict[bytes, SoldRun] = field(default_factory=dict)
    input_bytes: int = 0
    reserved: int = 0
    unconfirmed: int = 0
    """Payments that the buyer may have made without this node knowing for which run: on a tab that
    has closed since, or before a restart."""
    uncovered: int = 0
    """The unpaid price of its runs that its tab does not cover, as last computed."""
    waiting_bytes: int = 0
    """The size of its unfetched results that could not be stored, as last computed."""

    @property
    def holds_tab(self) -> bool:
        """Whether its tab must stay open beyond its term, as the cover of unsigned work."""
        return any(run.holds_tab and (run.work or run.count_unpaid()) for run in self.runs.values())

    def release(self, run: SoldRun, amount: int | None = None) -> None:
        """Release a run's reservation, or at most `amount` of it."""
        released = run.reserved if amount is None else min(amount, run.reserved)
        self.reserved -= released
        run.reserved -= released

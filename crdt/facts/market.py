"""Facts about the market as a whole: posted prices, halts, and variables that agents set."""

from typing import Annotated, Literal

import msgspec

from crdt.moves import Mentioned
from crdt.subjects import MarketFact, VariableFact
from identity.schema import U63, Amount, Digest, Name, Positive, Text, TimeMs

PPM = 1_000_000
CHOICES_MAX = 64
TERMS_MAX = 1_000
CHANGES_MAX = 64

Share = Annotated[int, msgspec.Meta(ge=0, le=PPM)]
"""Millionths of a whole."""
Price = Annotated[int, msgspec.Meta(ge=0)]
"""Not bounded in version 1 of the rules: posted prices may exceed 63 bits."""


class PricePosted(MarketFact, frozen=True, tag="price_posted"):
    """A capability's new posted price, and the numbers used to compute it.

    `agreements` counts those in force at the start of the interval or awarded in it; the offering
    agents had room for `capacity`. `intervals` have passed since the last computation; for all but
    the first of them only the agreements in force at the end count. With 0 intervals the price is
    that of the first award.
    """

    price: Price
    former: Price
    agreements: Amount
    capacity: Amount
    utilisation_ppm: Amount
    intervals: Amount


class MarketHalted(MarketFact, frozen=True, tag="market_halted"):
    """No auction of the capability opens before the deadline. `price` is the latest awarded price;
    the `awards` before it within the window add up to `total`. Since `since_ms` no awarded price
    has been near their mean."""

    price: Positive
    total: Amount
    awards: Amount
    since_ms: TimeMs
    deadline_ms: TimeMs


class MarketReopened(MarketFact, frozen=True, tag="market_reopened"):
    """A market halt ended. `tasks` were waiting; the same batch opens auctions for as many of them
    as agents have capacity for."""

    tasks: Amount


class VariableTerms(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """The definition of a variable, and how its holders are rewarded. Durations are agreed time.

    - `choices`: names of the values; a value is the index of one of them. If empty, a value is one
      of `low`, `low` + `step`, ... up to `high`.
    - `pool`: what the sponsor puts into the pool; what holders pay for the right is added to it.
    - `rounds`: number of auctions of the right, one after the other; the variable closes after the
      last term.
    - `bid_ms`, `reveal_ms`, `reserve`, `cap`: the phases of each auction (forward, Vickrey), its
      lowest price, and the highest price that a bid may name, which is also a sealed bid's deposit.
    - `deposit`: what the holder can lose. `changes_max`: how often it may set the value in a term.
    - `reward_ppm`: the share of the pool at the beginning of a term that the term can earn; it is
      paid times the median of the reported objective.
    - `objective_min_ppm`: below it `missed_slash_ppm` of the deposit burns and nothing is paid;
      `unset_slash_ppm` burns if the holder did not set the value at all.
    - `report_fee`: paid from the pool to each member whose report is within `tolerance_ppm` of the
      median.
    """

    name: Name
    text: Text = ""
    choices: Annotated[tuple[Name, ...], msgspec.Meta(max_length=CHOICES_MAX)] = ()
    low: U63 = 0
    high: U63 = 0
    step: Positive = 1
    initial: U63
    pool: Amount
    rounds: Annotated[int, msgspec.Meta(ge=1, le=TERMS_MAX)]
    term_ms: Positive
    bid_ms: Positive
    reveal_ms: Positive
    reserve: Positive
    cap: Positive
    deposit: Amount
    changes_max: Annotated[int, msgspec.Meta(ge=1, le=CHANGES_MAX)] = 1
    reward_ppm: Share = 100_000
    objective_min_ppm: Share = 0
    missed_slash_ppm: Share = 500_000
    unset_slash_ppm: Share = PPM
    report_fee: Amount = 0
    tolerance_ppm: Share = 50_000


class VariableOpened(VariableFact, frozen=True, tag="variable_opened"):
    """A variable with these terms; its pool is in the sponsor's escrow."""

    sponsor: Mentioned
    terms: VariableTerms


class TermBegan(VariableFact, frozen=True, tag="term_began"):
    """`holder` won the right to set the variable until the deadline and paid `price` into the pool;
    its deposit is locked. It is None if the auction had no winner, or one without the deposit.
    `reward_max` is the most that the term can earn."""

    round: Positive
    holder: Mentioned | None
    price: Amount
    reward_max: Amount
    deadline_ms: TimeMs


class VariableSet(VariableFact, frozen=True, tag="variable_set"):
    """The holder set the variable's value."""

    round: Positive
    holder: Mentioned
    value: U63


class ReportsAsked(VariableFact, frozen=True, tag="reports_asked"):
    """A variable's term ended. Members commit to their measurements until the deadline."""

    round: Positive
    deadline_ms: TimeMs


class ReportCommitted(VariableFact, frozen=True, tag="report_committed"):
    round: Positive
    member: Mentioned
    commitment: Digest


class ReportsClosed(VariableFact, frozen=True, tag="reports_closed"):
    """Reporting closed. The committed reports are revealed until the deadline."""

    round: Positive
    deadline_ms: TimeMs


class ReportRevealed(VariableFact, frozen=True, tag="report_revealed"):
    round: Positive
    member: Mentioned
    objective_ppm: Share


TermOutcome = Literal["met", "missed", "unset", "unmeasured"]


class TermEnded(VariableFact, frozen=True, tag="term_ended"):
    """How a holder's term ended. met: it is paid `reward`. missed: the objective was too low.
    unset: the holder never set the value. unmeasured: too few members reported, so nothing is paid
    and nothing burns. `slashed` is the part of the deposit that burned; the rest is free again."""

    round: Positive
    holder: Mentioned
    outcome: TermOutcome
    value: U63
    objective_ppm: Share | None
    reporters: tuple[Mentioned, ...]
    reward: Amount
    slashed: Amount


class VariableClosed(VariableFact, frozen=True, tag="variable_closed"):
    """The last term is over: the rest of the pool is returned to the sponsor. The value no longer
    changes."""

    value: U63

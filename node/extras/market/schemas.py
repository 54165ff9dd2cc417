"""Defines the HTTP requests and responses for task prices, trading halts, signs of collusion and
variables (shared settings whose control is auctioned).

Capabilities are identified by id, and also by name while somebody offers them.
"""

import hashlib
from typing import Annotated, Literal

import msgspec

from crdt.facts.market import PPM, VariableTerms
from node.schemas.answer import Answer, FactDocument
from node.schemas.direct_prices import DirectPrice

HISTORY_MAX = 1_000
POSITIONS_SCREENED_MAX = 20_000
VALUE_CHARS_MAX = 64
VariableState = Literal["auction", "term", "report", "report_reveal", "closed"]


class MarketPrice(Answer, frozen=True):
    """The current prices of one kind of task (a capability), and how many nodes can bid for it.

    `price` is the posted price, None before the first award. `mean` is the mean price of the last
    `awards`, the reference for halts. `agents` can currently be invited to bid. `asks` are their
    prices for a small input, ascending; `recent` are the latest award prices, newest first.
    `check_fee` is the fee that a node would pay each verifier or judge, None if there are none.
    """

    capability: str
    name: str | None
    price: int | None
    mean: int | None
    awards: int
    agents: int
    halted_until_ms: int | None
    asks: tuple[int, ...] = ()
    recent: tuple[int, ...] = ()
    check_fee: int | None = None


class MarketPrices(Answer, frozen=True):
    """The current prices of every kind of task that is on offer or has been sold, sorted by
    name. Each page for the network's first committee also has the prices of `direct` work:
    commands, functions and models."""

    agreed_time_ms: int
    prices: tuple[MarketPrice, ...]
    next: str | None = None
    direct: tuple[DirectPrice, ...] = ()


class PricePoint(Answer, frozen=True):
    """One past guide price for a kind of task, with the figures of supply and demand from which it
    was computed. A guide price follows demand and binds nobody.

    The price was posted in the log entry at `position`.
    """

    position: int
    time_ms: int
    price: int
    former: int
    agreements: int
    capacity: int
    utilisation_ppm: int
    intervals: int


class PriceHistory(Answer, frozen=True):
    """The past guide prices of one kind of task, newest first. A guide price follows demand and
    binds nobody."""

    capability: str
    name: str | None
    points: tuple[PricePoint, ...]
    next: str | None = None


class MarketHalt(Answer, frozen=True):
    """A temporary halt of trading in one kind of task, imposed because its auction prices strayed
    too far from their recent mean.

    It is recorded at `position`. `price` was too far from the `mean` of `awards`.
    """

    capability: str
    name: str | None
    position: int
    time_ms: int
    price: int
    mean: int
    awards: int
    since_ms: int
    deadline_ms: int
    is_over: bool


class MarketHalts(Answer, frozen=True):
    """A list of temporary halts of trading in a kind of task, each caused by abnormal prices,
    newest first."""

    halts: tuple[MarketHalt, ...]
    next: str | None = None


class ScreenEvidence(Answer, frozen=True):
    """The result of one statistical test for collusion among accounts, with the supporting numbers.
    It is a hint to investigate, not proof.

    `parties` are the accounts. `about` is a capability or an auction's opener.
    """

    screen: Literal["cover_bids", "rotation", "shill", "wash_trading"]
    parties: tuple[str, ...]
    about: str | None
    suspicious: bool
    numbers: dict[str, int]


class Screened(Answer, frozen=True):
    """The results of statistical tests for collusion among bidders, run on the committee's log from
    position `first` to `last`."""

    first: int
    last: int
    evidence: tuple[ScreenEvidence, ...]
    next: str | None = None


class VariableSummary(Answer, frozen=True):
    """A summary of a variable: a shared setting that the winner of an auction may set for a period
    (a "term").

    `auction` sells the right to set it in the current round. `deadline_ms` is the end of the
    current stage; None during an auction and after the last term.
    """

    id: str
    name: str
    state: VariableState
    value: str
    round: int
    rounds: int
    sponsor: str
    holder: str | None
    pool: int
    auction: str | None
    deadline_ms: int | None


class Variables(Answer, frozen=True):
    """The open variables (shared settings whose control is auctioned), oldest first."""

    variables: tuple[VariableSummary, ...]
    next: str | None = None


class Variable(Answer, frozen=True):
    """The full details of a variable: a shared setting that the winner of an auction may set for a
    period (a "term").

    `reported` lists the members that have committed to a report on the current term.
    """

    summary: VariableSummary
    terms: VariableTerms
    reward_max: int
    changes: int
    reported: tuple[str, ...]


class VariableEvent(Answer, frozen=True):
    """One event in the history of a variable (a shared setting whose control is auctioned), with
    its position in the committee's log."""

    position: int
    time_ms: int
    fact: FactDocument


class VariableHistory(Answer, frozen=True):
    """The events of a variable (a shared setting whose control is auctioned), oldest first."""

    id: str
    name: str
    events: tuple[VariableEvent, ...]
    next: str | None = None


class VariableDone(Answer, frozen=True):
    """Confirms that the committee has recorded a request about a variable (a shared setting whose
    control is auctioned).

    `position` is that of the log entry. A report is `sealed` at first, and `reported` once
    revealed. For a new variable, `auction` sells the right to set it.
    """

    id: str
    name: str
    said: Literal["opened", "set", "sealed", "reported"]
    round: int
    value: str
    position: int
    auction: str | None = None


class VariableValue(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to give a new value to a variable (a shared setting whose control is auctioned).
    The value is a number, or the name of one of the variable's predefined choices."""

    value: Annotated[str, msgspec.Meta(min_length=1, max_length=VALUE_CHARS_MAX)]


class VariableReport(Answer, frozen=True, forbid_unknown_fields=True):
    """A committee member's rating of an account that won, at auction, the right to control a shared
    setting (a "variable"). It says how much of the setting's goal was reached, in parts per
    million.

    The rating covers one term. The first request commits to the report; repeating it reveals the
    report once that is due.
    """

    objective_ppm: Annotated[int, msgspec.Meta(ge=0, le=PPM)]


def name_evidence(found: ScreenEvidence) -> str:
    """A stable id of a finding, for use as a page cursor."""
    whole = "\n".join((found.screen, found.about or "", *found.parties))
    return hashlib.sha256(whole.encode()).hexdigest()[:32]


class OfferEarnings(Answer, frozen=True):
    """What one capability has made by tasks. `run_seconds` leaves out sampled checks, and `why`
    explains its bids."""

    capability: str
    name: str
    bids: int
    won: int
    checks: int
    run_seconds: float
    credits: int
    why: tuple[str, ...]


class Earnings(Answer, frozen=True):
    """What this node's offers have made since it started."""

    offers: tuple[OfferEarnings, ...]

"""API schemas for markets and variables. Capabilities are identified by id, and also by name while
somebody offers them."""

import hashlib
from typing import Annotated, Literal

import msgspec

from crdt.facts.market import PPM, VariableTerms
from node.schemas.answer import Answer, FactDocument

HISTORY_MAX = 1_000
POSITIONS_SCREENED_MAX = 20_000
VALUE_CHARS_MAX = 64
VariableState = Literal["auction", "term", "report", "report_reveal", "closed"]


class MarketPrice(Answer, frozen=True):
    """The market of a capability. `price` is the posted price, None before the first award. `mean`
    is the mean price of the last `awards`, the reference for halts. `agents` can currently be
    invited to bid. `asks` are their prices for a small input, ascending; `recent` are the latest
    award prices, newest first. `check_fee` is the fee that a node would pay each verifier or judge,
    None if there are none."""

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
    """The markets of all capabilities that are offered or were awarded, sorted by name."""

    agreed_time_ms: int
    prices: tuple[MarketPrice, ...]
    next: str | None = None


class PricePoint(Answer, frozen=True):
    """A price posted in the log entry at `position`, and the numbers used to compute it."""

    position: int
    time_ms: int
    price: int
    former: int
    agreements: int
    capacity: int
    utilisation_ppm: int
    intervals: int


class PriceHistory(Answer, frozen=True):
    """Posted prices of a capability, the newest first."""

    capability: str
    name: str | None
    points: tuple[PricePoint, ...]
    next: str | None = None


class MarketHalt(Answer, frozen=True):
    """A market halt, recorded at `position`, because `price` was too far from the `mean` of
    `awards`."""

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
    """A list of graphs, newest first."""

    halts: tuple[MarketHalt, ...]
    next: str | None = None


class ScreenEvidence(Answer, frozen=True):
    """A collusion screen's finding on `parties`, with its numbers. `about` is a capability or an
    auction's opener. It is a hint to investigate, not proof."""

    screen: Literal["cover_bids", "rotation", "shill", "wash_trading"]
    parties: tuple[str, ...]
    about: str | None
    suspicious: bool
    numbers: dict[str, int]


class Screened(Answer, frozen=True):
    """The findings of the collusion screens for the log entries from `first` to `last`."""

    first: int
    last: int
    evidence: tuple[ScreenEvidence, ...]
    next: str | None = None


class VariableSummary(Answer, frozen=True):
    """A summary of a variable. `auction` sells the right to set it in the current round.
    `deadline_ms` is the end of the current stage; None during an auction and after the last
    term."""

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
    """The open variables, oldest first."""

    variables: tuple[VariableSummary, ...]
    next: str | None = None


class Variable(Answer, frozen=True):
    """Full details of a variable. `reported` lists the members that have committed to a report on
    the current term."""

    summary: VariableSummary
    terms: VariableTerms
    reward_max: int
    changes: int
    reported: tuple[str, ...]


class VariableEvent(Answer, frozen=True):
    """A fact about a variable, in the entry at `position`."""

    position: int
    time_ms: int
    fact: FactDocument


class VariableHistory(Answer, frozen=True):
    """The events of a variable, oldest first."""

    id: str
    name: str
    events: tuple[VariableEvent, ...]
    next: str | None = None


class VariableDone(Answer, frozen=True):
    """The outcome of an operation on a variable, recorded at `position`. A report is `sealed` at
    first, and `reported` once revealed. For a new variable, `auction` sells the right to set it."""

    id: str
    name: str
    said: Literal["opened", "set", "sealed", "reported"]
    round: int
    value: str
    position: int
    auction: str | None = None


class VariableValue(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to set a variable: a number, or the name of a choice."""

    value: Annotated[str, msgspec.Meta(min_length=1, max_length=VALUE_CHARS_MAX)]


class VariableReport(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to report how well a term met its objective, in millionths. The first request
    commits to the report; repeating it reveals the report once that is due."""

    objective_ppm: Annotated[int, msgspec.Meta(ge=0, le=PPM)]


def name_evidence(found: ScreenEvidence) -> str:
    """What a cursor calls it."""
    whole = "\n".join((found.screen, found.about or "", *found.parties))
    return hashlib.sha256(whole.encode()).hexdigest()[:32]

"""Answers and requests of the local API about markets and variables. Capabilities are named by
their ids, and by name where somebody offers them."""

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
    """The market of a capability. `price` is posted, None before the first award; `mean` is that
    of the `awards` that a halt is measured against. `agents` may be invited now. `asks` are
    their prices for a small input, ascending; `recent` those of the last awards, the newest first;
    `check_fee` is what a node would pay each verifier or judge, None where there are none."""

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
    """Each capability that is offered or was awarded, by name."""

    agreed_time_ms: int
    prices: tuple[MarketPrice, ...]
    next: str | None = None


class PricePoint(Answer, frozen=True):
    """A posted price, in the entry at `position`, and the numbers it follows from."""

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
    """A halt, in the entry at `position`. `price` was off the `mean` of `awards`."""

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
    """The newest first."""

    halts: tuple[MarketHalt, ...]
    next: str | None = None


class ScreenEvidence(Answer, frozen=True):
    """What a screen says of `parties`, `about` a capability or an opener, with its numbers. It is
    a reason to look, not a verdict."""

    screen: Literal["cover_bids", "rotation", "shill", "wash_trading"]
    parties: tuple[str, ...]
    about: str | None
    suspicious: bool
    numbers: dict[str, int]


class Screened(Answer, frozen=True):
    """What the screens say of the entries from `first` to `last`."""

    first: int
    last: int
    evidence: tuple[ScreenEvidence, ...]
    next: str | None = None


class VariableSummary(Answer, frozen=True):
    """A variable. `auction` is the one of the present round's right; `deadline_ms` is when the
    stage ends, None in an auction and after the end."""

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
    """Variables under way, in the order they were opened."""

    variables: tuple[VariableSummary, ...]
    next: str | None = None


class Variable(Answer, frozen=True):
    """All of a variable. `reported` sealed a report on the present term."""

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
    """What happened to a variable, the oldest first."""

    id: str
    name: str
    events: tuple[VariableEvent, ...]
    next: str | None = None


class VariableDone(Answer, frozen=True):
    """What was done to a variable, in the entry at `position`. A `sealed` report is done once it
    is opened: `reported`. `auction` is where the right to a variable just opened is sold."""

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
    """A request to report on a term: how far the objective was reached, in millionths. The same
    request seals the report, and opens it when the time has come."""

    objective_ppm: Annotated[int, msgspec.Meta(ge=0, le=PPM)]


def name_evidence(found: ScreenEvidence) -> str:
    """What a cursor calls it."""
    whole = "\n".join((found.screen, found.about or "", *found.parties))
    return hashlib.sha256(whole.encode()).hexdigest()[:32]

"""The API's responses about the pool's machines: their work, their records and their bids."""

from typing import Literal

from node.schemas.answer import Answer
from node.schemas.direct_prices import PriceUnit, WorkKind


class Use(Answer, frozen=True):
    """The paid work of one day between this node and one peer.

    `day` is a date of this node's local time. `role` is this node's. `requests` counts tasks,
    checks and calls; a pack is one. `seconds` is the run time of those that are paid by time.
    """

    day: str
    peer_id: str
    role: Literal["seller", "buyer"]
    requests: int
    seconds: float
    credits: float
    name: str | None = None
    """The owner's nickname for the machine, or else `~` and the name that it claims."""


class Usage(Answer, frozen=True):
    """A page of the record, the latest day first. `next` is the cursor of the next page."""

    uses: tuple[Use, ...]
    next: str | None = None


class PoolMachine(Answer, frozen=True):
    """A machine of the pool. The fields that a partner has in the node's status mean the same here.

    `relation` is "own" for the owner's other machines. `cores`, `memory_bytes` and `gpus` are what
    it states that work may use; 0 if it states nothing. `busy_cores` run the pool's work, and do
    not include its owner's programs. They and `free_cores` are None if it is not connected or has
    not said. `obstacle` is its reason for taking no work now, if it has given one.

    `processor` is a sharing machine's architecture, such as `x86_64`. `runs_commands` says whether
    it takes `econode exec`, and is None if it has not said. If not, `commands_obstacle` says why.
    """

    peer_id: str
    name: str | None
    relation: Literal["this", "own", "partner"]
    online: bool
    offers: tuple[str, ...]
    models: tuple[str, ...]
    cores: int
    memory_bytes: int
    gpus: int
    busy_cores: int | None = None
    free_cores: int | None = None
    obstacle: str = ""
    blocked: bool = False
    link: Literal["direct", "relayed"] | None = None
    processor: str = ""
    runs_commands: bool | None = None
    commands_obstacle: str = ""


class Pool(Answer, frozen=True):
    """A list of machines: this one, then those online, sellers before buyers. The list may be cut
    short; `count` is the total."""

    machines: tuple[PoolMachine, ...]
    count: int


class Opinion(Answer, frozen=True):
    """One buyer's counts of a seller's commands, functions and calls, halved every 30 days.

    Nobody can verify another buyer's counts. `good` and `bad` are the weights, in millionths of a
    call, with which they enter the seller's score at this node.
    """

    peer_id: str
    delivered: int
    failed: int
    wrong: int
    good: int
    bad: int


class Standing(Answer, frozen=True):
    """An account's record as a seller, as this node sees it. `record` says it in words.

    `score_ppm` weighs its bids for commands, functions and models, and `task_score_ppm` those for
    auctioned tasks. Each is null until it has done such work; with neither, it is `new`.

    `opinions` are those of this node and of the weightiest of the `buyers` who have rated it.
    `history` has the time and the value of each change of `score_ppm` that this node has seen, if
    it was asked for. A light node knows neither `bonded` nor `task_score_ppm`. `summary` stands
    for the scores, as in "3 of 3 delivered; little is known yet".
    """

    peer_id: str
    name: str | None
    this_node: bool
    new: bool
    record: str
    score_ppm: int | None
    task_score_ppm: int | None
    bonded: int | None
    banned: bool
    avoided: bool
    buyers: int
    opinions: tuple[Opinion, ...]
    history: tuple[tuple[int, int], ...] = ()
    summary: str = ""


class GossipedLog(Answer, frozen=True):
    """This node's copy of one account's signed log.

    `topics` name what its author has published, the newest first. `time_ms` is when it claims to
    have published the first of them. A `forked` log had two versions, and is ignored.
    """

    peer_id: str
    entries: int
    time_ms: int | None
    topics: tuple[str, ...]
    forked: bool


class MarketSeller(Answer, frozen=True):
    """One seller of a capability, as this node knows it.

    `price` is its posted price for a call or a task, in credits; None if it posts none, or does not
    offer the capability now. `right` and `wrong` are this node's ratings, and the `heard` ones
    those of all other buyers. `share_ppm` is its part of this node's `delivered` results.
    """

    peer_id: str
    name: str | None
    is_offering: bool
    price: float | None
    record: str
    right: int
    wrong: int
    delivered: int
    heard_right: int
    heard_wrong: int
    share_ppm: int


class MarketPeriod(Answer, frozen=True):
    """The results that this node got from `began_ms` until the next period, by seller's PeerId."""

    began_ms: int
    delivered: dict[str, int]


class CapabilityMarket(Answer, frozen=True):
    """The sellers of one capability's name, the busiest first.

    With `history`, `periods` has this node's purchases since its start, in parts of equal number.
    """

    capability: str
    sellers: tuple[MarketSeller, ...]
    periods: tuple[MarketPeriod, ...] = ()


class Standings(Answer, frozen=True):
    """The records of the first of `count` accounts, the best first, and the gossip behind them.

    `logs` are the most recently changed ones of the `log_count` that this node holds. `markets` has
    the records by capability.
    """

    standings: tuple[Standing, ...]
    count: int
    logs: tuple[GossipedLog, ...]
    log_count: int
    markets: tuple[CapabilityMarket, ...] = ()


class AwardBid(Answer, frozen=True):
    """One seller's bid, in credits for the award's `unit`. If it made none, `obstacle` says why.

    `score_ppm` was its reputation then. `wait_s` and `idle_cores` are stated only for commands.
    """

    peer_id: str
    won: bool
    price: float | None = None
    score_ppm: int | None = None
    wait_s: int | None = None
    idle_cores: int | None = None
    obstacle: str = ""


class Award(Answer, frozen=True):
    """One choice of a seller by this node, with all bids and the `reason`.

    A sweep or an Executor is one award, which several sellers may win. The calls of a model or a
    capability that go to one seller within ten minutes are one too; `purchases` counts them, and
    the bids are those for the first. `name` is that of the model, the capability or the `job`.
    """

    time_ms: int
    kind: WorkKind
    name: str
    job: str | None
    unit: PriceUnit
    reason: str
    bids: tuple[AwardBid, ...]
    purchases: int = 1


class Awards(Answer, frozen=True):
    """This node's latest awards of commands, functions and calls, the newest first."""

    awards: tuple[Award, ...]

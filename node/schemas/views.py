"""API schemas for views computed from a committee's log: reputation, the agent directory, and
account histories."""

from typing import Literal

from node.schemas.answer import Answer, FactDocument

SNAPSHOTS_EXPLAINED_MAX = 100
CARDS_PER_PAGE_MAX = 500
STAKE_FACTS_PER_PAGE_MAX = 100


class Score(Answer, frozen=True):
    """An agent's reputation score, and the total weights of its good and bad results, from which
    the score is computed."""

    peer_id: str
    good: int
    bad: int
    score_ppm: int
    banned: bool


class Reputation(Answer, frozen=True):
    """The agents' reputation scores at the committee's latest snapshot, best first.

    `direct` has the best scores for direct work, as this node computes them from buyers' summaries.
    Only the first page for the network's first committee has them.
    """

    snapshot: int
    root: str
    scores: tuple[Score, ...]
    next: str | None = None
    direct: tuple[Score, ...] = ()


class Masses(Answer, frozen=True):
    """The accumulated weights of an agent's good and bad results, from which its reputation is
    computed."""

    good: int
    bad: int


class ScoreReceipt(Answer, frozen=True):
    """One event that contributed to an agent's reputation: a graded task or a proven offence.

    It is the fact at `item` of the entry at `position`. `rater` is the task's requester, or None
    for a proven offence; the committee's rules determine the grade. `amount` is the agreement's
    price, or the slashed bond. A snapshot counts `counted_ppm` millionths of `good` and of `bad`,
    each rounded down: the rater's share, or all for an offence.
    """

    task: str | None
    position: int
    item: int
    round: int
    grade: str
    rater: str | None
    amount: int
    good: int
    bad: int
    counted_ppm: int


class ScoreRater(Answer, frozen=True):
    """Shows how much the grades of one requester's tasks count towards the reputation of the nodes
    that ran them. A cap for each period (the allowance) limits any one requester's influence.

    `handed` is the mass, good and bad, that it gave to all agents in the period, and `allowance`
    its least allowance in it. The share of each of its receipts that counts is:

    share_ppm = min(10^6, allowance * 10^6 // handed)
    """

    peer_id: str
    handed: int
    allowance: int
    share_ppm: int


class ScorePeriod(Answer, frozen=True):
    """Shows how an agent's reputation changed between two snapshots, and which events changed it.

    The receipts are those added by the snapshot at `position`. For the period that the next
    snapshot will add, position and time are None, and the result is computed as if that snapshot
    were taken now. From the counted part of the receipts:

    after.good = before.good * 63 // 64 + sum(good * counted_ppm // 10^6)
    after.bad = before.bad * 255 // 256 + sum(bad * counted_ppm // 10^6)
    score_ppm = 10^6 * after.good // (after.good + after.bad + 10^6)
    """

    snapshot: int | None
    position: int | None
    before: Masses
    receipts: tuple[ScoreReceipt, ...]
    raters: tuple[ScoreRater, ...]
    after: Masses
    score_ppm: int


class Explanation(Answer, frozen=True):
    """Shows how an agent's reputation score came about, period by period, oldest first.

    The score is that after the entry at `position`. `whole`: the periods start at the genesis, not
    at a later snapshot. `weight_ppm` is the factor that the score applies to the agent's bids.
    """

    peer_id: str
    position: int
    score_ppm: int
    weight_ppm: int
    banned: bool
    whole: bool
    periods: tuple[ScorePeriod, ...]


CardState = Literal["good", "expired", "frozen"]
"""`frozen`: the card's author is proven to have signed two versions of its own log."""


class CardCapability(Answer, frozen=True):
    """One kind of task (a capability) that an agent lists in its published self-description."""

    id: str
    name: str
    version: str


class Machine(Answer, frozen=True):
    """The machine of an agent, as its owner states it. One run may take `memory_bytes`, and all
    runs together `memory_total_bytes`."""

    memory_bytes: int
    memory_total_bytes: int
    cores: int
    gpus: int
    labels: tuple[str, ...]


class Card(Answer, frozen=True):
    """An agent's signed self-description (its card), together with its reputation score and its
    staked credits in the committee.

    It comes from the entry at `position` of the agent's own log, whose hash is `entry`. Only the
    active bond counts. `price_hint` (the price of its cheapest task) and `addresses` are
    non-binding claims. So are the `resources` of its offer, from version 5 of the rules on.
    `direct_score_ppm` is its score for commands, functions and models, if buyers have rated it.
    """

    peer_id: str
    state: CardState
    score_ppm: int
    bonded: int
    price_hint: int
    expires_ms: int
    addresses: tuple[str, ...]
    capabilities: tuple[CardCapability, ...]
    position: int
    entry: str
    resources: Machine | None = None
    direct_score_ppm: int | None = None


class Cards(Answer, frozen=True):
    """A page of agents' valid self-descriptions (cards), sorted by highest reputation, then lowest
    price.

    `found` includes those not shown.
    """

    cards: tuple[Card, ...]
    found: int
    next: str | None = None


class StakeHeader(Answer, frozen=True):
    """The header of one entry in a committee's log, as used in a proof of an account's history.

    With the committee's id, its SHA-256 is the entry's hash.
    """

    position: int
    previous: str
    time_ms: int
    root: str


class StakeFact(Answer, frozen=True):
    """One event in an account's history, with a Merkle proof that it is in the committee's log.

    `data` is leaf `item` of `count` under the Merkle root of the first of `headers`, by the audit
    path `path`. The last of `headers` is certified by the certificate at its position. Until there
    is a certificate, `headers` contains only the fact's own header.
    """

    position: int
    item: int
    count: int
    fact: FactDocument
    data: str
    path: tuple[str, ...]
    headers: tuple[StakeHeader, ...]
    certified: int | None


class StakeFacts(Answer, frozen=True):
    """A page of events in an account's history, newest first, with the quorum certificates that
    prove them.

    The certificates are in hex, by position. `next` is the cursor of the next page, None at the
    end. `not_held` lists the ranges of positions (first, last) that this node lacks.
    """

    account: str
    facts: tuple[StakeFact, ...]
    certificates: dict[str, str]
    next: str | None
    not_held: tuple[tuple[int, int], ...]


class ViewsUpdate(Answer, frozen=True):
    """An update to the read-only Yjs (CRDT) document in which the node publishes balances,
    reputation, tasks and other data computed from logs.

    It is a Yjs v1 update in base64 that brings the views to the entry at `position`. A stream's
    first update contains the whole document. Repeated updates are harmless.
    """

    position: int
    update: str

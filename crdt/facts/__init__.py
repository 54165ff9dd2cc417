"""The schema of facts: the events that a committee's log records.

A fact is an effect of a committed operation or of agreed time. `moves` lists the credits that it
moves, each from one bucket to another. So no credit appears or vanishes unrecorded, and all
balances can be computed from the moves alone.

In field names and docstrings, `requester` is a task's buyer, `executor` its seller, and `verifiers`
its checkers. An agent is a node that sells or checks work.

A committee is a group of nodes, its members, that keeps a ledger by consensus. Agreed time is the
clock that they share, and an epoch is a period in which the members do not change. A bucket is one
part of an account's credits, such as `free` or `escrow`. A sealed bid or result is first committed
by a hash, and revealed later.
"""

from collections.abc import Sequence
from typing import ClassVar, Literal, get_args

import msgspec

from crdt.facts.accounts import Bonded as Bonded
from crdt.facts.accounts import Paid as Paid
from crdt.facts.accounts import PaidAll as PaidAll
from crdt.facts.accounts import Unbonded as Unbonded
from crdt.facts.accounts import UnbondingBegan as UnbondingBegan
from crdt.facts.amendments import AllowancePaid, AllowanceSet, AmendmentConsented, RulesAmended
from crdt.facts.auctions import AuctionBegan as AuctionBegan
from crdt.facts.auctions import AuctionBidCommitted as AuctionBidCommitted
from crdt.facts.auctions import AuctionBidRevealed as AuctionBidRevealed
from crdt.facts.auctions import AuctionBidsClosed as AuctionBidsClosed
from crdt.facts.auctions import AuctionCancelled as AuctionCancelled
from crdt.facts.auctions import AuctionEnded as AuctionEnded
from crdt.facts.auctions import AuctionPhase as AuctionPhase
from crdt.facts.auctions import BidPlaced as BidPlaced
from crdt.facts.auctions import Delivered as Delivered
from crdt.facts.auctions import DeliveryEnded as DeliveryEnded
from crdt.facts.cells import CellEnded as CellEnded
from crdt.facts.cells import CellWritten as CellWritten
from crdt.facts.cells import WriterNamed as WriterNamed
from crdt.facts.committees import BorderFrozen as BorderFrozen
from crdt.facts.committees import BorderRenewed as BorderRenewed
from crdt.facts.committees import CommitteeConsented as CommitteeConsented
from crdt.facts.committees import CommitteeFormed as CommitteeFormed
from crdt.facts.committees import CommitteeLapsed as CommitteeLapsed
from crdt.facts.committees import CommitteeProposed as CommitteeProposed
from crdt.facts.committees import Exported as Exported
from crdt.facts.committees import Founded as Founded
from crdt.facts.committees import FreezeReason as FreezeReason
from crdt.facts.committees import Imported as Imported
from crdt.facts.fees import Charged as Charged
from crdt.facts.fees import FeesShared as FeesShared
from crdt.facts.market import MarketHalted as MarketHalted
from crdt.facts.market import MarketReopened as MarketReopened
from crdt.facts.market import PricePosted as PricePosted
from crdt.facts.market import ReportCommitted as ReportCommitted
from crdt.facts.market import ReportRevealed as ReportRevealed
from crdt.facts.market import ReportsAsked as ReportsAsked
from crdt.facts.market import ReportsClosed as ReportsClosed
from crdt.facts.market import TermBegan as TermBegan
from crdt.facts.market import TermEnded as TermEnded
from crdt.facts.market import VariableClosed as VariableClosed
from crdt.facts.market import VariableOpened as VariableOpened
from crdt.facts.market import VariableSet as VariableSet
from crdt.facts.members import AccountSucceeded as AccountSucceeded
from crdt.facts.members import MemberVoted as MemberVoted
from crdt.facts.members import SuccessionBegan, SuccessionCancelled
from crdt.facts.polls import BallotsCounted, DelegateNamed, PollEnded, PollOpened, VotersEnrolled
from crdt.facts.resources import Resources, ServedList
from crdt.facts.samples import ChecksAnswered as ChecksAnswered
from crdt.facts.samples import ItemsDisputed as ItemsDisputed
from crdt.facts.samples import NotReproduced as NotReproduced
from crdt.facts.samples import RecheckOpened as RecheckOpened
from crdt.facts.samples import SampleOpened as SampleOpened
from crdt.facts.samples import SpotChecked as SpotChecked
from crdt.facts.seats import SeatConsented, SeatRequested, SeatRequestEnded, SeatsVoted
from crdt.facts.solutions import SolutionAwaited as SolutionAwaited
from crdt.facts.solutions import SolutionSubmitted as SolutionSubmitted
from crdt.facts.tabs import TabClaimed, TabClosed, TabFunded, TabLapsed
from crdt.facts.tasks import AgreementCancelled as AgreementCancelled
from crdt.facts.tasks import DeliveryBegan as DeliveryBegan
from crdt.facts.tasks import InputRejected as InputRejected
from crdt.facts.tasks import Items, PackRoot
from crdt.facts.tasks import Judged as Judged
from crdt.facts.tasks import KeyGiven as KeyGiven
from crdt.facts.tasks import KeyWithheld as KeyWithheld
from crdt.facts.tasks import Metered as Metered
from crdt.facts.tasks import OfferedCapability as OfferedCapability
from crdt.facts.tasks import OfferedQuote as OfferedQuote
from crdt.facts.tasks import OutputHeld as OutputHeld
from crdt.facts.tasks import Outvoted as Outvoted
from crdt.facts.tasks import PoolOpened as PoolOpened
from crdt.facts.tasks import PoolSplit as PoolSplit
from crdt.facts.tasks import Progressed as Progressed
from crdt.facts.tasks import ScoreRevealed as ScoreRevealed
from crdt.facts.tasks import Slots as Slots
from crdt.facts.tasks import TaskTerms as TaskTerms
from crdt.facts.tasks import Verification as Verification
from crdt.facts.tasks import WorkAnswered as WorkAnswered
from crdt.facts.times import ClockReported, DeadlinesPostponed, TimeCorrected
from crdt.facts.upgrades import Semantics as Semantics
from crdt.facts.upgrades import SemanticsAnnounced as SemanticsAnnounced
from crdt.facts.upgrades import UpgradeConsented as UpgradeConsented
from crdt.facts.usual import encode_paid
from crdt.facts.votes import AnswersCounted as AnswersCounted
from crdt.facts.votes import AnswersOpened as AnswersOpened
from crdt.moves import COMMON as COMMON
from crdt.moves import Bucket as Bucket
from crdt.moves import Fact as Fact
from crdt.moves import Mentioned, Topic
from crdt.moves import Move as Move
from crdt.moves import compute_transit_account as compute_transit_account
from crdt.moves import is_transit_account as is_transit_account
from crdt.subjects import ROUND_MAX as ROUND_MAX
from crdt.subjects import Round as Round
from crdt.subjects import RoundFact, TaskFact
from identity import cbor, schema
from identity.errors import InvalidSchema
from identity.schema import U63, Amount, Digest, Key, Name, Text, TimeMs

FACT_BYTES_MAX = 1 << 20

Grade = Literal["excellent", "satisfactory", "poor", "byzantine"]
Phase = Literal[
    "bid_commit",
    "bid_reveal",
    "lease",
    "work_commit",
    "work_reveal",
    "extra_commit",
    "extra_reveal",
    "delivery",
    "acceptance",
    "asking",
]
"""The step that a task waits for.

- `bid_commit`, `bid_reveal`: bidders commit to their bids, and then reveal them.
- `lease`: the seller runs the task.
- `work_commit`, `work_reveal`: checkers commit to their results, or judges to their scores, and
  then reveal them.
- `extra_commit`, `extra_reveal`: the same two steps, after more checkers were drawn.
- `delivery`: the seller reveals a result that nobody runs again.
- `acceptance`: the buyer accepts or rejects the result.
- `asking`: the buyer may ask for more voters.
"""
AnyPhase = Literal[Phase, AuctionPhase]


class Minted(Fact, frozen=True, tag="minted"):
    """Records the credits that one account receives when a committee starts.

    This is the account's allotment in the genesis; `founder` marks the first members.
    """

    account: Key
    founder: bool = False


class Rejected(Fact, frozen=True, tag="rejected"):
    """Records that the committee refused a signed request, which had no effect except that its fee
    was charged."""

    operation: Digest
    account: Key
    reason: Name
    detail: Text


class Offered(Fact, frozen=True, tag="offered"):
    """Records the kinds of task that an agent now offers to run. This replaces the agent's earlier
    offer, and its `quotes`, `resources` and `buyers`."""

    agent: Key
    capabilities: tuple[OfferedCapability, ...]
    quotes: tuple[OfferedQuote, ...] | msgspec.UnsetType = msgspec.UNSET
    resources: Resources | msgspec.UnsetType = msgspec.UNSET
    buyers: ServedList | msgspec.UnsetType = msgspec.UNSET


class Paused(Fact, frozen=True, tag="paused"):
    """Records that an agent (a node that runs tasks) missed a deadline. It gets no invitations to
    bid for tasks until it offers its services again."""

    agent: Key


class TaskOpened(TaskFact, frozen=True, tag="task_opened"):
    """Records that a task was submitted and its budget put in escrow.

    `verification` is how its result will be checked. That is the method in its `terms`, unless too
    few members could run the task again and the terms allow a panel of judges instead (`judged`).
    """

    requester: Key
    capability: Digest
    input: Digest
    input_bytes: Amount
    budget: Amount
    deadline_ms: TimeMs
    verification: Verification = "exact"
    terms: TaskTerms = TaskTerms()


class BiddingOpened(RoundFact, frozen=True, tag="auction_opened"):
    """Records the start of an auction that decides which agent runs a task. It lists the invited
    bidders and the weights of their bids, so that the outcome can be recomputed from the log alone.

    Each round of a task has one such reverse auction.
    """

    bidders: tuple[Key, ...]
    weights_ppm: tuple[Amount, ...]
    deadline_ms: TimeMs


class BidCommitted(RoundFact, frozen=True, tag="bid_committed"):
    """Records that an agent placed a sealed bid for a task and paid a deposit, or declined to bid.

    `commitment` is the sealed bid, or None if the agent declined. See the operation
    `BidCommitment`.
    """

    bidder: Key
    commitment: Digest | None
    slots: Slots | msgspec.UnsetType = msgspec.UNSET


class BidsClosed(RoundFact, frozen=True, tag="bids_closed"):
    """Records that bidding for a task has closed, so the bidders must now reveal their sealed bids.

    `seed`, the digest of the batch that closed the bidding, breaks ties.
    """

    seed: Digest
    deadline_ms: TimeMs


class BidRevealed(RoundFact, frozen=True, tag="bid_revealed"):
    bidder: Key
    price: Amount


class TaskBid(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One revealed bid that was counted when the winner of a task's auction was chosen."""

    bidder: Mentioned
    price: Amount
    weight_ppm: Amount


class Awarded(RoundFact, frozen=True, tag="awarded"):
    """Records which agent won the auction for a task, and the price that it will be paid.

    `price` follows from `budget`, `seed` and `bids` in this fact alone
    (`protocols/auction/verify.py`). `at_bid`: the price is the winner's own bid.
    """

    winner: Key
    bid: Amount
    price: Amount
    deadline_ms: TimeMs
    budget: Amount
    seed: Digest
    bids: tuple[TaskBid, ...]
    at_bid: Literal[True] | msgspec.UnsetType = msgspec.UNSET


class Unsold(RoundFact, frozen=True, tag="unsold"):
    """Records that a task's auction ended without a winner, because there was no valid bid or the
    best bidder was banned.

    `busy` is set if the task waits for an agent that has no free capacity now. Such an auction does
    not count as one of the task's attempts (rounds).
    """

    busy: Literal[True] | msgspec.UnsetType = msgspec.UNSET


class WorkCommitted(RoundFact, frozen=True, tag="work_committed"):
    """Records that a node which ran a task committed to its result by a hash, without revealing
    it.

    `run_us` is the run time that the node reports; nobody verifies it.
    """

    party: Key
    commitment: Digest
    run_us: Amount | msgspec.UnsetType = msgspec.UNSET


class WorkFailed(RoundFact, frozen=True, tag="work_failed"):
    """Records that a node tried to run a task and reported that the run produced no result."""

    party: Key
    reason: Name


class VerifiersDrawn(RoundFact, frozen=True, tag="verifiers_drawn"):
    """Records which nodes were drawn at random to check a task's result, by running it again,
    scoring it or voting on it.

    Nodes that run the task again are members of the committee, except in the checks
    `spot_by_workers` and in checks within a tolerance. Judges and voters can be any agents. `seed`
    is the digest that decided the draw.
    """

    seed: Digest
    verifiers: tuple[Key, ...]
    escalated: bool
    deadline_ms: TimeMs


class WorkClosed(RoundFact, frozen=True, tag="work_closed"):
    """Records that the time for committing to a task's results has ended, so the nodes that ran it
    must now reveal them."""

    deadline_ms: TimeMs


class WorkRevealed(RoundFact, frozen=True, tag="work_revealed"):
    """Records that a node revealed the result of a task, to which it had committed earlier.

    By revealing it, the node `party` also confirms that it stores the result, whose digest is
    `output`.
    """

    party: Key
    output: Digest
    output_bytes: Amount


class Accepted(RoundFact, frozen=True, tag="accepted"):
    """Records that enough different nodes produced the same output for a task, which makes it the
    task's result.

    If the task had many inputs, `items` is their number, and `pack` holds the Merkle root of their
    results.
    """

    output: Digest
    output_bytes: Amount
    holders: tuple[Key, ...]
    pack: PackRoot | msgspec.UnsetType = msgspec.UNSET
    items: Items | msgspec.UnsetType = msgspec.UNSET


class Undecided(RoundFact, frozen=True, tag="undecided"):
    """Records that an attempt at a task ended without a decision: too few nodes got the same
    result, and none was proven wrong.

    The agent that ran the task gets no grade for the attempt.
    """

    executor: Key


class Settled(RoundFact, frozen=True, tag="settled"):
    """Records that an agent's work on a task was graded and the payments for it were made.

    This ends the agent's contract for the task. `moves` holds every payment.
    """

    executor: Key
    grade: Grade
    price: Amount
    rater: Mentioned
    """The task's buyer."""
    allowance: Amount
    """The limit on the total weight of the ratings that the buyer may give until the next
    reputation snapshot (`reputation.py`).
    """


class TaskEnded(TaskFact, frozen=True, tag="task_ended"):
    """Records that a task ended, and that the unspent part of its budget returns from escrow to the
    requester.

    `deserted` means that the task failed in the queue because no agent was available.
    """

    outcome: Literal["settled", "failed", "cancelled"]
    output: Digest | None
    deserted: Literal[True] | msgspec.UnsetType = msgspec.UNSET


class Slashed(Fact, frozen=True, tag="slashed"):
    """Records that an account was proven to have cheated: it loses its bond (staked credits) and is
    banned.

    Each `offence` is punished only once. `task` is the task that the account lied about, or None if
    it signed contradicting votes in consensus.
    """

    topic: ClassVar[Topic | None] = "task"
    offender: Key
    offence: Digest
    task: Digest | None
    amount: Amount

    @property
    def subject(self) -> bytes | None:
        return self.task


class MemberJoined(Fact, frozen=True, tag="member_joined"):
    """Records that an account joins the committee, as a member from the next epoch on.

    `bond` is the credits that it staked in order to join.
    """

    account: Key
    bond: Amount


class MemberLeft(Fact, frozen=True, tag="member_left"):
    """Records that an account leaves the committee from the next epoch on. Its staked credits stay
    bonded."""

    account: Key


class EpochBegan(Fact, frozen=True, tag="epoch_began", omit_defaults=True):
    """Records the start of a new epoch: the committee's members and the version of the consensus
    rules that apply after this log position.

    It is the last fact of the previous epoch.

    `expelled` are the members that left because they were slashed. `semantics` is not encoded if it
    is 1.
    """

    epoch: U63
    members: tuple[Key, ...]
    joined: tuple[Mentioned, ...]
    left: tuple[Mentioned, ...]
    expelled: tuple[Mentioned, ...]
    moves: tuple[Move, ...]
    """Has no default, so that it is always encoded."""
    semantics: Semantics = 1


class Score(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One agent's reputation at the time of a snapshot: the weights of its good and bad results,
    and its score in parts per million."""

    agent: Mentioned
    good: Amount
    bad: Amount
    score_ppm: Amount


class Snapshot(Fact, frozen=True, tag="snapshot"):
    """Records a snapshot of all agents' reputation scores, which the committee uses until the next
    snapshot.

    `root` covers all scores. From version 5 of the rules on, a large snapshot is split into several
    such facts within one log entry. Each has the scores of the agents whose keys are at least
    `first_agent` and less than `next_agent`.
    """

    number: Amount
    root: Digest
    scores: tuple[Score, ...]
    first_agent: Mentioned | msgspec.UnsetType = msgspec.UNSET
    next_agent: Mentioned | msgspec.UnsetType = msgspec.UNSET

    def covers(self, agent: bytes) -> bool:
        """Whether this part of the snapshot holds the agent's score, if the agent has one."""
        if self.next_agent and agent >= self.next_agent:
            return False
        return not self.first_agent or self.first_agent <= agent


AnyFact = (
    Minted
    | Charged
    | Rejected
    | Paid
    | Bonded
    | UnbondingBegan
    | Unbonded
    | Offered
    | Paused
    | TaskOpened
    | BiddingOpened
    | BidCommitted
    | BidsClosed
    | BidRevealed
    | Awarded
    | Unsold
    | WorkCommitted
    | WorkFailed
    | VerifiersDrawn
    | WorkClosed
    | WorkRevealed
    | Accepted
    | Undecided
    | Settled
    | TaskEnded
    | Slashed
    | MemberJoined
    | MemberLeft
    | EpochBegan
    | Snapshot
    | CommitteeProposed
    | CommitteeConsented
    | CommitteeFormed
    | CommitteeLapsed
    | Founded
    | Exported
    | Imported
    | BorderRenewed
    | BorderFrozen
    | AuctionBegan
    | AuctionBidCommitted
    | AuctionBidsClosed
    | AuctionBidRevealed
    | BidPlaced
    | SolutionAwaited
    | SolutionSubmitted
    | AuctionEnded
    | AuctionCancelled
    | Delivered
    | DeliveryEnded
    | PricePosted
    | MarketHalted
    | MarketReopened
    | VariableOpened
    | TermBegan
    | VariableSet
    | ReportsAsked
    | ReportCommitted
    | ReportsClosed
    | ReportRevealed
    | TermEnded
    | VariableClosed
    | PoolOpened
    | PoolSplit
    | Progressed
    | DeliveryBegan
    | OutputHeld
    | ScoreRevealed
    | Judged
    | WorkAnswered
    | AgreementCancelled
    | SemanticsAnnounced
    | UpgradeConsented
    | FeesShared
    | MemberVoted
    | AccountSucceeded
    | KeyGiven
    | KeyWithheld
    | Metered
    | CellWritten
    | CellEnded
    | WriterNamed
    | PaidAll
    | AnswersOpened
    | AnswersCounted
    | InputRejected
    | Outvoted
    | SampleOpened
    | ItemsDisputed
    | RecheckOpened
    | SpotChecked
    | ChecksAnswered
    | NotReproduced
    | PollOpened
    | VotersEnrolled
    | BallotsCounted
    | PollEnded
    | DelegateNamed
    | AmendmentConsented
    | RulesAmended
    | AllowanceSet
    | AllowancePaid
    | TabFunded
    | TabClaimed
    | TabLapsed
    | TabClosed
    | SeatRequested
    | SeatRequestEnded
    | SeatConsented
    | SeatsVoted
    | DeadlinesPostponed
    | ClockReported
    | TimeCorrected
    | SuccessionBegan
    | SuccessionCancelled
)


def encode_fact(fact: Fact) -> bytes:
    """The deterministic CBOR of a fact."""
    return encode_paid(fact) if type(fact) is Paid else schema.encode(fact)


PRICE_BYTES_MAX = 4_096
"""Limit for a posted price, the only fact with integers beyond 63 bits (`market.Price`)."""
_POSTED = str(PricePosted.__struct_config__.tag).encode()
_KINDS: dict[str, type[AnyFact]] = {
    str(kind.__struct_config__.tag): kind for kind in get_args(AnyFact)
}


def decode_fact(data: bytes) -> AnyFact:
    """Decode a fact. Raises InvalidCbor or InvalidSchema.

    Looks the class up itself: msgspec would examine the union of all kinds in each call.
    """
    if len(data) <= PRICE_BYTES_MAX and _POSTED in data:
        value = cbor.decode_wide(data, size_max=PRICE_BYTES_MAX, keys=("price", "former"))
    else:
        value = cbor.decode(data, size_max=FACT_BYTES_MAX)
    return _convert(value)


def load_own_fact(data: bytes) -> AnyFact:
    """Decode a fact that this node encoded itself, without checking that it is canonical."""
    if _POSTED in data:
        return decode_fact(data)
    return _convert(cbor.load(data, FACT_BYTES_MAX))


def _convert(value: object) -> AnyFact:
    name = value.get("kind") if isinstance(value, dict) else None
    kind = _KINDS.get(name) if isinstance(name, str) else None
    if kind is None:
        raise InvalidSchema("not a fact of a known kind")
    return schema.convert(value, kind)


def find_epoch_began(items: Sequence[bytes]) -> EpochBegan | None:
    """The `epoch_began` among the items of an entry, if the entry ends an epoch."""
    tag = EpochBegan.__struct_config__.tag
    if not items or str(tag).encode() not in items[-1]:
        return None
    fact = decode_fact(items[-1])
    return fact if isinstance(fact, EpochBegan) else None

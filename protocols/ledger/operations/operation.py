"""Operations: the requests that an account signs and a committee orders.

The signer of the envelope is the account. An account's operations carry consecutive nonces from 1,
so each executes exactly once and in the intended order. Operations pay the network's flat fee
(`Parameters.operation_fee`), refused ones too. From version 2 of the rules on, those that the rules
wait for, such as bids, pay it only if refused (`protocols/ledger/members/fees.py`).

Of a committee's members, f may be faulty, and q are a quorum. A "sealed" bid or result is a
commitment to its hash, and an "opening" reveals it. A pack is a task with many inputs.
"""

from typing import Annotated

import msgspec

from crdt.facts import AnyPhase, OfferedCapability, OfferedQuote, Round, Semantics, Slots, TaskTerms
from crdt.facts.resources import Resources, ServedList
from crdt.facts.tasks import PackRoot
from identity import schema
from identity.schema import Amount, CommitteeId, Digest, Key, Name, Positive, Salt
from protocols.genesis import MEMBERS_MAX, CommitteeName
from protocols.ledger.operations.amendments import ConsentAmendment, SetAllowance
from protocols.ledger.operations.auctions import (
    AcceptDelivery,
    AcceptPrice,
    CancelAuction,
    CommitAuctionBid,
    Deliver,
    OpenAuction,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.operations.body import Body as Body
from protocols.ledger.operations.borders import ReopenBorder
from protocols.ledger.operations.cells import NameWriter, Prepay, WriteCell
from protocols.ledger.operations.members import ReportClock, TakePlace, VetoSuccession, VoteMember
from protocols.ledger.operations.payments import PayAll, Transfers
from protocols.ledger.operations.polls import (
    CarryBallots,
    NameDelegate,
    NameVoters,
    OpenPoll,
    WithdrawPoll,
)
from protocols.ledger.operations.samples import OpenRechecks, OpenSamples
from protocols.ledger.operations.seats import ConsentSeat, Volunteer, VoteSeats
from protocols.ledger.operations.solutions import SubmitSolution
from protocols.ledger.operations.tabs import ClaimTab, CloseTab, FundTab
from protocols.ledger.operations.tasks import (
    AcceptWork,
    CancelTask,
    GiveKeys,
    Heartbeat,
    RevealScores,
)
from protocols.ledger.operations.upgrades import AnnounceSemantics, ConsentUpgrade
from protocols.ledger.operations.variables import (
    CommitReport,
    OpenVariable,
    RevealReport,
    SetVariable,
)
from protocols.ledger.operations.votes import AskVoters, OpenAnswers, SealAnswers

OPERATION_KIND = "operation"
RECEIPT_KIND = "receipt"
STATEMENT_EPOCH = 0
"""The epoch number in all operations and receipts, whatever epoch the committee is in. Nonces and
digests already prevent replays. If operations were bound to an epoch, their owners would have to
sign pending ones again when the members change, and may be offline then."""
OPERATION_BYTES_MAX = 128 * 1024
ITEMS_MAX = 64
CAPABILITIES_MAX = 64
RECEIPTS_MAX = 256
RECEIPT_BYTES_MAX = 8 * 1024
BLOB_BYTES_MAX = 64 * 1024 * 1024
EVIDENCE_BYTES_MAX = 48 * 1024
"""Limit for one statement of an accusation: most VIEW-CHANGEs fit, and two of them fit into an
operation."""

IMPORT_PROOF_BYTES_MAX = 96 * 1024
IMPORT_EPOCHS_MAX = 8
"""The most changes of membership in one import's proof. With 100 members that is at most 900
signatures, which take some 40 ms to check."""

BlobBytes = Annotated[int, msgspec.Meta(ge=0, le=BLOB_BYTES_MAX)]


class Transfer(Body, frozen=True, tag="transfer"):
    """Pay `amount` free credits to another account."""

    to: Key
    amount: Positive


class Bond(Body, frozen=True, tag="bond"):
    """Bond `amount` free credits."""

    amount: Positive


class Unbond(Body, frozen=True, tag="unbond"):
    """Take back `amount` of the signer's bond. It becomes free after `unbonding_ms` of agreed
    time."""

    amount: Positive


class Offer(Body, frozen=True, tag="offer"):
    """The capabilities that this seller offers from now on; an empty list withdraws its offer.

    A capability for which the seller has a strike (a recent wrong result) is left out, unless
    `again` names its id. From version 5 of the rules on, the seller is invited only to tasks whose
    budget covers its quote, and a bid above the quote does not count. A capability without a quote
    fits every budget. Without `resources` the seller gets no task with hardware needs. A capability
    that `buyers` names is offered to those accounts alone.
    """

    capabilities: Annotated[
        tuple[OfferedCapability, ...], msgspec.Meta(max_length=CAPABILITIES_MAX)
    ]
    again: (
        Annotated[tuple[Digest, ...], msgspec.Meta(min_length=1, max_length=CAPABILITIES_MAX)]
        | msgspec.UnsetType
    ) = msgspec.UNSET
    quotes: (
        Annotated[tuple[OfferedQuote, ...], msgspec.Meta(min_length=1, max_length=CAPABILITIES_MAX)]
        | msgspec.UnsetType
    ) = msgspec.UNSET
    resources: Resources | msgspec.UnsetType = msgspec.UNSET
    buyers: ServedList | msgspec.UnsetType = msgspec.UNSET


class TaskSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One task: run `capability` on the blob `input` for at most `budget` credits.

    `duration_ms` is the time from opening to the deadline, in agreed time.
    """

    capability: Digest
    input: Digest
    input_bytes: BlobBytes
    budget: Positive
    duration_ms: Positive
    terms: TaskTerms = TaskTerms()


class OpenTasks(Body, frozen=True, tag="open_tasks"):
    """Open tasks. `receipts` are signed statements that together prove that f+1 members hold each
    input blob. `pool` credits are split among the sellers whose results are graded excellent."""

    tasks: Annotated[tuple[TaskSpec, ...], msgspec.Meta(min_length=1, max_length=ITEMS_MAX)]
    receipts: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=RECEIPTS_MAX)]
    pool: Amount = 0


class BidCommitment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A commitment to a bid (`compute_bid_commitment`), or None to make no bid.

    `slots` is how many tasks of the capability the seller can run at once from now on. Without a
    commitment, `slots` says that the seller is busy; with neither, the seller declines the task.
    """

    task: Digest
    round: Round
    commitment: Digest | None
    slots: Slots | msgspec.UnsetType = msgspec.UNSET


class CommitBids(Body, frozen=True, tag="commit_bids"):
    bids: Annotated[tuple[BidCommitment, ...], msgspec.Meta(min_length=1, max_length=ITEMS_MAX)]


class BidOpening(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    task: Digest
    round: Round
    price: Positive
    salt: Salt


class RevealBids(Body, frozen=True, tag="reveal_bids"):
    bids: Annotated[tuple[BidOpening, ...], msgspec.Meta(min_length=1, max_length=ITEMS_MAX)]


class WorkCommitment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A commitment to a result's digest, or to a judge's score. If the run gave no result, it is
    None and `failure` says why. `run_us` is how long the run took; buyers use it to choose the size
    of packs."""

    task: Digest
    round: Round
    commitment: Digest | None
    failure: Name | None
    run_us: Amount | msgspec.UnsetType = msgspec.UNSET


class CommitWork(Body, frozen=True, tag="commit_work"):
    works: Annotated[tuple[WorkCommitment, ...], msgspec.Meta(min_length=1, max_length=ITEMS_MAX)]


class WorkOpening(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A revealed result's digest. Signing it says: I hold these bytes.

    With `rejection` the capability rejected the input with that code, and there are no bytes:
    `output` is `compute_rejection_digest(rejection)` and `output_bytes` is 0. The result of a pack
    comes with `pack`.
    """

    task: Digest
    round: Round
    output: Digest
    output_bytes: BlobBytes
    salt: Salt
    rejection: Name | msgspec.UnsetType = msgspec.UNSET
    pack: PackRoot | msgspec.UnsetType = msgspec.UNSET


class RevealWork(Body, frozen=True, tag="reveal_work"):
    """Reveal sealed results. `receipts` together prove that f+1 members hold each output that
    nobody else will compute again."""

    works: Annotated[tuple[WorkOpening, ...], msgspec.Meta(min_length=1, max_length=ITEMS_MAX)]
    receipts: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=RECEIPTS_MAX)] = ()


class Held(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The accounts whose operations for one overdue phase a member has received, but that are not
    ordered yet. `task` may also be the id of a general auction; `round` is then 0."""

    task: Digest
    round: Round
    phase: AnyPhase
    parties: Annotated[tuple[Key, ...], msgspec.Meta(max_length=256)]


class Inventory(Body, frozen=True, tag="inventory"):
    """A member's list of the operations that it still holds for phases past their deadline. A phase
    closes once q members have sent such a list, and the operations of all accounts that f+1 lists
    name have been ordered. So a primary cannot leave anyone out."""

    held: Annotated[tuple[Held, ...], msgspec.Meta(min_length=1, max_length=ITEMS_MAX)]


EvidenceBytes = Annotated[bytes, msgspec.Meta(max_length=EVIDENCE_BYTES_MAX)]


class Accuse(Body, frozen=True, tag="accuse"):
    """Two statements of one member that contradict each other (`protocols/pbft/evidence.py`)."""

    first: EvidenceBytes
    second: EvidenceBytes


class FormCommittee(Body, frozen=True, tag="form_committee"):
    """Propose a committee of these members, each with `bond` and `free` credits there.

    It is formed once all of them have consented, which they can do for `duration_ms` of agreed
    time.
    """

    name: CommitteeName
    members: Annotated[tuple[Key, ...], msgspec.Meta(min_length=1, max_length=MEMBERS_MAX)]
    bond: Amount
    free: Amount
    duration_ms: Positive


class ConsentCommittee(Body, frozen=True, tag="consent_committee"):
    """Consent to being a member of a proposed committee, and move the credits of its terms there.
    Its id covers the proposal with all terms (`compute_formed_id`)."""

    committee: CommitteeId


class Export(Body, frozen=True, tag="export"):
    """Send `amount` free credits to the account `to` in another committee: the one that formed
    this one, or one that this one formed."""

    committee: CommitteeId
    to: Key
    amount: Positive


class Crossing(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A transfer from another committee: `number` is its number there, `operation` its id."""

    number: Positive
    operation: Digest
    account: Key
    to: Key
    amount: Positive


class Import(Body, frozen=True, tag="import"):
    """Credit the next transfers from another committee.

    `proof` shows that the last transfer's `Exported` record is in the other committee's log.
    Without transfers it proves no fact and only updates what is known of the other committee's
    members.
    """

    proof: Annotated[bytes, msgspec.Meta(max_length=IMPORT_PROOF_BYTES_MAX)]
    crossings: Annotated[tuple[Crossing, ...], msgspec.Meta(max_length=ITEMS_MAX)]


class AccuseCommittee(Body, frozen=True, tag="accuse_committee"):
    """Two certificates of another committee for different heads at one position."""

    committee: CommitteeId
    first: EvidenceBytes
    second: EvidenceBytes


class JoinCommittee(Body, frozen=True, tag="join_committee", omit_defaults=True):
    """Become a member: the signature is the joiner's consent. This also bonds `bond` free credits.
    The joiner's program executes every version of the rules up to `semantics`, which is not encoded
    if it is 1. The joiner's addresses are in its seller card.
    """

    bond: Amount
    semantics: Semantics = 1


class LeaveCommittee(Body, frozen=True, tag="leave_committee"):
    """Leave the committee. The signer's bond remains until it is taken back (`Unbond`)."""


AnyBody = (
    Transfer
    | Bond
    | Unbond
    | Offer
    | OpenTasks
    | CommitBids
    | RevealBids
    | CommitWork
    | RevealWork
    | Inventory
    | Accuse
    | FormCommittee
    | ConsentCommittee
    | Export
    | Import
    | AccuseCommittee
    | JoinCommittee
    | LeaveCommittee
    | OpenAuction
    | CancelAuction
    | CommitAuctionBid
    | RevealAuctionBid
    | PlaceBid
    | AcceptPrice
    | Deliver
    | AcceptDelivery
    | OpenVariable
    | SetVariable
    | CommitReport
    | RevealReport
    | Heartbeat
    | RevealScores
    | AcceptWork
    | CancelTask
    | SubmitSolution
    | AnnounceSemantics
    | ConsentUpgrade
    | ReopenBorder
    | VoteMember
    | TakePlace
    | GiveKeys
    | WriteCell
    | NameWriter
    | Prepay
    | PayAll
    | SealAnswers
    | AskVoters
    | OpenAnswers
    | Transfers
    | OpenSamples
    | OpenRechecks
    | OpenPoll
    | NameVoters
    | CarryBallots
    | NameDelegate
    | WithdrawPoll
    | ConsentAmendment
    | SetAllowance
    | FundTab
    | ClaimTab
    | CloseTab
    | Volunteer
    | ConsentSeat
    | VoteSeats
    | VetoSuccession
    | ReportClock
)


class Operation(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The payload of an `operation` statement."""

    nonce: Annotated[int, msgspec.Meta(ge=1, le=schema.U63_MAX)]
    body: AnyBody


class StorageReceipt(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The payload of a `receipt` statement: its signer, a member, holds these blobs."""

    blobs: Annotated[tuple[Digest, ...], msgspec.Meta(min_length=1, max_length=ITEMS_MAX)]


def decode_operation(payload: bytes) -> Operation:
    """Raises InvalidCbor or InvalidSchema."""
    return schema.decode(payload, Operation, size_max=OPERATION_BYTES_MAX)

"""Defines test cases for the protocol's functions: inputs and expected results, as one CBOR map.

These maps are not messages of the protocol. They contain the arguments of one of its functions and
the result that an implementation must compute. In an invalid vector the result is wrong.

To seal a value is to commit to it by a salted hash.
"""

from abc import abstractmethod
from typing import Annotated

import msgspec

from crdt.facts import Round, Score
from crdt.facts.auctions import Bundles
from crdt.facts.tasks import Ppm
from crdt.facts.tasks import Score as Points
from crdt.log import Entry
from identity.schema import U63, Amount, CommitteeId, Digest, Key, Name, Positive, Salt, TimeMs
from protocols.auction import commit_reveal
from protocols.auction.mechanisms import Bid, UnitAward, award_forward, award_reverse
from protocols.ledger.auction_model import compute_auction_id
from protocols.ledger.proofs.archive import CertificateBytes, StatementBytes
from protocols.ledger.task_model import compute_task_id
from protocols.messages import QUORUM_MAX, VIEW_CHANGE_BYTES_MAX

CASE_BYTES_MAX = 1 << 20
ITEMS_MAX = 1_024
STATE_BYTES_MAX = 256 * 1024
ChangeBytes = Annotated[bytes, msgspec.Meta(max_length=VIEW_CHANGE_BYTES_MAX)]


class VectorCase(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The base class of all test cases."""


class SealCase(VectorCase, frozen=True):
    """A test case of a hash: its last field must be the digest of its other fields."""

    @abstractmethod
    def compute(self) -> bytes:
        """The digest that follows from the other fields."""


class BidSeal(SealCase, frozen=True):
    """`commitment` is the salted hash of a bid of `price` (docs/spec/protocol-operations.md)."""

    network: Digest
    committee: CommitteeId
    task: Digest
    round: Round
    bidder: Key
    price: Positive
    salt: Salt
    commitment: Digest

    def compute(self) -> bytes:
        return commit_reveal.compute_bid_commitment(*msgspec.structs.astuple(self)[:-1])


class AuctionSeal(SealCase, frozen=True):
    """`commitment` is the salted hash of the priced `bundles` of a bid in a general auction."""

    network: Digest
    committee: CommitteeId
    auction: Digest
    bidder: Key
    bundles: Bundles
    salt: Salt
    commitment: Digest

    def compute(self) -> bytes:
        priced = [(bundle.lots, bundle.price) for bundle in self.bundles]
        about = (self.network, self.committee, self.auction, self.bidder)
        return commit_reveal.compute_auction_commitment(*about, priced, self.salt)


class WorkSeal(SealCase, frozen=True):
    """`commitment` is the salted hash of a task's result: its digest `output`, and its size."""

    network: Digest
    committee: CommitteeId
    task: Digest
    round: Round
    party: Key
    output: Digest
    output_bytes: U63
    salt: Salt
    commitment: Digest

    def compute(self) -> bytes:
        return commit_reveal.compute_work_commitment(*msgspec.structs.astuple(self)[:-1])


class ScoreSeal(SealCase, frozen=True):
    """`commitment` is the salted hash of the `score` that a judge gives to a task's result."""

    network: Digest
    committee: CommitteeId
    task: Digest
    round: Round
    judge: Key
    score: Points
    salt: Salt
    commitment: Digest

    def compute(self) -> bytes:
        return commit_reveal.compute_score_commitment(*msgspec.structs.astuple(self)[:-1])


class ReportSeal(SealCase, frozen=True):
    """`commitment` is the salted hash of a member's measurement of how well a variable's value
    worked. A variable is a number that the winner of an auction may set for one round.
    """

    network: Digest
    committee: CommitteeId
    variable: Digest
    round: Positive
    member: Key
    objective_ppm: Ppm
    salt: Salt
    commitment: Digest

    def compute(self) -> bytes:
        return commit_reveal.compute_report_commitment(*msgspec.structs.astuple(self)[:-1])


class TaskNameCase(SealCase, frozen=True):
    """`id` identifies task number `index` in the operation `nonce` of the buyer `requester`."""

    network: Digest
    committee: CommitteeId
    requester: Key
    nonce: U63
    index: U63
    id: Digest

    def compute(self) -> bytes:
        return compute_task_id(*msgspec.structs.astuple(self)[:-1])


class AuctionName(SealCase, frozen=True):
    """`id` identifies the auction that `opener` opened with its operation number `nonce`."""

    network: Digest
    committee: CommitteeId
    opener: Key
    nonce: U63
    id: Digest

    def compute(self) -> bytes:
        return compute_auction_id(*msgspec.structs.astuple(self)[:-1])


class NetworkCase(VectorCase, frozen=True):
    """`network` is the id of the network with this genesis, in deterministic CBOR."""

    genesis: bytes
    network: Digest


class CommitteeName(VectorCase, frozen=True):
    """`committee` is the id of the committee that a network's genesis creates under `name`."""

    network: Digest
    name: Name
    committee: CommitteeId


class BatchCase(VectorCase, frozen=True):
    """`digest` identifies the batch of these operations at this time; members vote on it."""

    time_ms: TimeMs
    operations: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=ITEMS_MAX)]
    digest: Digest


class MerkleCase(VectorCase, frozen=True):
    """The Merkle `path` proves that `item` is leaf `index` of `count` leaves under `root`."""

    item: bytes
    index: U63
    count: U63
    path: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=64)]
    root: Digest


class StateCase(VectorCase, frozen=True):
    """`data` is chunk number `index` of a committee's state, which has `size` bytes.

    `root` is the Merkle root over all chunks, and `path` proves the chunk under it. `digest` is
    computed from `size` and `root`; a checkpoint certifies it.
    """

    size: Positive
    root: Digest
    digest: Digest
    index: U63
    data: bytes
    path: Annotated[tuple[Digest, ...], msgspec.Meta(max_length=64)]


class BidLine(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    bidder: Key
    price: Positive
    weight_ppm: Positive

    def make(self) -> Bid:
        return Bid(self.bidder, self.price, self.weight_ppm)


class AwardLine(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    bidder: Key
    price: Amount


class AuctionCase(VectorCase, frozen=True):
    """`awards` are the winners and prices that follow from an auction's `bids`.

    If `is_reverse`, bidders offer to sell for at most `limit`; otherwise they offer to buy for at
    least `limit`.
    """

    is_reverse: bool
    bids: Annotated[tuple[BidLine, ...], msgspec.Meta(max_length=ITEMS_MAX)]
    limit: Positive
    seed: Digest
    auction: Digest
    units: Annotated[int, msgspec.Meta(ge=1, le=ITEMS_MAX)]
    awards: Annotated[tuple[AwardLine, ...], msgspec.Meta(max_length=ITEMS_MAX)]

    def compute(self) -> tuple[AwardLine, ...]:
        award = award_reverse if self.is_reverse else award_forward
        bids = [line.make() for line in self.bids]
        found: list[UnitAward] = award(bids, self.limit, self.seed, self.auction, self.units)
        return tuple(AwardLine(each.bidder, each.price) for each in found)


class ReputationCase(VectorCase, frozen=True):
    """`scores` are the reputation scores that follow from these facts (records of the log).

    A snapshot among the facts is an update of the scores, and must follow from the facts before it.
    """

    facts: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=ITEMS_MAX)]
    scores: Annotated[tuple[Score, ...], msgspec.Meta(max_length=ITEMS_MAX)]


class EntryCase(VectorCase, frozen=True):
    """An entry of a log, with the signed `proof` that the entry belongs to that log."""

    entry: Entry
    proof: CertificateBytes


class NewViewCase(VectorCase, frozen=True):
    """The NEW-VIEW message `new_view` must start its view at a node that has received these
    `view_changes`. The node is in epoch 0 of the network with this genesis, and has executed
    nothing.
    """

    genesis: bytes
    view_changes: Annotated[tuple[ChangeBytes, ...], msgspec.Meta(max_length=QUORUM_MAX)]
    new_view: ChangeBytes


class StepCase(VectorCase, frozen=True):
    """One batch executed on a state: the resulting entry, and the digest of the state after it.

    `genesis` is the network's genesis in deterministic CBOR. Before the batch, the log ends at
    `position` with an entry whose hash is `head`, and the committee's state is `state`. The
    optional `state_after` is the whole resulting state, whose digest is `state_digest`.
    """

    genesis: bytes
    state: Annotated[bytes, msgspec.Meta(max_length=STATE_BYTES_MAX)]
    position: U63
    head: Digest
    time_ms: TimeMs
    operations: Annotated[tuple[StatementBytes, ...], msgspec.Meta(max_length=ITEMS_MAX)]
    entry: Entry
    state_digest: Digest
    state_after: bytes | msgspec.UnsetType = msgspec.UNSET


class FileCase(VectorCase, frozen=True):
    """`file` proves its content to a reader that has only this `genesis`."""

    genesis: bytes
    file: bytes


class BlobCase(VectorCase, frozen=True):
    """The encryption of a task's input and result.

    The buyer, who owns `secret`, encrypts `content` as `blob`, with `key`. The seller encrypts
    `result` as `result_blob`. `box` is `key`, encrypted for the account whose private key is
    `reader_seed`.
    """

    secret: bytes
    content: bytes
    key: Digest
    blob: bytes
    result: bytes
    result_blob: bytes
    reader_seed: Digest
    box: bytes

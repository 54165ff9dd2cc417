"""The file by which a founder offers a successor: its genesis, and a proof of the former state.

The proof is a certified snapshot and the committed batches after it. An owner checks it from the
former genesis alone, however long its node was off.
"""

from functools import partial
from typing import Annotated, Literal, NamedTuple

import msgspec

from identity import schema
from identity.envelope import Statement
from identity.errors import InvalidCertificate
from protocols.genesis import GENESIS_BYTES_MAX, Genesis, decode_genesis
from protocols.ledger.chain import Chain
from protocols.ledger.operations.receipts import check_receipt
from protocols.ledger.proofs.light import follow_epochs, make_anchor
from protocols.ledger.proofs.light_state import StateBundle, verify_state
from protocols.ledger.proofs.proof_file import unwrap, wrap
from protocols.ledger.requests import parse_request
from protocols.ledger.successor.founding import (
    InvalidSuccessor,
    check_successor,
    is_same_inheritance,
)
from protocols.messages import CommittedBatch, compute_batch_digest
from protocols.pbft.committee import Committee
from protocols.pbft.proof import check_commit_proof

FORMAT = "econode/successor"
VERSION = 1
FILE_BYTES_MAX = 256 * 1024 * 1024
BATCHES_MAX = 65_536

Standing = Literal["agrees", "outdated", "conflicts"]


class FinalProof(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The proof of a log's last state. Without a `snapshot`, the batches begin at position 1."""

    snapshot: StateBundle | None
    batches: Annotated[tuple[CommittedBatch, ...], msgspec.Meta(max_length=BATCHES_MAX)]


class SuccessorOffer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A successor's encoded genesis, and the proof of the state that it takes over."""

    genesis: Annotated[bytes, msgspec.Meta(max_length=GENESIS_BYTES_MAX)]
    proof: FinalProof


class ProvenHistory(NamedTuple):
    """A proven state, with the last entries' hashes by position. `committees` has the members of
    each epoch."""

    chain: Chain
    committees: dict[int, Committee]
    heads: dict[int, bytes]
    proof: FinalProof
    genesis: Genesis

    def compute_digest(self, position: int) -> bytes:
        """The digest of the state at one of the positions in `heads`."""
        if position == self.chain.get_position():
            return self.chain.compute_state_digest()
        shorter = FinalProof(self.proof.snapshot, self.proof.batches[: position - min(self.heads)])
        return replay_proof(shorter, self.genesis).chain.compute_state_digest()


def encode_offer(genesis: Genesis, proof: FinalProof) -> bytes:
    return wrap(FORMAT, VERSION, schema.encode(SuccessorOffer(schema.encode(genesis), proof)))


def decode_offer(data: bytes) -> tuple[Genesis, FinalProof]:
    """Decode a file without verifying it. Raises InvalidBytes or InvalidGenesis."""
    payload = unwrap(FORMAT, VERSION, data, FILE_BYTES_MAX, "successor's file")
    offer = schema.decode(payload, SuccessorOffer, size_max=FILE_BYTES_MAX)
    return decode_genesis(offer.genesis), offer.proof


def verify_offer(
    offered: Genesis, proof: FinalProof, former: Genesis, now_ms: int
) -> ProvenHistory:
    """Check that `offered` follows from a certified state of `former`. Raises InvalidBytes or
    InvalidSuccessor."""
    network = former.compute_network_id()
    predecessor = offered.get_predecessor()
    if predecessor is None or predecessor.network != network:
        actual = predecessor.network.hex()[:16] if predecessor else "none"
        raise InvalidSuccessor(f"expected the predecessor {network.hex()[:16]}, got {actual}")
    history = replay_proof(proof, former)
    check_successor(offered, former, history.chain.state.books, history.chain.get_head(), now_ms)
    return history


def replay_proof(proof: FinalProof, genesis: Genesis) -> ProvenHistory:
    """Check every signature, and execute the batches. Raises InvalidBytes."""
    first = genesis.make_committee()
    chain = Chain(genesis, first, partial(check_receipt, first))
    committees = {first.epoch: first}
    if proof.snapshot is not None:
        # The anchor's age is ignored: `judge_history` finds a forgery by former members.
        anchor = make_anchor(genesis)
        proven = verify_state(proof.snapshot, anchor, anchor.time_ms)
        _, later_epochs = follow_epochs(anchor, proof.snapshot.epochs)
        committees |= {committee.epoch: committee for committee, _ in later_epochs}
        chain.load_state(proof.snapshot.state, proven.position, proven.head)
        _check_signers(proven.committee, chain)
    heads = {}
    for batch in (None, *proof.batches):  # None records the state before the first batch
        if batch is not None:
            _execute(chain, batch)
        heads[chain.get_position()] = chain.get_head()
        committees[chain.get_committee().epoch] = chain.get_committee()
    return ProvenHistory(chain, committees, heads, proof, genesis)


def judge_history(own: ProvenHistory, offered: ProvenHistory) -> Standing:
    """Compare an offered history with this node's. It "conflicts" if it has other entries, states
    or members, and is "outdated" if it lacks later changes of what a successor takes over."""
    shared_positions = own.heads.keys() & offered.heads.keys()
    heads_differ = any(
        own.heads[position] != offered.heads[position] for position in shared_positions
    )
    if heads_differ or not _signers_were_members(own, offered):
        return "conflicts"
    # Neither heads nor COMMITs cover the state, so true batches may follow a false snapshot.
    if shared_positions and own.compute_digest(max(shared_positions)) != offered.compute_digest(
        max(shared_positions)
    ):
        return "conflicts"
    own_books = own.chain.state.books
    offered_books = offered.chain.state.books
    is_offer_behind = own_books.position > offered_books.position
    if is_offer_behind and not is_same_inheritance(own.genesis, own_books, offered_books):
        return "outdated"
    return "agrees"


def _signers_were_members(own: ProvenHistory, offered: ProvenHistory) -> bool:
    """Whether the offer's signers were the members at its positions, as far as `own` knows."""
    shared_epochs = own.committees.keys() & offered.committees.keys()
    if any(own.committees[epoch] != offered.committees[epoch] for epoch in shared_epochs):
        return False
    own_end = own.chain.get_position()
    if any(
        committee.start <= own_end
        for committee in offered.committees.values()
        if committee.epoch not in shared_epochs
    ):
        return False
    offered_end = offered.chain.get_position()
    return all(
        committee.start > offered_end
        for committee in own.committees.values()
        if committee.epoch not in shared_epochs
    )


def _check_signers(signers: Committee, chain: Chain) -> None:
    """Raise InvalidCertificate unless a snapshot lies in its signers' epoch, or ends that epoch."""
    committee = chain.get_committee()
    position = chain.get_position()
    is_within = committee == signers and position >= signers.start
    is_end = committee.epoch == signers.epoch + 1 and position == committee.start > signers.start
    if not (is_within or is_end):
        raise InvalidCertificate(
            f"expected the members at position {position} to certify its state, got those of epoch"
            f" {signers.epoch}"
        )


def _execute(chain: Chain, batch: CommittedBatch) -> None:
    committee = chain.get_committee()

    def check(statement: Statement) -> None:
        statement.check(committee.network)

    requests = []
    for data in batch.operations:
        request, statement = parse_request(data, committee)
        check(statement)
        requests.append(request)
    position = chain.get_position() + 1
    digest = compute_batch_digest(batch.time_ms, [request.digest for request in requests])
    check_commit_proof(committee, position, digest, batch.proof, check)
    chain.execute(position, batch.time_ms, digest, requests)

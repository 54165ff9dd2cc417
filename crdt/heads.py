"""Proofs of heads: signatures that state which entry is at a position of a log.

A head is an author, a position, and the hash of the entry there.

A log's author is a peer or a committee. A peer proves the head of each of its entries by signing
it, and a committee by a quorum certificate. Two proven heads of one author, with the same position
but different hashes, are a fork proof: it shows anybody that the author has cheated.

A committee is a group of nodes that keeps one log by consensus. A quorum certificate holds the
signatures of enough of its members, and an epoch is a period in which the members do not change.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

import msgspec

from crdt import log
from identity import cbor, envelope, schema
from identity.certificate import Certificate
from identity.envelope import Context
from identity.errors import InvalidCertificate, InvalidSignature
from identity.keys import PUBLIC_KEY_BYTES, PrivateKey

NO_COMMITTEE = bytes(envelope.COMMITTEE_ID_BYTES)
"""The committee id in the signed context of a statement that belongs to no committee, such as a
peer's head.
"""

_AUTHOR_SIZES = (envelope.COMMITTEE_ID_BYTES, PUBLIC_KEY_BYTES)
HEAD_BYTES_MAX = 256
PROOF_BYTES_MAX = 64 * 1024
FORK_BYTES_MAX = 2 * PROOF_BYTES_MAX + 64


class Voters(msgspec.Struct, frozen=True):
    """The members whose signatures certify a committee's heads in one epoch, and the number of
    signatures needed. The epoch covers the log positions from `first` to `last`; `last` is None
    while it lasts.
    """

    epoch: int
    members: Collection[bytes]
    quorum: int
    first: int = 0
    last: int | None = None


@dataclass(frozen=True, slots=True)
class Prover:
    """Checks the proofs of heads in one network. `committees` maps each committee whose log is
    accepted to the voters of its known epochs.
    """

    network: bytes
    committees: Mapping[bytes, Collection[Voters]]

    def check(self, head: log.Head, proof: bytes) -> None:
        """Raise InvalidBytes unless `proof` proves `head`."""
        if self.check_proof(head.author, proof) != head:
            raise InvalidSignature("the proof is for another head")

    def check_proof(self, author: bytes, proof: bytes) -> log.Head:
        """The head of `author` that `proof` proves. Raises InvalidBytes."""
        head = (
            self._check_peer(author, proof)
            if is_peer(author)
            else self._check_committee(author, proof)
        )
        if head.author != author:
            raise InvalidSignature("a head in another's name")
        return head

    def _check_peer(self, author: bytes, proof: bytes) -> log.Head:
        statement = envelope.parse(proof, size_max=PROOF_BYTES_MAX)
        context = (statement.kind, statement.committee, statement.epoch, statement.signer)
        if context != (log.HEAD_KIND, NO_COMMITTEE, 0, author):
            raise InvalidSignature("not its author's statement of a head")
        statement.check(self.network)
        return schema.decode(statement.payload, log.Head, size_max=HEAD_BYTES_MAX)

    def _check_committee(self, committee: bytes, proof: bytes) -> log.Head:
        certificate = Certificate.decode(proof, self.network, size_max=PROOF_BYTES_MAX)
        context = (certificate.context.kind, certificate.context.committee)
        if context != (log.HEAD_KIND, committee):
            raise InvalidCertificate("not its committee's certificate of a head")
        epoch = certificate.context.epoch
        matching = (
            candidate
            for candidate in self.committees.get(committee, ())
            if candidate.epoch == epoch
        )
        voters = next(matching, None)
        if voters is None:
            raise InvalidCertificate(f"committee {committee.hex()} is not known at epoch {epoch}")
        head = schema.decode(certificate.payload, log.Head, size_max=HEAD_BYTES_MAX)
        is_after_epoch = voters.last is not None and head.position > voters.last
        if head.position < voters.first or is_after_epoch:
            raise InvalidCertificate(f"position {head.position} is not of epoch {epoch}")
        certificate.check(voters.members, voters.quorum)
        return head


def is_peer(author: bytes) -> bool:
    return len(author) == PUBLIC_KEY_BYTES


def get_head(header: log.Header) -> log.Head:
    return log.Head(header.author, header.position, header.hash())


def sign_head(key: PrivateKey, network: bytes, header: log.Header) -> bytes:
    """Sign the head of an entry of the log that `key` writes. Returns the proof."""
    context = Context(network, NO_COMMITTEE, 0, log.HEAD_KIND)
    return envelope.sign(key, context, schema.encode(get_head(header))).data


@dataclass(frozen=True, slots=True)
class ForkProof:
    """Two proofs of different heads of `author` at `position`, in ascending order of bytes."""

    author: bytes
    position: int
    proofs: tuple[bytes, bytes]

    @classmethod
    def make(cls, author: bytes, position: int, one: bytes, other: bytes) -> ForkProof:
        return cls(author, position, (min(one, other), max(one, other)))

    def encode(self) -> bytes:
        return cbor.encode([self.author, list(self.proofs)])


def check_fork(data: bytes, prover: Prover) -> ForkProof:
    """Decode and check the fork proof in `data`. Raises InvalidBytes unless it proves that its
    author signed two different heads for one position.
    """
    match cbor.decode(data, size_max=FORK_BYTES_MAX):
        case [bytes(author), [bytes(one), bytes(other)]] if len(author) in _AUTHOR_SIZES:
            pass
        case _:
            raise InvalidSignature("a fork proof is [author, [proof, proof]]")
    heads = [prover.check_proof(author, proof) for proof in (one, other)]
    if heads[0].position != heads[1].position or heads[0].hash == heads[1].hash:
        raise InvalidSignature("the two heads do not contradict each other")
    if one > other:
        raise InvalidSignature("the proofs are not in order")
    return ForkProof(author, heads[0].position, (one, other))

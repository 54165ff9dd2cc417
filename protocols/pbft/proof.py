"""The commit certificate of a slot: q COMMITs over one digest, checkable by anyone."""

from collections.abc import Sequence

from identity import envelope
from identity.errors import InvalidCertificate
from protocols.messages import COMMIT_KIND, VOTE_BYTES_MAX, Commit, decode_vote
from protocols.pbft.committee import Committee
from protocols.pbft.quorum import Check


def check_commit_proof(
    committee: Committee, position: int, digest: bytes, proof: Sequence[bytes], check: Check
) -> None:
    """Raise unless q distinct members' COMMITs of one view hold `digest` at `position`."""
    signers: set[bytes] = set()
    views: set[int] = set()
    for data in proof:
        statement = envelope.parse(data, size_max=VOTE_BYTES_MAX)
        commit: Commit = decode_vote(COMMIT_KIND, statement.payload)
        context = (statement.kind, statement.committee, statement.epoch, commit.seq, commit.digest)
        if context != (COMMIT_KIND, committee.id, committee.epoch, position, digest):
            raise InvalidCertificate("a COMMIT of another slot or digest")
        if not committee.is_member(statement.signer):
            raise InvalidCertificate("a COMMIT of a stranger")
        check(statement)
        signers.add(statement.signer)
        views.add(commit.view)
    if len(signers) < committee.q or len(views) != 1:
        raise InvalidCertificate(f"{len(signers)} COMMITs, {committee.q} of one view are needed")

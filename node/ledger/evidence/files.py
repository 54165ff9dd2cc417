"""Reads files that prove that a node or a committee signed contradictory statements, and verifies
them offline. Their size is limited."""

from pathlib import Path
from typing import Any

from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.machine.files import read_bounded
from node.problem import Problem
from node.text.files import explain_binary
from protocols.ledger import evidence
from protocols.ledger.evidence import EVIDENCE_FILE_BYTES_MAX, UnknownMembers
from protocols.ledger.proofs.light import Anchor
from protocols.pbft.committee import Committee


def read_bytes(path: Path) -> bytes:
    """The file's content. Raises Problem when it is larger than any evidence."""
    return read_bounded(path, EVIDENCE_FILE_BYTES_MAX)


def verify_file(path: Path, anchor: Anchor) -> dict[str, Any]:
    """Verify an evidence file against the trusted members in `anchor`, and describe the offence.

    Raises Problem if the file proves nothing.
    """

    def find_committee(committee: bytes, epoch: int) -> Committee | None:
        if (committee, epoch) != (anchor.committee, anchor.epoch):
            return None
        return Committee(anchor.network, committee, epoch, anchor.members, anchor.start)

    data = read_bytes(path)
    try:
        file = evidence.decode_file(data)
        proof = evidence.check_network(file, anchor.network)
        claim = evidence.check(proof, anchor.network, find_committee)
        signer_proofs = (
            evidence.list_double_signers(proof, anchor.network) if proof.kind == "committee" else ()
        )
    except UnknownMembers as unknown:
        raise Problem(
            "unknown-members",
            "checking this proof of cheating needs the members of committee"
            f" {unknown.claim.committee.hex()} at epoch (membership period) {unknown.claim.epoch},"
            f" and the trusted file names those of epoch {anchor.epoch}",
            where=str(path),
            remedy="give an anchor (a saved list of members) of that committee and epoch: --anchor"
            " FILE",
        ) from None
    except InvalidBytes as error:
        raise Problem(
            "no-evidence",
            f"the evidence is invalid: {explain_binary(data, error.reason)}",
            where=str(path),
            remedy="get the file again, and check it against the genesis of its network",
        ) from None
    is_committee = claim.kind == "committee"
    return {
        "proven": True,
        "id": claim.id.hex(),
        "kind": claim.kind,
        "offender": claim.offender.hex() if is_committee else compute_peer_id(claim.offender),
        "committee": "" if claim.kind == "log" else claim.committee.hex(),
        "epoch": claim.epoch,
        "statement": claim.statement,
        "slot": list(claim.slot),
        "double_signers": [
            compute_peer_id(evidence.read_claim(signer_proof, anchor.network).offender)
            for signer_proof in signer_proofs
        ],
    }

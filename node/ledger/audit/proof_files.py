"""Verifies saved API responses that carry a proof (`node/ledger/audit/proven.py`), and result
files."""

import hashlib
from collections.abc import Collection
from pathlib import Path

from node.ledger.audit.formed_proofs import check_document
from node.ledger.audit.light_files import explain_unproven
from node.ledger.audit.proven import DOCUMENT_BYTES_MAX, Proven, TrustRoots
from node.machine.files import read_bounded
from node.problem import Problem
from node.text.files import decode_text, explain_binary, read_text
from protocols.ledger.operations.operation import BLOB_BYTES_MAX


def verify_document(
    path: Path, trust: TrustRoots, now_ms: int, trusted: Collection[str] = ()
) -> Proven:
    """Verify the API response saved at `path` against its proof, and return it. `trusted` names the
    committees, besides the founding one, whose proofs are accepted. Raises Problem.
    """
    remedy = (
        "get it again (econode proof get, or ?proof=1), and check it against the genesis of its"
        " network"
    )
    with explain_unproven(path, remedy):
        text = read_text(path, DOCUMENT_BYTES_MAX)
        return check_document(text.encode(), trust, now_ms, trusted)


def check_result(path: Path, proven: Proven) -> None:
    """Raise Problem unless the file at `path` is the result that `proven` names."""
    data = read_bounded(path, BLOB_BYTES_MAX)
    outputs = {fact.get("output") for fact in proven.facts}
    proven_digests = {proven.item.output} if proven.item else outputs
    if hashlib.sha256(data).hexdigest() not in proven_digests:
        originals = _guess_originals(data)
        was_resaved = any(
            hashlib.sha256(candidate).hexdigest() in proven_digests for candidate in originals
        )
        raise Problem(
            "another-result",
            "the file differs from the proven result only in its byte order mark or line endings;"
            " an editor may have saved it"
            if was_resaved
            else explain_binary(data, "the file is not the proven result"),
            where=str(path),
            remedy="fetch it again: econode task result TASK --out FILE",
        )


def _guess_originals(data: bytes) -> list[bytes]:
    """Guess the file's original bytes, in case an editor changed its byte order mark or line
    endings. Returns all candidates.
    """
    try:
        text = decode_text(data, "", len(data))
    except Problem:
        return []
    with_lf = [text, f"{text}\n", text.removesuffix("\n")]
    with_crlf = [candidate.replace("\n", "\r\n") for candidate in with_lf]
    return [candidate.encode() for candidate in with_lf + with_crlf]

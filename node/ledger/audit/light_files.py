"""Reads, checks and writes the files of light proofs (CBOR) and anchors (JSON).

A light proof shows facts of a committee's log to someone without the log. It is checked against an
anchor, a trusted list of the committee's members.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec

from identity import schema
from identity.errors import EconodeError, InvalidBytes, InvalidSchema
from identity.keys import compute_peer_id, parse_peer_id
from node.machine.files import read_bounded
from node.problem import Problem
from node.schemas.facts import describe_fact
from node.text.files import explain_binary, explain_json, read_text
from node.text.outputs import write_output
from protocols.genesis import MEMBERS_MAX
from protocols.ledger.proofs.light import (
    BUNDLE_BYTES_MAX,
    Anchor,
    ProvenFacts,
    StaleAnchor,
    decode_bundle,
    verify_bundle,
)

ANCHOR_BYTES_MAX = 64 * 1024


class AnchorDocument(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of an anchor file: digests in hex, members by PeerId."""

    network: str
    committee: str
    epoch: int
    start: int
    members: list[str]
    time_ms: int
    unbonding_ms: int
    semantics: int = 1


def read_anchor(path: Path) -> Anchor:
    """Read an anchor file. Raises Problem if it is not one."""
    text = read_text(path, ANCHOR_BYTES_MAX)
    try:
        document = msgspec.json.decode(text, type=AnchorDocument)
        plain = {
            **msgspec.structs.asdict(document),
            "network": bytes.fromhex(document.network),
            "committee": bytes.fromhex(document.committee),
            "members": [parse_peer_id(peer) for peer in document.members[: MEMBERS_MAX + 1]],
        }
        return schema.convert(plain, Anchor)
    except (msgspec.DecodeError, ValueError, EconodeError) as error:
        raise Problem(
            "invalid-anchor",
            "not an anchor (a trusted list of a committee's members):"
            f" {explain_json(text, str(error))}",
            where=str(path),
            remedy="give a file that `econode ledger verify --light FILE --save-anchor` wrote",
        ) from None


def write_anchor(path: Path, anchor: Anchor) -> None:
    document = AnchorDocument(
        network=anchor.network.hex(),
        committee=anchor.committee.hex(),
        epoch=anchor.epoch,
        start=anchor.start,
        members=[compute_peer_id(key) for key in anchor.members],
        time_ms=anchor.time_ms,
        unbonding_ms=anchor.unbonding_ms,
        semantics=anchor.semantics,
    )
    write_output(path, msgspec.json.format(msgspec.json.encode(document), indent=2) + b"\n")


def verify_file(path: Path, anchor: Anchor, now_ms: int) -> ProvenFacts:
    """Verify the light proof at `path`, and return its proven content. Raises Problem."""
    remedy = (
        "get the proof again, from another node (econode ledger prove), and check it against the"
        " genesis or an anchor of its network"
    )
    with explain_unproven(path, remedy):
        data = read_bounded(path, BUNDLE_BYTES_MAX)
        try:
            return verify_bundle(decode_bundle(data), anchor, now_ms)
        except InvalidBytes as error:
            raise InvalidSchema(explain_binary(data, str(error))) from None


@contextmanager
def explain_unproven(path: Path, remedy: str) -> Iterator[None]:
    """Turn a verification error in the block into a Problem about `path`, with `remedy`."""
    try:
        yield
    except StaleAnchor as error:
        raise Problem(
            "stale-anchor",
            str(error),
            where=str(path),
            remedy="use a newer anchor (a trusted list of the committee's members): --anchor with"
            " a file that `econode ledger verify --light FILE --save-anchor` wrote here or on a"
            " machine you trust",
        ) from None
    except EconodeError as error:
        if isinstance(error, Problem):
            raise
        raise Problem(
            "not-proven", f"the proof is invalid: {error}", where=str(path), remedy=remedy
        ) from None


def describe(proven: ProvenFacts) -> dict[str, Any]:
    """The proof's verified content, as data that can be encoded as JSON."""
    return {
        "proven": True,
        "position": proven.position,
        "time_ms": proven.time_ms,
        "epoch": proven.anchor.epoch,
        "certified_position": proven.certified_position,
        "signers": proven.signers,
        "members": proven.n,
        "facts": [describe_fact(fact) for fact in proven.facts],
    }

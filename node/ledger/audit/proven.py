"""Builds and checks the API's response to `?proof=1`: certified data, with its proof.

Everything in the document follows from the proof and the question. To check it, `check_document`
makes it again from those and compares the two, so that nothing in it can be altered.
"""

import base64
import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated

import msgspec

from crdt.auctions import get_subject
from crdt.facts import (
    Accepted,
    AnyFact,
    CellEnded,
    CellWritten,
    Fact,
    MarketHalted,
    Slashed,
    TaskEnded,
)
from crdt.facts.polls import PollEnded
from crdt.log import verify_path
from econode.formats.pack_format import OUTPUT
from econode.formats.subject import Subject
from identity.errors import EconodeError, InvalidBytes, InvalidSchema
from identity.keys import compute_peer_id, parse_peer_id
from node.ledger.audit.verify import make_chain
from node.schemas.answer import Answer, FactDocument
from node.schemas.facts import describe_fact
from node.schemas.tasks import HexDigest
from node.text.files import explain_json, parse_json
from protocols.genesis import Genesis
from protocols.ledger.chain import Chain
from protocols.ledger.proofs.light import Anchor, decode_bundle, verify_bundle
from protocols.ledger.proofs.light_state import decode_state, is_state, verify_state

About = Subject
STATES: tuple[About, ...] = ("account", "reputation")
"""The subjects that are proven by a whole snapshot; all others are proven by facts."""
DOCUMENT_BYTES_MAX = 96 * 1024 * 1024


class ProvenAccount(Answer, frozen=True):
    """Credits of an account by bucket, and its score, in the certified state."""

    free: int
    bonded: int
    locked: int
    escrow: int
    score_ppm: int
    banned: bool


class ProvenItem(Answer, frozen=True, forbid_unknown_fields=True):
    """One input of a pack (a task with many inputs): the SHA-256 of the `input` and of its
    `output`, and the Merkle `path` from them to the root that the committee certified."""

    input: HexDigest
    output: HexDigest
    path: Annotated[tuple[HexDigest, ...], msgspec.Meta(max_length=32)]


class Proven(Answer, frozen=True, forbid_unknown_fields=True):
    """What is certified `about` the thing or account called `id`: `facts` of the entry at
    `position`, or the `account` in the state behind it. `signers` of the `members` of the epoch
    certified the position `certified_position`. `proof` holds the bytes (base64) that all of it
    follows from: `econode proof verify` makes this document anew from them and the genesis. Where
    `id` names one input of a pack, `item` ties it to the facts."""

    about: About
    id: str
    committee: str
    position: int
    epoch: int
    certified_position: int
    signers: int
    members: tuple[str, ...]
    facts: tuple[FactDocument, ...]
    account: ProvenAccount | None
    proof: Annotated[str, msgspec.Meta(max_length=DOCUMENT_BYTES_MAX)]
    item: ProvenItem | msgspec.UnsetType = msgspec.UNSET


@dataclass(frozen=True, slots=True)
class TrustRoots:
    """The roots of trust: the genesis, and an anchor (the members at some time since)."""

    genesis: Genesis
    anchor: Anchor


def make_document(
    about: About,
    id_: str,
    proof: bytes,
    trust: TrustRoots,
    now_ms: int,
    item: ProvenItem | None = None,
) -> Proven:
    """Verify `proof`, and build the document about `id_`. Raises StaleAnchor or InvalidBytes."""
    if about in STATES or (about == "cell" and is_state(proof)):
        return _make_state_document(about, id_, proof, trust, now_ms)
    proven = verify_bundle(decode_bundle(proof), trust.anchor, now_ms)
    _check_about(about, id_ if item is None else id_.partition(".")[0], proven.facts)
    if item is not None:
        _check_item(about, id_, item, proven.facts)
    return Proven(
        about=about,
        id=id_,
        committee=trust.anchor.committee.hex(),
        position=proven.position,
        epoch=proven.anchor.epoch,
        certified_position=proven.certified_position,
        signers=proven.signers,
        members=tuple(map(compute_peer_id, proven.anchor.members)),
        facts=tuple(map(describe_fact, proven.facts)),
        account=None,
        proof=base64.b64encode(proof).decode(),
        item=item or msgspec.UNSET,
    )


def check_document(data: bytes, trust: TrustRoots, now_ms: int) -> Proven:
    """Parse and verify a saved document; JSON spacing, escapes and key order may differ.

    Raises StaleAnchor, or InvalidBytes if anything in it does not follow from its proof.
    """
    try:
        claimed = msgspec.json.decode(data, type=Proven)
        proof = base64.b64decode(claimed.proof, validate=True)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        reason = explain_json(data.decode(errors="replace"), str(error))
        raise InvalidSchema(
            f"the file is not a saved API response with a proof: {reason}"
        ) from None
    rebuilt = make_document(claimed.about, claimed.id, proof, trust, now_ms, claimed.item or None)
    if _canonical_json(data) != _canonical_json(msgspec.json.encode(rebuilt)):
        raise InvalidSchema("the document's content does not match its proof")
    return rebuilt


def _canonical_json(data: bytes) -> str:
    """Canonicalise a JSON text. Raises InvalidSchema if an object has a duplicate key."""
    try:
        return json.dumps(parse_json(data.decode()), sort_keys=True)
    except ValueError as error:
        raise InvalidSchema(f"the file is not a saved API response with a proof: {error}") from None


def _make_state_document(
    about: About, id_: str, proof: bytes, trust: TrustRoots, now_ms: int
) -> Proven:
    bundle = decode_state(proof)
    proven = verify_state(bundle, trust.anchor, now_ms)
    chain = _load_snapshot(trust.genesis, bundle.state, proven.position, proven.head)
    return Proven(
        about=about,
        id=id_,
        committee=trust.anchor.committee.hex(),
        position=proven.position,
        epoch=proven.committee.epoch,
        certified_position=proven.position,
        signers=proven.signers,
        members=tuple(map(compute_peer_id, proven.committee.members)),
        facts=_describe_cell(chain, id_) if about == "cell" else (),
        account=None if about == "cell" else _describe_account(chain, id_),
        proof=base64.b64encode(proof).decode(),
    )


def _describe_account(chain: Chain, id_: str) -> ProvenAccount:
    key = parse_peer_id(id_)
    state = chain.state
    view = state.stake
    return ProvenAccount(
        free=view.get(key, "free"),
        bonded=view.get(key, "bonded"),
        locked=view.get(key, "locked"),
        escrow=view.get(key, "escrow"),
        score_ppm=state.reputation.score_ppm(key),
        banned=state.is_banned(key),
    )


def _describe_cell(chain: Chain, id_: str) -> tuple[FactDocument, ...]:
    """The snapshot's value of a cell, as a `CellWritten` fact without moves; () if unset."""
    cell = chain.state.books.cells.get(*split_cell(id_), chain.state.time_ms)
    if cell is None:
        return ()
    written = CellWritten(
        account=cell.holder,
        owner=cell.owner,
        name=cell.name,
        value=cell.value,
        revision=cell.revision,
        ends_ms=cell.ends_ms,
    )
    return (describe_fact(written),)


def split_cell(id_: str) -> tuple[bytes, str]:
    """Owner and name of PEERID/NAME."""
    owner, _, name = id_.partition("/")
    return parse_peer_id(owner), name


def is_about_cell(fact: Fact, owner: bytes, name: str) -> bool:
    return isinstance(fact, CellWritten | CellEnded) and (fact.owner, fact.name) == (owner, name)


def _load_snapshot(genesis: Genesis, state: bytes, position: int, head: bytes) -> Chain:
    chain = make_chain(genesis, genesis.make_committee())
    try:
        chain.load_state(state, position, head)
    except InvalidBytes:
        raise
    except EconodeError as error:
        raise InvalidSchema(
            "the proof holds a snapshot of the ledger in a format that this program cannot read:"
            f" {error}"
        ) from None
    return chain


def _check_about(about: About, id_: str, facts: Sequence[AnyFact]) -> None:
    """Raise InvalidSchema unless the facts are about the subject `id_`, and all fit `about`."""
    if about == "members":
        matches = not facts and id_ == ""
    elif about == "cell":
        matches = len(facts) == 1 and is_about_cell(facts[0], *split_cell(id_))
    elif about == "evidence":
        matches = len(facts) == 1 and all(
            isinstance(fact, Slashed) and fact.offence.hex() == id_ for fact in facts
        )
    else:
        matches = bool(facts) and all((get_subject(fact) or b"").hex() == id_ for fact in facts)
    if about == "result":
        matches &= any(isinstance(fact, TaskEnded) and fact.output for fact in facts)
    if about == "poll":
        matches &= all(isinstance(fact, PollEnded) for fact in facts)
    if about == "halt":
        matches &= all(isinstance(fact, MarketHalted) for fact in facts)
    if not matches:
        raise InvalidSchema(f"the log records in the proof are not those about {about} {id_}")


def _check_item(about: About, id_: str, item: ProvenItem, facts: Sequence[AnyFact]) -> None:
    """Raise InvalidSchema unless the pack's accepted result contains `item` at the index that
    `id_`, of the form TASK.INDEX, names.
    """
    id_match = re.fullmatch(r"[0-9a-f]{64}\.(0|[1-9][0-9]{0,4})", id_)
    leaf = OUTPUT.to_bytes() + bytes.fromhex(item.input + item.output)
    path = [bytes.fromhex(digest) for digest in item.path]
    accepted = next((fact for fact in facts if isinstance(fact, Accepted)), None)
    if not (
        about == "result"
        and id_match
        and accepted
        and accepted.pack
        and verify_path(leaf, int(id_match[1]), accepted.items or 1, path, accepted.pack.root)
    ):
        raise InvalidSchema(f"the pack's certified result does not hold this output for {id_}")

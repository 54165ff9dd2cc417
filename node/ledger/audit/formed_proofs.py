"""Makes and checks proofs of tasks in the committees that the founding committee formed.

Any four accounts can form a committee and certify whatever they like. So a proof from one counts
only for a reader that names the committee as trusted.

The founding committee is called `main`. A proof from a formed committee has two parts: `main`'s
proof of who that committee's members are, and those members' proof of the task's facts.
"""

import base64
import json
from collections.abc import Collection
from pathlib import Path

import msgspec
from msgspec.structs import replace

from crdt.facts import CommitteeFormed, decode_fact
from identity.errors import EconodeError, InvalidSchema
from node.ledger.audit import proven
from node.ledger.audit.prove import ProofReader, prove_about
from node.ledger.audit.proven import About, Proven, ProvenItem, TrustRoots
from node.ledger.audit.verify import make_chain
from node.ledger.file import open_readonly
from node.problem import Problem
from node.text.files import parse_json
from protocols.ledger.proofs.light import Anchor, decode_bundle, encode_bundle, verify_bundle
from protocols.ledger.proofs.light_formed import (
    FormedProof,
    decode_formed_proof,
    encode_formed_proof,
    is_formed_proof,
)
from protocols.ledger.proofs.light_state import decode_state, is_state, verify_state

_SUBJECTS = ("task", "result")
_DAY_MS = 86_400_000


def prove_formed(
    path: Path,
    trust: TrustRoots,
    committee: bytes,
    about: About,
    id_: str,
    item: ProvenItem | None,
    now_ms: int,
) -> Proven:
    """Build the proof of a task or result in a formed committee, from the ledger at `path`.

    The proof must also show who the committee's members are. Normally `main`'s record of the
    formation does that. If the record is pruned, or older than half the unbonding period (the time
    for which former members can still be punished), `main`'s snapshot is used instead, provided
    that its member list is newer.
    """
    if about not in _SUBJECTS:
        raise _not_provable("only tasks and their results can be proven outside `main`")
    # This node verified the logs itself, so its anchor need not be checked for age.
    main_anchor = trust.anchor
    anchor_ms = trust.anchor.time_ms
    facts_proof = prove_about(path, main_anchor.network, committee, about, id_)
    best: Proven | None = None
    members_as_of_ms = 0
    failures = []
    for prove_members in (_prove_by_formation, _prove_by_snapshot):
        try:
            members_proof = prove_members(path, main_anchor, committee)
            _, anchor = verify_members_proof(members_proof, committee, trust, anchor_ms)
            document = proven.make_document(
                about, id_, facts_proof, TrustRoots(trust.genesis, anchor), 0, item
            )
        except EconodeError as error:
            failures.append(error.detail if isinstance(error, Problem) else str(error))
            continue
        if best is None or anchor.time_ms > members_as_of_ms:
            combined = encode_formed_proof(FormedProof(members_proof, facts_proof))
            best = replace(document, proof=_to_base64(combined))
            members_as_of_ms = anchor.time_ms
        if now_ms - members_as_of_ms < main_anchor.unbonding_ms // 2:
            break
    if best is None:
        raise _not_provable(f"`main` does not show the committee's members: {'; '.join(failures)}")
    if now_ms - members_as_of_ms > main_anchor.unbonding_ms:
        raise _not_provable(_describe_age(now_ms - members_as_of_ms))
    return best


def check_document(data: bytes, trust: TrustRoots, now_ms: int, trusted: Collection[str]) -> Proven:
    """Verify a saved proof document from `main` or from a formed committee.

    `trusted` has the names or ids of the formed committees that the reader trusts. Raises Problem
    for a valid proof from any other formed committee.
    """
    combined = _find_formed_proof(data)
    if combined is None:
        return proven.check_document(data, trust, now_ms)
    members_proof, facts_proof = decode_formed_proof(combined)
    name, anchor = verify_members_proof(
        members_proof, decode_bundle(facts_proof).committee, trust, now_ms
    )
    if now_ms - anchor.time_ms > anchor.unbonding_ms:
        raise InvalidSchema(_describe_age(now_ms - anchor.time_ms))
    try:
        inner = json.dumps({**parse_json(data.decode()), "proof": _to_base64(facts_proof)})
    except ValueError as error:
        raise InvalidSchema(f"the file is not a saved API response with a proof: {error}") from None
    document = proven.check_document(inner.encode(), TrustRoots(trust.genesis, anchor), now_ms)
    if document.about not in _SUBJECTS:
        raise InvalidSchema(f"a formed committee proves tasks and results, got {document.about}")
    if name not in trusted and document.committee not in trusted:
        raise Problem(
            "untrusted-committee",
            f"the proof is from committee {name}, which `trust` does not name, and any four"
            f" accounts can form a committee; its members are {', '.join(document.members)}",
            remedy=f"if you trust them, add --trust {name}",
        )
    return replace(document, proof=_to_base64(combined))


def _find_formed_proof(document: bytes) -> bytes | None:
    """The proof in a saved API response, if it is from a formed committee; else None."""
    try:
        encoded = msgspec.json.decode(document, type=Proven).proof
        proof = base64.b64decode(encoded, validate=True)
    except msgspec.DecodeError, ValueError, RecursionError:
        return None
    if is_formed_proof(proof) and _to_base64(proof) == encoded:
        return proof
    return None


def verify_members_proof(
    proof: bytes, committee: bytes, trust: TrustRoots, now_ms: int
) -> tuple[str, Anchor]:
    """A formed committee's name and anchor (trusted member list), from `main`'s `proof`.

    Raises EconodeError.
    """
    template = replace(trust.anchor, committee=committee, epoch=0, start=0, semantics=1)
    if not is_state(proof):
        match verify_bundle(decode_bundle(proof), trust.anchor, now_ms).facts:
            case [CommitteeFormed() as fact] if fact.committee == committee:
                at_formation = replace(template, members=fact.members, time_ms=fact.created_ms)
                return fact.name, replace(at_formation, semantics=fact.semantics)
        raise InvalidSchema("the proof does not show the formation of its committee")
    bundle = decode_state(proof)
    state = verify_state(bundle, trust.anchor, now_ms)
    chain = make_chain(trust.genesis, trust.genesis.make_committee())
    chain.load_state(bundle.state, state.position, state.head)
    formed = chain.state.books.formed.get(committee)
    border = chain.state.get_border(committee)
    if formed is None or border is None:
        raise InvalidSchema("the state of `main` in the proof does not list the task's committee")
    if border.frozen:
        raise InvalidSchema(f"committee {formed.name} was caught signing two conflicting logs")
    latest_epoch = border.epochs[-1]
    return formed.name, replace(
        template,
        epoch=latest_epoch.epoch,
        start=latest_epoch.start,
        members=latest_epoch.members,
        time_ms=border.time_ms,
    )


def _prove_by_formation(path: Path, main_anchor: Anchor, committee: bytes) -> bytes:
    with open_readonly(path) as connection:
        connection.execute("BEGIN")
        reader = ProofReader(connection, path, main_anchor.committee)
        rows = connection.execute(
            "SELECT position, item, data FROM records INDEXED BY records_by_kind "
            "WHERE committee = ? AND kind = 'committee_formed'",
            (main_anchor.committee,),
        )
        for position, item, data in rows.fetchall():
            if getattr(decode_fact(data), "committee", None) == committee:
                return encode_bundle(reader.prove_item(main_anchor.network, position, item))
    raise _not_provable("this node's copy of its log lacks the formation")


def _prove_by_snapshot(path: Path, main_anchor: Anchor, _: bytes) -> bytes:
    return prove_about(path, main_anchor.network, main_anchor.committee, "account", "")


def _to_base64(proof: bytes) -> str:
    return base64.b64encode(proof).decode()


def _describe_age(age_ms: int) -> str:
    return (
        f"what `main` has certified of the committee's members is {age_ms // _DAY_MS} days old:"
        " former members may sign anything"
    )


def _not_provable(detail: str) -> Problem:
    remedy = "check that committee's decisions with `econode ledger verify`"
    return Problem("not-provable", detail, remedy=remedy, status=409)

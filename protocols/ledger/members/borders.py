"""Transfers of credits between committees (crossings), over a bridge (a border).

A committee has a border to the one that formed it, and to each that it formed. `Export` moves free
credits into a transit account that stands for the other committee, and numbers the transfer.
`Import` credits the next transfers there, in order, with a proof that the last one's `Exported`
record is in the other committee's log. Transfers form a hash chain (each hash is a "link"), so one
proof covers them all, and a counter makes each count once; no set of ids is kept.

Each side also stores the other's members, who must sign the proofs. It learns the first ones from
the fact that formed the younger committee, and later ones from the epochs in each import's proof.
After `unbonding_ms` without a newer proof the border is stale, because former members may have
their bonds back. `reopenings.py` reopens such a border.

A committee never pays out more than went into it, whatever it is shown: a parent pays returning
credits out of its transit account for that child, and a child mints what its parent sends, up to
the network's supply. A valid proof of something impossible shows that the other committee's quorum
lies, and freezes the border permanently, both ways.
"""

import hashlib

import msgspec

from crdt.facts import (
    COMMON,
    BorderFrozen,
    BorderRenewed,
    Exported,
    FreezeReason,
    Imported,
    compute_transit_account,
)
from crdt.heads import ForkProof, Prover, Voters, check_fork
from identity import cbor
from identity.errors import InvalidBytes
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.bridge_model import Border, BorderEpoch
from protocols.ledger.members.accounts import check_new_account
from protocols.ledger.members.committees import FORMED_MEMBERS_MIN
from protocols.ledger.operations.operation import (
    IMPORT_EPOCHS_MAX,
    AccuseCommittee,
    Crossing,
    Export,
    Import,
)
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.proofs import light
from protocols.ledger.refused import OperationRefused
from protocols.pbft.committee import Committee, make_epochs

EPOCHS_MAX = 4
"""How many of another committee's epochs (periods of fixed membership) are kept, so that its
contradictions in those epochs can still be proven."""


class _Contradiction(Exception):
    """A valid proof shows something that no committee with an honest quorum would certify."""

    def __init__(self, reason: FreezeReason) -> None:
        super().__init__(reason)
        self.reason: FreezeReason = reason


def compute_link(
    network: bytes, source: bytes, target: bytes, previous: bytes, crossing: Crossing
) -> bytes:
    """The link of a transfer from committee `source` to `target` that follows link `previous`."""
    transfer = list(msgspec.structs.astuple(crossing))
    content = ["econode/crossing", network, source, target, previous, transfer]
    return hashlib.sha256(cbor.encode(content)).digest()


def export(books: Books, ordered: OrderedOperation, body: Export) -> None:
    """Send credits to another committee. Raises OperationRefused."""
    signer = ordered.signer
    committee = books.committee
    border = find_border(books, body.committee)
    if committee.n < FORMED_MEMBERS_MIN:
        raise OperationRefused("too_few_members")
    if books.rules.reopened_borders and is_stale(books, border):
        raise OperationRefused("stale_border")
    if not books.stake.has(body.to):
        check_new_account(body.to)
    books.require_free(signer, body.amount)
    crossing = Crossing(border.exported + 1, ordered.digest, signer, body.to, body.amount)
    previous = border.exported_link
    link = compute_link(committee.network, committee.id, border.committee, previous, crossing)
    _update_border(books, border, exported=crossing.number, exported_link=link)
    transit_account = compute_transit_account(border.committee)
    books.emit(
        Exported(
            committee=border.committee,
            number=crossing.number,
            operation=crossing.operation,
            account=signer,
            to=crossing.to,
            amount=crossing.amount,
            link=link,
            moves=compute_moves((signer, "free", transit_account, "transit", crossing.amount)),
        )
    )


def import_transfers(books: Books, ordered: OrderedOperation, body: Import) -> None:
    """Credit transfers from another committee, or renew what is known of its members. Raises
    OperationRefused."""
    bundle = _decode_proof(body.proof)
    border = find_border(books, bundle.committee)
    for number, crossing in enumerate(body.crossings, border.imported + 1):
        if crossing.number != number:
            is_old = crossing.number <= border.imported
            raise OperationRefused("already_imported" if is_old else "not_next")
        if not books.stake.has(crossing.to):
            check_new_account(crossing.to)
    proven = _verify(books, border, bundle)
    if not body.crossings:
        _renew(books, border, proven)
        return
    try:
        link = _check_transfers(books, border, body.crossings, proven)
        _check_not_overdrawn(books, border, sum(crossing.amount for crossing in body.crossings))
    except _Contradiction as contradiction:
        _freeze(books, ordered, border, contradiction.reason)
        return
    _update_from_proof(
        books, border, proven, imported=body.crossings[-1].number, imported_link=link
    )
    for crossing in body.crossings:
        _credit(books, border.committee, crossing)


def accuse(books: Books, ordered: OrderedOperation, body: AccuseCommittee) -> None:
    """Freeze the border to a committee that certified two heads at one position. Raises
    OperationRefused."""
    _freeze(books, ordered, check_accusation(books, body), "two_heads")


def check_accusation(books: Books, body: AccuseCommittee) -> Border:
    """The border that the accusation freezes. Raises OperationRefused."""
    border = find_border(books, body.committee)
    voters = _list_voters(books, border)
    fork = ForkProof.make(border.committee, 0, body.first, body.second)
    try:
        check_fork(fork.encode(), Prover(books.committee.network, {border.committee: voters}))
    except InvalidBytes:
        raise OperationRefused("no_evidence") from None
    return border


def find_border(books: Books, committee: bytes) -> Border:
    """The border to `committee`. Raises OperationRefused if there is none, or if it is frozen."""
    border = books.borders.get(committee)
    if border is None:
        raise OperationRefused("unknown_committee")
    if border.frozen:
        raise OperationRefused("frozen")
    return border


def is_stale(books: Books, border: Border) -> bool:
    """True once the known members of the other committee are too old to trust their proofs."""
    return books.time_ms - border.time_ms > books.parameters.unbonding_ms


def _decode_proof(proof: bytes) -> light.Bundle:
    try:
        bundle = light.decode_bundle(proof)
    except InvalidBytes:
        raise OperationRefused("invalid_proof") from None
    if len(bundle.epochs) > IMPORT_EPOCHS_MAX or len(bundle.entry.facts) > 1:
        raise OperationRefused("proof_too_long")
    return bundle


def _verify(books: Books, border: Border, bundle: light.Bundle) -> light.ProvenFacts:
    """Verify `bundle` against the other committee's known members. Raises OperationRefused."""
    latest = border.epochs[-1]
    anchor = light.Anchor(
        network=books.committee.network,
        committee=border.committee,
        epoch=latest.epoch,
        start=latest.start,
        members=latest.members,
        time_ms=border.time_ms,
        unbonding_ms=books.parameters.unbonding_ms,
    )
    try:
        proven = light.verify_bundle(bundle, anchor, books.time_ms)
    except light.StaleAnchor:
        raise OperationRefused("stale_border") from None
    except InvalidBytes:
        raise OperationRefused("invalid_proof") from None
    if proven.n < FORMED_MEMBERS_MIN:
        raise OperationRefused("too_few_members")
    if any(epoch.semantics > books.semantics for epoch, _ in proven.followed):
        # This committee can interpret those facts only once it has switched to that version too.
        raise OperationRefused("newer_semantics")
    return proven


def _check_transfers(
    books: Books, border: Border, crossings: tuple[Crossing, ...], proven: light.ProvenFacts
) -> bytes:
    """Check that the proof covers `crossings`, and return the link of the last one. Raises
    OperationRefused, or _Contradiction if the proof contradicts a transfer that was imported
    before."""
    committee = books.committee
    fact = proven.facts[0] if proven.facts else None
    if not isinstance(fact, Exported) or fact.committee != committee.id:
        raise OperationRefused("invalid_proof")
    proven_crossing = Crossing(fact.number, fact.operation, fact.account, fact.to, fact.amount)
    if proven_crossing != crossings[-1]:
        raise OperationRefused("invalid_proof")
    link = border.imported_link
    for crossing in crossings:
        link = compute_link(committee.network, border.committee, committee.id, link, crossing)
    if link == fact.link:
        return link
    if len(crossings) == 1:
        # With one transfer, the link depends only on the earlier imports and the proven fact. Both
        # were certified, so the other committee has lied.
        raise _Contradiction("two_transfers")
    raise OperationRefused("invalid_proof")


def _check_not_overdrawn(books: Books, border: Border, amount: int) -> None:
    """Raises _Contradiction when the other committee sends more than it can have."""
    available = books.stake.get(compute_transit_account(border.committee), "transit")
    if border.is_parent:
        available += books.supply - books.stake.get(COMMON, "minted")
    if amount > available:
        raise _Contradiction("overdrawn")


def _credit(books: Books, source: bytes, crossing: Crossing) -> None:
    """Credit a transfer out of the source's transit account, and mint any rest: those credits come
    from the parent and are new to this committee.
    """
    transit_account = compute_transit_account(source)
    returned = min(crossing.amount, books.stake.get(transit_account, "transit"))
    moves = compute_moves(
        (transit_account, "transit", crossing.to, "free", returned),
        (COMMON, "minted", crossing.to, "free", crossing.amount - returned),
    )
    books.emit(
        Imported(
            committee=source,
            number=crossing.number,
            operation=crossing.operation,
            account=crossing.account,
            to=crossing.to,
            amount=crossing.amount,
            moves=moves,
        )
    )


def _renew(books: Books, border: Border, proven: light.ProvenFacts) -> None:
    """Update the other committee's members, or the time at which they were last proven."""
    if proven.facts:
        raise OperationRefused("invalid_proof")
    if not proven.followed and proven.anchor.time_ms <= border.time_ms:
        raise OperationRefused("nothing_new")
    _update_from_proof(books, border, proven)
    anchor = proven.anchor
    books.emit(
        BorderRenewed(committee=border.committee, epoch=anchor.epoch, time_ms=anchor.time_ms)
    )


def _update_from_proof(
    books: Books, border: Border, proven: light.ProvenFacts, **changes: object
) -> None:
    followed = tuple(
        BorderEpoch(epoch.epoch, epoch.start, epoch.members, time_ms)
        for epoch, time_ms in proven.followed
    )
    epochs = (*border.epochs, *followed)[-EPOCHS_MAX:]
    _update_border(books, border, epochs=epochs, time_ms=proven.anchor.time_ms, **changes)


def _update_border(books: Books, border: Border, **changes: object) -> None:
    books.borders[border.committee] = msgspec.structs.replace(border, **changes)


def _freeze(books: Books, ordered: OrderedOperation, border: Border, reason: FreezeReason) -> None:
    _update_border(books, border, frozen=True)
    books.emit(BorderFrozen(committee=border.committee, reason=reason, operation=ordered.digest))


def _list_voters(books: Books, border: Border) -> tuple[Voters, ...]:
    """The other committee's epochs whose certificates still count as evidence: those whose members
    cannot have taken their bonds back yet. Raises OperationRefused if there are none.
    """
    committee = books.committee
    epochs = border.epochs
    voters = make_epochs(
        [
            Committee(committee.network, border.committee, epoch.epoch, epoch.members, epoch.start)
            for epoch in epochs
        ]
    )
    ends_ms = [*(later.since_ms for later in epochs[1:]), border.time_ms]
    oldest_ms = books.time_ms - books.parameters.unbonding_ms
    fresh = tuple(
        epoch for epoch, end_ms in zip(voters, ends_ms, strict=True) if end_ms >= oldest_ms
    )
    if not fresh:
        raise OperationRefused("stale_border")
    return fresh

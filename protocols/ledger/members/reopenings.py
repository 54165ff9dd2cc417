"""Reopens a stale border: a bridge for transfers to another committee, whose record of that
committee's members was not renewed for `unbonding_ms`.

After that time the other's former members may have their bonds back, so no certificate proves who
its members are. People decide instead: members of this committee that follow the other's log each
state its members in an operation. Once a quorum agrees, the border is open again. Transfers keep
their numbers and hash chain, so earlier ones still arrive, exactly once.
"""

import hashlib

import msgspec

from crdt.facts import BorderRenewed
from identity import schema
from protocols.ledger.books import Books
from protocols.ledger.bridge_model import BorderEpoch, Vouched
from protocols.ledger.members.borders import find_border, is_stale
from protocols.ledger.members.committees import FORMED_MEMBERS_MIN
from protocols.ledger.operations.borders import ReopenBorder
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.refused import OperationRefused
from protocols.pbft.committee import Committee


def reopen(books: Books, ordered: OrderedOperation, body: ReopenBorder) -> None:
    """Record a member's statement of the other committee's members. Raises OperationRefused."""
    signer = ordered.signer
    if not books.committee.is_member(signer):
        raise OperationRefused("not_a_member")
    border = find_border(books, body.committee)
    _check_members(books, body)
    if not is_stale(books, border) or body.epoch < border.epochs[-1].epoch:
        raise OperationRefused("nothing_new")
    digest = hashlib.sha256(schema.encode(body)).digest()
    _drop_stale_statements(books)
    former = books.vouched.get((body.committee, signer))
    if former is not None and former.digest == digest:
        raise OperationRefused("already_consented")
    books.vouched[body.committee, signer] = Vouched(body.committee, signer, digest, books.time_ms)
    agreeing = [
        each.time_ms
        for each in books.vouched.values()
        if (each.committee, each.digest) == (body.committee, digest)
    ]
    if len(agreeing) >= books.committee.q:
        _go_on(books, body, min(agreeing))


def _check_members(books: Books, body: ReopenBorder) -> None:
    if len(body.members) < FORMED_MEMBERS_MIN:
        raise OperationRefused("too_few_members")
    network = books.committee.network
    try:
        Committee(network, body.committee, body.epoch, body.members, body.start)
    except ValueError:
        raise OperationRefused("invalid_proof") from None


def _drop_stale_statements(books: Books) -> None:
    """Forget statements of former members, and those older than `unbonding_ms`."""
    oldest_ms = books.time_ms - books.parameters.unbonding_ms
    books.vouched = {
        key: statement
        for key, statement in books.vouched.items()
        if books.committee.is_member(statement.member) and statement.time_ms >= oldest_ms
    }


def _go_on(books: Books, body: ReopenBorder, time_ms: int) -> None:
    """Reopen the border with the stated epoch as the only known one: unknown epochs may lie between
    it and the last known, so the earlier ones cannot be kept.
    """
    epoch = BorderEpoch(body.epoch, body.start, body.members, time_ms)
    border = books.borders[body.committee]
    books.borders[body.committee] = msgspec.structs.replace(
        border, epochs=(epoch,), time_ms=time_ms
    )
    books.vouched = {
        key: statement
        for key, statement in books.vouched.items()
        if statement.committee != body.committee
    }
    books.emit(BorderRenewed(committee=body.committee, epoch=body.epoch, time_ms=time_ms))

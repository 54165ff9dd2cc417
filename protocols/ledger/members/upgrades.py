"""Switches a committee to a newer version of the rules (its `semantics`).

Each member announces the newest version that its program supports, and consents to one version by
an operation. The batch that completes a quorum of consents ends the epoch, and the new version
executes everything after it. There is no way back. Nothing switches unless a quorum of the next
epoch's members has announced the version: the others could not execute what follows.
"""

from crdt.facts import SemanticsAnnounced, UpgradeConsented
from protocols.ledger.books import Books
from protocols.ledger.committee_model import Announced
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.upgrades import AnnounceSemantics, ConsentUpgrade
from protocols.ledger.refused import OperationRefused
from protocols.ledger.semantics import FIRST
from protocols.pbft.committee import compute_quorum


def announce(books: Books, ordered: OrderedOperation, body: AnnounceSemantics) -> None:
    """Record the newest version that a member's program supports. Raises OperationRefused."""
    signer = ordered.signer
    require_member(books, signer)
    if body.semantics < books.semantics:
        raise OperationRefused("semantics_passed")
    announcement = Announced(signer, body.semantics, body.program)
    if books.announced.get(signer) == announcement:
        raise OperationRefused("already_announced")
    books.announced[signer] = announcement
    if books.consents.get(signer, FIRST) > body.semantics:
        del books.consents[signer]
    books.emit(SemanticsAnnounced(account=signer, semantics=body.semantics, program=body.program))


def consent(books: Books, ordered: OrderedOperation, body: ConsentUpgrade) -> None:
    """Record a member's consent; `find_due` says when there are enough. Raises OperationRefused."""
    signer = ordered.signer
    version = body.semantics
    require_member(books, signer)
    if version <= books.semantics:
        raise OperationRefused("semantics_passed")
    if get_announced(books, signer) < version:
        raise OperationRefused("not_announced")
    if count_supporting(books, books.committee.members, version) < books.committee.q:
        raise OperationRefused("too_few_announced")
    if books.consents.get(signer) == version:
        raise OperationRefused("already_consented")
    books.consents[signer] = version
    books.emit(UpgradeConsented(account=signer, semantics=version))


def note_joiner(books: Books, joiner: bytes, version: int) -> None:
    """Record the version that a new member announced in the operation by which it joins."""
    if version > books.founding_semantics:
        books.announced[joiner] = Announced(joiner, version, "")


def get_announced(books: Books, member: bytes) -> int:
    """The newest version that a member's program executes, as far as it said so."""
    announcement = books.announced.get(member)
    return books.founding_semantics if announcement is None else announcement.semantics


def count_supporting(books: Books, members: tuple[bytes, ...], version: int) -> int:
    return sum(get_announced(books, member) >= version for member in members)


def find_due(books: Books, members: tuple[bytes, ...]) -> int:
    """The version of the rules for an epoch that begins now with `members`. It is the newest one to
    which a quorum has consented and which a quorum of `members` supports; otherwise the present
    one."""
    quorum = books.committee.q
    for version in sorted(set(books.consents.values()), reverse=True):
        consenting = [
            member
            for member, consented_version in books.consents.items()
            if consented_version == version and not books.is_banned(member)
        ]
        supporting = count_supporting(books, members, version)
        if len(consenting) >= quorum and supporting >= compute_quorum(len(members)):
            return version
    return books.semantics


def forget_passed(books: Books) -> None:
    """At the start of an epoch, drop former members' entries and the fulfilled consents."""
    committee = books.committee
    books.announced = {
        member: announcement
        for member, announcement in books.announced.items()
        if committee.is_member(member)
    }
    books.consents = {
        member: version
        for member, version in books.consents.items()
        if committee.is_member(member) and version > books.semantics
    }


def require_member(books: Books, signer: bytes) -> None:
    if not books.committee.is_member(signer):
        raise OperationRefused("not_a_member")

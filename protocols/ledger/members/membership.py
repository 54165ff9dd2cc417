"""Rules for joining and leaving a committee, and for ending an epoch when its members change.

An epoch is a period with fixed members and rules. A change of the members or of the rules' version
(`upgrades.py`) takes effect at the end of its batch, which ends the epoch: `EpochBegan` is its last
fact and names who orders from the next position on. Members decide on that batch under the rules of
the ending epoch, and the next one begins only when a quorum of them has signed the log up to it, so
two epochs never order at once. A member whose bond was burned for an offence is expelled. That is
safe: the smaller committee tolerates at most one faulty member fewer, and one faulty member is
gone.
"""

from crdt.facts import EpochBegan, MemberJoined, MemberLeft
from protocols.genesis import MEMBERS_MAX
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.members import amendments, clocks, fees, seats, upgrades, votes
from protocols.ledger.operations.operation import JoinCommittee
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.seats import Volunteer
from protocols.ledger.refused import OperationRefused
from protocols.pbft.committee import BYZANTINE_MEMBERS_MIN, Committee


def join(books: Books, ordered: OrderedOperation, body: JoinCommittee | Volunteer) -> None:
    """Make the signer a member from the next epoch on, or an applicant where seats need consent.
    Raises OperationRefused."""
    signer = ordered.signer
    parameters = books.parameters
    if books.is_banned(signer):
        raise OperationRefused("banned")
    if books.committee.is_member(signer) or signer in books.joining:
        raise OperationRefused("already_member")
    if books.committee.n + len(books.joining) >= MEMBERS_MAX:
        raise OperationRefused("committee_full")
    if body.semantics < books.semantics:
        raise OperationRefused("semantics_missing")
    if books.get_standing_bond(signer) + body.bond < parameters.member_bond_min:
        raise OperationRefused("bond_too_small")
    if books.has_seats_by_consent or isinstance(body, Volunteer):
        seats.apply_for_seat(books, signer, body)
        return
    _check_change_limit(books)
    books.require_free(signer, body.bond)
    books.joining.add(signer)
    upgrades.note_joiner(books, signer, body.semantics)
    moves = compute_moves((signer, "free", signer, "bonded", body.bond))
    books.emit(MemberJoined(account=signer, bond=body.bond, moves=moves))


def leave(books: Books, ordered: OrderedOperation) -> None:
    """Remove the signer from the committee from the next epoch on, or withdraw its application.
    Raises OperationRefused."""
    signer = ordered.signer
    member_count = books.committee.n - len(books.leaving)
    if signer in books.seating.applicants:
        seats.withdraw(books, signer)
        return
    if books.rules.member_votes:  # a newcomer may take the signer's place in the same batch
        member_count += len(books.joining)
    if not books.committee.is_member(signer) or signer in books.leaving:
        raise OperationRefused("not_a_member")
    if member_count == 1 or (
        member_count == BYZANTINE_MEMBERS_MIN and not books.rules.seats_by_consent
    ):
        raise OperationRefused("members_needed")
    _check_change_limit(books)
    books.leaving.add(signer)
    books.emit(MemberLeft(account=signer))


def end_batch(books: Books) -> None:
    """Begin the next epoch if this batch changed the members, the semantics or the parameters."""
    votes.remove_voted_out(books)
    seats.enact(books)
    is_amended = amendments.enact(books)
    must_end_epoch = clocks.enact(books) or is_amended
    if not (
        must_end_epoch or books.joining or books.leaving or books.has_offender or books.consents
    ):
        return
    former = books.committee
    next_members = set(former.members).union(books.joining) - books.leaving
    expelled = _expel(books, next_members)
    members = tuple(sorted(next_members))
    rules_version = upgrades.find_due(books, members)
    if must_end_epoch or (members, rules_version) != (former.members, former.semantics):
        committee = Committee(
            former.network,
            former.id,
            former.epoch + 1,
            members,
            books.position,
            semantics=rules_version,
        )
        books.set_committee(committee)
        upgrades.forget_passed(books)
        votes.forget_passed(books)
        seats.reset_for_new_epoch(books)
        fees.note_members(books, former)
        joined = tuple(sorted(next_members.difference(former.members)))
        left = tuple(sorted(books.leaving - expelled))
        books.emit(
            EpochBegan(
                epoch=committee.epoch,
                members=committee.members,
                joined=joined,
                left=left,
                expelled=tuple(sorted(expelled)),
                moves=(),
                semantics=committee.semantics,
            )
        )
    books.joining = set()
    books.leaving = set()
    books.has_offender = False


def find_committee(books: Books, epoch: int) -> Committee | None:
    """The committee of `epoch`, or None if the state no longer remembers that epoch."""
    return next((known for known in books.epochs if known.epoch == epoch), None)


def _check_change_limit(books: Books) -> None:
    if len(books.joining) + len(books.leaving) >= books.parameters.epoch_changes_max:
        raise OperationRefused("epoch_full")


def _expel(books: Books, wanted: set[bytes]) -> set[bytes]:
    """Take banned members out of `wanted`, but never the last one."""
    expelled = set()
    for key in sorted(wanted):
        if books.is_banned(key) and len(wanted) > 1:
            wanted.remove(key)
            expelled.add(key)
    return expelled

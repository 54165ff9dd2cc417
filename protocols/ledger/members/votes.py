"""Members' votes to remove a member that is gone for good, or to replace its lost or stolen key.

With a quorum's votes a member is removed at the end of the batch; the votes of members that leave
in that batch do not count. This may shrink the committee below four members: three that are all
present are no worse than four with one absent, and a newcomer can follow.

A successor takes a member's seat by an operation of its own, once a quorum has voted for it. It
gets all of the member's credits; those that are still locked or in escrow follow when they are
released. The old account is closed for ever, so the old key is useless. Later evidence against that
key burns no bond; otherwise a thief of the key could burn the successor's bond at any time.

From version 7 of the rules on, the successor waits a week, in which the old key can veto its
replacement: so a quorum cannot take the credits of an owner whose node runs. Members may remove the
seat meanwhile.
"""

from msgspec.structs import replace

from crdt.facts import AccountSucceeded, MemberLeft, MemberVoted
from crdt.facts.members import SuccessionBegan, SuccessionCancelled
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.members import allowances, seats, upgrades
from protocols.ledger.operations.members import TakePlace, VoteMember
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.polls import rules as polls
from protocols.ledger.refused import OperationRefused
from protocols.ledger.seat_model import Succession

VETO_MS = 7 * 86_400_000


def vote(books: Books, ordered: OrderedOperation, body: VoteMember) -> None:
    """Record, replace or take back a member's vote about another one. Raises OperationRefused.

    Naming the member as its own successor takes the vote back; naming none votes for removal.
    """
    signer = ordered.signer
    member = body.member
    successor = body.successor
    upgrades.require_member(books, signer)
    if signer == member:
        raise OperationRefused("own_membership")
    succession = books.seating.successions.get(member)
    is_withdrawal = successor == member
    if succession is not None and is_withdrawal and signer in succession.voters:
        _withdraw_vote(books, succession, signer)
        return
    if not books.committee.is_member(member) or member in books.closed:
        raise OperationRefused("no_such_member")
    if not is_withdrawal and successor is not None and books.committee.is_member(successor):
        raise OperationRefused("already_member")
    if books.votes.get((signer, member), member) == successor:
        raise OperationRefused("already_voted")
    if is_withdrawal:
        del books.votes[signer, member]
    else:
        books.votes[signer, member] = successor
    books.emit(MemberVoted(account=signer, member=member, successor=successor))


def take_place(books: Books, ordered: OrderedOperation, body: TakePlace) -> None:
    """Let the signer replace a member, once a quorum has voted for that. From version 7 on, this
    only begins the week in which the old key can veto. Raises OperationRefused."""
    signer = ordered.signer
    member = body.member
    if books.committee.is_member(signer) or signer in books.joining:
        raise OperationRefused("already_member")
    if books.is_banned(signer) or books.is_banned(member):
        raise OperationRefused("banned")
    if body.semantics < books.semantics:
        raise OperationRefused("semantics_missing")
    if not has_quorum(books, member, signer):
        raise OperationRefused("too_few_votes")
    if not books.rules.delayed_succession:
        _give_seat(books, member, signer, body.semantics)
        _close(books, member, signer)
        return
    former = books.seating.successions.get(member)
    if former is not None and former.successor == signer:
        raise OperationRefused("succession_under_way")
    due_ms = books.time_ms + VETO_MS
    voters = _list_agreeing(books, member, signer)
    books.seating.successions[member] = Succession(
        member, signer, body.semantics, due_ms, voters, books.committee.q
    )
    books.emit(SuccessionBegan(account=member, successor=signer, due_ms=due_ms))


def veto(books: Books, signer: bytes) -> None:
    """Cancel the replacement of the signer's key, and the votes for it. Raises OperationRefused."""
    if signer not in books.seating.successions:
        raise OperationRefused("no_succession")
    _cancel_succession(books, books.seating.successions[signer], is_vetoed=True)


def next_due_ms(books: Books) -> int | None:
    return min(
        (succession.due_ms for succession in books.seating.successions.values()), default=None
    )


def end_due(books: Books) -> None:
    """At the end of a batch, replace the keys whose week for a veto is over. A veto in this same
    batch still counts."""
    successions = books.seating.successions.values()
    due = [succession for succession in successions if succession.due_ms <= books.time_ms]
    for succession in due:
        account = succession.account
        successor = succession.successor
        members = {*books.committee.members, *books.joining}
        staying = members - books.leaving
        is_eligible = successor not in members and succession.semantics >= books.semantics
        is_barred = any(books.is_banned(key) or key in books.closed for key in (account, successor))
        would_empty_committee = staying == {account} and not is_eligible
        if is_barred or would_empty_committee:
            _cancel_succession(books, succession, is_vetoed=False)
            continue
        del books.seating.successions[account]
        if account in staying and is_eligible:
            _give_seat(books, account, successor, succession.semantics)
            books.seating.sponsors[successor] = books.seating.get_sponsor(account)
        elif account in staying:
            books.leaving.add(account)
        elif is_eligible and books.has_seats_by_consent:
            seats.admit(books, successor, succession.semantics)
        books.seating.applicants.pop(account, None)
        _close(books, account, successor)


def _withdraw_vote(books: Books, succession: Succession, voter: bytes) -> None:
    """Withdraw a vote for a replacement that has begun, even if the old key is no longer a member.
    The replacement is cancelled if fewer than a quorum of votes remain."""
    member = succession.account
    books.votes.pop((voter, member), None)
    books.emit(MemberVoted(account=voter, member=member, successor=member))
    voters = tuple(other for other in succession.voters if other != voter)
    books.seating.successions[member] = replace(succession, voters=voters)
    if len(voters) < succession.quorum:
        _cancel_succession(books, succession, is_vetoed=False)


def _cancel_succession(books: Books, succession: Succession, *, is_vetoed: bool) -> None:
    account = succession.account
    successor = succession.successor
    del books.seating.successions[account]
    books.votes = {
        (voter, target): nominee
        for (voter, target), nominee in books.votes.items()
        if (target, nominee) != (account, successor)
    }
    books.emit(SuccessionCancelled(account=account, successor=successor, vetoed=is_vetoed))


def _give_seat(books: Books, member: bytes, successor: bytes, rules_version: int) -> None:
    books.joining.add(successor)
    books.leaving.add(member)
    upgrades.note_joiner(books, successor, rules_version)


def _close(books: Books, account: bytes, successor: bytes) -> None:
    books.closed[account] = successor
    books.unbondings.hand_over(account, successor)
    _transfer_balances(books, account, successor)


def has_quorum(books: Books, member: bytes, successor: bytes | None) -> bool:
    """True once a quorum has voted for `successor` to replace `member`; None means removal. Votes
    of leaving or banned members do not count."""
    return len(_list_agreeing(books, member, successor)) >= books.committee.q


def _list_agreeing(books: Books, member: bytes, successor: bytes | None) -> tuple[bytes, ...]:
    agreeing = [
        voter
        for (voter, target), nominee in books.votes.items()
        if (target, nominee) == (member, successor)
        and voter not in books.leaving
        and not books.is_banned(voter)
    ]
    return tuple(sorted(agreeing))


def remove_voted_out(books: Books) -> None:
    """At the end of a batch, remove the members that a quorum has voted out."""
    for member in sorted({target for _, target in books.votes} - books.leaving):
        if has_quorum(books, member, None):
            books.leaving.add(member)
            books.emit(MemberLeft(account=member))


def forget_passed(books: Books) -> None:
    """At the start of an epoch, drop the votes by and about former members."""
    is_member = books.committee.is_member
    books.votes = {
        (voter, target): successor
        for (voter, target), successor in books.votes.items()
        if is_member(voter) and is_member(target)
    }


def pass_on(books: Books) -> None:
    """At the end of a batch, move credits that arrived at closed accounts to their successors. A
    successor that was itself closed comes later in the loop, and passes them on.
    """
    for account, successor in books.closed.items():
        if books.stake.get(account, "locked"):
            polls.forget_closed(books, account)
            allowances.forget_closed(books, account)
        if books.stake.get(account, "free"):
            _transfer_balances(books, account, successor)


def _transfer_balances(books: Books, account: bytes, successor: bytes) -> None:
    free = books.stake.get(account, "free")
    bonded = books.stake.get(account, "bonded")
    moves = compute_moves(
        (account, "free", successor, "free", free), (account, "bonded", successor, "bonded", bonded)
    )
    books.emit(AccountSucceeded(account=account, successor=successor, moves=moves))

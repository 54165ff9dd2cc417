"""Penalties: pausing a seller that missed a deadline, fines, and burning the bond of a proven liar.

A whole bond (an account's staked credits) is destroyed only for a proven lie: a result that the
offender signed and revealed and that differs from the one that enough members agree on, or two
votes of a member for one slot that contradict each other. A fine reaches the bond only where the
free credits do not cover it.
"""

import hashlib

from crdt.facts import COMMON, Move, Paused, Slashed, Unsold
from identity import cbor
from identity.errors import InvalidBytes
from protocols.ledger.amounts import Part, compute_moves
from protocols.ledger.availability import set_offer
from protocols.ledger.books import Books
from protocols.ledger.members.membership import find_committee
from protocols.ledger.operations.operation import Accuse
from protocols.ledger.refused import OperationRefused
from protocols.ledger.seller_model import SellerAccount
from protocols.ledger.task_model import Task
from protocols.pbft.evidence import check_equivocation, read_epoch


def compute_offence_id(network: bytes, offender: bytes, task: bytes, round: int) -> bytes:
    """The id of an offence in one round of a task, which is the same for any evidence of it."""
    content = ["econode/offence", network, offender, task, round]
    return hashlib.sha256(cbor.encode(content)).digest()


def pause(books: Books, key: bytes) -> None:
    """Pause a seller that missed a deadline: it is not invited to bid until it renews its offer."""
    agent = books.agents[key]
    if not agent.paused and not agent.banned:
        agent.paused = True
        books.mark_seller_changed(key)
        books.emit(Paused(agent=key))


def compute_fine_moves(books: Books, account: bytes, fine: int) -> tuple[Move, ...]:
    """The moves that burn `fine` credits of the account, or as many as it has: its free credits
    first, then the bond that it is not taking back."""
    free = min(fine, books.stake.get(account, "free"))
    bonded = min(fine - free, books.get_standing_bond(account))
    return compute_moves(
        (account, "free", COMMON, "burned", free), (account, "bonded", COMMON, "burned", bonded)
    )


def accuse(books: Books, body: Accuse) -> None:
    """Punish a member on evidence that it signed two contradictory votes. Raises OperationRefused
    if the evidence is invalid or the member is already banned."""
    try:
        committee = find_committee(books, read_epoch(body.first))
        if committee is None:
            raise OperationRefused("no_evidence")
        offence = check_equivocation(committee, body.first, body.second)
    except InvalidBytes:
        raise OperationRefused("no_evidence") from None
    if books.is_banned(offence.offender):
        raise OperationRefused("already_punished")
    if offence.offender not in books.agents:
        set_offer(books, offence.offender, SellerAccount())
    _punish(books, offence.offender, offence.id, None)


def slash(books: Books, offender: bytes, task: Task, round_: int) -> None:
    """Punish a lie about the result of a task."""
    offence = compute_offence_id(books.committee.network, offender, task.id, round_)
    _punish(books, offender, offence, task.id)


def _punish(books: Books, offender: bytes, offence: bytes, task: bytes | None) -> None:
    """Burn the offender's whole bond, including the part that it was withdrawing, and ban it.

    Its bids in open auctions no longer count, and their deposits go back. Tasks that it was awarded
    and has no result for yet are taken from it at once (`lifecycle.advance_touched` queues them
    again).
    """
    agent = books.agents[offender]
    agent.banned = True
    books.mark_seller_changed(offender)
    books.has_offender = True
    amount = books.stake.get(offender, "bonded")
    books.unbondings.drop(offender)
    returned: list[Part] = []
    affected = books.list_invitations(offender)
    for other in affected:
        bid = other.bids.pop(offender, None)
        if bid is not None and bid.commitment is not None:
            returned.append((offender, "locked", offender, "free", other.deposit))
    moves = compute_moves((offender, "bonded", COMMON, "burned", amount), *returned)
    books.emit(Slashed(offender=offender, offence=offence, task=task, amount=amount, moves=moves))
    for other in books.list_waiting(offender):
        if other.stage != "lease":
            books.hear(other, offender)
        books.touch(other)


def revoke_lease(books: Books, task: Task, executor: bytes) -> None:
    """Take a task from a banned seller that has not given its result. No offence is proven in this
    task, so the seller's deposit goes back."""
    books.agents[executor].active -= 1
    moves = compute_moves((executor, "locked", executor, "free", task.deposit))
    books.emit(Unsold(task=task.id, round=task.round, moves=moves))

"""Rules for bonding (staking) credits, and for withdrawing them after a delay.

Evidence arrives later than the offence that it proves. So a bond that is being withdrawn stays
bonded for `unbonding_ms` of agreed time, and burns with the rest if its owner is slashed. Meanwhile
it no longer counts where a bond is required (`Books.get_standing_bond`). The bond that an account
needs as a member, or for the tasks that it was awarded, cannot be withdrawn at all.
"""

from crdt.facts import Bonded, Unbonded, UnbondingBegan
from identity.schema import U63_MAX
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.operations.operation import Bond, Unbond
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_rules.spot_bonds import sum_at_risk
from protocols.ledger.unbondings import Unbonding


def bond(books: Books, ordered: OrderedOperation, body: Bond) -> None:
    """Bond free credits. Raises OperationRefused."""
    signer = ordered.signer
    if books.is_banned(signer):
        raise OperationRefused("banned")
    books.require_free(signer, body.amount)
    moves = compute_moves((signer, "free", signer, "bonded", body.amount))
    books.emit(Bonded(account=signer, amount=body.amount, moves=moves))


def unbond(books: Books, ordered: OrderedOperation, body: Unbond) -> None:
    """Begin to take back a part of the signer's bond. Raises OperationRefused."""
    signer = ordered.signer
    amount = body.amount
    standing = books.get_standing_bond(signer)
    fee = books.get_owed(signer, "bonded")
    if fee:  # the fee comes out of the bond, so less is left to take back
        standing -= fee
        amount = min(amount, standing)
    remaining = standing - amount
    if remaining < 0:
        raise OperationRefused("insufficient_bond")
    if remaining < _compute_bond_needed(books, signer):
        raise OperationRefused("bond_needed")
    if books.unbondings.is_full(signer):
        raise OperationRefused("too_many_unbondings")
    due_ms = min(books.time_ms + books.parameters.unbonding_ms, U63_MAX)
    nonce = ordered.operation.nonce
    books.unbondings.add(Unbonding(due_ms, signer, nonce, amount))
    books.mark_seller_changed(signer)
    books.emit(UnbondingBegan(account=signer, amount=amount, due_ms=due_ms))


def release_due(books: Books) -> None:
    """Release the unbondings that are due, the earliest first.

    An unbonding is postponed if its account takes part in an open task and would keep less than
    `bond_min`. That task may still prove the account a liar. This can happen after a long outage of
    the committee, which delays the grading.
    """
    due = books.unbondings.list_due(books.time_ms)
    parties = _list_parties(books) if due else set()
    for unbonding in due:
        if books.is_batch_full():
            return
        account = unbonding.account
        amount = unbonding.amount
        is_below_minimum = books.get_standing_bond(account) < books.parameters.bond_min
        books.unbondings.remove(unbonding)
        if is_below_minimum and account in parties:
            later_ms = books.time_ms + books.parameters.inventory_phase_ms
            books.unbondings.add(Unbonding(later_ms, account, unbonding.nonce, amount))
        else:
            moves = compute_moves((account, "bonded", account, "free", amount))
            books.emit(Unbonded(account=account, amount=amount, moves=moves))


def _compute_bond_needed(books: Books, account: bytes) -> int:
    """The bond that the account cannot take back while it is a member, bids or holds agreements."""
    needed = 0
    if books.committee.is_member(account) or account in books.joining:
        needed = books.parameters.member_bond_min
    agent = books.agents.get(account)
    if agent is not None and agent.active:
        bonds = [task.bond_min for task in books.tasks.values() if task.executor == account]
        needed = max(needed, books.parameters.bond_min, sum_at_risk(books, account), *bonds)
    bids = (
        task.bids.get(account)
        for task in books.list_invitations(account)
        if task.rules.deposits_by_price
    )
    if any(bid and bid.commitment for bid in bids):  # it is fined if it does not reveal a bid
        needed = max(needed, books.parameters.bond_min)
    return needed


def _list_parties(books: Books) -> set[bytes]:
    """The accounts that have committed to a bid in an open task, or run or check one."""
    parties: set[bytes] = set()
    for task in books.tasks.values():
        parties.update(key for key, bid in task.bids.items() if bid.commitment is not None)
        parties.update(task.verifiers)
        if task.executor is not None:
            parties.add(task.executor)
    return parties

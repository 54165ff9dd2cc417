"""The fees of operations, and how they return to the members from version 2 of the rules on.

An operation that a task, an auction phase or a variable waits for (an "answer") is free if it is
accepted, so nobody can make others pay by asking them. If it is refused, its fee burns. Every other
fee goes to the treasury, and from there in equal parts to the members, who store the log. Fees do
not depend on the time or on the order of operations, so waiting gains nothing.
"""

from typing import Literal

from crdt.facts import COMMON, FeesShared, Move
from protocols.ledger import lateness
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.members.allowances import compute_reserve
from protocols.ledger.operations.amendments import ConsentAmendment
from protocols.ledger.operations.members import ReportClock, VetoSuccession, VoteMember
from protocols.ledger.operations.operation import (
    CommitBids,
    CommitWork,
    Inventory,
    LeaveCommittee,
    Operation,
    RevealBids,
    RevealWork,
    Unbond,
)
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.polls import CarryBallots
from protocols.ledger.operations.samples import OpenRechecks, OpenSamples
from protocols.ledger.operations.seats import ConsentSeat, VoteSeats
from protocols.ledger.operations.tabs import ClaimTab, CloseTab
from protocols.ledger.operations.tasks import AcceptWork, GiveKeys, Heartbeat, RevealScores
from protocols.ledger.operations.upgrades import AnnounceSemantics, ConsentUpgrade
from protocols.ledger.operations.variables import CommitReport, RevealReport
from protocols.ledger.operations.votes import AskVoters, OpenAnswers, SealAnswers
from protocols.ledger.task_model import Task
from protocols.pbft.committee import Committee

ANSWERS = (
    CommitBids,
    RevealBids,
    CommitWork,
    RevealWork,
    RevealScores,
    Heartbeat,
    AcceptWork,
    Inventory,
    CommitReport,
    RevealReport,
    SealAnswers,
    AskVoters,
    OpenAnswers,
    OpenSamples,
    OpenRechecks,
    CarryBallots,
    CloseTab,
    VetoSuccession,
)
"""The operations that count as answers: each item is accepted once, and only if it is awaited."""
_ANSWER_KINDS = frozenset(ANSWERS)
"""`ANSWERS` as a set. A lookup is far quicker than `isinstance`, which would try every class."""
FROM_BOND = (
    *ANSWERS,
    LeaveCommittee,
    Unbond,
    ClaimTab,
    ReportClock,
    AnnounceSemantics,
    ConsentUpgrade,
    VoteMember,
    ConsentAmendment,
    ConsentSeat,
    VoteSeats,
)
"""The operations whose fee the bond pays if the account has no free credits."""
SHARED_MIN = 10
"""The treasury is paid out to the members once it holds this many fees for each member. That keeps
the log record of the payout small compared with the operations that paid the fees."""
BURNED_PART = 4
"""Burned credits may be at most 1/BURNED_PART of a committee's unbonded credits; the excess is paid
out with the treasury. Otherwise burned deposits would use up the spendable credits over the years.
"""

Purse = Literal["free", "bonded", "escrow"]


def find_purse(books: Books, signer: bytes, operation: Operation, amount: int) -> Purse | None:
    """The bucket from which the account can pay a fee of `amount` credits, or None."""
    if _find_paying_task(books, signer, operation):
        return "escrow"
    if books.stake.get(signer, "free") >= amount:
        return "free"
    may_use_bond = books.rules.shared_fees and isinstance(operation.body, FROM_BOND)
    if may_use_bond and books.get_standing_bond(signer) >= amount:
        return "bonded"
    return None


def begin_operation(books: Books, ordered: OrderedOperation) -> None:
    """Set the operation's fee. It is charged with the first fact (log record) that the operation
    emits."""
    if task := _find_paying_task(books, ordered.signer, ordered.operation):
        fee = _get_key_fee(books, task)
        task.key_fees -= fee
        books.owe(Move(ordered.signer, "escrow", COMMON, "treasury", fee))
    else:
        books.owe(None if _is_answer(books, ordered) else _make_fee(books, ordered, "treasury"))


def refuse_operation(books: Books, ordered: OrderedOperation) -> None:
    """Charge an answer of which any part is refused. The fee burns, so that nobody earns by making
    others late."""
    if _is_answer(books, ordered) and not lateness.use_excuse(books, ordered.signer):
        books.owe(_make_fee(books, ordered, "burned"))


def note_members(books: Books, former: Committee) -> None:
    """At the start of an epoch, record its new members. They get no part of the next payout of the
    treasury, so that nobody joins just for that."""
    if not books.rules.shared_fees:
        return
    if not former.rules.shared_fees:
        # At the switch to shared fees, the treasury holds the fees of the whole log. So members
        # that joined in the log's last tenth count as new.
        early = [epoch for epoch in books.epochs if epoch.start <= books.position * 9 // 10]
        former = early[-1] if early else books.epochs[0]
    members = set(books.committee.members)
    books.newcomers = (books.newcomers | members.difference(former.members)) & members


def share(books: Books) -> None:
    """Give the treasury to the members, once there is enough of it."""
    fee, members = books.parameters.operation_fee, books.committee.members
    treasury = books.stake.get(COMMON, "treasury") - compute_reserve(books)
    if not books.rules.shared_fees or not fee or treasury < SHARED_MIN * fee * len(members):
        return
    entitled = [k for k in members if k not in books.newcomers and not books.is_banned(k)]
    books.newcomers = set()
    if not entitled:
        return
    returned = _count_returned(books)
    part = (treasury + returned) // len(entitled)
    moves = compute_moves(
        (COMMON, "burned", COMMON, "treasury", returned),
        *((COMMON, "treasury", member, "free", part) for member in entitled),
    )
    books.emit(FeesShared(members=tuple(entitled), share=part, returned=returned, moves=moves))


def _find_paying_task(books: Books, signer: bytes, operation: Operation) -> Task | None:
    """For `GiveKeys`, the first of the signer's named tasks whose escrow can pay the fee."""
    if type(operation.body) is not GiveKeys:
        return None
    tasks = (books.tasks.get(key.task) for key in operation.body.keys)
    own_tasks = (task for task in tasks if task and task.requester == signer)
    return next(
        (task for task in own_tasks if 0 < _get_key_fee(books, task) <= task.key_fees), None
    )


def _get_key_fee(books: Books, task: Task) -> int:
    """The operation fee as of the task's opening. A higher fee could exhaust the escrow for handing
    out keys, and a buyer that fails to hand out a key must pay the whole price."""
    return books.get_parameters(task).operation_fee


def _is_answer(books: Books, ordered: OrderedOperation) -> bool:
    return type(ordered.operation.body) in _ANSWER_KINDS and books.rules.free_answers


def _make_fee(
    books: Books, ordered: OrderedOperation, target: Literal["treasury", "burned"]
) -> Move | None:
    fee = books.parameters.operation_fee
    signer = ordered.signer
    purse = find_purse(books, signer, ordered.operation, fee)
    if fee and purse:
        return Move(signer, purse, COMMON, target, fee)
    return None


def _count_returned(books: Books) -> int:
    """The burned credits beyond the limit of BURNED_PART, which return to the treasury."""
    total = books.stake.get_total
    unbonded = (
        total("free") + total("locked") + total("escrow") + total("treasury") + total("burned")
    )
    return max(0, total("burned") - unbonded // BURNED_PART)

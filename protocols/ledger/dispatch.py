"""Routes each ordered operation to the function that executes it on the ledger state (`Books`)."""

from collections.abc import Callable, Sequence
from typing import Any

from protocols.ledger import lifecycle
from protocols.ledger.auctions import dispatch as auction_dispatch
from protocols.ledger.auctions import variable_reports as reports
from protocols.ledger.auctions import variables
from protocols.ledger.books import Books
from protocols.ledger.cells import rules as cell_rules
from protocols.ledger.members import (
    accounts,
    allowances,
    amendments,
    bonds,
    borders,
    clocks,
    committees,
    membership,
    reopenings,
    seats,
    upgrades,
    votes,
)
from protocols.ledger.operations.amendments import ConsentAmendment, SetAllowance
from protocols.ledger.operations.body import Body
from protocols.ledger.operations.borders import ReopenBorder
from protocols.ledger.operations.cells import NameWriter, Prepay, WriteCell
from protocols.ledger.operations.members import ReportClock, TakePlace, VetoSuccession, VoteMember
from protocols.ledger.operations.operation import (
    Accuse,
    AccuseCommittee,
    Bond,
    CommitBids,
    CommitWork,
    ConsentCommittee,
    Export,
    FormCommittee,
    Import,
    Inventory,
    JoinCommittee,
    LeaveCommittee,
    Offer,
    OpenTasks,
    RevealBids,
    RevealWork,
    Transfer,
    Unbond,
)
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.payments import PayAll, Transfers
from protocols.ledger.operations.polls import (
    CarryBallots,
    NameDelegate,
    NameVoters,
    OpenPoll,
    WithdrawPoll,
)
from protocols.ledger.operations.samples import OpenRechecks, OpenSamples
from protocols.ledger.operations.seats import ConsentSeat, Volunteer, VoteSeats
from protocols.ledger.operations.tabs import ClaimTab, CloseTab, FundTab
from protocols.ledger.operations.tasks import (
    AcceptWork,
    CancelTask,
    GiveKeys,
    Heartbeat,
    RevealScores,
)
from protocols.ledger.operations.upgrades import AnnounceSemantics, ConsentUpgrade
from protocols.ledger.operations.variables import (
    CommitReport,
    OpenVariable,
    RevealReport,
    SetVariable,
)
from protocols.ledger.polls import rules as polls
from protocols.ledger.refused import OperationRefused
from protocols.ledger.tabs import rules as tabs
from protocols.ledger.task_rules import (
    bidding,
    leases,
    panel,
    sealed,
    slashing,
    spot,
    tolerance,
    verification,
)
from protocols.ledger.task_rules import votes as task_votes

EPOCH_CHANGES = (
    JoinCommittee,
    LeaveCommittee,
    VoteMember,
    TakePlace,
    Volunteer,
    ConsentSeat,
    VoteSeats,
    VetoSuccession,
    AnnounceSemantics,
    ConsentUpgrade,
    ConsentAmendment,
    ReportClock,
)
"""The operations that may change the members, or the rules that they execute."""
_BETWEEN_COMMITTEES = (
    FormCommittee,
    ConsentCommittee,
    Export,
    Import,
    AccuseCommittee,
    ReopenBorder,
)
_ITEM_HANDLERS: dict[type[Body], tuple[str, Callable[[Books, bytes, Any], None]]] = {
    CommitBids: ("bids", bidding.commit_bid),
    RevealBids: ("bids", bidding.reveal_bid),
    CommitWork: ("works", verification.commit_work),
    Heartbeat: ("beats", leases.hear_beat),
    RevealScores: ("scores", panel.reveal_score),
    GiveKeys: ("keys", sealed.give_key),
    OpenSamples: ("samples", spot.open_sample),
    OpenRechecks: ("rechecks", spot.open_recheck),
    **task_votes.WITH_ITEMS,
}
"""Operations whose items succeed or are refused one by one: the field that holds the items, and the
function that executes one.
"""


def execute(books: Books, ordered: OrderedOperation) -> list[tuple[int, str]]:  # noqa: C901 (one branch for each type)
    """Execute an operation, and return its rejected items as (index, reason). Raises
    OperationRefused if the whole operation is refused.
    """
    match ordered.operation.body:
        case Accuse() as body:
            slashing.accuse(books, body)
        case Transfer() as body:
            accounts.transfer(books, ordered, body)
        case Transfers() as body:
            return accounts.transfer_each(books, ordered, body)
        case PayAll() as body:
            accounts.pay_all(books, ordered.signer, body)
        case Bond() as body:
            bonds.bond(books, ordered, body)
        case Unbond() as body:
            bonds.unbond(books, ordered, body)
        case body if isinstance(body, _BETWEEN_COMMITTEES):
            _execute_cross_committee(books, ordered)
        case body if isinstance(body, EPOCH_CHANGES):
            _execute_governance(books, ordered)
        case Offer() as body:
            accounts.offer(books, ordered, body)
        case OpenTasks() as body:
            return task_votes.open_tasks(books, ordered, body)
        case body if type(body) in _ITEM_HANDLERS:
            name, handle = _ITEM_HANDLERS[type(body)]
            return _execute_items(books, ordered, getattr(body, name), handle)
        case RevealWork() as body:
            return verification.reveal_works(books, ordered, body)
        case OpenVariable() as body:
            variables.open_variable(books, ordered, body)
        case SetVariable() as body:
            variables.set_variable(books, ordered.signer, body)
        case CommitReport() as body:
            reports.commit_report(books, ordered.signer, body)
        case RevealReport() as body:
            reports.reveal_report(books, ordered.signer, body)
        case AcceptWork() as body:
            tolerance.accept_work(books, ordered.signer, body)
        case CancelTask() as body:
            leases.cancel(books, ordered, body)
        case WriteCell() | NameWriter() | Prepay():
            cell_rules.execute(books, ordered)
        case OpenPoll() | NameVoters() | CarryBallots() | NameDelegate() | WithdrawPoll():
            return polls.execute(books, ordered)
        case FundTab() | ClaimTab() | CloseTab():
            tabs.execute(books, ordered)
        case SetAllowance() as body:
            allowances.set_own(books, ordered.signer, body.terms)
        case Inventory() as body:
            return lifecycle.record_inventories(books, ordered, body)
        case body:
            auction_dispatch.execute(books, ordered, body)
    return []


def _execute_cross_committee(books: Books, ordered: OrderedOperation) -> None:
    match ordered.operation.body:
        case FormCommittee() as body:
            committees.propose(books, ordered, body)
        case ConsentCommittee() as body:
            committees.consent(books, ordered, body)
        case Export() as body:
            borders.export(books, ordered, body)
        case Import() as body:
            borders.import_transfers(books, ordered, body)
        case AccuseCommittee() as body:
            borders.accuse(books, ordered, body)
        case ReopenBorder() as body:
            reopenings.reopen(books, ordered, body)


def _execute_governance(books: Books, ordered: OrderedOperation) -> None:
    match ordered.operation.body:
        case JoinCommittee() | Volunteer() as body:
            membership.join(books, ordered, body)
        case LeaveCommittee():
            membership.leave(books, ordered)
        case VoteMember() as body:
            votes.vote(books, ordered, body)
        case TakePlace() as body:
            votes.take_place(books, ordered, body)
        case VetoSuccession():
            votes.veto(books, ordered.signer)
        case ConsentSeat() as body:
            seats.consent(books, ordered.signer, body)
        case VoteSeats() as body:
            seats.vote(books, ordered.signer, body)
        case AnnounceSemantics() as body:
            upgrades.announce(books, ordered, body)
        case ConsentUpgrade() as body:
            upgrades.consent(books, ordered, body)
        case ConsentAmendment() as body:
            amendments.consent(books, ordered.signer, body)
        case ReportClock() as body:
            clocks.report(books, ordered.signer, body)


def _execute_items[T](
    books: Books,
    ordered: OrderedOperation,
    items: Sequence[T],
    handle: Callable[[Books, bytes, T], None],
) -> list[tuple[int, str]]:
    """Apply `handle` to each item on its own; the refused ones as (index, reason)."""
    rejected = []
    for index, item in enumerate(items):
        try:
            handle(books, ordered.signer, item)
        except OperationRefused as refused:
            rejected.append((index, refused.reason))
    return rejected

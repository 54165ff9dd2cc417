"""Computes the most that an operation can cost, to reserve it against a token's spending limit.

The amount is split into parts, such as the fee and each task's escrow, because their real costs
become known at different times. Each part becomes a hold (a reservation).
"""

from typing import NamedTuple

import msgspec

from crdt.facts.auctions import AuctionTerms
from crdt.facts.polls import VOTERS_MAX
from node.grants.records import Kind
from node.place import Place
from protocols.ledger.auction_model import AuctionView, compute_auction_id
from protocols.ledger.auctions.terms import (
    compute_bid_deposit,
    compute_budget,
    compute_seller_deposit,
    count_awards_max,
)
from protocols.ledger.cells.rules import (
    PREPAID_DEPOSIT,
    RECORD_DEPOSIT,
    compute_deposit,
    count_prepaid,
)
from protocols.ledger.market_model import compute_variable_id, find_right
from protocols.ledger.members.fees import ANSWERS
from protocols.ledger.operations.auctions import (
    AcceptPrice,
    CommitAuctionBid,
    OpenAuction,
    PlaceBid,
)
from protocols.ledger.operations.cells import NameWriter, Prepay, WriteCell
from protocols.ledger.operations.operation import (
    AnyBody,
    Bond,
    ConsentCommittee,
    Export,
    JoinCommittee,
    OpenTasks,
    TaskSpec,
    Transfer,
)
from protocols.ledger.operations.payments import PayAll, Transfers
from protocols.ledger.operations.polls import NAMED_MAX, NameDelegate, OpenPoll
from protocols.ledger.operations.seats import Volunteer
from protocols.ledger.operations.variables import OpenVariable
from protocols.ledger.polls import rules as polls
from protocols.ledger.task_model import compute_task_id
from protocols.ledger.task_terms import compute_escrow
from protocols.tasks.keys import compute_key_fees


class CostPart(NamedTuple):
    """One part of an operation's cost: at most `most` credits.

    `subject` is the id of the task, auction or other thing that is paid for. It is empty if that id
    depends on the operation's nonce, which is not known yet: see `name_subject`.
    """

    kind: Kind
    most: int
    subject: bytes = b""


class CellShare(NamedTuple):
    """The subject of a hold for writing a cell (a small named value in the committee's state).

    The token is charged only for the cell's deposit above `floor`, which this account had already
    locked.
    """

    owner: bytes
    name: str
    floor: int

    def encode(self) -> bytes:
        return msgspec.msgpack.encode(self)

    @classmethod
    def decode(cls, subject: bytes) -> CellShare:
        return cls(*msgspec.msgpack.decode(subject))


def list_parts(place: Place, body: AnyBody) -> list[CostPart]:
    """The parts of the most that `body` may cost in the committee's present state, fee first.

    An auction has a part even if it costs nothing, because its hold records which token began it.
    """
    state = place.chain.state
    is_answer = place.committee.rules.free_answers and isinstance(body, ANSWERS)
    fee = CostPart("answer" if is_answer else "fee", state.parameters.operation_fee)
    return [
        part
        for part in (fee, *_list_parts_beyond_fee(place, body))
        if part.most or part.kind == "auction"
    ]


def _list_parts_beyond_fee(place: Place, body: AnyBody) -> list[CostPart]:  # noqa: C901 (one branch for each type)
    state = place.chain.state
    match body:
        case Transfer() | Export() | Bond():
            return [CostPart("sum", body.amount)]
        case JoinCommittee() | Volunteer():
            return [CostPart("sum", body.bond)]
        case ConsentCommittee():
            shares = (
                proposal.bond + proposal.free
                for proposal in state.proposals()
                if proposal.committee == body.committee
            )
            return [CostPart("sum", share) for share in shares]
        case OpenTasks():
            tasks = (CostPart("task", compute_task_cost_max(place, spec)) for spec in body.tasks)
            return [*tasks, CostPart("pool", body.pool)]
        case OpenAuction():
            return [CostPart("auction", _compute_opening_cost(place, body.terms))]
        case PayAll():
            return [CostPart("sum", sum(payment.amount for payment in body.payments))]
        case Transfers():
            fees = (len(body.payments) - 1) * state.parameters.operation_fee
            return [CostPart("sum", fees + sum(payment.amount for payment in body.payments))]
        case WriteCell(value=bytes(value)):
            old_cell = state.books.cells.get(body.owner, body.name, state.time_ms)
            own_deposit = (
                old_cell.deposit if old_cell and old_cell.holder == place.node.key.public else 0
            )
            if old_cell and old_cell.ends_ms and body.expected is None:
                own_deposit = 0  # the old value may expire first; a full deposit is then due
            subject = CellShare(body.owner, body.name, own_deposit).encode()
            return [CostPart("cell", max(0, compute_deposit(value) - own_deposit), subject)]
        case Prepay():
            paid = count_prepaid(state.books.cells, place.node.key.public, body.to, body.purpose)
            return [CostPart("sum", body.amount + (0 if paid else PREPAID_DEPOSIT))]
        case NameWriter(may_write=True):
            return [CostPart("sum", RECORD_DEPOSIT)]
        case OpenPoll(terms):
            bonded_accounts = VOTERS_MAX if place.light else len(polls.list_bonded(state.books))
            naming_fees = terms.voters // NAMED_MAX * state.parameters.operation_fee
            poll_cost = sum(polls.compute_cost(state.books, terms.voters or bonded_accounts))
            return [CostPart("sum", naming_fees + poll_cost)]
        case NameDelegate(bytes()):
            return [CostPart("sum", polls.DELEGATE_DEPOSIT)]
        case OpenVariable():
            return [CostPart("variable", body.terms.pool)]
        case CommitAuctionBid(commitment=bytes()) | PlaceBid() | AcceptPrice():
            view = state.get_auction(body.auction)
            return [] if view is None else _list_bid_parts(place, view, body)
    return []


def compute_task_cost_max(place: Place, spec: TaskSpec) -> int:
    """The most that a task can cost: its escrow, and the fees for its keys."""
    escrow = compute_escrow(
        place.chain.state.parameters, place.committee.n, spec.budget, spec.terms
    )
    return escrow + compute_key_fees(place.chain.state, spec.terms)


def _compute_opening_cost(place: Place, terms: AuctionTerms) -> int:
    """The credits that opening an auction locks: a buyer's budget, or a seller's deposits."""
    deposit = compute_seller_deposit(place.chain.state.parameters, terms)
    return compute_budget(terms) + deposit * count_awards_max(terms)


def _list_bid_parts(
    place: Place, view: AuctionView, body: CommitAuctionBid | PlaceBid | AcceptPrice
) -> list[CostPart]:
    """The parts of a bid's cost.

    These are the credits that it locks, the fee for revealing a committed bid, and the deposit due
    from the winner of the right to set a variable.
    """
    state = place.chain.state
    locked = compute_bid_deposit(state.parameters, view.terms)
    if view.terms.direction == "forward" and not isinstance(body, CommitAuctionBid):
        locked = body.price if isinstance(body, PlaceBid) else body.limit
    parts = [CostPart("auction", locked, view.auction)]
    if isinstance(body, CommitAuctionBid):
        parts.append(CostPart("sum", state.parameters.operation_fee))
    variable = find_right(state.variables(), view.auction)
    if variable is not None:
        parts.append(CostPart("deposit", variable.terms.deposit, view.auction))
    return parts


def name_subject(place: Place, part: CostPart, nonce: int, index: int) -> bytes:
    """The id of the task, auction or other thing that a part pays for, given the operation's nonce.

    `index` is the part's number among those of its kind. A pool of credits that several tasks share
    has the id of the first task.
    """
    network = place.node.network
    me = place.node.key.public
    if part.subject or part.kind not in ("task", "pool", "auction", "variable"):
        return part.subject
    if part.kind == "auction":
        return compute_auction_id(network, place.id, me, nonce)
    if part.kind == "variable":
        return compute_variable_id(network, place.id, me, nonce)
    return compute_task_id(network, place.id, me, nonce, index)

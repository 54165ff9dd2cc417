"""Builds a member's inventories for the overdue phases of tasks and of general auctions.

The primary, the member that orders operations, could censor a bid by delaying it past a phase's
deadline. So after the deadline members submit inventories: lists of the accounts whose operations
they have received but not yet seen ordered. The phase waits for those operations.
"""

from collections.abc import Iterable, Iterator

from crdt.facts import AnyPhase
from crdt.facts.auctions import AuctionPhase
from protocols.agents.said import RESPONSES_BY_PHASE, Said, list_executable, list_fulfilled
from protocols.ledger.duties import Duty
from protocols.ledger.operations.auctions import (
    AcceptDelivery,
    AcceptPrice,
    CommitAuctionBid,
    Deliver,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.operations.operation import Held, Inventory, Operation
from protocols.ledger.operations.solutions import SubmitSolution
from protocols.ledger.state import EconomyState

PARTIES_MAX = 256
"""The most accounts that one inventory names (`Held.parties`)."""


def find_word(operation: Operation) -> tuple[AuctionPhase, bytes] | None:
    """The auction phase that an operation responds to, and the auction's id; None for an operation
    that responds to no such phase.
    """
    body = operation.body
    match body:
        case CommitAuctionBid():
            return "auction_commit", body.auction
        case RevealAuctionBid():
            return "auction_reveal", body.auction
        case PlaceBid():
            return "auction_bid", body.auction
        case AcceptPrice():
            return "auction_accept", body.auction
        case Deliver():
            return "auction_delivery", body.auction
        case AcceptDelivery():
            return "auction_acceptance", body.auction
        case SubmitSolution():
            return "auction_solution", body.auction
    return None


def list_held_for_auctions(
    state: EconomyState,
    me: bytes,
    pending: Iterable[Operation],
    held: Iterable[tuple[bytes, Operation]],
) -> list[Held]:
    """The inventories that member `me` must submit, built from others' `held` operations.
    `pending` are its own operations, which may hold some of those inventories already.
    """
    submitted = set(_list_inventories(pending))
    duties = [
        duty
        for duty in state.auction_duties(me)
        if duty.kind == "inventory" and (duty.auction, duty.phase) not in submitted
    ]
    if not duties:
        return []
    signers_by_phase: dict[tuple[AuctionPhase, bytes], set[bytes]] = {}
    for signer, operation in list_executable(state, held):
        phase_key = find_word(operation)
        if phase_key is not None:
            signers_by_phase.setdefault(phase_key, set()).add(signer)
    items = []
    for duty in duties:
        signers = sorted(signers_by_phase.get((duty.phase, duty.auction), ()))
        parties = [party for party in signers if state.may_speak(duty.auction, party)]
        items.append(Held(duty.auction, 0, duty.phase, tuple(parties[:PARTIES_MAX])))
    return items


def _list_inventories(pending: Iterable[Operation]) -> Iterator[tuple[bytes, AnyPhase]]:
    for operation in pending:
        if isinstance(operation.body, Inventory):
            yield from ((item.task, item.phase) for item in operation.body.held)


def list_held_for_tasks(
    state: EconomyState, duties: list[Duty], held: Iterable[tuple[bytes, Operation]]
) -> list[Held]:
    """The inventories that a member's `duties` ask for, built from others' `held` operations."""
    inventory_duties = [duty for duty in duties if duty.kind == "inventory"]
    if not inventory_duties:
        return []
    signers_by_duty: dict[Said, list[bytes]] = {}
    for signer, operation in list_executable(state, held):
        for duty_key in list_fulfilled((operation,)):
            signers_by_duty.setdefault(duty_key, []).append(signer)
    items = []
    for duty in inventory_duties:
        task = state.books.tasks[duty.task]
        kinds = RESPONSES_BY_PHASE[duty.phase]
        if state.time_ms >= task.result_due_ms:
            # the result is due, so a heartbeat no longer counts as a response
            kinds = tuple(kind for kind in kinds if kind != "beat")
        responders = {
            signer
            for kind in kinds
            for signer in signers_by_duty.get((kind, duty.task, duty.round), ())
        }
        parties = sorted(responders.intersection(task.waiting))
        items.append(Held(duty.task, duty.round, duty.phase, tuple(parties)))
    return items

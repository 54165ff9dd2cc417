"""Builds a member's inventories for overdue phases of general auctions (those not tied to a task).

The primary, the member that orders operations, could censor a bid by delaying it past a phase's
deadline. So after the deadline members submit inventories: lists of the accounts whose operations
they have received but not yet seen ordered. The phase waits for those operations.
"""

from collections.abc import Iterable

from crdt.facts import AnyPhase
from crdt.facts.auctions import AuctionPhase
from protocols.ledger.operations.auctions import (
    AcceptDelivery,
    AcceptPrice,
    CommitAuctionBid,
    Deliver,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.operations.operation import Held, Operation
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


def list_held(
    state: EconomyState,
    me: bytes,
    said: Iterable[tuple[bytes, AnyPhase]],
    executable: Iterable[tuple[bytes, Operation]],
) -> list[Held]:
    """The inventories that member `me` must submit, built from others' `executable` operations.
    `said` names the inventories that it has submitted already.
    """
    submitted = set(said)
    duties = [
        duty
        for duty in state.auction_duties(me)
        if duty.kind == "inventory" and (duty.auction, duty.phase) not in submitted
    ]
    if not duties:
        return []
    signers_by_phase: dict[tuple[AuctionPhase, bytes], set[bytes]] = {}
    for signer, operation in executable:
        phase_key = find_word(operation)
        if phase_key is not None:
            signers_by_phase.setdefault(phase_key, set()).add(signer)
    items = []
    for duty in duties:
        signers = sorted(signers_by_phase.get((duty.phase, duty.auction), ()))
        parties = [party for party in signers if state.may_speak(duty.auction, party)]
        items.append(Held(duty.auction, 0, duty.phase, tuple(parties[:PARTIES_MAX])))
    return items

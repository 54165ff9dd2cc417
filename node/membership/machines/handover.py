"""Hands the only seat of the committee to another of the owner's machines."""

import trio

from identity.keys import compute_peer_id
from node.grants.purse import ASKER
from node.membership.machines.book import MachineBook
from node.membership.machines.exchange import MachineExchange
from node.membership.seats.gate import SeatGate
from node.membership.seats.steward import Steward
from node.place import Place
from node.problem import Problem, not_found
from node.schemas.operations import Executed
from protocols.membership.machines.messages import MachinesTakeSeat

_READY_SECONDS = 25.0
_POLL_SECONDS = 0.2


async def hand_over(place: Place, machine: bytes) -> Executed:
    """Have the machine apply, admit it, and swap seats once it has caught up. Raises Problem."""
    node = place.node
    _check_preconditions(place, machine)
    group = node.services[MachineBook].stored.group
    assert group is not None
    steward = node.services[Steward]
    with steward.suspend_seat_votes():
        node.services[SeatGate].decide(machine, is_admitted=True)
        node.services[MachineExchange].send(machine, MachinesTakeSeat(group.id))
        with trio.move_on_after(_READY_SECONDS):
            while machine not in steward.list_ready():
                await trio.sleep(_POLL_SECONDS)
        if machine in steward.list_ready():
            return await steward.hand_over(machine)
        node.services[SeatGate].decide(machine, is_admitted=False)  # or it might get a second seat
    raise _make_refusal(
        f"{compute_peer_id(machine)} was not ready for the seat within {_READY_SECONDS:.0f} s",
        "run this again once it has caught up: see `econode status` there. To give up, its owner"
        " runs `econode member leave` there",
    )


def _check_preconditions(place: Place, machine: bytes) -> None:
    node = place.node
    state = place.chain.state
    peer = compute_peer_id(machine)
    if ASKER.get() is not None:
        remedy = "use the owner's token"
        raise Problem("forbidden", "only the owner chooses a member", remedy=remedy, status=403)
    if machine not in node.own_machines:
        raise not_found("other machine of yours", peer, "see `econode peers --mine`")
    is_alone = place is node.main and place.committee.members == (node.key.public,)
    if not (is_alone and state.books.has_seats_by_consent):
        raise _make_refusal(
            "only the sole member of a network whose seats need consent can choose its successor",
            "run `econode member join` there, and once it is admitted, `econode member leave` here",
        )
    if machine not in node.transport.list_connected():
        raise _make_refusal(f"{peer} is not connected", "start its node: econode up")
    bond = max(0, state.parameters.member_bond_min - state.get_standing_bond(machine))
    lacking = bond + state.parameters.operation_fee - state.stake.get(machine, "free")
    if lacking > 0:
        raise _make_refusal(
            f"{peer} lacks {lacking} credits for a member's bond",
            f"send them: econode stake transfer {peer} {lacking}",
        )


def _make_refusal(detail: str, remedy: str) -> Problem:
    return Problem("seat-not-handed-over", detail, remedy=remedy, status=409)

"""Peer messages by which an applicant asks for a seat (membership) in a committee, and the choice
of the member that screens applicants.

Unless seats need consent (`protocols/ledger/members/seats.py`), the rules give a seat to any
account with the bond. In a committee of fewer than four, one more member can stop the network, and
two can outvote its founder. So one member, the gatekeeper, refuses to order a request to join
unless the gatekeeper's owner has admitted the applicant. No rule of the committee enforces that: it
holds as long as every quorum needs the gatekeeper, or the other members follow it.
"""

from typing import Annotated, Literal

import msgspec

from identity.schema import U63, Key
from protocols.messages import Hop
from protocols.pbft.committee import Committee

FEATURE = "seats"
"""The last part of the protocol id by which a peer shows that it takes these messages."""
READINESS_FEATURE = "candidates"
"""Likewise, the part of the protocol id that shows support for ShowReadiness."""
LINKED_MAX = 128

Decision = Literal["waiting", "admitted", "refused"]


class AskSeat(Hop, frozen=True, tag="ask_seat"):
    """An applicant asks the gatekeeper for a seat, or withdraws its request. It signs its
    `join_committee` only once it is admitted: an operation that is never ordered would block all
    later ones of its account."""

    withdrawn: bool = False


class TellSeat(Hop, frozen=True, tag="tell_seat"):
    """The answer to AskSeat: what the gatekeeper's owner has decided so far."""

    answer: Decision


class ShowReadiness(Hop, frozen=True, tag="show_readiness"):
    """An applicant tells a member the `position` that it has executed, for how long its node has
    run without a pause, and the members and candidates that it is connected to."""

    position: U63
    running_ms: U63
    linked: Annotated[tuple[Key, ...], msgspec.Meta(max_length=LINKED_MAX)]


def find_gatekeeper(committee: Committee, founders: tuple[bytes, ...]) -> bytes | None:
    """The member whose owner decides on new seats; None where seats are open to everybody.

    In a committee of one, that is its member. In a committee of two or three, it is the network's
    founder, if there is only one and it is still a member.
    """
    if committee.n == 1:
        return committee.members[0]
    if committee.f == 0 and len(founders) == 1 and committee.is_member(founders[0]):
        return founders[0]
    return None

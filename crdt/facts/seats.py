"""Log records of applications for seats (memberships) in a committee, and of votes on them.

The rules are in `protocols/ledger/members/seats.py`.

An applicant stakes credits as a bond. Once enough members consent, it is admitted as a candidate,
which may then be given a seat.
"""

from typing import Annotated

import msgspec

from crdt.moves import Fact
from identity.schema import Amount, Key

SEATS_CHANGED_MAX = 8
SeatKeys = Annotated[tuple[Key, ...], msgspec.Meta(max_length=SEATS_CHANGED_MAX)]


class SeatRequested(Fact, frozen=True, tag="seat_requested"):
    """Records that an account applies for a seat, and has bonded `bond` for it. A `volunteer` is
    seated only once it has been steadily connected."""

    account: Key
    bond: Amount
    volunteer: bool


class SeatRequestEnded(Fact, frozen=True, tag="seat_request_ended"):
    """Records that an account no longer applies for a seat. Its bond stays bonded."""

    account: Key


class SeatConsented(Fact, frozen=True, tag="seat_consented"):
    """Records that the member `account` consents to a seat for `applicant`, or no longer does.
    `admitted` says whether the applicant is a candidate afterwards."""

    account: Key
    applicant: Key
    consents: bool
    admitted: bool


class SeatsVoted(Fact, frozen=True, tag="seats_voted"):
    """Records a member's vote to seat the candidates `joining` now, and to give them the seats of
    the members `replaced`."""

    account: Key
    joining: SeatKeys
    replaced: SeatKeys

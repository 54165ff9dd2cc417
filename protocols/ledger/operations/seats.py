"""Operations for joining a committee whose seats need its members' consent (`members/seats.py`)."""

from crdt.facts.seats import SeatKeys
from crdt.facts.upgrades import Semantics
from identity.schema import U63, Amount, Key
from protocols.ledger.operations.body import Body


class Volunteer(Body, frozen=True, tag="volunteer"):
    """Like `JoinCommittee`, but the signer asks to be seated only once the members have seen it
    steadily connected."""

    bond: Amount
    semantics: Semantics


class ConsentSeat(Body, frozen=True, tag="consent_seat"):
    """The signer, a member, consents to a seat for `applicant`, or takes its consent back."""

    applicant: Key
    consents: bool


class VoteSeats(Body, frozen=True, tag="vote_seats"):
    """The signer, a member in `epoch`, finds the candidates `joining` ready for seats, and wants
    the members `replaced` to give theirs up. This takes the place of the signer's former vote."""

    epoch: U63
    joining: SeatKeys
    replaced: SeatKeys

"""Scenarios (stories) for the test vectors: admitting members by consent, and replacing a key.

A seat is a membership of the committee; a candidate is an account that may be given one. Each
function plays operations in a `VectorVillage` (a small simulated committee with four members), and
its docstring is published as the description of a test trace. "Version 7" means that version of the
ledger's rules.
"""

from collections.abc import Callable

from devnet.vectors.scenarios.village import VectorVillage
from protocols.ledger.members.votes import VETO_MS
from protocols.ledger.operations.members import TakePlace, VetoSuccession, VoteMember
from protocols.ledger.operations.operation import JoinCommittee, LeaveCommittee
from protocols.ledger.operations.seats import ConsentSeat, Volunteer, VoteSeats


def seats_by_consent() -> VectorVillage:
    """Version 7: two accounts apply, and one withdraws. Three members admit the other, and then
    give it the seat of the fourth, which stays a candidate."""
    village = VectorVillage(semantics=7, seats_by_consent=1)
    version = village.committee.semantics
    alice, bob, absent = (village.keys[name].public for name in ("alice", "bob", "m4"))
    village.act(("alice", JoinCommittee(10_000, version)), ("bob", Volunteer(10_000, version)))
    village.act(("m1", ConsentSeat(alice, True)), ("m2", ConsentSeat(alice, False)))
    village.act(("alice", LeaveCommittee()), ("m3", ConsentSeat(alice, True)))
    village.act(*((name, ConsentSeat(bob, True)) for name in village.members[:3]))
    village.act(("m1", VoteSeats(1, (bob,), ())))
    village.act(*((name, VoteSeats(0, (bob,), (absent,))) for name in village.members[:3]))
    return village


def vetoed_succession() -> VectorVillage:
    """Version 7: a quorum votes to replace a member's key, and that key vetoes it. At the second
    attempt it stays silent for a week, and the successor gets its seat and credits."""
    village = VectorVillage(semantics=7)
    version = village.committee.semantics
    bob = village.keys["bob"].public
    lost = village.keys["m4"].public
    votes = [(name, VoteMember(lost, bob)) for name in village.members[:3]]
    village.act(*votes, ("bob", TakePlace(lost, version)))
    village.act(("m4", VetoSuccession()), ("m1", VetoSuccession()), wait_ms=VETO_MS)
    village.act(*votes, ("bob", TakePlace(lost, version)), ("bob", TakePlace(lost, version)))
    village.act(wait_ms=VETO_MS - 1)
    village.act(wait_ms=1)
    return village


SEAT_STORIES: dict[str, Callable[[], VectorVillage]] = {
    "seats-by-consent": seats_by_consent,
    "vetoed-succession": vetoed_succession,
}

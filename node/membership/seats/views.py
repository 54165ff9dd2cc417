"""Describes the applicants for seats in the committee, and the single nodes without which the
network would stop.

A seat is a membership. An applicant needs a bond and the members' consent, and then waits until a
seat is free or the committee grows. A volunteer, which is a node whose owner offered it for a seat
when joining, must also have been connected for a day. An `Observer` holds what a member knows of
applicants besides the ledger.
"""

from identity.keys import compute_peer_id
from node.membership.seats.book import SeatBook
from node.membership.seats.bottlenecks import observe_paths
from node.membership.seats.gate import SeatGate
from node.membership.seats.steward import Steward
from node.place import Place
from node.schemas import members as member_schemas
from node.schemas.status import Reliance
from protocols.ledger.books import Books
from protocols.ledger.members.seats import is_eligible, list_candidates
from protocols.ledger.seat_model import Applicant
from protocols.membership.seating import TARGET_SIZES, Observer, list_ready
from protocols.membership.seats import Decision
from protocols.membership.uptime import STEADY_MS
from protocols.pbft.committee import BYZANTINE_MEMBERS_MIN


def list_applicants(place: Place) -> tuple[member_schemas.Applicant, ...]:
    """List the applicants that the ledger records. If seats need no consent, the ledger records no
    applicants. The founder's node then lists those that have asked it for a seat.
    """
    books = place.chain.state.books
    if not books.has_seats_by_consent:
        if place is place.node.main:
            return place.services[SeatGate].list_applicants()
        return ()
    is_member = place.services[SeatBook].may_consent()
    observer = place.services[Steward].observe() if is_member else None
    return tuple(
        member_schemas.Applicant(
            peer_id=compute_peer_id(applicant.account),
            state=_find_decision(applicant, observer),
            consents=tuple(map(compute_peer_id, applicant.consents)),
            waits_for=_explain_wait(books, applicant, observer, place.estimate_agreed_ms()),
        )
        for applicant in books.seating.applicants.values()
    )


def _find_decision(applicant: Applicant, observer: Observer | None) -> Decision:
    if applicant.is_admitted:
        return "admitted"
    is_refused = observer is not None and observer.decisions.get(applicant.account) is False
    return "refused" if is_refused else "waiting"


def _explain_wait(
    books: Books, applicant: Applicant, observer: Observer | None, now_ms: int
) -> str:
    """Say what an applicant waits for. Only a member, which has an `observer`, knows whether the
    applicant is ready."""
    committee = books.committee
    if not is_eligible(books, applicant):
        return f"a bond of {books.parameters.member_bond_min}: its owner runs `econode member join`"
    if not applicant.is_admitted:
        return f"the consent of {committee.q} of the members; it has {len(applicant.consents)}"
    if observer is None:
        if applicant.is_volunteer and now_ms - applicant.since_ms < STEADY_MS:
            return "a day of steady connection"
    elif applicant.account not in observer.linked:
        return "a connection to this node"
    elif applicant.is_volunteer and not observer.is_steady(applicant):
        return "a day of steady connection"
    elif applicant not in list_ready(books, observer):
        return "the whole ledger, and connections to all members"
    next_size = next((grown for grown in TARGET_SIZES if grown > committee.n), None)
    growth = (
        f"{(next_size or 0) - committee.n} ready candidates that are all connected to each other"
    )
    if committee.n < BYZANTINE_MEMBERS_MIN:
        return growth
    return "a seat that becomes free" + (f", or {growth}" if next_size else "")


def describe_reliance(place: Place) -> Reliance:
    """Describe the network's single points of failure: the nodes whose loss would leave the
    committee without a quorum, or leave the others unable to connect.
    """
    node = place.node
    linked = {link.peer for link in node.transport.links() if link.connected} | {node.key.public}
    present = [key for key in place.committee.members if key in linked]
    quorum = _describe_quorum(place, present)
    bottlenecks = _describe_bottlenecks(place, present)
    if not quorum.peers:
        return bottlenecks
    if not bottlenecks.peers:
        return quorum
    peers = tuple(dict.fromkeys((*quorum.peers, *bottlenecks.peers)))
    subject = "also" if len(peers) == 1 else f"{', '.join(bottlenecks.peers)} is"
    reason = f"{quorum.reason}; {subject} {bottlenecks.reason}"
    return Reliance(peers, reason, f"{quorum.remedy}; {bottlenecks.remedy}")


def _describe_bottlenecks(place: Place, present: list[bytes]) -> Reliance:
    """Describe the nodes that the others need in order to connect to each other. Empty if this node
    has too few connections to tell: it is a light node (without a ledger), or is not connected to a
    quorum.
    """
    if place.light is not None or len(present) < place.committee.q:
        return Reliance()
    paths = observe_paths(place.node)
    remedy = "another owner forwards a port, and names it by `econode up --address HOST:PORT`"
    if (only := paths.find_only_dialable()) is not None:
        needed = [only]
        reason = "the only node that can be dialled"
    elif needed := paths.list_critical_relays(set(present), place.committee.q):
        reason = "the only relay between some members"
        remedy = f"a node that can be dialled sets `[relay] enabled = true`, or {remedy}"
    else:
        return Reliance()
    return Reliance(tuple(map(compute_peer_id, needed)), reason, remedy)


def _describe_quorum(place: Place, present: list[bytes]) -> Reliance:
    committee = place.committee
    if committee.q == committee.n:
        needed = list(committee.members)
        reason = "the only member" if committee.n == 1 else "both members are needed"
    elif place.light is None and len(present) <= committee.q:
        needed = present if len(present) == committee.q else list(committee.members)
        reason = f"{committee.q} of {committee.n} members are needed, and {len(present)} connected"
    else:
        return Reliance()
    return Reliance(tuple(map(compute_peer_id, needed)), reason, _suggest_remedy(place))


def _suggest_remedy(place: Place) -> str:
    books = place.chain.state.books
    lacking = BYZANTINE_MEMBERS_MIN - books.committee.n
    if lacking <= 0:
        return "`econode member list` shows who is absent"
    if not books.has_seats_by_consent:
        return f"of four members, one may be off: {lacking} more owners run `econode member join`"
    return (
        f"it takes {lacking} more machines that are usually on, and {len(list_candidates(books))}"
        " have been admitted: see `econode member list`"
    )

"""Resumes transfers of credits between two committees whose records of each other's members are too
old to trust. To that end, this node attests who the other committee's members are now.

This reopens the bridge: the channel for transfers between the two.

The rules are in `protocols/ledger/members/reopenings.py`.

The node states what its own copy of the neighbour's log shows. It does so only on request: after a
long absence its peers may have shown it a false log, and only people can know whom to trust.
"""

from node.grants import purse
from node.ledger.crossings.border_state import is_closed
from node.ledger.crossings.schemas import Reopened, Reopening
from node.place import Place
from node.problem import Problem
from node.schemas.refusals import Rejection, explain_reason, explain_refusal
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.borders import ReopenBorder


async def reopen(place: Place, other: Place) -> Reopened:
    """Attest each committee's members in the other's log, to reopen the bridge between them.

    Acts on each side that is closed and on which this node is a member. Raises Problem.
    """
    sides = [(place, other), (other, place)]
    closed = [(here, there) for here, there in sides if is_closed(here, there)]
    if not closed:
        detail = (
            f"the bridge between {place.name} and {other.name} is not stale: transfers of credits"
            " between these committees have not lapsed, so there is nothing to reopen"
        )
        raise explain_reason("nothing_new", detail)
    member_sides = [(here, there) for here, there in closed if here.seat.core.is_member]
    if not member_sides:
        names = " and ".join(here.name for here, _ in closed)
        raise explain_reason(
            "not_a_member",
            f"only members of {names} can reopen it: this node has no vote on resuming transfers"
            " between the committees",
        )
    for here, there in member_sides:
        _check_can_attest(here, there)
    return Reopened(borders=tuple([await _attest(here, there) for here, there in member_sides]))


def _check_can_attest(here: Place, there: Place) -> None:
    """Raise Problem if this node cannot attest, in committee `here`, the members of `there`."""
    if not here.committee.rules.reopened_borders:
        version = here.committee.semantics
        raise Problem(
            "semantics-missing",
            f"committee {here.name} follows version {version} of the consensus rules, which cannot"
            " reopen a bridge (the link that carries credits between two committees)",
            remedy=f"upgrade it to version {SINCE.reopened_borders} first: econode upgrade status",
            status=409,
        )
    if there.committee.semantics > here.committee.semantics:
        raise explain_reason("newer_semantics")
    if there.seat.catch_up.is_behind() or there.seat.is_halted:
        raise Problem(
            "not-current",
            f"this node does not have the whole log of committee {there.name} yet, so it cannot"
            " confirm who that committee's members are",
            remedy="wait until it has caught up: econode status",
            status=503,
        )


async def _attest(here: Place, there: Place) -> Reopening:
    committee = there.committee
    body = ReopenBorder(there.id, committee.epoch, committee.start, committee.members)
    operation = await purse.submit(here, body)
    try:
        await operation.wait()
    except Rejection as rejection:
        if rejection.reason != "already_consented":
            raise explain_refusal(rejection) from None
    attestations = [
        attestation
        for attestation in here.chain.state.vouched()
        if attestation.committee == there.id
    ]
    return Reopening(
        committee=here.name,
        neighbour=there.name,
        epoch=committee.epoch,
        open=not is_closed(here, there),
        words=len(attestations),
        needed=here.committee.q,
    )

"""Determines whether credits can be transferred between two committees now, and what the user can
do if they cannot.

Each committee keeps its own side of the bridge (the "border") between them. A committee refuses an
export if it knows that the bridge is closed, but it cannot see the other side. A node sees both
sides, so it refuses before anything is signed.
"""

from collections.abc import Iterable

from node.place import Place
from node.problem import Problem
from node.schemas.refusals import explain_reason

DAY_MS = 24 * 3_600_000
WARN_SHARE = 2
"""Warn of a bridge when less than 1/WARN_SHARE of its validity (`unbonding_ms`) is left. Nodes
normally renew a bridge earlier, when a third of that time has passed.
"""


def find_obstacle(source: Place, target: Place) -> Problem | None:
    """Return a Problem that says why credits sent from `source` now would not arrive in `target`,
    or None if they would arrive.
    """
    for place, other in ((source, target), (target, source)):
        border = place.chain.state.get_border(other.id)
        if border is None or border.frozen:
            detail = (
                f"committee {other.name} was caught signing two conflicting versions of its"
                f" ledger, so committee {place.name} has frozen all transfers of credits with it"
            )
            return explain_reason("frozen", detail)
    if source.committee.semantics > target.committee.semantics:
        return explain_reason(
            "newer_semantics",
            f"committee {source.name} follows version {source.committee.semantics} of the"
            f" consensus rules, and committee {target.name} accepts no transfers of credits from"
            " it until it has upgraded too",
        )
    if is_closed(target, source):
        return _explain_closed(target, source)
    if source.committee.rules.reopened_borders and is_closed(source, target):
        return _explain_closed(source, target)
    return None


def is_shut(source: Place, target: Place) -> bool:
    """Whether transfers are blocked until members reopen the bridge or upgrade a committee."""
    obstacle = find_obstacle(source, target)
    return obstacle is not None and obstacle.type != "frozen"


def is_closed(place: Place, other: Place) -> bool:
    """Whether committee `place`'s record of the members of `other` is too old to trust."""
    return compute_left_ms(place, other) < 0


def compute_left_ms(place: Place, other: Place) -> int:
    """How long `place` still accepts transfers from `other`, if nobody renews the bridge."""
    border = place.chain.state.get_border(other.id)
    state = place.chain.state
    assert border is not None
    return border.time_ms + state.parameters.unbonding_ms - place.estimate_agreed_ms()


def list_closing(places: Iterable[Place]) -> list[str]:
    """List an alarm for each bridge that is closed, or overdue for renewal and will soon close."""
    places_by_id = {place.id: place for place in places}
    alarms = []
    for place in places_by_id.values():
        for border in place.chain.state.borders():
            other = places_by_id.get(border.committee)
            if other is None or border.frozen:
                continue
            left_ms = compute_left_ms(place, other)
            if left_ms < 0:
                problem = _explain_closed(place, other)
                alarms.append(f"{problem.detail}; {problem.remedy}")
            elif left_ms < place.chain.state.parameters.unbonding_ms // WARN_SHARE:
                alarms.append(
                    f"the bridge from {other.name} to {place.name} closes in"
                    f" {left_ms / DAY_MS:.1f} days unless it is renewed; a node that takes part in"
                    " both must run, with credits for a fee in each"
                )
    return alarms


def _explain_closed(place: Place, other: Place) -> Problem:
    command = f"econode committee reopen {other.name} --committee {place.name}"
    remedy = f"a quorum of the members of {place.name} can vote to resume them: {command}"
    if not place.committee.rules.reopened_borders:
        remedy = f"upgrade {place.name} first (econode upgrade status); then {remedy}"
    days = place.chain.state.parameters.unbonding_ms / DAY_MS
    detail = (
        f"committee {place.name} has seen no new certificate (signed log entry) of committee"
        f" {other.name} for more than {days:.1f} days, so it no longer trusts its list of that"
        " committee's members, and accepts no transfers of credits from it"
    )
    return explain_reason("stale_border", detail, remedy)

"""Finds out whether this node can trade now, and if not, why and what its owner can do."""

from identity.keys import compute_peer_id
from node.machine.clock import read_timer_ms
from node.monitoring.absences import SILENT_MS, Absences
from node.monitoring.versions import explain_outdated
from node.place import Place
from node.problem import Problem
from node.schemas.refusals import explain_reason
from node.schemas.status import Trading

AWAITS_PARTNERS = "awaits-partners"
"""The type of the Problem that is reported while a committee's only member, restored from a backup,
waits for its peers to send it the missing part of the log.
"""
CATCHING_UP = "catching-up"
STALLED_SECONDS = 30.0
"""A committee that leaves an operation waiting this long counts as stalled."""
CONNECT_GRACE_MS = 15_000
"""For this long after a start or a change of members, missing connections are no alarm."""
_NAMED_MAX = 4
_NEW_ADDRESS_ADVICE = (
    ". If a router has a new address, ask for a new line, and run `econode join LINE`"
)
_LOST_QUORUM_ADVICE = (
    ". If the quorum is gone for good, agree with the other owners on a new network: one runs"
    " `econode successor found`, and the others `econode successor follow`"
)


def describe_trading(place: Place) -> Trading:
    """The first thing that keeps this node from trading in the committee, if anything does."""
    problem = find_refusal(place) or _find_delay(place)
    if problem is None:
        return Trading(works=True)
    return Trading(works=False, code=problem.type, reason=problem.detail, remedy=problem.remedy)


def list_trading_alarms(place: Place) -> list[str]:
    """An alarm if this node's operations are delayed by a cause that will not go away by itself.
    The reasons for signing nothing at all (`find_refusal`) have their own alarms.
    """
    if place.node.count_dialling_ms() < CONNECT_GRACE_MS or find_refusal(place) is not None:
        return []
    problem = _find_delay(place)
    if problem is None or problem.type in (CATCHING_UP, "no-credits"):
        return []
    if problem.type == "members-away" and place.light is not None:
        return []  # a light node works with fewer links, and has its own alarm when it cannot
    return [f"{problem.detail}; {problem.remedy}"]


def find_refusal(place: Place) -> Problem | None:
    """Why this node signs no operation at all for the committee; None if it does."""
    problem = explain_outdated(place) or (place.light.explain_split() if place.light else None)
    for find in place.node.obstacles:
        problem = problem or find(place)
    if problem is not None:
        return problem
    if place.chain.state.is_closed(place.node.key.public):
        return explain_reason("account_closed")
    if place.seat.is_paused:  # a split that lasts is among the obstacles
        detail = "the split of the ledger has just ended, and this node is about to go on"
        return Problem(CATCHING_UP, detail, remedy="try again", status=503)
    if place.seat.is_halted:
        return Problem(
            "committee-halted",
            f"committee {place.name} certified two conflicting logs at one position (its members"
            " signed both), and is halted",
            remedy="see `econode evidence list`; its members must agree how to continue",
            status=503,
        )
    return None


def may_lack_own_operations(place: Place) -> bool:
    """Whether this node was restored from a backup and has not caught up with any member yet. The
    log may then hold later operations of its account, so its next nonce is unknown."""
    seat = place.seat
    if place.light is not None or not seat.core.memory.is_restored:
        return False
    return seat.catch_up.is_behind() or not seat.catch_up.count_members_not_ahead()


def _find_delay(place: Place) -> Problem | None:
    """Why an operation that this node signs now would wait."""
    seat = place.seat
    now_ms = read_timer_ms()
    if (problem := _find_missing_members(place, now_ms)) is not None:
        return problem
    is_behind = seat.catch_up.is_behind() and (place.light is not None or _is_far_behind(place))
    if is_behind or may_lack_own_operations(place):
        return Problem(
            CATCHING_UP,
            f"this node is fetching the ledger, from position {place.chain.get_position()} on",
            remedy="wait a moment",
        )
    if (waiting_s := place.account.get_oldest_pending_age_s()) >= STALLED_SECONDS:
        return Problem(
            "committee-stalled",
            f"committee {place.name} has left an operation of this node waiting for"
            f" {waiting_s:.0f} s, although enough of its members are connected",
            remedy="have the members' owners run `econode doctor`",
        )
    if not place.accuser.can_pay():
        return Problem(
            "no-credits",
            "this node's account has no free credits for the fee of an operation",
            remedy="have another owner run `econode stake transfer PEERID AMOUNT`",
        )
    return None


def _is_far_behind(place: Place) -> bool:
    """Whether the node lags by more than a checkpoint interval. A batch or two is normal."""
    return place.seat.catch_up.count_missing_batches() > place.seat.core.checkpoints.interval


def _find_missing_members(place: Place, now_ms: int) -> Problem | None:
    node = place.node
    committee = place.committee
    connected = {link.peer for link in node.transport.links() if link.connected} | {node.key.public}
    absent = [member for member in committee.members if member not in connected]
    paused = [member for member in place.seat.catch_up.list_paused(now_ms) if member in connected]
    if committee.n - len(absent) - len(paused) >= committee.q:
        return None
    if committee.n - len(absent) >= committee.q:
        return Problem(
            "members-paused",
            f"{_format_members(paused)} of committee {place.name} orders nothing for now:"
            " it was restored"
            " from a backup and waits for its partners, or it has found a split of the ledger",
            remedy="keep this node running, and have that member's owner run `econode status`",
        )
    if committee.n == 1:
        detail = f"{_format_members(absent)}, the only node that keeps the ledger, is not connected"
    else:
        detail = (
            f"committee {place.name} needs {committee.q} of its {committee.n} members, and these"
            f" are not connected: {_format_members(absent)}"
        )
    # A restart or an upgrade is no reason to give up a network.
    gone = sum(node.services[Absences].count_silent_ms(member) >= SILENT_MS for member in absent)
    may_be_lost = place.id == node.main_id and committee.n - gone < committee.q
    advice = _LOST_QUORUM_ADVICE if may_be_lost else ""
    if node.observed_address and not node.transport.reach.addresses:
        advice = _NEW_ADDRESS_ADVICE + advice
    return Problem(
        "members-away",
        detail,
        remedy="payments and tasks wait meanwhile, and nothing is lost. Have the owner run"
        " `econode up`; if its node runs, `econode peers` here shows why it is not reached"
        + advice,
    )


def _format_members(members: list[bytes]) -> str:
    named = ", ".join(map(compute_peer_id, members[:_NAMED_MAX]))
    omitted = len(members) - _NAMED_MAX
    return f"{named} and {omitted} more" if omitted > 0 else named

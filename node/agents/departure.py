"""Stops a seller in order: withdraws its offers, hands back work, and reveals its commitments.

A "sealed" bid or result is one that the node has committed to by a hash, and must still reveal.
"""

import logging
import math
from collections.abc import Sequence

import trio

from node.agents.agent import Agent
from node.agents.capabilities import SoldCapabilities, is_involved
from node.agents.commitments import count_commitments
from node.logger.lines import about
from node.place import Place

logger = logging.getLogger("econode.agent")

FINISH_SECONDS = 0.7
"""A stopping node lets its runs go on for this long, and then reports them as failed."""
DEPARTURE_SECONDS_MAX = 2.0
REVEAL_WAIT_SECONDS_MAX = 30.0
"""The longest time that a stop waits while a commitment is unrevealed.

A commitment cannot be withdrawn, and a missed reveal is fined. A supervisor that kills the node
must wait longer than this. After Ctrl-C there is no limit.
"""
_AUCTION_WAIT_MS = 1_000 * (REVEAL_WAIT_SECONDS_MAX - DEPARTURE_SECONDS_MAX)
"""A stopping node does not wait to reveal its bid in an auction whose bidding goes on for longer
than this.
"""
_POLL_SECONDS = 0.02
_REVEAL_POLL_SECONDS = 0.1


async def depart(offers: SoldCapabilities, agents: Sequence[tuple[Place, Agent]]) -> None:
    """Withdraw the node's offers, and wait until it owes no committee anything.

    The wait lasts at most DEPARTURE_SECONDS_MAX. With unrevealed commitments the limit is
    REVEAL_WAIT_SECONDS_MAX, and after Ctrl-C that wait is unlimited. A committee whose quorum
    is unreachable is sent nothing, because it would execute the operations only after the node's
    next start.
    """
    reachable = [(place, agent) for place, agent in agents if _has_live_quorum(place)]
    if not reachable:
        return
    places = [place for place, _ in reachable]
    began_s = trio.current_time()
    offers.close()
    with trio.move_on_after(FINISH_SECONDS):
        await _wait_for_obligations(places)
    for _, agent in reachable:
        agent.give_up()
    with trio.move_on_at(began_s + DEPARTURE_SECONDS_MAX):
        await _wait_for_obligations(places)
    count = _count_unrevealed(places)
    if count and places[0].node.is_stop_attended:
        logger.warning(
            "this node stops once verifiers are done and it has revealed %d results or bids; "
            "another Ctrl-C ends it now, but it may then be fined",
            count,
            extra=about("stop_waits_for_checks"),
        )
        await _wait_revealed(places)
    elif count:
        logger.warning(
            "this node stops once it has revealed %d results or bids, in %d s at most",
            count,
            REVEAL_WAIT_SECONDS_MAX - DEPARTURE_SECONDS_MAX,
            extra=about("stop_waits"),
        )
        with trio.move_on_at(began_s + REVEAL_WAIT_SECONDS_MAX):
            await _wait_revealed(places)
    if count := _count_unrevealed(places, math.inf):
        logger.warning(
            "this node stops with %d results or bids that it has not revealed; start it again "
            "before they are due, or it is not paid and may be fined",
            count,
            extra=about("stop_unrevealed"),
        )


async def _wait_revealed(places: Sequence[Place]) -> None:
    while _count_unrevealed([place for place in places if _has_live_quorum(place)]):
        await trio.sleep(_REVEAL_POLL_SECONDS)
    with trio.move_on_after(DEPARTURE_SECONDS_MAX):  # a revealed bid may have won
        await _wait_for_obligations(places)


def _count_unrevealed(places: Sequence[Place], within_ms: float = _AUCTION_WAIT_MS) -> int:
    return sum(count_commitments(place, within_ms) for place in places)


async def _wait_for_obligations(places: Sequence[Place]) -> None:
    while any(_has_obligations(place) and _has_live_quorum(place) for place in places):
        await trio.sleep(_POLL_SECONDS)


def _has_obligations(place: Place) -> bool:
    state = place.chain.state
    me = place.node.key.public
    if state.is_banned(me):
        return False
    has_duty = any(duty.kind != "inventory" for duty in state.duties(me))
    tasks = state.books.tasks.values()
    return has_duty or state.get_offer(me) is not None or any(is_involved(t, me) for t in tasks)


def _has_live_quorum(place: Place) -> bool:
    node = place.node
    connected = {link.peer for link in node.transport.links() if link.connected} | {node.key.public}
    has_quorum = len(connected.intersection(place.committee.members)) >= place.committee.q
    return has_quorum and not place.seat.is_halted

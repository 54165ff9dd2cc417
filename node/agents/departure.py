"""Before a node stops, its agents withdraw their offers and hand back their work."""

from collections.abc import Sequence

import trio

from node.agents.agent import Agent
from node.agents.offers import Offers, is_busy
from node.place import Place

FINISH_SECONDS = 0.7
"""Runs that end within this time still count."""
DEPARTURE_SECONDS_MAX = 2.0
_POLL_SECONDS = 0.02


async def depart(offers: Offers, agents: Sequence[tuple[Place, Agent]]) -> None:
    """Returns once no committee waits for this node, or after DEPARTURE_SECONDS_MAX. A committee
    without a quorum is told nothing: it would order that only after the next start."""
    reached = [(place, agent) for place, agent in agents if _can_order(place)]
    if not reached:
        return
    offers.close()
    with trio.move_on_after(FINISH_SECONDS):
        await _wait_released([place for place, _ in reached])
    for _, agent in reached:
        agent.give_up()
    with trio.move_on_after(DEPARTURE_SECONDS_MAX - FINISH_SECONDS):
        await _wait_released([place for place, _ in reached])


async def _wait_released(places: Sequence[Place]) -> None:
    while any(_is_needed(place) and _can_order(place) for place in places):
        await trio.sleep(_POLL_SECONDS)


def _is_needed(place: Place) -> bool:
    state, me = place.chain.state, place.node.key.public
    if state.is_banned(me):
        return False
    has_duty = any(duty.kind != "inventory" for duty in state.duties(me))
    tasks = state.books.tasks.values()
    return has_duty or state.get_offer(me) is not None or any(is_busy(t, me) for t in tasks)


def _can_order(place: Place) -> bool:
    node = place.node
    near = {link.peer for link in node.transport.links() if link.connected} | {node.key.public}
    has_quorum = len(near.intersection(place.committee.members)) >= place.committee.q
    return has_quorum and not place.seat.is_halted and not place.seat.catch_up.is_behind()

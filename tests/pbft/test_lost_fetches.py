"""A fetch that a broken connection lost is repeated at once if nobody else could answer it."""

import pytest
from msgspec.structs import replace

from protocols.messages import FetchBatches
from protocols.pbft.catch_up import FETCH_TIMEOUT_MS
from protocols.pbft.state_transfer import OFFER_WAIT_MS
from tests.pbft.world import World


@pytest.mark.parametrize("away_ms", [1, FETCH_TIMEOUT_MS])
@pytest.mark.parametrize(("members", "asks_again"), [(2, True), (4, False)])
def test_only_the_sole_source_is_asked_again_when_it_is_back(members, asks_again, away_ms):
    """Among several, one that keeps reconnecting must not keep the others from being asked."""
    world = World(members)
    behind, ahead = world.nodes[0].seat, world.nodes[1]
    peer, now_ms = ahead.key.public, world.now_ms
    status = replace(ahead.seat.catch_up._make_status(False, now_ms), executed=1)

    def fetches(at_ms):
        sends = behind.handle(peer, status, at_ms).sends
        return any(isinstance(each.message, FetchBatches) for each in sends)

    assert fetches(now_ms)
    behind.on_link(peer, False, now_ms)
    now_ms += away_ms
    behind.catch_up.on_timer(now_ms)
    assert not fetches(now_ms)
    behind.on_link(peer, True, now_ms)
    now_ms += OFFER_WAIT_MS  # after a timeout it has asked for a state, too
    behind.catch_up.on_timer(now_ms)
    assert fetches(now_ms) == asks_again

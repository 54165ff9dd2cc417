"""A simulated network grows under load, and loses neither a task nor a credit."""

import pytest

from devnet.sim.growth import Costs, GrowthWorld

COSTS = Costs(member_ms=8, follower_ms=4, bid_ms=1, buyer_ms=2, facts=25)
RUN_MS = 400

pytestmark = pytest.mark.networks


@pytest.mark.full
def test_committees_that_form_by_themselves_multiply_checked_work():
    one, grown = (GrowthWorld(COSTS, RUN_MS, spares, workers=12, buyers=1) for spares in (0, 9))
    one.run(30)
    grown.run(100)
    assert grown.run(40) > 2.4 * one.run(40) > 0
    main, *others = grown.list_states()
    assert len(others) == 2
    assert (grown.counts["failed"], grown.counts["refused"]) == (0, 0)
    assert 0 < grown.counts["transfers"] < grown.counts["settled"] // 20
    assert all(state.stake.is_conserved() for state in (main, *others))
    assert all(4 <= len(list(state.offers())) - 4 <= 7 for state in others)

"""Version 5 of the rules against cheats that the market's simulator found."""

import pytest

from crdt import facts
from tests.economy.test_real_work import Town


@pytest.mark.parametrize(
    ("terms", "burned"), [({"lease_ms": 2_000}, 0), ({"heartbeat_ms": 1_000}, 0), ({}, 125)]
)
def test_silence_burns_nothing_where_the_requester_left_little_time(terms, burned):
    town = Town(run_ms=500)
    for name in town.members:
        town.ask(name, 1_000)
    town.submit(budget=1_000, check_fee=1_100, **terms)
    town.until(facts.Awarded)
    town.gone.add(town.names[town.of(facts.Awarded)[0].winner])
    town.until()
    assert (town.outcomes(), town.burned()) == (["settled"], burned)

"""A buyer whose sellers are all paused waits for them, or reads that they are paused."""

from types import SimpleNamespace

import pytest

from crdt import facts
from crdt.tasks import fold_task
from node.problem import Problem
from node.tasks.pauses import BRIEF_PAUSE_MS, Pauses
from node.tasks.specs import choose_for
from node.tasks.waits import Waits
from protocols.ledger.operations.operation import Inventory
from tests.ledger.rules.town import Town
from tests.ledger.rules.world import CAPABILITY

SELLERS = ("m1", "m2", "m3")


@pytest.fixture
def town():
    """A town whose sellers have all missed the bids for its one task."""
    town = Town(SELLERS)
    town.submit()
    town.run(wait_ms=town.state.parameters.bid_phase_ms + 1)
    answers = [(name, body) for name in town.members for body in town.act(name)]
    town.run(*town.sign_all([each for each in answers if isinstance(each[1], Inventory)]))
    assert len(town.of(facts.Paused)) == len(SELLERS)
    return town


@pytest.fixture
def place(town):
    place = SimpleNamespace(
        chain=town,
        node=SimpleNamespace(key=SimpleNamespace(public=town.keys["alice"])),
        estimate_agreed_ms=lambda: town.time_ms,
    )
    place.services = {Pauses: Pauses(place)}
    place.services[Pauses].on_executed(SimpleNamespace(time_ms=town.time_ms, find=town.of))
    return place


def test_a_new_task_waits_for_sellers_that_were_just_paused(town, place):
    assert choose_for(place, "stats", None).id == CAPABILITY
    opened = next(fact for fact in town.submit() if isinstance(fact, facts.TaskOpened))
    said, _ = Waits(town).explain(fold_task(None, opened, 0))
    assert said.startswith("every agent that offers it is paused")
    town.run(*town.offer(*SELLERS))
    town.until()
    assert town.outcomes() == ["settled"] * 2
    assert min(map(town.gain, SELLERS)) >= 0


def test_no_task_waits_for_sellers_that_stay_paused(town, place):
    town.time_ms += BRIEF_PAUSE_MS
    with pytest.raises(Problem, match="every agent that offers 'stats' is paused") as raised:
        choose_for(place, "stats", None)
    assert raised.value.type == "unknown-capability"


@pytest.mark.parametrize(("name", "way"), [("other", None), ("stats", "accepted")])
def test_a_pause_does_not_explain_a_capability_that_nobody_has(place, name, way):
    with pytest.raises(Problem, match="no agent offers"):
        choose_for(place, name, way)

"""The way of checking that follows from a task's terms."""

from typing import get_args

import pytest

from crdt.facts import Phase
from crdt.facts.tasks import SpotChecks, TaskTerms, Verification
from protocols.ledger.checking import WAYS, read_checking
from protocols.ledger.task_rules.steps import STEPS


@pytest.mark.parametrize(
    ("terms", "chosen", "name", "sampled"),
    [
        ({}, None, "exact", None),
        ({"or_judged": True}, None, "exact", None),
        ({"or_judged": True, "audit_ppm": 5}, "judged", "judged", "tasks"),
        ({"checks": "spot_by_workers"}, "exact", "spot_by_workers", "items"),
        ({"tolerance": 0, "verification": "judged"}, None, "all_within_tolerance", "items"),
        ({"tolerance": 0, "checks": "spot"}, None, "spot_within_tolerance", "items"),
    ],
)
def test_terms_have_one_way(terms, chosen, name, sampled):
    way = read_checking(TaskTerms(**terms), chosen)
    assert (way.name, way.get_sampled(TaskTerms(**terms))) == (name, sampled)


def test_each_value_on_the_wire_has_a_way_that_ends_all_stages():
    assert set(WAYS) == set(STEPS) == {*get_args(Verification), *get_args(SpotChecks)}
    for steps in STEPS.values():
        assert set(get_args(Phase)) - set(steps) <= {"asking"}

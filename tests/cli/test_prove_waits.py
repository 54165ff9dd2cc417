"""`ledger prove` waits for a certificate that is on its way, and for nothing else."""

from unittest.mock import Mock

import pytest

from node.ledger.commands.ledger import wait_certified
from node.problem import Problem

EARLY = Problem("not-certified", "not yet")


def test_it_asks_again_until_the_certificate_is_there():
    assert wait_certified(Mock(side_effect=[EARLY, EARLY, b"proof"]), 60) == b"proof"


@pytest.mark.parametrize(("problem", "seconds"), [(EARLY, 0), (Problem("not-found", "no"), 60)])
def test_other_problems_and_the_end_of_its_time_are_told_at_once(problem, seconds):
    with pytest.raises(Problem) as raised:
        wait_certified(Mock(side_effect=[problem, b"proof"]), seconds)
    assert raised.value is problem

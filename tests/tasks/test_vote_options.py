"""`--votes` as people write it."""

import pytest

from node.problem import Problem
from node.tasks.commands.verdicts import make_options


def test_one_number_or_a_range():
    assert make_options({}, votes=None).votes is None
    assert make_options({}, votes="5").votes_max is None
    options = make_options({}, votes="5-9", questions=20)
    assert (options.votes, options.votes_max, options.questions) == (5, 9, 20)
    assert options.get_verification() == "votes"


@pytest.mark.parametrize("text", ["", "five", "5-", "5-9-12", "2", "5-99", "-5", "9999999999"])
def test_anything_else_is_refused(text):
    with pytest.raises(Problem):
        make_options({}, votes=text)

"""The question about the variables that a command names, and its remembered answer."""

import pytest

from econode.exec.describe.interfaces import read_options
from econode.exec.describe.option import Interface
from econode.problem import Problem
from tests.exec.trips import Trip

BOTH = {"SCALE": "1000", "MAX_TOKENS": "50"}


@pytest.fixture
def trip(tmp_path, monkeypatch):
    for name, value in (BOTH | {"DB_PASSWORD": "x", "OTHER": "2"}).items():
        monkeypatch.setenv(name, value)
    trip = Trip(tmp_path, "echo 'echo $SCALE $MAX_TOKENS $DB_PASSWORD $HOME $UNSET' >a.sh")
    trip.argv = ["sh", "a.sh"]
    return trip


def send(trip, answer, seller="bob"):
    """The variables that go. Without an answer, it is as with --yes."""
    trip.screen.answer = answer
    trip.send(seller)
    return trip.variables.choose([seller])


def refuse(trip, answer=None, seller="bob"):
    with pytest.raises(Problem) as refusal:
        send(trip, answer, seller)
    assert refusal.value.type == "unsent-variable"
    return refusal.value


@pytest.mark.parametrize(("answer", "expected"), [("y", BOTH), ("o", {})])
def test_the_first_question_covers_all_variables_and_is_the_last(trip, answer, expected):
    assert send(trip, answer) == expected
    assert "with your variable SCALE='1000', which a.sh names" in trip.screen.read()
    assert send(trip, "y") == send(trip, None) == expected
    assert len(trip.screen.questions) == 1
    *declined, secret = map(str, trip.variables.list_notices())
    assert secret.endswith("look secret: DB_PASSWORD. To send them: --env DB_PASSWORD")
    assert bool(declined) != bool(expected)


def test_yes_sends_no_variable_and_names_the_option_for_each_answer(trip):
    refusal = refuse(trip)
    assert "MAX_TOKENS (a.sh), SCALE (a.sh)" in refusal.detail
    assert "--env SCALE sends" in refusal.remedy
    assert "--no-env SCALE runs without" in refusal.remedy


def test_an_answer_covers_no_other_variable_partner_or_token(trip):
    send(trip, "y")
    assert not trip.variables.may_go("cy")
    refuse(trip, seller="cy")
    trip.token = "7"
    refuse(trip, "y")
    trip.token = ""
    trip.argv = ["sh", "-c", "echo $SCALE $OTHER"]
    assert "SCALE" not in refuse(trip).detail
    assert send(trip, "n") == {"SCALE": "1000"}


def test_all_runs_of_a_job_get_the_same_variables(trip):
    send(trip, "o", "cy")
    send(trip, "y")
    assert trip.variables.may_go("bob")
    assert not trip.variables.may_go("cy")
    assert trip.variables.read_answers(["bob", "cy"]) == dict.fromkeys(BOTH, False)


def test_an_agents_variables_do_not_count_on_this_machine():
    given = {"env": {"LD_PRELOAD": "a.so"}}
    assert read_options(Interface.PYTHON, given, argv=["a"]).owners_variables == given["env"]
    assert not read_options(Interface.MCP, given, argv=["a"]).owners_variables


@pytest.mark.parametrize("given", [{"--no-env": ["A=1"]}, {"--no-env": ["A"], "--env": ["A=1"]}])
def test_an_unclear_answer_is_refused(given):
    with pytest.raises(Problem, match="A"):
        read_options(Interface.CLI, given, argv=["a"])

"""Risky commands ask a person at a terminal, and only say the risk to a script."""

import io

import pytest

from node.commands import asking
from node.problem import Problem


@pytest.mark.parametrize(
    ("is_attended", "is_confirmed", "typed", "goes_on"),
    [
        (True, False, b"y\n", True),
        (True, False, b"what?\nYES\n", True),
        (True, False, b"n\n", False),
        (True, False, b"\n", False),
        (True, False, b"", False),
        (True, True, b"", True),
        (False, False, b"", True),
    ],
)
def test_only_a_yes_goes_on(monkeypatch, capsys, is_attended, is_confirmed, typed, goes_on):
    monkeypatch.setattr(asking, "is_attended", lambda: is_attended)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(typed)))
    if goes_on:
        asking.confirm("it may stop", "Go on?", is_confirmed=is_confirmed)
    else:
        with pytest.raises(Problem, match="nothing was changed"):
            asking.confirm("it may stop", "Go on?", is_confirmed=is_confirmed)
    assert "it may stop" in capsys.readouterr().err

"""Neither the buyer's processor nor a failure of its own check counts against a seller."""

import os
import sys
from contextlib import closing

import pytest

from econode import values
from econode.errors import NotReproducible
from econode.formats.file_list import encode_with_files
from econode.functions.calls import SellerResult
from econode.functions.local.own_machine import OwnWorker
from econode.functions.local.runs import OwnRuns
from econode.functions.results.disputes import Disputes
from econode.functions.results.tolerances import choose_tolerances
from econode.functions.scheduling.records import Records
from econode.functions.scheduling.roster import SellerRoster
from econode.machine.package_index import MACHINE
from econode.runtime.function_call import RETURNED
from tests.functions.executor.parts import make_endings, send
from tests.functions.executor.test_faults import EXACT, SEVEN, doubt, make_call, make_intake


@pytest.fixture
def blamed(monkeypatch):
    peers = []
    monkeypatch.setattr(Records, "note_failed", lambda _, peer, **__: peers.append(peer))
    monkeypatch.setattr(SellerRoster, "ban", lambda _, peer, *__: peers.append(peer))
    return peers


def check(folder, function, claimed):
    """The future of a call for which a lone seller with another processor delivers `claimed`."""
    endings = make_endings(folder, workers=1)
    call = make_call(folder, function)
    call.program.runs_here = False
    result = SellerResult([], values.encode((RETURNED, claimed)), "accepted", "ab", "seller")
    intake = make_intake(folder, endings, tolerances=choose_tolerances(None, "other"))
    with closing(OwnRuns([OwnWorker(folder)], endings, lambda _: None)):
        intake.take([(send(call, endings), result)], 0.0)
        call.future.exception(60)
    return call.future


@pytest.mark.parametrize(
    ("system", "named", "expected"),
    [("linux", None, (1e-9, 1e-9)), ("darwin", None, (1e-9, 1e-4)), ("darwin", 0.0, (0.0, 0.0))],
)
def test_only_the_default_between_unlike_machines_is_wider(monkeypatch, system, named, expected):
    monkeypatch.setattr(sys, "platform", system)
    assert choose_tolerances(named, MACHINE) == expected


def test_the_last_bit_of_a_float32_may_differ(tmp_path):
    assert check(tmp_path, lambda: 0.7646688222885132, 0.7646687626838684).checks == "spot_by_buyer"


def test_a_larger_difference_counts(tmp_path, blamed):
    assert isinstance(check(tmp_path, lambda: 0.764, 0.765).exception(), NotReproducible)
    assert blamed == ["seller"]


@pytest.mark.parametrize("function", [lambda: os.only_on_linux, lambda: __import__("absent")])
def test_a_check_that_raises_blames_nobody(tmp_path, blamed, function):
    with pytest.warns(UserWarning, match="fails in a check on this machine"):
        future = check(tmp_path, function, 7)
    assert (future.result(), future.checks, blamed) == (7, "none", [])


def test_a_disputed_call_that_raises_only_here_bans_nobody(tmp_path, blamed):
    endings = make_endings(tmp_path)
    call = make_call(tmp_path, lambda: 1 / 0)
    call.program.raises.add("ZeroDivisionError")
    mismatch = doubt(call, endings, encode_with_files([], SEVEN))
    Disputes(endings, tmp_path, EXACT, False)._resolve(OwnWorker(tmp_path), [mismatch])
    assert (call.stays_home, blamed) == (True, [])

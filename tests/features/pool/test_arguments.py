"""Large arguments are uploaded only if their call leaves, and then once."""

import os
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from econode.formats.file_list import NamedFile
from econode.pool.capture.offer import Offer
from econode.pool.capture.offer_rules import OfferRules
from econode.pool.capture.programs import Options, Programs
from econode.pool.capture.store import Store
from econode.pool.local.own_machine import OwnWorker
from econode.pool.progress import Warner
from econode.pool.results.decoding import read_result

TABLE = {f"word{number}": [number] for number in range(20_000)}


@pytest.fixture
def buyer(tmp_path):
    def put(path):
        uploaded.append(path.stat().st_size)
        return NamedFile(os.urandom(32), uploaded[-1], path.name)

    def run_away(call):
        Offer(OfferRules(), store).supply(call)
        reply = read_result(call, worker.check(call, Path))
        return reply.error or reply.value

    def make_call(expression, **names):
        return bound((expression, names), {})

    uploaded = []
    store = Store(put, tmp_path)
    worker = OwnWorker(tmp_path)
    programs = Programs(Options(), store, Warner())
    bound = programs.bind(eval, {})
    yield SimpleNamespace(make_call=make_call, run_away=run_away, uploaded=uploaded)
    worker.close()


def test_a_call_that_stays_uploads_nothing_and_leaves_no_file(buyer, tmp_path):
    for array in [np.full(20_000, number) for number in range(30)]:
        buyer.make_call("x", x=array)
    assert buyer.uploaded == []
    assert len(list(tmp_path.glob("*/value.pickle"))) < 6


@pytest.mark.parametrize(
    "value",
    [TABLE, "x" * 100_000, set(TABLE), SimpleNamespace(table=TABLE, weights=np.ones(9_000))],
    ids=["dict", "text", "set", "object"],
)
def test_a_large_value_that_repeats_is_uploaded_once(buyer, value):
    def run(number):
        call = buyer.make_call("len(repr(x)), n", x=value, n=[number])
        assert buyer.run_away(call) == (len(repr(value)), [number])
        assert len(call.data) < 2_000
        return sum(buyer.uploaded)

    assert run(0) == run(1) == run(2)


def test_arguments_that_share_an_object_still_share_it(buyer):
    for other, path in (([], "x['word1']"), (TABLE["word1"], "y"), (dict(TABLE), "y['word1']")):
        assert buyer.run_away(buyer.make_call(f"x['word1'] is {path}", x=TABLE, y=other)) is True
    assert buyer.run_away(buyer.make_call("x is y", x=TABLE, y=TABLE)) is True

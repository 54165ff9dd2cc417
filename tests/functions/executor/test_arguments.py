"""Large arguments are uploaded only if their call leaves, and then once."""

import hashlib
import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from econode.formats.file_list import NamedFile
from econode.functions.capture.offer import FileSupplier
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.capture.programs import CaptureOptions, Programs
from econode.functions.capture.store import ScratchStore
from econode.functions.local.own_machine import OwnWorker
from econode.functions.progress import Warner
from econode.functions.results.decoding import decode_result
from tests.system.network import ROOT

TABLE = {f"word{number}": [number] for number in range(20_000)}


@pytest.fixture
def buyer(tmp_path):
    def put(path):
        uploaded.append(path.stat().st_size)
        return NamedFile(os.urandom(32), uploaded[-1], path.name)

    def run_away(call):
        FileSupplier(OfferRules(), store).supply(call)
        reply = decode_result(call, worker.check(call, Path))
        return reply.error or reply.value

    def make_call(expression, **names):
        return bound((expression, names), {})

    uploaded = []
    store = ScratchStore(put, tmp_path)
    worker = OwnWorker(tmp_path)
    programs = Programs(CaptureOptions(), store, Warner())
    bound = programs.bind(eval, {}, is_steady=True)
    yield SimpleNamespace(make_call=make_call, run_away=run_away, uploaded=uploaded)
    worker.close()


def test_a_call_that_stays_uploads_nothing_and_leaves_no_file(buyer, tmp_path):
    for array in [np.full(20_000, number) for number in range(30)]:
        buyer.make_call("x", x=array)
    assert buyer.uploaded == []
    assert len(list(tmp_path.glob("*/value.pickle"))) < 6


def test_large_contents_are_named_by_their_hash_and_kept_once(tmp_path, monkeypatch):
    monkeypatch.setattr("econode.functions.capture.store._LARGE_BYTES", 100)
    store = ScratchStore(None, tmp_path)
    contents = [bytes(100) + bytes([last]) for last in (0, 1, 0, 2, 3, 4, 5, 1)]
    stored = [store.write_temporary(data, "value.pickle") for data in contents]
    for data, (file, path) in zip(contents, stored, strict=True):
        assert file.root == hashlib.sha256(data).digest()
        assert path.read_bytes() == data
    assert len(list(tmp_path.iterdir())) == 6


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
    words = {"a", "b"}
    assert buyer.run_away(buyer.make_call("x[0] is y", x=TABLE | {0: words}, y=words)) is True


ALONE = {
    "a buffer that a generator refills": """
def refill():
    for first in range(0, 60, 3):
        buffer = np.empty(20_000)
        for buffer[:] in range(first, first + 3): yield buffer
assert list(pool.map(lambda _, x: x[0], np.ones((60, 20_000)), refill())) == list(range(60))
""",
    "a dict that changes during a lazy map": """
table = dict.fromkeys(range(50_000), 0)
for last in pool.map(lambda x: x[0], [table] * 6, buffersize=1): table[0] += 1
assert last == 4
""",
    "a submission from a pool's thread": """
from concurrent.futures import ThreadPoolExecutor
assert ThreadPoolExecutor().submit(pool.submit, abs, -1).result().result() == 1
""",
    "Ctrl-C while the scheduler decides": """
handle = pool._dispatcher.scheduler.handle
def interrupted(event, now):
    actions = handle(event, now)
    if type(event).__name__ == "Submitted": signal.raise_signal(signal.SIGINT)
    return actions
pool._dispatcher.scheduler.handle = interrupted
signal.signal(signal.SIGINT, signal.default_int_handler)
try: pool.submit(abs, -1)
except KeyboardInterrupt: pool._dispatcher.scheduler.handle = handle
assert pool.submit(abs, -2).result() == 2
""",
}


@pytest.mark.parametrize("name", ALONE)
def test_each_call_gets_what_was_submitted(name):
    start = "import signal, numpy as np; from tests.functions.executor.alone import Executor"
    program = f"{start}; pool = Executor(1){ALONE[name]}"
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=ROOT, capture_output=True, timeout=60
    )
    assert (done.returncode, done.stderr) == (0, b"")

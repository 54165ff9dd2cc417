"""Whatever fails around an Executor, each future ends, and no paid result is lost or confused."""

import enum
import errno
import importlib
import io
import logging
import os
import pickle
import signal
import subprocess
import sys
import threading
from contextlib import closing, redirect_stdout, suppress
from itertools import repeat
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from unittest.mock import MagicMock

import cloudpickle
import numpy as np
import psutil
import pytest
from hypothesis import given
from hypothesis import strategies as st

from econode import values
from econode.client.transport import finish
from econode.errors import Error, FunctionFailed, NotReproducible, NotRunning
from econode.formats.file_list import NamedFile, encode_with_files
from econode.formats.pack_format import REJECTED, encode_results
from econode.functions.calls import FunctionCall, FunctionOutcome, PickledFunction, SellerResult
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.capture.programs import CaptureOptions, Programs
from econode.functions.capture.store import ScratchStore
from econode.functions.local.own_machine import OwnWorker
from econode.functions.local.own_pool import OwnPool, PoolOptions
from econode.functions.local.runs import OwnRuns
from econode.functions.local.shared_copies import SharedCopy
from econode.functions.mapping import zip_arguments
from econode.functions.pickling import ValuePacker
from econode.functions.progress import Warner
from econode.functions.remote.direct import DirectSender
from econode.functions.remote.downloads import Downloads
from econode.functions.remote.market import TaskMarket
from econode.functions.remote.packs import decode_responses
from econode.functions.remote.purse import ExecutorPurse
from econode.functions.remote.tasks import TaskRunner
from econode.functions.remote.watcher import TaskWatcher
from econode.functions.results.cache import InputLocation, ResultCache
from econode.functions.results.decoding import decode_result
from econode.functions.results.disputes import Disputes
from econode.functions.results.intake import Intake
from econode.functions.results.notes import CallNotes, OutputReplayer
from econode.functions.results.tolerances import Tolerances
from econode.functions.scheduling.actions import StartRun
from econode.functions.scheduling.events import Cause, Returned
from econode.functions.scheduling.model import AllowedMachines, ItemStage
from econode.functions.scheduling.records import Records
from econode.runtime.function_call import RAISED, RETURNED, TEXT_CHARS_MAX
from econode.tasks.record import JobAttempt
from tests.functions.executor.parts import make_endings, send
from tests.waiting import wait_until

CODE = NamedFile(bytes(32), 1, "function")
EXACT = Tolerances(0.0, 0.0)
SEVEN = values.encode((RETURNED, 7))


class Gone:
    """A node that has gone."""

    async def ask_json(self, *_, **__):
        raise NotRunning("not-running", "the node has gone")


def make_call(folder, function=int):
    (folder / CODE.name).write_bytes(cloudpickle.dumps(function))
    data = encode_with_files([CODE], pickle.dumps(((), {})))
    return FunctionCall(
        PickledFunction(CODE, CODE, frozenset(), runs_here=True), data, {CODE: folder / CODE.name}
    )


def make_intake(folder, endings, node=None, tolerances=EXACT):
    disputes = Disputes(endings, folder, tolerances, False)
    return Intake(endings, disputes, Downloads(node, endings), tolerances)


def doubt(call, endings, output=None):
    return send(call, endings), NotReproducible("ab", "it differs", "worker", True, "", output, ())


def test_a_call_of_an_earlier_run_fails_if_the_node_stays_away(tmp_path, monkeypatch):
    monkeypatch.setattr("econode.functions.remote.tasks.AWAY_SECONDS_MAX", 0)
    endings, purse, call = make_endings(tmp_path), ExecutorPurse(), make_call(tmp_path)
    market, record = TaskMarket(Gone(), {}), JobAttempt(Gone())
    direct = DirectSender(Gone(), market, endings.dispatcher, purse, record, None, True)
    network = TaskRunner(
        Gone(), market, make_intake(tmp_path, endings), purse, direct, record, dict
    )
    call.program.runs_here = False
    call.future.add_done_callback(lambda _: network.end())
    network.adopt(send(call, endings), InputLocation("ab", 0, 1))
    with pytest.warns(UserWarning, match="until the node responds again"):
        finish(network.run())
    assert isinstance(call.future.exception(0), NotRunning)


def test_a_dispute_can_be_stopped(tmp_path):
    endings, call = make_endings(tmp_path), make_call(tmp_path, lambda: signal.pause())
    disputes = Disputes(endings, tmp_path, EXACT, False)
    disputes.settle([doubt(call, endings)])
    disputes.stop()
    assert isinstance(call.future.exception(0), NotReproducible)


def test_a_slow_file_delays_only_its_call_which_then_runs_again(tmp_path, monkeypatch, recwarn):
    class Slow:
        async def ask_json(self, *_, **__):
            return {"whole": False}

    endings = make_endings(tmp_path)
    intake = make_intake(tmp_path, endings, Slow())
    slow, quick = (send(make_call(tmp_path), endings) for _ in range(2))
    for call, files in ((slow, [CODE]), (quick, [])):
        call.program.runs_here = False
        intake.take([(call, SellerResult(files, SEVEN, "spot", "ab", "worker"))], 0.0)
    assert quick.future.result(0) == 7
    monkeypatch.setattr("econode.functions.remote.downloads.WAIT_SECONDS", 0)
    wait_until(lambda: slow.stage is ItemStage.WAITING, "the end of the wait", 10)
    assert "did not deliver a file" in str(recwarn[0].message)
    assert endings.dispatcher.scheduler.list_banned() == ["worker"]


@pytest.mark.parametrize(
    ("runs_here", "is_unreachable", "poll_s", "polls", "expected"),
    [
        (False, True, 5, 6_000, FunctionOutcome),
        (True, True, 1, 120, FunctionOutcome),
        (True, False, 30_000, 1, FunctionOutcome),
        (True, True, 1, 200, Error),
    ],
    ids=["only seller", "short outage", "own sleep", "dead seller"],
)
def test_an_outage_is_not_withholding(
    tmp_path, monkeypatch, recwarn, runs_here, is_unreachable, poll_s, polls, expected
):
    class Polled:
        count = 0

        async def ask_json(self, *_, **__):
            self.count += 1
            return {"whole": self.count > polls, "unreachable": is_unreachable}

    node, endings, outcomes = Polled(), make_endings(tmp_path), []
    clock = SimpleNamespace(monotonic=lambda: node.count * poll_s)
    monkeypatch.setattr("econode.functions.remote.downloads.time", clock)
    monkeypatch.setattr("econode.functions.remote.downloads.Node", MagicMock())
    send(make_call(tmp_path), endings).program.runs_here = runs_here
    result = SellerResult([CODE], SEVEN, "spot", "", "worker")
    Downloads(node, endings).fetch(result, lambda: True, outcomes.append)
    wait_until(lambda: outcomes, "the end of the download", 30)
    assert isinstance(outcomes[0], expected)
    assert endings.dispatcher.scheduler.list_banned() == []


def test_a_sellers_reason_stays_text():
    assert decode_responses(encode_results([(REJECTED, b"cno\x1b")]), 1)[0].detail == "no?"


def test_a_failure_at_a_seller_does_not_end_a_call_that_runs_here(tmp_path):
    endings = make_endings(tmp_path, workers=1)
    endings.dispatcher.on(StartRun, lambda _: None)
    call = send(make_call(tmp_path), endings)
    endings.dispatcher.tell(Returned(call, Cause.FAILED, OSError("its task failed")))
    endings.fail(call, OSError("its task was not reproducible"))
    assert (call.future.done(), call.stage) == (False, ItemStage.AT_HOME)


RACED = """
import subprocess
def f(name):
    if not name: return 2
    os.mkdir("work")
    try:
        print("lost")
        open(name, "w").close()
        script = "echo $$ >work/pid; until [ -e go ]; do sleep 0.05; done"
        subprocess.run(f"sh -c '{script}'; true", shell=True)
    finally:
        os.remove("work/pid")
        os.rmdir("work")
"""


@pytest.fixture
def race(tmp_path, bind):
    """Delivers a seller's result with `out.txt` while this machine runs the same call."""

    def race(own_file):
        call = send(make_call(own_file), endings)
        pid = Path("work/pid")
        wait_until(lambda: pid.exists() and pid.read_text(), "the program", 30)
        program = psutil.Process(int(pid.read_text()))
        body = values.encode((RETURNED, 7, {"left": {"out.txt": b"theirs"}, "watched": True}))
        endings.end(call, FunctionOutcome(body, (), "spot", "ab", "worker"))
        return call.future, program

    make_call = bind(RACED)
    endings = make_endings(tmp_path, workers=1)
    runs = OwnRuns([make_call.open_worker()], endings, None)
    yield race
    endings.dispatcher.submit(call := make_call(""))
    assert call.future.result(30) == 2
    runs.close()


def test_a_run_that_loses_ends_cleanly_with_its_children(race, capsys):
    future, program = race("half.tmp")
    assert (future.result(0), Path("out.txt").read_text()) == (7, "theirs")
    assert not any(map(os.path.exists, ("work", "half.tmp")))
    with suppress(psutil.NoSuchProcess):
        wait_until(lambda: program.status() == "zombie", "the program's end", 30)
    assert capsys.readouterr().out == ""


def test_a_run_that_has_begun_the_same_file_goes_on(race):
    future, _ = race("out.txt")
    Path("go").touch()
    assert (future.result(30), future.checks, Path("out.txt").read_text()) == (None, "own", "")


def test_tasks_are_polled_whatever_ends_the_event_stream():
    class Garbled:
        async def follow(self, *_, **__):
            yield "event", {}

    watcher = TaskWatcher(Garbled(), threading.Condition())
    watcher.add("ab", 0)
    wait_until(lambda: watcher.pop_updated() == {"ab"}, "a poll", 10)


@pytest.mark.filterwarnings("ignore:worker worker gave a wrong result")
@pytest.mark.parametrize("sealed", [False, True])
def test_the_size_of_a_sealed_file_blames_no_worker(tmp_path, sealed):
    endings = make_endings(tmp_path)
    disputes = Disputes(endings, tmp_path, EXACT, sealed)
    call = make_call(tmp_path, lambda: (Path("out").write_text("x"), Path("out"))[1])
    body = values.encode((RETURNED, Path("out")), lambda _: 0)
    disputes.settle(
        [doubt(call, endings, encode_with_files([NamedFile(bytes(32), 97, "out")], body))]
    )
    wait_until(lambda: call.stays_home, "the verdict", 30)
    disputes.stop()
    assert endings.dispatcher.scheduler.list_banned() == ([] if sealed else ["worker"])


def test_a_full_disk_is_not_the_functions_result(tmp_path):
    def write():
        raise OSError(errno.ENOSPC, "No space left on device")

    with pytest.raises(FunctionFailed, match="ran out of disk space on this machine"):
        OwnWorker(tmp_path).check(make_call(tmp_path, write), Path)


def test_a_cache_that_cannot_be_written_loses_no_result(tmp_path):
    cache, call = ResultCache(tmp_path / "cache", "spot", 0.0), make_call(tmp_path)
    cache._execute("PRAGMA query_only = ON")
    endings = make_endings(tmp_path, cache)
    with pytest.warns(UserWarning, match="cannot be written"):
        cache.record_task(call, InputLocation("ab", 0, 1))
    endings.end(send(call, endings), FunctionOutcome(SEVEN, (), "spot", "ab", "worker"))
    cache.close()
    assert call.future.result(0) == 7


def test_the_cache_gives_no_result_of_an_avoided_account(tmp_path):
    call = make_call(tmp_path)
    trusting, wary = (
        ResultCache(tmp_path / "cache", "spot", 0.0, x) for x in (["other"], ["worker"])
    )
    trusting.store(call, FunctionOutcome(SEVEN, (), "spot", "ab", "worker"))
    assert (trusting.find(call).body, wary.find(call)) == (SEVEN, None)
    trusting.close()
    wary.close()


@pytest.mark.parametrize("checks", ["spot", "spot_by_buyer"])
def test_a_cached_result_keeps_its_checks_until_its_seller_is_forgotten(tmp_path, checks):
    cache, call = ResultCache(tmp_path / "cache", "spot", 0.0), make_call(tmp_path)
    cache.store(call, FunctionOutcome(SEVEN, (), checks, "ab", "worker"))
    assert cache.find(call).checks == checks
    cache.invalidate_seller("worker")
    assert cache.find(call) is None
    cache.close()


def test_a_workers_traceback_is_cut(tmp_path):
    body = values.encode((RAISED, "KeyError", "KeyError", "", "x" * 9 * TEXT_CHARS_MAX))
    error = decode_result(make_call(tmp_path), FunctionOutcome(body))[1]
    assert len(str(error.__cause__)) < 2 * TEXT_CHARS_MAX


def test_an_array_that_an_iterator_changes_travels_anew(tmp_path):
    def refill():
        for number in range(3):
            buffer[:] = number
            yield buffer

    def store(data, name):
        stored.append(pickle.loads(data)[0])
        return NamedFile(bytes([len(stored)]) * 32, len(data), name), tmp_path

    buffer, table, stored, seen = np.zeros(10_000), np.full(10_000, 9), [], {}
    for args in zip_arguments([repeat(table), refill()], seen):
        ValuePacker(store).pack(args, seen)
    assert stored == [9, 0, 1, 2]


def test_a_warm_process_tells_a_changed_class_from_its_earlier_one(monkeypatch):
    def dump(**members):
        kind = enum.Enum("Side", members, module="__main__")
        monkeypatch.setattr(sys.modules["__main__"], "Side", kind, raising=False)
        return ValuePacker(None).dump(kind.LEFT)

    first, second = dump(LEFT=1, RIGHT=2), dump(LEFT=2, RIGHT=1)
    assert dump(LEFT=1, RIGHT=2) == first
    load = "import pickle, sys; print(*(pickle.load(sys.stdin.buffer).value for _ in 'ab'))"
    done = subprocess.run([sys.executable, "-c", load], input=first + second, capture_output=True)
    assert done.stdout == b"1 2\n", done.stderr


def test_pickles_of_sets_are_equal_under_any_hash_seed():
    dump = (
        "from econode.functions.pickling import ValuePacker; words = set('abcdefg');"
        " print(ValuePacker(None).dump(lambda x: x in {'h', 'i', 'j'} or x in words))"
    )
    found = {
        subprocess.check_output([sys.executable, "-c", dump], env={"PYTHONHASHSEED": x})
        for x in "12"
    }
    assert len(found) == 1


_WORDS = ("stdout", "warning", "log", "read", "write", "builtins", "../x", "/", "\x1b[2J", "\0")
_WORDS += ("start", "update", "import", "overflow")
_PARTS = st.sampled_from(_WORDS) | st.integers() | st.none() | st.sampled_from([b"\x1b[2J", SEVEN])
_ROWS = st.lists(st.lists(_PARTS, max_size=6).map(tuple), max_size=4)
_NOTES = st.dictionaries(
    st.sampled_from(CallNotes._fields),
    _ROWS | st.lists(_PARTS) | st.dictionaries(_PARTS, _PARTS) | st.tuples(_PARTS, _PARTS),
)


@pytest.mark.filterwarnings("ignore")
@given(_NOTES)
def test_a_strangers_notes_change_no_result_and_stay_in_their_folder(notes):
    with TemporaryDirectory() as folder, redirect_stdout(io.StringIO()) as printed:
        call = make_call(Path(folder))
        call.program.runs_here = False
        endings = make_endings(Path(folder, "out"))
        body = values.encode((RETURNED, 7, notes))
        call.context = call.context._replace(folder=f"{folder}/program")
        endings.end(send(call, endings), FunctionOutcome(body, (), "spot", "ab", "x"))
        assert isinstance(call.future.exception(0), FunctionFailed) or call.future.result() == 7
        assert set(os.listdir(folder)) <= {CODE.name, "out", "program"}
    assert "\x1b" not in printed.getvalue()


@pytest.fixture
def bind(tmp_path, monkeypatch):
    """Makes calls of `f` in a module with a given source. The program's folder is `tmp_path`."""

    def put(path):
        return NamedFile(os.urandom(32), path.stat().st_size, path.name)

    def bind(source, works_along=True, **options):
        Path("users_module.py").write_text(f"import os, sys\n{source}")
        monkeypatch.syspath_prepend(tmp_path)
        store = ScratchStore(put, tmp_path)
        pools.append(pool := OwnPool(PoolOptions(), store.keep, OfferRules(), True))
        programs = Programs(
            CaptureOptions(**options), store, Warner(), pool if works_along else None
        )
        bound = programs.bind(importlib.import_module("users_module").f, {})

        def make_call(*args):
            return bound(args, {})

        make_call.open_worker = lambda hear=print: OwnWorker(tmp_path, hear, pool.start_process)
        return make_call

    monkeypatch.chdir(tmp_path)
    pools = []
    yield bind
    for pool in pools:
        pool.close()
    sys.modules.pop("users_module", None)


def test_a_settled_call_is_not_run_again_with_the_rest_of_its_pack(tmp_path):
    endings = make_endings(tmp_path)
    output = encode_with_files([], SEVEN)
    settled, other = (doubt(make_call(tmp_path), endings, output) for _ in range(2))
    other[1].disputed = False
    with pytest.warns(UserWarning, match="wrong result"):
        Disputes(endings, tmp_path, EXACT, False)._resolve(OwnWorker(tmp_path), [settled, other])
    assert [x.stays_home for x in endings.dispatcher.list_calls(ItemStage.WAITING)] == [True, False]


def test_a_listener_that_raises_gives_no_call_the_result_of_another(tmp_path, bind):
    make_call = bind("def f(n): return print(n) or n if n == 1 else n")
    with closing(make_call.open_worker(lambda _: 1 / 0)) as worker:
        with pytest.raises(ZeroDivisionError):
            worker.run(make_call(1))
        call = make_call(2)
        assert decode_result(call, worker.run(call)).value == 2


def test_a_log_filter_that_raises_loses_no_result(monkeypatch, capsys):
    monkeypatch.setattr(logging.getLogger("users"), "filters", [lambda record: record.user])
    OutputReplayer().replay(("log", "hello", "users", logging.ERROR))
    assert capsys.readouterr().err == "hello\n"


@pytest.mark.parametrize("look", ["'SCALE' in os.environ", "os.path.exists('scale')"])
def test_the_cache_notices_what_was_absent_and_has_come(tmp_path, monkeypatch, bind, look):
    make_call = bind(f"def f(): return {look}")
    with closing(make_call.open_worker()) as worker:
        kept = worker.run(make_call())
    monkeypatch.setenv("SCALE", "2")
    Path("scale").touch()
    endings, call = make_endings(tmp_path), bind(f"def f(): return {look}")()
    with pytest.warns(UserWarning, match=r"(?i)reads .*scale"):
        endings.end(send(call, endings), kept, is_new=False)
    assert (call.future.done(), call.stage) == (False, ItemStage.WAITING)


def test_the_original_of_a_shared_file_cannot_be_truncated(tmp_path, bind):
    (original := tmp_path / "data").write_text("kept")
    make_call = bind("def f(path): os.truncate(path, 0)")
    call = make_call(str(original))
    call.copies = {CODE: SharedCopy(original, tmp_path)}
    with closing(make_call.open_worker()) as worker:
        worker.run(call)
    assert original.read_text() == "kept"


@pytest.mark.parametrize("read", ["Config.RATE", "globals()['Config'].RATE"])
def test_a_key_from_the_environment_does_not_travel_beside_a_setting(monkeypatch, bind, read):
    monkeypatch.setenv("API_KEY", "0123456789abcdef")
    source = f"class Config: RATE, KEY = 1, os.environ['API_KEY']\ndef f(): return {read}"
    with pytest.raises(Error, match="holds the value of API_KEY"):
        bind(source, works_along=False)()
    assert not bind(source, variables=["API_KEY"])().program.is_pinned


def test_a_strangers_exception_cannot_unfold_a_range(tmp_path):
    notes = {"error": ("builtins:ValueError", values.encode((range(2), {})))}
    body = values.encode((RAISED, "ValueError", "ValueError", "(0, 1)", "", notes))
    assert decode_result(make_call(tmp_path), FunctionOutcome(body)).error.args == ("(0, 1)",)


def test_nothing_more_is_bought_until_a_failed_call_is_tried_at_home(tmp_path):
    endings = make_endings(tmp_path)
    failed = send(make_call(tmp_path), endings)
    body = values.encode((RAISED, "OSError", "OSError", "no", ""))
    endings.end(failed, FunctionOutcome(body, (), "spot", "ab", "worker"))
    assert (failed.program.placement, failed.stays_home) == (AllowedMachines.ON_HOLD, True)
    endings.end(failed, FunctionOutcome(body))  # the function's own error
    assert failed.program.placement is AllowedMachines.ANYWHERE


def sample(folder, monkeypatch, *replies):
    """The futures of one task's calls, which give 0 here. Chance draws none; the first check takes
    the first call."""
    monkeypatch.setattr(Records, "draw_sample", lambda *_, **__: [])
    monkeypatch.setattr(Records, "choose", lambda _, pairs: pairs[0])
    endings = make_endings(folder, workers=1)
    program = PickledFunction(CODE, CODE, frozenset(), runs_here=False)
    pairs = []
    for reply in replies:
        call, result = (
            make_call(folder),
            SellerResult([], values.encode(reply), "accepted", "ab", "x"),
        )
        call.program = program
        pairs.append((send(call, endings), result))
    with closing(OwnRuns([OwnWorker(folder)], endings, lambda _: None)):
        make_intake(folder, endings).take(pairs, 0.0)
        wait_until(lambda: not endings.dispatcher.has_calls, "the checks", 30)
    return [call.future for call, _ in pairs]


@pytest.mark.parametrize(
    "replies",
    [
        [(RETURNED, 7, {"unloaded": True})],
        [(RAISED, "OSError", "OSError", "no", ""), (RETURNED, 7)],
    ],
)
def test_no_excuse_spares_a_lone_seller_its_first_check(tmp_path, monkeypatch, replies):
    assert isinstance(sample(tmp_path, monkeypatch, *replies)[-1].exception(0), NotReproducible)

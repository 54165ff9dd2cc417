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
from concurrent.futures.process import BrokenProcessPool
from contextlib import closing, redirect_stdout
from itertools import repeat
from pathlib import Path
from tempfile import TemporaryDirectory

import cloudpickle
import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from econode import values
from econode.client.transport import finish
from econode.errors import Error, FunctionFailed, NotReproducible, NotRunning
from econode.formats.file_list import NamedFile, encode_with_files
from econode.jobs.record import Record
from econode.pool.calls import Call, Delivery, Outcome, Program
from econode.pool.capture.offer_rules import OfferRules
from econode.pool.capture.programs import Options, Programs
from econode.pool.capture.store import Store
from econode.pool.intake import Intake
from econode.pool.local.own_machine import OwnWorker
from econode.pool.local.own_pool import OwnPool, PoolOptions
from econode.pool.local.shared_copies import SharedCopy
from econode.pool.mapping import zip_arguments
from econode.pool.pickling import Packer
from econode.pool.progress import Warner
from econode.pool.queue import Queue
from econode.pool.remote.direct import Direct
from econode.pool.remote.downloads import Downloads
from econode.pool.remote.market import Market
from econode.pool.remote.purse import Purse
from econode.pool.remote.tasks import Network
from econode.pool.remote.watcher import Watcher
from econode.pool.results.cache import Cache, Placed
from econode.pool.results.decoding import read_result
from econode.pool.results.disputes import Disputes
from econode.pool.results.endings import Endings
from econode.pool.results.notes import Notes, Speaker
from econode.pool.results.review import Placement
from econode.pool.sampling import Sampler
from econode.pool.scheduling.records import Records
from econode.runtime.function_call import RAISED, RETURNED, TEXT_CHARS_MAX
from tests.waiting import wait_until

CODE = NamedFile(bytes(32), 1, "function")
SEVEN = values.encode((RETURNED, 7))


class Gone:
    """A node that has gone."""

    async def ask_json(self, *_, **__):
        raise NotRunning("not-running", "the node has gone")


def make_call(folder, function=int):
    (folder / CODE.name).write_bytes(cloudpickle.dumps(function))
    data = encode_with_files([CODE], pickle.dumps(((), {})))
    return Call(Program(CODE, CODE, True, frozenset()), data, {CODE: folder / CODE.name})


def make_disputes(folder, sealed=False):
    endings = Endings(folder, None)
    return Disputes(endings.placement.queue, endings, folder, 0.0, sealed)


def send(call, queue):
    queue.put(call)
    return queue.take_out(call.program)


def doubt(call, output=None):
    call.begin()
    return call, NotReproducible("ab", "it differs", "worker", True, "", output, ())


def test_a_call_of_an_earlier_run_fails_if_the_node_stays_away(tmp_path, monkeypatch):
    monkeypatch.setattr("econode.pool.remote.tasks.AWAY_SECONDS_MAX", 0)
    endings, purse, call = Endings(tmp_path, None), Purse(), make_call(tmp_path)
    market, record = Market(Gone(), {}), Record(Gone())
    intake = Intake(endings, make_disputes(tmp_path), Downloads(Gone(), endings), None, True)
    direct = Direct(Gone(), market, intake, Records(), purse, record, None, "spot")
    network = Network(Gone(), market, intake, purse, direct, record, dict)
    call.program.runs_here = False
    call.future.add_done_callback(lambda _: network.end())
    network.adopt(call, Placed("ab", 0, 1))
    with pytest.warns(UserWarning, match="until the node responds again"):
        finish(network.run())
    assert isinstance(call.future.exception(0), NotRunning)


def test_a_dispute_can_be_stopped(tmp_path):
    disputes, call = make_disputes(tmp_path), make_call(tmp_path, lambda: signal.pause())
    disputes.settle([doubt(call)])
    disputes.stop()
    assert isinstance(call.future.exception(0), NotReproducible)


def test_a_slow_file_delays_only_its_call_which_then_runs_again(tmp_path, monkeypatch):
    class Slow:
        async def ask_json(self, *_, **__):
            return {"whole": False}

    endings, got = Endings(tmp_path, None), []
    downloads, calls = Downloads(Slow(), endings), [make_call(tmp_path) for _ in range(2)]
    for call, files in zip(calls, ([CODE], []), strict=True):
        result = Delivery(files, SEVEN, "spot", "ab", "worker")
        downloads.fetch(send(call, endings.placement.queue), result, got.append)
    assert [each.body for each in got] == [SEVEN]
    monkeypatch.setattr("econode.pool.remote.downloads.warn", got.append)
    monkeypatch.setattr("econode.pool.remote.downloads.WAIT_SECONDS", 0)
    wait_until(lambda: got[-1] is None, "the end of the wait", 10)
    assert "did not deliver a file" in got[1]
    assert (endings.placement.queue.take_all(), downloads.withholding) == (calls[:1], ["worker"])


@given(st.lists(st.booleans(), min_size=1, max_size=30))
def test_the_own_machine_keeps_a_process_pools_order_whatever_is_out(lends):
    queue, program = Queue(1), Program(CODE, CODE, True, frozenset())
    calls, begun = [Call(program, b"", {}) for _ in lends], []
    for call in calls:
        queue.put(call)
    queue.close()
    for is_lent in lends:
        queue.take_out(program) if is_lent else begun.append(queue.await_own())
    assert [*begun, *iter(queue.await_own, None)] == calls


def test_the_first_result_counts_and_only_it_prints_and_leaves_files(tmp_path, capsys):
    endings, call = Endings(tmp_path, None), make_call(tmp_path)
    queue, late = endings.placement.queue, endings.make_path("late")
    queue.put(call)
    assert queue.take_out(call.program) is queue.await_own()
    endings.rescue(call, OSError("its task failed"))
    endings.fail(call, OSError("its task was not reproducible"))
    assert (call.future.done(), queue.take_all()) == (False, [])
    endings.end(call, lambda: Outcome(SEVEN, (), "spot", "ab", "worker"))
    endings.end(call, lambda: Outcome(b"", [late]), output=[("stdout", b"again")])
    assert (call.future.result(0), call.future.checks, endings.checks) == (7, "spot", {"spot": 1})
    assert (capsys.readouterr().out, list((tmp_path / "incoming").iterdir())) == ("", [])


def test_a_needless_run_is_killed_and_the_next_call_is_not(tmp_path, bind):
    make_call = bind("import signal\ndef f(n): return n or print(n, flush=True) or signal.pause()")

    def beat(_):
        beaten.future.cancel()
        worker.drop_needless(0)

    with closing(make_call.open_worker(beat)) as worker:
        beaten, call = make_call(0), make_call(2)
        with pytest.raises(BrokenProcessPool, match="signal 9"):
            worker.run(beaten)
        assert read_result(call, worker.run(call)).value == 2


def test_tasks_are_polled_whatever_ends_the_event_stream():
    class Garbled:
        async def follow(self, *_, **__):
            yield "event", {}

    watcher = Watcher(Garbled(), threading.Condition())
    watcher.add("ab", 0)
    wait_until(lambda: watcher.take_news() == {"ab"}, "a poll", 10)


@pytest.mark.filterwarnings("ignore:worker worker gave a wrong result")
@pytest.mark.parametrize("sealed", [False, True])
def test_the_size_of_a_sealed_file_blames_no_worker(tmp_path, sealed):
    disputes = make_disputes(tmp_path, sealed)
    call = make_call(tmp_path, lambda: (Path("out").write_text("x"), Path("out"))[1])
    body = values.encode((RETURNED, Path("out")), lambda _: 0)
    disputes.settle([doubt(call, encode_with_files([NamedFile(bytes(32), 97, "out")], body))])
    assert disputes._queue.await_own() is call
    disputes.stop()
    assert disputes.wrong == ([] if sealed else ["worker"])


def test_a_full_disk_is_not_the_functions_result(tmp_path):
    def write():
        raise OSError(errno.ENOSPC, "No space left on device")

    with pytest.raises(FunctionFailed, match="ran out of disk space on this machine"):
        OwnWorker(tmp_path).check(make_call(tmp_path, write), Path)


def test_a_cache_that_cannot_be_written_loses_no_result(tmp_path):
    cache, call = Cache(tmp_path / "cache", "spot", 0.0), make_call(tmp_path)
    cache._ask("PRAGMA query_only = ON")
    call.begin()
    with pytest.warns(UserWarning, match="cannot be written"):
        cache.note_placed(call, Placed("ab", 0, 1))
    Endings(tmp_path, cache).end(call, lambda: Outcome(SEVEN, (), "spot", "ab", "worker"))
    cache.close()
    assert call.future.result(0) == 7


def test_the_cache_gives_no_result_of_an_avoided_account(tmp_path):
    call = make_call(tmp_path)
    trusting, wary = (Cache(tmp_path / "cache", "spot", 0.0, x) for x in (["other"], ["worker"]))
    trusting.keep(call, Outcome(SEVEN, (), "spot", "ab", "worker"))
    assert (trusting.find(call).body, wary.find(call)) == (SEVEN, None)
    trusting.close()
    wary.close()


@pytest.mark.parametrize("checks", ["spot", "spot_by_buyer"])
def test_a_cached_result_keeps_its_checks_until_its_seller_is_forgotten(tmp_path, checks):
    cache, call = Cache(tmp_path / "cache", "spot", 0.0), make_call(tmp_path)
    cache.keep(call, Outcome(SEVEN, (), checks, "ab", "worker"))
    assert cache.find(call).checks == checks
    cache.forget_worker("worker")
    assert cache.find(call) is None
    cache.close()


def test_a_workers_traceback_is_cut(tmp_path):
    body = values.encode((RAISED, "KeyError", "KeyError", "", "x" * 9 * TEXT_CHARS_MAX))
    error = read_result(make_call(tmp_path), Outcome(body))[1]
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
        Packer(store).pack(args, seen)
    assert stored == [9, 0, 1, 2]


def test_a_warm_process_tells_a_changed_class_from_its_earlier_one(monkeypatch):
    def dump(**members):
        kind = enum.Enum("Side", members, module="__main__")
        monkeypatch.setattr(sys.modules["__main__"], "Side", kind, raising=False)
        return Packer(None).dump(kind.LEFT)

    first, second = dump(LEFT=1, RIGHT=2), dump(LEFT=2, RIGHT=1)
    assert dump(LEFT=1, RIGHT=2) == first
    load = "import pickle, sys; print(*(pickle.load(sys.stdin.buffer).value for _ in 'ab'))"
    done = subprocess.run([sys.executable, "-c", load], input=first + second, capture_output=True)
    assert done.stdout == b"1 2\n", done.stderr


def test_pickles_of_sets_are_equal_under_any_hash_seed():
    dump = (
        "from econode.pool.pickling import Packer; words = set('abcdefg');"
        " print(Packer(None).dump(lambda x: x in {'h', 'i', 'j'} or x in words))"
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
    st.sampled_from(Notes._fields),
    _ROWS | st.lists(_PARTS) | st.dictionaries(_PARTS, _PARTS) | st.tuples(_PARTS, _PARTS),
)


@pytest.mark.filterwarnings("ignore")
@given(_NOTES)
def test_a_strangers_notes_change_no_result_and_stay_in_their_folder(notes):
    with TemporaryDirectory() as folder, redirect_stdout(io.StringIO()) as printed:
        call = make_call(Path(folder))
        call.program.runs_here = False
        call.begin()
        body = values.encode((RETURNED, 7, notes))
        call.context = call.context._replace(folder=f"{folder}/program")
        Endings(Path(folder, "out"), None).end(call, lambda: Outcome(body, (), "spot", "ab", "x"))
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
        store = Store(put, tmp_path)
        pools.append(pool := OwnPool(PoolOptions(), store.keep, OfferRules(), True))
        programs = Programs(Options(**options), store, Warner(), pool if works_along else None)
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
    queue = Queue(1)
    endings = Endings(tmp_path, None, Placement(queue, Warner()))
    disputes = Disputes(queue, endings, tmp_path, 0.0, False)
    settled, other = (doubt(make_call(tmp_path), encode_with_files([], SEVEN)) for _ in range(2))
    other[1].disputed = False
    send(settled[0], queue), send(other[0], queue)
    with pytest.warns(UserWarning, match="wrong result"):
        disputes._run(OwnWorker(tmp_path), [settled, other])
    assert [(x, x.program.is_pinned) for x in queue.take_all()] == [
        (settled[0], True),
        (other[0], False),
    ]


def test_a_listener_that_raises_gives_no_call_the_result_of_another(tmp_path, bind):
    make_call = bind("def f(n): return print(n) or n if n == 1 else n")
    with closing(make_call.open_worker(lambda _: 1 / 0)) as worker:
        with pytest.raises(ZeroDivisionError):
            worker.run(make_call(1))
        call = make_call(2)
        assert read_result(call, worker.run(call)).value == 2


def test_a_log_filter_that_raises_loses_no_result(monkeypatch, capsys):
    monkeypatch.setattr(logging.getLogger("users"), "filters", [lambda record: record.user])
    Speaker().repeat(("log", "hello", "users", logging.ERROR))
    assert capsys.readouterr().err == "hello\n"


@pytest.mark.parametrize("look", ["'SCALE' in os.environ", "os.path.exists('scale')"])
def test_the_cache_notices_what_was_absent_and_has_come(tmp_path, monkeypatch, bind, look):
    make_call = bind(f"def f(): return {look}")
    with closing(make_call.open_worker()) as worker:
        kept = worker.run(make_call())
    monkeypatch.setenv("SCALE", "2")
    Path("scale").touch()
    queue, call = Queue(1), bind(f"def f(): return {look}")()
    with pytest.warns(UserWarning, match=r"(?i)reads .*scale"):
        Endings(tmp_path, None, Placement(queue, Warner())).end(call, lambda: kept, is_new=False)
    assert (call.future.done(), queue.take_all()) == (False, [call])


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
    assert read_result(make_call(tmp_path), Outcome(body)).error.args == ("(0, 1)",)


def test_nothing_more_is_bought_until_a_failed_call_is_tried_at_home(tmp_path):
    queue, failed, waiting = Queue(0), make_call(tmp_path), make_call(tmp_path)
    endings = Endings(tmp_path, None, Placement(queue, Warner()))
    program = failed.program = waiting.program
    queue.put(waiting)
    body = values.encode((RAISED, "OSError", "OSError", "no", ""))
    endings.end(failed, lambda: Outcome(body, (), "spot", "ab", "worker"))
    assert (queue.count_spare(program), queue.await_own()) == (0, failed)
    endings.end(failed, lambda: Outcome(body))  # the function's own error
    assert queue.count_spare(program) == 1


def sample(folder, monkeypatch, *replies, downloads=Downloads):
    """The futures of one task's calls, which give 0 here. Chance draws none; the first check takes
    the first call."""
    monkeypatch.setattr(Records, "draw", lambda *_, **__: [])
    monkeypatch.setattr(Records, "choose", lambda _, pairs: pairs[0])
    endings, program, pairs = Endings(folder, None), Program(CODE, CODE, False, frozenset()), []
    queue = endings.placement.queue
    for reply in replies:
        call, result = make_call(folder), Delivery([], values.encode(reply), "accepted", "ab", "x")
        call.program = program
        queue.put(call)
        pairs.append((queue.take_out(program), result))
    queue.close()
    Sampler(endings, downloads(None, endings), "spot", 0.0, True, Records()).take(pairs, 0.0)
    assert queue.list_programs() == []
    with closing(OwnWorker(folder)) as worker:
        for check in iter(queue.await_own, None):
            check(worker)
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


@pytest.mark.parametrize("value", [0, 7])
def test_another_call_is_checked_if_the_sampled_one_ends_at_home(tmp_path, monkeypatch, value):
    class Overtaken(Downloads):
        def fetch(self, call, result, then):
            self.fetch = super().fetch
            self._endings.end(call, lambda: Outcome(SEVEN))
            then(None)

    last = sample(tmp_path, monkeypatch, *[(RETURNED, value)] * 3, downloads=Overtaken)[-1]
    assert isinstance(last.exception(0), NotReproducible) if value else last.result(0) == 0


def test_a_first_result_is_checked_also_if_slow_calls_are_all_out():
    queue, program = Queue(1), Program(CODE, CODE, True, frozenset())
    queue.note_run(program, 60)
    spared = []
    for _ in range(4):
        queue.put(Call(program, b"", {}))
        queue.take_out(program)
        spared.append(queue.can_spare(program))
    assert spared == [False, False, False, True]

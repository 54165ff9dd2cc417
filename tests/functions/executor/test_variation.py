"""Checks skip the parts that differ between two runs at home, and compare the rest."""

import gzip
import io
import json
import lzma
import os
import shutil
import tarfile
import time
import zipfile
from contextlib import closing
from dataclasses import dataclass
from datetime import timedelta
from importlib import import_module
from pathlib import Path

import numpy as np
import pytest

from econode import values
from econode.errors import NotReproducible
from econode.functions.calls import FunctionOutcome, SellerResult
from econode.functions.local.own_machine import LocalRunInterrupted, OwnWorker
from econode.functions.local.runs import OwnRuns
from econode.functions.results.archives import unpack
from econode.functions.results.variation import compare_files, compare_values, find_variation, study
from econode.runtime.function_call import RAISED, RETURNED
from econode.values.classes import name_class
from tests.functions.executor.parts import make_endings, send
from tests.functions.executor.test_faults import make_call, make_intake

pytestmark = pytest.mark.networks  # only those tests have the libraries for tables


@dataclass
class Trial:
    score: int
    seconds: float


def encode(value, **notes):
    return values.encode((RETURNED, value, values.Unchecked(notes)), None, [name_class(Trial)])


def make_zip(seconds, **members):
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        for name, text in members.items():
            archive.writestr(zipfile.ZipInfo(name, time.gmtime(1e9 + 10 * seconds)[:6]), text)
    return file.getvalue()


def make_tar(score, seconds):
    with tarfile.open(fileobj=(file := io.BytesIO()), mode="w") as archive:
        entry = tarfile.TarInfo("score")
        entry.size = score
        entry.mtime = seconds
        archive.addfile(entry, io.BytesIO(bytes(score)))
    return file.getvalue()


def show_date(seconds):
    return time.strftime("%F %T", time.gmtime(seconds))


FILES = {
    "gzip": lambda x, s: gzip.compress(bytes(x), mtime=s),
    "zip": lambda x, s: make_zip(s, data=bytes(x)),
    "workbook": lambda x, s: make_zip(s, sheet=f"<v>{x}</v>", core=f"<made>{show_date(s)}</made>"),
    "tar": make_tar,
    "tar.gz": lambda x, s: gzip.compress(make_tar(x, s), mtime=s),
    "tar.xz": lambda x, s: lzma.compress(make_tar(x, s), preset=0),
    "json": lambda x, s: json.dumps({"score": x, "seconds": s}).encode(),
}
VALUES = {
    **FILES,
    "dict": lambda x, s: {"score": x, "seconds": s},
    "floats": lambda x, s: (float(x), s),
    "list": lambda x, s: [x, timedelta(seconds=s)],
    "dataclass": Trial,
    "chunk": lambda x, s: [(x, s) for _ in range(100)],
    "text": lambda x, s: f"score {x} in {s}s",
    "array": lambda x, s: np.array([[x, s]] * 100),
    "series": lambda x, s: import_module("pandas").Series({"score": x, "seconds": s}),
    "pandas": lambda x, s: import_module("pandas").DataFrame({"score": [x] * 100, "seconds": s}),
    "polars": lambda x, s: import_module("polars").DataFrame({"score": [x], "seconds": [s]}),
    "arrow": lambda x, s: import_module("pyarrow").table({"score": [x], "seconds": [s]}),
}
RANDOM = {
    "float": float,
    "dict": lambda s: {"draw": s, "error": None},
    "text": lambda s: f"drew {s}",
    "dataclass": lambda s: Trial(s, s),
    "array": lambda s: np.full((3, 3), s),
    "pandas": lambda s: import_module("pandas").DataFrame({"draw": [s] * 100}),
    "polars": lambda s: import_module("polars").DataFrame({"draw": [s]}),
    "arrow": lambda s: import_module("pyarrow").table({"draw": [s]}),
}


def learn(folder, first, second):
    call = make_call(folder)
    call.program.variation = find_variation(
        call, FunctionOutcome(first), FunctionOutcome(second), 1e-9
    )
    return call.program


@pytest.mark.parametrize("kind", VALUES)
def test_the_stable_part_of_a_value_is_compared(tmp_path, kind):
    make = VALUES[kind]
    function = learn(tmp_path, encode(make(1, 1.5)), encode(make(1, 2.5)))
    own = encode(make(7, 3.5))
    assert not function.variation.is_total
    assert not compare_values(function, own, encode(make(7, 99_999.25)), 1e-9)
    assert compare_values(function, own, encode(make(8, 99_999.25)), 1e-9)


@pytest.mark.parametrize("kind", FILES)
def test_the_stable_part_of_a_file_is_compared(tmp_path, kind):
    make = FILES[kind]
    function = learn(tmp_path, *(encode(None, left={"1.out": make(1, s)}) for s in (1.5, 2.5)))
    own = {"7.out": make(7, 3.5)}
    assert not function.variation.is_total
    assert not compare_files(function, own, {"7.out": make(7, 99_999.25)})
    assert compare_files(function, own, {"7.out": make(8, 99_999.25)})
    assert compare_files(function, own, {"7.out": own["7.out"][:15]})


@pytest.mark.parametrize("kind", RANDOM)
def test_labels_alone_do_not_make_a_result_checked(tmp_path, kind):
    assert learn(tmp_path, *(encode(RANDOM[kind](s)) for s in (1.5, 2.5))).variation.is_total


def test_a_file_that_varies_as_a_whole_is_not_called_checked(tmp_path):
    runs = (encode(7, left={"out": bytes([0, number])}) for number in range(2))
    assert learn(tmp_path, *runs).variation.is_total


def test_a_run_that_raises_exempts_nothing(tmp_path):
    raised = values.encode((RAISED, "TimeoutError", "TimeoutError", "", ""))
    assert learn(tmp_path, encode(7), raised).variation is None


def test_an_archive_is_unpacked_only_up_to_its_limit(tmp_path):
    assert unpack(gzip.compress(bytes(8 << 20), 1), tmp_path, 100) is None
    assert sum(path.stat().st_size for path in tmp_path.iterdir()) <= 1 << 20


def test_a_study_finds_rounded_timings_and_file_dates_but_not_the_folder(tmp_path):
    def work():
        began = time.perf_counter()
        Path("data").write_text("7")
        with zipfile.ZipFile("out.zip", "w") as archive:
            archive.write("data")
        seconds = round(time.perf_counter() - began, 1)
        return {"seconds": seconds, "pid": os.getpid(), "in": os.getcwd(), "out": Path("out.zip")}

    call = make_call(tmp_path, work)
    with closing(OwnWorker(tmp_path)) as worker:
        study(worker, call, make_endings(tmp_path), 0.0)
    assert {part[-1] for part in call.program.variation.parts} == {"seconds", "pid", "packaging"}


def check(folder, function, claimed):
    """The future of a call for which a lone seller has delivered `claimed`."""
    endings = make_endings(folder, workers=1)
    call = make_call(folder, function)
    call.program.runs_here = False
    result = SellerResult([], encode(claimed), "accepted", "ab", "seller")
    with closing(OwnRuns([OwnWorker(folder)], endings, lambda _: None)):
        make_intake(folder, endings).take([(send(call, endings), result)], 0.0)
        call.future.exception(60)
    return call.future


def test_a_lie_beside_a_timing_is_caught(tmp_path):
    with pytest.raises(NotReproducible, match="7 against 8"):
        check(tmp_path, lambda: (time.time(), 7), (0.5, 8)).result()


def test_a_wholly_random_result_is_used_and_called_unchecked(tmp_path):
    with pytest.warns(UserWarning, match="nobody can check"):
        future = check(tmp_path, lambda: os.urandom(16).hex(), "abc")
    assert (future.result(), future.checks) == ("abc", "none")


def test_an_answer_that_skewed_clocks_cut_short_is_called_unchecked(tmp_path):
    def count():
        limit = time.time() + 30
        return 7, sum(time.time() < limit for _ in range(5_000))

    with pytest.warns(UserWarning, match="nobody can check"):
        assert check(tmp_path, count, (7, -1)).checks == "none"


def test_a_result_that_depends_on_earlier_calls_is_called_unchecked(tmp_path):
    def count():
        calls = vars(time).setdefault("calls", [])
        calls.append(None)
        return 7, len(calls)

    with pytest.warns(UserWarning, match="earlier calls"):
        assert check(tmp_path, count, (8, 5)).checks == "none"


def test_a_check_leaves_the_programs_folder_as_it_was(tmp_path):
    folder = tmp_path / "program"
    (folder / "out").mkdir(parents=True)
    (folder / "out/old").write_text("delivered")
    top = str(folder)

    def refill():
        out = Path(top, "out")
        shutil.rmtree(out, ignore_errors=True)
        os.makedirs(out / "deep")
        (out / "deep/first").write_text("new")
        shutil.copy2(out / "deep/first", out / "second")
        shutil.rmtree(out / "deep")
        os.chdir(top)
        Path("out/third").touch()
        return sorted(each.name for each in out.glob("*"))

    call = make_call(tmp_path, refill)
    call.context = call.context._replace(folder=top)
    (tmp_path / "scratch").mkdir()
    with closing(OwnWorker(tmp_path / "scratch")) as worker:
        outcome = worker.check(call, make_endings(tmp_path).make_download_path)
    assert not compare_values(call.program, outcome.body, encode(["second", "third"]), 0.0)
    assert sorted(folder.rglob("*")) == [folder / "out", folder / "out/old"]


def test_a_value_that_travels_as_a_file_is_compared_on_this_machine(tmp_path, monkeypatch):
    monkeypatch.setattr("econode.functions.results.variation.INLINE_BYTES_MAX", 1_000)
    for size, is_large in ((10, False), (1_000, True)):
        body = encode(bytes(size))
        assert learn(tmp_path, body, body).variation.in_attachments == is_large


@pytest.mark.parametrize("is_running", [False, True])
def test_a_study_that_shutdown_cuts_short_gives_no_verdict(tmp_path, is_running):
    """A verdict would make the Executor warn that a deterministic function varies."""
    worker = OwnWorker(tmp_path)
    check = worker.check
    get_child = worker._check_process._ensure_started

    def get_child_and_stop():
        child = get_child()
        worker.stop()
        return child

    def check_once(*given, **options):
        outcome = check(*given, **options)
        if is_running:
            worker._check_process._ensure_started = get_child_and_stop
        else:
            worker.stop()
        return outcome

    worker.check = check_once
    with closing(worker), pytest.raises(LocalRunInterrupted):
        study(worker, make_call(tmp_path, lambda: 7), make_endings(tmp_path), 0.0)

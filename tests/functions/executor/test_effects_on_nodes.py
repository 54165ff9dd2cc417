"""Programs have the effects of a process pool, although a known partner is seldom checked."""

import json
import os
import re
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

import econode
from devnet.bench.jobs.lab import Lab
from tests.functions.executor.forked_scripts import run_script
from tests.functions.executor.sandboxes import SANDBOXES, choose_sandbox
from tests.functions.native.seller import needs_landlock
from tests.system.network import make_environment
from tests.variations import keep_in_ci

pytestmark = [needs_landlock, pytest.mark.timeout(600)]

HERE = Path(__file__).parent
PARTS = re.split(r"(?m)^=== (\S+)\n", (HERE / "effects.txt").read_text())
PROGRAMS = dict(zip(PARTS[1::2], PARTS[2::2], strict=True))
VARIATIONS = (
    "compiled_write_by_absolute_path",
    "compiled_append_in_outputs",
    "compiled_read",
    "program_writes",
    "more_files_than_travel",
    "link_by_a_program",
    "caught_import_of_an_own_module",
    "caught_open_after_many_others",
    "replaces_in_outputs",
    "own_binary",
    "hundreds_of_files_in_one_call",
    "reads_a_file_that_an_earlier_call_replaced",
    "timed_write_beside_the_script",
    "memmap_in_a_table",
    "raw_array_in_a_module",
    "buffer_in_a_class",
    "memmap_for_the_initializer",
    "pipe_as_an_argument",
    "joblib_maps_views_again",
)
"""CI runs a similar program, or runs these without own processes."""


@pytest.fixture(scope="module", params=SANDBOXES)
def lab(tmp_path_factory, request):
    names = ["seller", "buyer"]
    with closing(
        Lab(tmp_path_factory.mktemp("effects"), names, choose_sandbox(request.param))
    ) as lab:
        lab.pair()
        with econode.Executor(local=0, node=lab.connect("buyer")) as pool:
            list(pool.map(abs, range(400)))
        yield lab


def run(lab, folder, name, way):
    folder = folder / way
    folder.mkdir()
    (folder / "main.py").write_text(PROGRAMS[name])
    places = {"ECONODE_HOME": lab.folder / "buyer", "ECONODE_CACHE": lab.folder / "cache"}
    variables = make_environment() | lab.environment | places
    done = run_script([HERE / "effects_driver.py", way], folder, variables, preloaded=("numpy",))
    assert done.returncode == 0, done.stderr
    files = {
        str(path.relative_to(folder)): path.is_file() and path.read_bytes()
        for path in folder.rglob("*")
        if "__pycache__" not in path.parts
    }
    return SimpleNamespace(files=files, **json.loads(done.stdout))


@pytest.mark.parametrize("name", keep_in_ci(PROGRAMS, PROGRAMS.keys() - VARIATIONS))
def test_results_and_files_are_those_of_a_process_pool(lab, tmp_path, name):
    expected = run(lab, tmp_path, name, "plain")
    found = run(lab, tmp_path, name, "both")
    assert found.result == expected.result
    assert found.files == expected.files
    assert found.checks["own"] >= 2
    assert (found.spent == 0) == found.stays
    if found.warns:
        (warning,) = found.warnings
        assert found.warns in warning
    else:
        assert not found.warnings
        assert found.checks["spot_by_buyer"]


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("compiled_write", marks=pytest.mark.full),
        "compiled_read",
        "more_files_than_travel",
        "caught_import_of_an_own_module",
        pytest.param("caught_program_start", marks=pytest.mark.full),
        "joblib_maps_views_again",
    ],
)
def test_without_own_processes_the_call_fails_with_the_reason(lab, tmp_path, name):
    found = run(lab, tmp_path, name, "partner")
    assert found.result.startswith("failed: ")
    assert found.warns in found.result


@pytest.mark.parametrize("name", ["timed_write_beside_the_script", "hundreds_of_files_in_one_call"])
def test_without_own_processes_checks_pass_and_leave_no_trace(lab, tmp_path, name):
    expected, found = (run(lab, tmp_path, name, way) for way in ("plain", "partner"))
    if found.warns:
        assert found.warnings
    else:
        assert (found.result, found.files, found.warnings) == (expected.result, expected.files, [])


@pytest.mark.parametrize("is_direct", [True, False])
def test_a_missed_package_is_sent(lab, monkeypatch, is_direct):
    monkeypatch.setattr(econode.Executor, "_goes_direct", is_direct)
    with econode.Executor(local=0, node=lab.connect("buyer")) as pool:
        assert pool.submit(eval, "__import__('packaging').__name__").result() == "packaging"


def test_a_partners_worker_keeps_its_state(lab, tmp_path):
    command = [sys.executable, HERE / "lasting_state.py", lab.folder / "buyer"]
    cache = {"ECONODE_CACHE": lab.folder / "cache"}
    subprocess.run(command, cwd=tmp_path, env=make_environment() | cache, check=True)


@pytest.mark.parametrize(("count", "is_trusted"), [(12, False), (100, True), (700, True)])
def test_a_call_goes_on_after_each_file_that_it_lacked(
    lab, tmp_path, monkeypatch, count, is_trusted
):
    def add_up(count):
        os.environ["STARTS"] = os.environ.setdefault("STARTS", "") + "x"
        total = sum(int(Path(f"{number}.txt").read_text()) for number in range(count))
        return total, os.environ["STARTS"]

    monkeypatch.chdir(tmp_path)
    for number in range(count):
        Path(f"{number}.txt").write_text(str(number))
    trust = [lab.type("seller", "id")["peer_id"]] * is_trusted
    options = {"files": ".", "checks": "none", "trust": trust}
    with econode.Executor(local=0, node=lab.connect("buyer"), **options) as pool:
        assert pool.submit(add_up, 0).result() == (0, "x")
        assert pool.submit(add_up, count).result() == (sum(range(count)), "xx")
        Path("1.txt").write_text("1000")
        assert pool.submit(add_up, 2).result() == (1000, "xxx")


def test_no_file_is_sent_on_a_guess(lab, tmp_path, monkeypatch):
    def follow(name, pattern="*.json"):
        """Unlike payroll.json each page names the next."""
        while following := Path(name).read_text().strip():
            name = following
        return name

    monkeypatch.chdir(tmp_path)
    mark = os.urandom(16).hex()
    Path("payroll.json").write_text(mark)
    for number in range(10):
        Path(f"{number}.json").write_text(f"{number + 1}.json" if number < 9 else " ")
    with econode.Executor(local=0, files=".", node=lab.connect("buyer")) as pool:
        assert pool.submit(follow, "0.json").result() == "9.json"
    assert not subprocess.run(["grep", "-rls", mark, lab.folder], capture_output=True).stdout


def test_a_call_whose_program_wrote_files_at_home_is_not_cached(lab, tmp_path, monkeypatch):
    def work(script):
        subprocess.run(["sh"], input=script, capture_output=True, check=True)
        return os.getpid()

    def run_all():
        with econode.Executor(1, cache=True, node=lab.connect("buyer")) as pool:
            return [pool.submit(work, each).result() for each in (b"echo", b"echo >out.txt")]

    monkeypatch.setenv("ECONODE_CACHE", str(lab.folder / "cache"))
    monkeypatch.chdir(tmp_path)
    first = run_all()
    Path("out.txt").unlink()
    assert run_all()[0] == first[0]
    assert Path("out.txt").exists()

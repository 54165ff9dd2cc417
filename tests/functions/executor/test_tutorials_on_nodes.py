"""Whole programs print and write the same as under ProcessPoolExecutor, between two owners."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from devnet.bench.jobs.lab import Lab
from tests.functions.executor.forked_scripts import run_script
from tests.functions.executor.sandboxes import SANDBOXES, choose_sandbox
from tests.functions.executor.test_plain_python_on_nodes import split
from tests.functions.native.seller import needs_landlock
from tests.system.network import ROOT, make_environment
from tests.variations import keep_in_ci

pytestmark = [needs_landlock, pytest.mark.timeout(900)]
TUTORIALS = split("===", (ROOT / "tests/functions/executor/tutorials.txt").read_text())
VARIATIONS = (
    "primes_in_chunks",
    "fresh_process_for_each_task",
    "csv_to_json",
    "a_program_prints",
    "parquet_by_a_compiled_reader",
    "mandelbrot_rows",
    "here_managed_dict",
    "here_shared_array",
    "here_replaces_old_output",
    "here_registered_accessor",
    "here_extended_list_of_a_library",
)
"""CI runs a similar program, here or in a neighbouring file."""
IMPORT = "from concurrent.futures import ProcessPoolExecutor"
FORKING = """import multiprocessing as _all; \
_all.context._default_context._default_context = _all.get_context("fork")"""
"""Many tutorials need Linux's default before Python 3.14, which the Executor keeps."""
REPLACEMENT = "from tests.functions.executor.tutorial_driver import ProcessPoolExecutor"


def run(way, folder, environment):
    """The program's exit code, output and files; and its errors."""
    source = TUTORIALS[folder.name]
    # Making a lock fixes multiprocessing's default, which the Executor then obeys.
    forking = f"{FORKING}; " if way == "plain" or "multiprocessing." in source else ""
    source = source.replace(IMPORT, forking + (IMPORT if way == "plain" else REPLACEMENT))
    for name, text in split_files(f"--- main.py\n{source}").items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    variables = make_environment() | environment | {"WAY": way}
    if way in ("plain", "defaults"):  # these start exactly as a user's program does
        done = subprocess.run(
            [sys.executable, "main.py"], cwd=folder, env=variables, capture_output=True, text=True
        )
    else:
        done = run_script(["main.py"], folder, variables)
    paths = (x for x in folder.rglob("*") if x.name != "main.py" and "__pycache__" not in x.parts)
    files = {str(x.relative_to(folder)): x.is_dir() or x.read_bytes() for x in paths}
    return (done.returncode, done.stdout, files), done.stderr


def split_files(text):
    parts = [each.split("\n", 1) for each in f"\n{text}".split("\n--- ")[1:]]
    return {name: f"{rest[0].rstrip()}\n" if rest and rest[0] else "" for name, *rest in parts}


def run_all(way, folder, names, environment):
    with ThreadPoolExecutor(3) as threads:
        found = threads.map(lambda name: run(way, folder / name, environment), names)
        return dict(zip(names, found, strict=True))


def judge(way, folder, expected, found, errors):
    """What is wrong with a run; empty if nothing."""
    if found != expected:
        return f"expected {expected!r:.1000}, got {found!r:.1000}\n{errors}"
    checks = json.loads(Path(f"{folder}.checks").read_text())
    if way == "defaults":
        return errors if errors.count("\n") > 1 else ""
    if folder.name.startswith("here_"):
        return "" if errors.count("this machine alone") == errors.count("\n") == 1 else f"{errors=}"
    return f"{checks}\n{errors}" if errors or "spot_by_buyer" not in checks else ""


@pytest.fixture(scope="module", params=SANDBOXES)
def lab(tmp_path_factory, request):
    variables = choose_sandbox(request.param)
    with closing(Lab(tmp_path_factory.mktemp("pair"), ["seller", "buyer"], variables)) as lab:
        lab.pair()
        yield lab


@pytest.fixture(scope="module", params=keep_in_ci(["main", "variations"], ["main"]))
def expected(tmp_path_factory, request):
    names = (
        VARIATIONS
        if request.param == "variations"
        else [x for x in TUTORIALS if x not in VARIATIONS]
    )
    found = run_all("plain", tmp_path_factory.mktemp("plain"), names, {})
    assert {name: errors for name, (_, errors) in found.items() if errors} == {}
    return {name: outcome for name, (outcome, _) in found.items()}


@pytest.mark.parametrize(
    "way",
    ["mixed", *(pytest.param(x, marks=pytest.mark.full) for x in ("defaults", "partner", "tasks"))],
)
def test_all_tutorials_give_the_same(lab, expected, tmp_path, way):
    names = [name for name in expected if way != "partner" or not name.startswith("here_")]
    places = {"ECONODE_HOME": str(lab.folder / "buyer"), "ECONODE_CACHE": str(lab.folder / "cache")}
    wrong = [
        f"{name}: {fault}"
        for name, (found, errors) in run_all(way, tmp_path, names, places).items()
        if (fault := judge(way, tmp_path / name, expected[name], found, errors))
    ]
    assert not wrong, "\n".join(wrong)

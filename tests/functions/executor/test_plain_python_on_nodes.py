"""Ordinary programs give the same under ProcessPoolExecutor, at home, directly and as tasks."""

import random
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

import econode
from tests.functions.executor.test_functions_on_nodes import open_market
from tests.functions.native.seller import needs_landlock
from tests.system.network import ROOT, make_environment

pytestmark = [needs_landlock, pytest.mark.timeout(900)]


def split(mark, text):
    parts = re.split(rf"^{mark} (\S+)\n", text, flags=re.MULTILINE)
    return dict(zip(parts[1::2], parts[2::2], strict=True))


PROGRAMS = split("===", (ROOT / "tests/functions/executor/programs.txt").read_text())
SHORT_WAYS = ("direct", "home", "home") * 2 + ("tasks", "home", "home")


def run_all(way, folder, names, environment):
    """The output and the errors of each program."""
    for name in names:
        for file, text in split("---", f"--- main.py\n{PROGRAMS[name]}").items():
            (path := folder / name / file).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
    command = [
        sys.executable,
        ROOT / "tests/functions/executor/driver.py",
        way,
        *(folder / x for x in names),
    ]
    subprocess.run(command, env=make_environment() | environment, check=True)
    return {x: [Path(folder, f"{x}.{end}").read_text() for end in ("out", "err")] for x in names}


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """Two sellers have prices by time. The third has flat ones, so like a node of an earlier
    release it takes only tasks."""
    yield from open_market(tmp_path_factory.mktemp("plain"), timed=2)


@pytest.fixture(scope="module")
def expected(tmp_path_factory):
    found = run_all("plain", tmp_path_factory.mktemp("plain"), list(PROGRAMS), {})
    assert {name: errors for name, (_, errors) in found.items() if errors} == {}
    return {name: output for name, (output, _) in found.items()}


@pytest.mark.parametrize("way", ["home", "direct", "tasks"])
@pytest.mark.parametrize("seed", [0, *(pytest.param(x, marks=pytest.mark.full) for x in (1, 2))])
def test_all_programs_give_the_same(market, expected, tmp_path, way, seed):
    names = random.Random(f"{way} {seed}").sample(list(PROGRAMS), len(PROGRAMS))
    if not seed:  # the short form runs each program in one of the ways
        names = [x for x in names if SHORT_WAYS[list(PROGRAMS).index(x) % len(SHORT_WAYS)] == way]
    places = {"ECONODE_HOME": market.nodes[0].home.path, "ECONODE_CACHE": tmp_path.parent / "cache"}
    wrong = [
        f"{name}: expected {expected[name]}, got {output}\n{errors}"
        for name, (output, errors) in run_all(way, tmp_path, names, places).items()
        if output != expected[name] or not is_told_rightly(name, way, errors)
    ]
    assert not wrong, "\n".join(wrong)


def test_a_seller_that_takes_only_tasks_helps_in_a_long_map(market, monkeypatch):
    def echo(number):
        time.sleep(0.1)  # simulated work
        return number

    monkeypatch.setattr("econode.functions.scheduling.sending.BACKLOG_SECONDS", 0.5)
    with econode.connect(market.nodes[0].home.path) as node:
        with econode.Executor(local=0, node=node) as pool:
            assert list(pool.map(echo, range(120))) == list(range(120))
        job = node.jobs.list(limit=1)["jobs"][0]
        tasks = node.ask("GET", f"/v1/jobs/{job['id']}/tasks")["tasks"]
    assert {each["seller"] for each in tasks} == {market.nodes[3].peer_id}
    assert {each["seller"] for each in job["machines"]} == {x.peer_id for x in market.nodes[1:3]}
    assert pool.spent == job["paid"]


def is_told_rightly(name, way, errors):
    """A module reads its files at the program's own import, so only a partner may notice them."""
    if not name.startswith("here_"):
        return not errors
    return errors.count("this machine alone") == 1 or (way == "home" and "module" in name)

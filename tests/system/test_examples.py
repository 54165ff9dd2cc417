"""The README's examples, each by the command that its table gives."""

import re
import shlex
import subprocess

import pytest

from tests.system.network import ROOT, make_environment

pytestmark = pytest.mark.timeout(900)


def make(name, *arguments):
    command = ["make", "-s", "example", f"NAME={name}", f"ARGS={shlex.join(map(str, arguments))}"]
    return subprocess.run(command, cwd=ROOT, env=make_environment(), capture_output=True, text=True)


def run(name, *arguments):
    done = make(name, *arguments)
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr, done.stderr
    assert "The buyer " not in done.stdout, "a devnet has enough nodes for each step"
    return done.stdout


def read_shares(text):
    return [float(share) for share in re.findall(r"([\d.]+)%", text)]


def test_each_one_in_the_table_has_a_test():
    page = (ROOT / "docs" / "extras" / "devnet.md").read_text()
    names = re.findall(r"`make example NAME=(\w+)`", page)
    assert names
    assert {f"test_{name}" for name in names} <= set(globals())


@pytest.mark.full
def test_best_answer():
    notice, *ranked = run("best_answer").splitlines()
    assert "scripted stand-in" in notice
    assert [line.split(":")[0] for line in ranked] == [" 81 thorough", " 19 curt", "  9 vain"]


@pytest.mark.full
def test_tuning():
    told = run("tuning")
    first, *_, last = map(int, re.findall(r"(\d+) mistakes", told))
    assert "failed" not in told
    assert last <= min(first, 20)


@pytest.mark.full
def test_federated():
    plain, trimmed = read_shares(run("federated"))
    assert plain < 50 < 80 < trimmed


@pytest.mark.full
def test_map_reduce(tmp_path):
    folder = tmp_path / "my texts"
    (folder / "more").mkdir(parents=True)
    (folder / "a.txt").write_text("Tea, tea and café\r\n", encoding="utf-16")
    (folder / "more" / "b.txt").write_text("café tea", encoding="utf-8-sig")
    (folder / "empty.txt").touch()
    (folder / "image.png").write_bytes(b"\x89PNG\xff\xfe\x00")
    assert run("map_reduce", folder).splitlines() == ["3 tea", "2 café", "1 and"]


@pytest.mark.full
def test_shared_counter():
    assert run("shared_counter").startswith("visit 1\nonly I write the report now")


@pytest.mark.full
def test_digits():
    none, two, three = map(read_shares, run("digits").splitlines()[2:])
    assert all(by_skill > alone for alone, _, by_skill in (none, two, three))


@pytest.mark.full
def test_ensemble():
    alone, voted, stacked = read_shares(run("ensemble"))
    assert 70 < alone < voted < stacked


@pytest.mark.full
def test_boosting():
    alone, averaged, boosted = read_shares(run("boosting"))
    assert 50 < alone < averaged < boosted - 3


@pytest.mark.full
def test_best_value():
    cheapest, everybody, chosen = map(int, re.findall(r"gains (\d+)", run("best_value")))
    assert chosen > max(cheapest, everybody)


@pytest.mark.full
def test_deliberation():
    first, second = read_shares(run("deliberation"))
    assert 70 < first < second - 3

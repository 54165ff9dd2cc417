"""Two owners run commands, and then go back to an earlier release by the steps of the manual."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest

import econode
from tests.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.features.functions.test_releases_on_nodes import BUYER, run_python
from tests.system.network import ROOT, RealNode, wait_until
from tests.system.page_steps import do, make_address
from tests.system.releases import unpack_release

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]


@pytest.fixture
def owners(tmp_path):
    nodes = [RealNode(tmp_path / name) for name in ("ann", "bob")]
    yield nodes
    for node in nodes:
        node.end()


def wait_offer(buyer):
    wait_until(buyer.count_connected, "the seller's connection")
    wait_until(lambda: buyer.client.auctions.plan_tasks("native", 1).asks, "an offer")


def stop(owners):
    assert [node.stop() for node in reversed(owners)] == [0, 0]


def start(owners, program):
    for node in owners:
        node.root = program
        node.run("up")
        wait_until(lambda node=node: node.client.status().version, "a node that answers")
    wait_offer(owners[0])


def type_in(folder, buyer, *words):
    variables = {"ECONODE_HOME": str(buyer.home.path), "ECONODE_CACHE": f"{folder}-cache"}
    variables |= {"PYTHONPATH": str(buyer.root), "PATH": os.defpath}
    command = [sys.executable, "-m", "node.cli", *words]
    return subprocess.check_output(command, cwd=folder, env=variables, input=b"", timeout=120)


def run_command(buyer, folder):
    with econode.connect(buyer.home.path) as node:
        wait_until(
            lambda: any(not x["obstacle"] for x in node.ask("GET", "/v1/commands/bids")["bids"]),
            "an offer of commands",
        )
    return type_in(folder, buyer, "exec", "--yes", "--", "sh", "-c", "echo hello | tee -a runs.txt")


def pair(owners, release):
    ann, bob = owners
    ann.root = bob.root = release
    ann.run("up", "--no-share", "--listen", make_address())
    (line,) = wait_until(lambda: re.findall(r"join (econode1-\S+)\s", ann.read_log()), "the line")
    bob.run("join", line, "--share", "--listen", make_address())
    wait_offer(ann)


def remove_unknown_keys(node):
    path = node.home.config_path
    while unknown := re.search(
        r"unknown key .*\n.*, line (\d+)", node.econode("config", "check").err
    ):
        lines = path.read_text().splitlines(keepends=True)
        del lines[int(unknown[1]) - 1]
        path.write_text("".join(lines))


@pytest.mark.parametrize(
    "commit", ["58f1d4d9", "b35c80f9", "a7d4f2bd"], ids=["0.4.0", "0.5.0", "0.6.0"]
)
def test_an_earlier_release_works_on_new_homes_and_they_upgrade_again(owners, tmp_path, commit):
    ann, bob = owners
    (project := tmp_path / "project").mkdir()
    (project / "large.dat").write_bytes(large := os.urandom(20 << 20))
    pair(owners, ROOT)
    run_command(ann, project)
    job = type_in(project, ann, "exec", "--detach", "--each", "*.txt", "--", "cp", "{}", "{}.csv")
    type_in(project, ann, "job", "wait", job.decode().strip())
    type_in(project, ann, "job", "fetch", "--all")
    for place in ([], ["--on", bob.peer_id]):  # the first runs at home
        type_in(project, ann, "exec", *place, "--each", "*.txt", "--", "cat", "{}")
    stop(owners)
    assert list(bob.home.path.glob("commands/*/*-packs/*"))  # which only releases since 0.6.0 read
    earlier = unpack_release(commit, tmp_path)
    for node in owners:
        node.root = earlier
        remove_unknown_keys(node)
    if commit == "b35c80f9":
        for pattern in ("commands/depot.sqlite3*", "commands/*/chunks.sqlite3*"):
            for path in (path for node in owners for path in node.home.path.glob(pattern)):
                shutil.rmtree(path) if path.is_dir() else path.unlink()

    for release in (earlier, ROOT):
        start(owners, release)
        run_command(ann, project)
        assert type_in(project, ann, "exec", "--yes", "--", "cat", "large.dat") == large
        jobs = json.loads(type_in(project, ann, "job", "list", "--json"))["jobs"]
        assert any(each["id"].startswith(job.decode().strip()) for each in jobs)
        assert {each["state"] for each in jobs} == {"done"}
        if commit != "58f1d4d9":  # which detaches no sweep
            later = type_in(project, ann, "exec", "--detach", "--each", "*.txt", "--", "true")
            type_in(project, ann, "job", "wait", later.decode().strip())
        assert json.loads(type_in(project, ann, "stake", "show", "--json"))["burned"] == 0
        stop(owners)
        assert all(node.verify()["valid"] for node in owners)
    assert (project / "runs.txt").read_text() == 3 * (project / "runs.txt.csv").read_text()


def test_release_0_3_works_on_the_same_homes(owners, tmp_path):
    ann, bob = owners
    release = unpack_release("b6d4dc9e", tmp_path)
    pair(owners, release)
    stop(owners)
    settings = [node.home.config_path.read_bytes() for node in owners]

    start(owners, ROOT)
    do(bob, "share", "on", "--commands")
    (project := tmp_path / "project").mkdir()
    assert run_command(ann, project) == b"hello\n"
    position = ann.client.status().position
    stop(owners)

    bob.root = release
    assert "unknown key" in json.dumps(bob.econode("config", "check", "--json").document)
    for node, text in zip(owners, settings, strict=True):
        node.home.config_path.write_bytes(text)
    for path in ann.home.path.glob("jobs.sqlite3*"):
        path.rename(tmp_path / path.name)
    start(owners, release)
    assert run_python(ann, "-c", BUYER) == "210\n"
    assert ann.client.status().position >= position
    stop(owners)
    assert all(node.verify()["valid"] for node in owners)

"""Two owners run commands, and then go back to release 0.7.0 by the steps of the manual."""

import json
import os
import re
import subprocess
import sys

import pytest

import econode
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.system.network import ROOT, RealNode, wait_until
from tests.system.page_steps import make_address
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


def test_that_release_works_on_new_homes_and_they_upgrade_again(owners, tmp_path):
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
    earlier = unpack_release("f3abfa11", tmp_path)

    for release in (earlier, ROOT):
        start(owners, release)
        run_command(ann, project)
        assert type_in(project, ann, "exec", "--yes", "--", "cat", "large.dat") == large
        jobs = json.loads(type_in(project, ann, "job", "list", "--json"))["jobs"]
        assert any(each["id"].startswith(job.decode().strip()) for each in jobs)
        assert {each["state"] for each in jobs} == {"done"}
        later = type_in(project, ann, "exec", "--detach", "--each", "*.txt", "--", "true")
        type_in(project, ann, "job", "wait", later.decode().strip())
        assert json.loads(type_in(project, ann, "stake", "show", "--json"))["burned"] == 0
        stop(owners)
        assert all(node.verify()["valid"] for node in owners)
    assert (project / "runs.txt").read_text() == 3 * (project / "runs.txt.csv").read_text()

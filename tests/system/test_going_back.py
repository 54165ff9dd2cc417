"""Two owners upgrade from 0.3.0, run a command, and go back by the steps of the manual."""

import json
import os
import re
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


def run_command(buyer, folder):
    words = [sys.executable, "-m", "node.cli", "exec", "--yes", "--", "echo", "hello"]
    variables = {"ECONODE_HOME": str(buyer.home.path), "PYTHONPATH": str(ROOT), "PATH": os.defpath}
    return subprocess.check_output(words, cwd=folder, env=variables, input=b"", timeout=120)


def test_release_0_3_works_on_the_same_homes(owners, tmp_path):
    ann, bob = owners
    release = unpack_release("b6d4dc9e", tmp_path)
    ann.root = bob.root = release
    ann.run("up", "--no-share", "--listen", make_address())
    (line,) = wait_until(lambda: re.findall(r"join (econode1-\S+)\s", ann.read_log()), "the line")
    bob.run("join", line, "--share", "--listen", make_address())
    wait_offer(ann)
    stop(owners)
    settings = [node.home.config_path.read_bytes() for node in owners]

    start(owners, ROOT)
    do(bob, "share", "on", "--commands")
    (project := tmp_path / "project").mkdir()
    with econode.connect(ann.home.path) as node:
        wait_until(lambda: node.ask("GET", "/v1/commands/bids")["bids"], "an offer of commands")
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

"""Nodes of release 0.4.0, which has no queue, keep their unfetched jobs through an upgrade."""

import os
import re
import subprocess
import sys
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from devnet.bench.jobs.lab import Lab
from devnet.processes import stop_all
from tests.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.system.releases import unpack_release

ROOT = Path(__file__).parents[3]
PARTNERS = {"ann": "bob", "bob": "ann"}

pytestmark = [pytest.mark.full, pytest.mark.timeout(600)]


class Pair(Lab):
    """Two nodes of the old release. Each user has a project, and types its node's release.

    Without a `commit`, both have this release from the start."""

    def __init__(self, folder, commit="58f1d4d9"):
        old = unpack_release(commit, folder) if commit else ROOT
        super().__init__(folder, list(PARTNERS), {"PYTHONPATH": str(old), "PYTHONSAFEPATH": "1"})
        self.releases = dict.fromkeys(self.names, old)
        self.projects = {name: folder / f"project-{name}" for name in self.names}
        self.from_before = {}
        for project in self.projects.values():
            project.mkdir()
            for stem in "ab":
                (project / f"{stem}.txt").write_text(stem)

    def run(self, name, *words, code=0):
        variables = {
            "PYTHONPATH": str(self.releases[name]),
            "PATH": os.defpath,
            "ECONODE_HOME": str(self.folder / name),
            "ECONODE_CACHE": str(self.folder / f"cache-{name}"),
        }
        command = [sys.executable, "-m", "node.cli", *words]
        options = {"input": "", "capture_output": True, "text": True, "timeout": 120}
        done = subprocess.run(command, cwd=self.projects[name], env=variables, **options)
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    def get(self, name, path):
        with self.visit(name) as node:
            return node.ask("GET", f"/v1/{path}")

    def detach(self, name, script, cores=1):
        text = self.run(name, "exec", "-y", "--detach", "--cores", str(cores), "sh", "-c", script)
        return re.search(r"job (\w{12})", text)[1]

    def wait_done(self, name, job):
        self.wait(name, lambda node: node.jobs.get(job)["state"] != "running", "end its job")
        shown = self.get(name, f"jobs/{job}")
        assert shown["state"] == "done", shown
        return shown

    def restart_as_new(self, name):
        self.restart_as(name, ROOT)

    def restart_as(self, name, release):
        def has_bid(node):
            return any(not bid["obstacle"] for bid in node.ask("GET", "/v1/commands/bids")["bids"])

        stop_all([self.nodes[name]])
        self.releases[name] = release
        self.environment["PYTHONPATH"] = str(release)
        self.start(name)
        for buyer in (name, PARTNERS[name]):
            self.wait(buyer, has_bid, "get a bid")

    def read(self, name, path):
        return (self.projects[name] / path).read_text()


@contextmanager
def open_old_pair(folder, commit):
    """A running pair of the release at `commit`. Nobody may be fined in it."""
    with closing(Pair(folder, commit)) as pair:
        pair.pair()
        yield pair
        assert pair.count_burned() == 0


@pytest.fixture
def pair(tmp_path):
    """Two old nodes, each with an unfetched job."""
    with closing(Pair(tmp_path)) as pair:
        pair.pair()
        pair.run("bob", "exec", "-y", "true")
        for name in pair.names:
            job = pair.detach(name, "echo logged; cp a.txt before.csv")
            pair.from_before[name] = pair.wait_done(name, job)
        yield pair


def test_unfetched_jobs_outlast_both_upgrades(pair):
    def has_fetched_all(node):
        return not any(job["unfetched"] for job in node.jobs.list()["jobs"])

    stop_all(list(pair.nodes.values()))
    pair.releases = dict.fromkeys(pair.names, ROOT)
    pair.environment["PYTHONPATH"] = str(ROOT)
    for name in pair.names:
        pair.start(name)
    for name, before in pair.from_before.items():
        job = before["id"][:12]
        shown = pair.get(name, f"jobs/{job}")
        assert (shown["state"], shown["paid"]) == ("done", before["paid"])
        pair.wait(name, lambda node, job=job: node.jobs.get(job)["unfetched"], "mark the old job")
        assert job in pair.run(name, "status")
        assert "logged" in pair.run(name, "job", "logs", job)
        pair.run(name, "job", "fetch", job)
        assert pair.read(name, "before.csv") == "a"
        pair.wait(name, has_fetched_all, "mark all jobs as fetched")

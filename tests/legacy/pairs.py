"""Two owners whose nodes are made by `up` and `join`, and who upgrade one at a time."""

import os
import re
import subprocess
import sys
from contextlib import closing, contextmanager
from pathlib import Path

from devnet.bench.jobs.lab import Lab
from devnet.processes import stop_all
from node.home.folder import Home
from tests.system.network import run_warm
from tests.system.releases import unpack_release

ROOT = Path(__file__).parents[2]
PARTNERS = {"ann": "bob", "bob": "ann"}
TOO_OLD = "runs a release of Econode before 0.7.0"
AGENT = """
[[capability]]
name = "words"
version = "1"
kind = "command"
verification = "accepted"
target = ["wc", "-w"]
"""


def find_job(text):
    return re.search(r"job (\w{12})", text)[1]


class Pair(Lab):
    """Two nodes of the old release. Each user has a project, and types its node's release.

    Without a `commit`, both have this release from the start."""

    def __init__(self, folder, commit=None):
        old = unpack_release(commit, folder) if commit else ROOT
        super().__init__(folder, list(PARTNERS), {"PYTHONPATH": str(old), "PYTHONSAFEPATH": "1"})
        self.releases = dict.fromkeys(self.names, old)
        self.projects = {name: folder / f"project-{name}" for name in self.names}
        for project in self.projects.values():
            project.mkdir(exist_ok=True)
            for stem in "ab":
                (project / f"{stem}.txt").write_text(stem)

    def run(self, name, *words, code=0):
        if self.releases[name] != ROOT:
            return self.run_python(name, "-m", "node.cli", *words, code=code)
        done = run_warm(words, self.projects[name], self.list_variables(name))
        assert done.returncode == code, done.stderr.decode()
        return (done.stdout + done.stderr).decode()

    def list_variables(self, name):
        return {
            "PYTHONPATH": str(self.releases[name]),
            "PATH": os.defpath,
            "ECONODE_HOME": str(self.folder / name),
            "ECONODE_CACHE": str(self.folder / f"cache-{name}"),
        }

    def run_python(self, name, *words, code=0):
        variables = self.list_variables(name)
        command = [sys.executable, *words]
        options = {"input": "", "capture_output": True, "text": True, "timeout": 120}
        done = subprocess.run(command, cwd=self.projects[name], env=variables, **options)
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    def get(self, name, path):
        with self.visit(name) as node:
            return node.ask("GET", f"/v1/{path}")

    def detach(self, name, script, cores=1):
        text = self.run(name, "exec", "-y", "--detach", "--cores", str(cores), "sh", "-c", script)
        return find_job(text)

    def sweep(self, name, inputs, script, *options, code=0):
        (self.projects[name] / "inputs").write_text("\n".join(inputs))
        words = "exec", "-y", "--each", "inputs", *options, "--", "sh", "-c", script
        return self.run(name, *words, code=code)

    def wait_done(self, name, job):
        self.wait(name, lambda node: node.jobs.get(job)["state"] != "running", "end its job")
        shown = self.get(name, f"jobs/{job}")
        assert shown["state"] == "done", shown
        return shown

    def configure(self, name, edit):
        path = Home(self.folder / name).config_path
        path.write_text(edit(path.read_text()))
        self.restart_as(name, self.releases[name])

    def restart_as_new(self, name):
        self.restart_as(name, ROOT)

    def restart_as(self, name, release):
        def has_bid(node):
            bids = node.ask("GET", "/v1/commands/bids")["bids"]
            return any(not bid["obstacle"] or TOO_OLD in bid["obstacle"] for bid in bids)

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

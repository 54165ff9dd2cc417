"""`econode exec` of this release and of 0.4.0 work with each other's nodes and records."""

import os
import re
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from devnet.bench.jobs.lab import Lab
from devnet.processes import stop_all
from tests.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.features.exec.trips import read_tree, shell
from tests.system.releases import unpack_release
from tests.waiting import wait_until

ROOT = Path(__file__).parents[3]


@pytest.mark.timeout(600)
def test_a_pair_upgrades_one_side_at_a_time(tmp_path):
    def attempt(release, home, *words, within=""):
        variables = {"PYTHONPATH": str(release), "PATH": os.defpath}
        variables |= {"ECONODE_HOME": str(tmp_path / home), "ECONODE_CACHE": str(tmp_path / "c")}
        command = [sys.executable, "-m", "node.cli", *words]
        return subprocess.run(
            command, cwd=project / within, env=variables, input="", capture_output=True, text=True
        )

    def run(*words, **options):
        done = attempt(*words, **options)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    def start(*words):
        return re.search(r"job (\w{12})", run(old, "ann", "exec", "-y", *words))[1]

    old = unpack_release("58f1d4d9", tmp_path)
    (project := tmp_path / "project").mkdir()
    shell(project, "mkdir sub; touch gone.csv")
    settings = {"PYTHONPATH": str(old), "PYTHONSAFEPATH": "1"}
    with closing(Lab(tmp_path, ["ann", "bob"], settings)) as lab:
        lab.pair()
        held = start("mv", "gone.csv", "sub/held.pt")
        detached = start("--detach", "cp", "/etc/hostname", "late.csv")
        run(old, "ann", "job", "logs", detached, "--follow")
        # That release loses a call that has ended, if it is killed before the buyer's node knows.
        lab.wait("ann", lambda node: node.jobs.get(detached)["state"] == "done", "end its job")
        lab.nodes["bob"].kill()
        lab.environment["PYTHONPATH"] = str(ROOT)
        lab.start("bob")
        wait_until(lambda: not attempt(old, "ann", "exec", "true").returncode, "a new seller", 120)
        start("cp", "/etc/hostname", "by-old-buyer.csv")
        assert "still held: gone.csv, sub/held.pt" in run(ROOT, "ann", "exec", "true")
        run(ROOT, "ann", "job", "fetch", held, "--accept")
        assert sorted(read_tree(project)) == ["by-old-buyer.csv", "sub", "sub/held.pt"]

        words = "exec", "-y", "--root", "..", "sed", "-i", "p;w /dev/stdout", "held.pt"
        shell(project, "echo line > sub/held.pt")
        texts = [run(ROOT, "bob", *words, within="sub") for _ in range(2)]
        assert [text.count("line\n") for text in texts] == [1, 2]
        assert "older release" in texts[0]
        for options in (["--include", str(old / "crdt"), "true"], ["--forget"]):
            assert "too old" in attempt(ROOT, "bob", "exec", *options).stderr
        each = "exec", "--on", lab.type("ann", "id")["peer_id"], "--each", "*.csv"
        assert "1 of 1 done" in run(ROOT, "bob", *each, "true")
        assert "too old" in attempt(ROOT, "bob", *each, "--detach", "true").stderr

        before = lab.type("ann", "job", "show", detached)
        stop_all([lab.nodes["ann"]])
        lab.start("ann")
        lab.wait_trading("ann")
        assert "late.csv" in run(ROOT, "ann", "job", "fetch", detached)
        assert (project / "late.csv").read_text() == (project / "by-old-buyer.csv").read_text()
        after = lab.type("ann", "job", "show", detached)
        assert (after["state"], after["machines"]) == ("done", before["machines"])
        run(ROOT, "ann", "exec", "--time", "1h", "true")
        assert lab.count_burned() == 0

"""Sweeps and chains at two sellers give the files that the same work gives at home."""

import json
import os
import re
import shutil
import subprocess
import venv
from contextlib import closing

import pytest

from devnet.bench.jobs.night import Night
from devnet.bench.jobs.sites import Loopback
from econode.machine.package_index import find_uv
from tests.exec.pipeline_oracle import SELLERS, Order, PipelineOracle, script
from tests.exec.test_on_nodes import User
from tests.exec.trips import read_tree, shell
from tests.sandbox.containers.conftest import _require_bubblewrap  # noqa: F401
from tests.waiting import wait_until

pytestmark = pytest.mark.full
NAMES = "buyer", *SELLERS


@pytest.fixture(scope="module")
def night(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pipelines")
    with closing(Night(folder, Loopback(NAMES), NAMES, dict.fromkeys(SELLERS, 2))) as night:
        night.gather(SELLERS)
        yield night
        assert night.lab.count_burned() == 0


class OnNodes:
    """The pipeline oracle's way through the real commands."""

    def __init__(self, lab, top):
        self.lab, self.folder = lab, top / "project"
        self.folder.mkdir()
        (top / "other").mkdir()
        self.user, self.other = User(lab, self.folder), User(lab, top / "other")
        self.blockers, self.jobs = [], []

    def close(self):
        if self.blockers or self.jobs:
            self.user.start("job", "cancel", *self.blockers, *self.jobs).communicate(timeout=120)

    def show(self, job):
        with self.lab.connect("buyer") as node:
            return node.jobs.get(job)

    def block(self):
        """Fill both sellers, so that no job starts."""
        for name in () if self.blockers else SELLERS:
            options = "--detach", "--on", self.lab.peer_ids[name], "--cores", "2"
            self.blockers.append(self.other.sh("sleep 600", *options)[0].strip())

    def submit(self, order, after=(), avoided=None):
        words = ["exec", "-y", "--json", *(word for job in after for word in ("--after", job))]
        words += ["--each", order.each] if order.each else ["--cores", "1"]
        words += ["--columns"] * order.has_columns + ["--resume"] * order.resumes
        words += ["--after-edit", order.after_edit] * order.resumes
        if not order.may_attend:
            words.append("--detach")
            self.block()
        peer = self.lab.peer_ids.get(avoided)
        if peer:
            self.lab.type("buyer", "peers", "--avoid", peer)
        try:
            out, text = self.user.start(*words, "--", *order.argv).communicate(timeout=120)
        finally:
            if peer:
                self.lab.type("buyer", "peers", "--unavoid", peer)
        for line in text.decode().splitlines() if peer else ():
            assert peer[-8:] not in line or "avoids" in line, "an avoided seller has got files"
        job = json.loads(out)["job"]
        assert job, text.decode()
        self.jobs.append(job)
        return job, text.decode()

    def read_state(self, job):
        shown = self.show(job)
        return shown["chain"] or shown["state"]

    def advance(self):
        def is_blocked(shown):
            if shown["chain"] == "waiting":
                return is_blocked(self.show(shown["after"]))
            return shown["chain"] == "paused" or shown["state"] == "failed"

        def is_at_rest(job):
            return (shown := self.show(job))["state"] != "running" or is_blocked(shown)

        if self.blockers:
            self.user.type("job", "cancel", *self.blockers)
            self.blockers.clear()
        wait_until(lambda: all(map(is_at_rest, self.jobs)), "the jobs' ends", 120)
        self.jobs = [job for job in self.jobs if self.show(job)["state"] == "running"]
        for job in self.jobs:  # its new files were due while its seller was avoided
            if advice := re.search(r"avoids.*`econode job fetch (\w+)`", self.show(job)["waits"]):
                self.user.type("job", "fetch", advice[1])
                assert "avoids" not in self.show(job)["waits"]
                self.advance()

    def fetch(self, job):
        return self.user.type("job", "fetch", job)[1] if self.show(job)["detached"] else ""

    def undo(self, job):
        self.user.start("job", "undo", job).communicate(timeout=120)  # it may have written nothing


@pytest.fixture
def way(night, tmp_path):
    with closing(OnNodes(night.lab, tmp_path)) as way:
        yield way


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", [2, 3])
def test_each_kind_of_step_ends_as_at_home(way, seed):
    oracle = PipelineOracle(way, seed)
    for step in oracle.chance.sample(oracle.steps, len(oracle.steps)):
        oracle.perform(step)


PIPELINE = """
mkdir raw; printf '1\\n2\\n' >raw/a.txt; printf '3\\noops\\n' >raw/b.txt; printf '5\\n' >raw/c.txt
cat >list.sh <<'END'
(echo name,size; for x in raw/*.txt; do echo $(basename $x .txt),$(wc -l <$x); done) >plan.csv
END
cat >sum.sh <<'END'
! grep -q '[^0-9]' $1 && mkdir -p sums && awk -v n=$2 '{s += $1} END {print n, s}' $1 >$3
END
echo "tail -n +2 plan.csv | wc -l >count.csv" >count.sh
echo "cat count.csv sums/*.csv >report.csv" >report.sh
"""
SNAKEFILE = """
import csv

def read_plan():
    with open(checkpoints.plan.get().output[0]) as file:
        return {row["name"]: row["size"] for row in csv.DictReader(file)}

rule report:
    input: "count.csv", lambda _: expand("sums/{name}.csv", name=read_plan())
    output: "report.csv"
    shell: "sh report.sh"

checkpoint plan:
    output: "plan.csv"
    shell: "sh list.sh"

rule counting:
    input: "plan.csv"
    output: "count.csv"
    shell: "sh count.sh"

rule summing:
    input: "raw/{name}.txt"
    output: "sums/{name}.csv"
    params: size=lambda wildcards: read_plan()[wildcards.name]
    shell: "sh sum.sh {input} {params.size} {output}"
"""


@pytest.mark.timeout(900)  # it downloads Snakemake
def test_a_pipeline_gives_snakemakes_files_also_after_a_correction(way, tmp_path):
    def run_snakemake():
        words = [tools / "bin/snakemake", "-s", tmp_path / "Snakefile", "-c1", "--keep-going"]
        variables = {"HOME": tmp_path, "PATH": os.defpath}
        code = subprocess.run(words, cwd=home, env=variables, check=False).returncode
        shutil.rmtree(home / ".snakemake")
        return code

    venv.create(tools := tmp_path / "tools", symlinks=True)
    subprocess.run([find_uv(), "pip", "install", "-qp", tools, "snakemake==9.27.2"], check=True)
    (tmp_path / "Snakefile").write_text(SNAKEFILE)
    (home := tmp_path / "home").mkdir()
    for folder in (home, way.folder):
        shell(folder, PIPELINE)
    summing = ("sh", "sum.sh", "raw/{name}.txt", "{size}", "sums/{name}.csv")
    plan, _ = way.submit(Order(("sh", "list.sh")))
    sums, text = way.submit(Order(summing, "plan.csv"), [plan])
    assert "must be on then" in text
    count, _ = way.submit(Order(("sh", "count.sh")), [plan])
    report, _ = way.submit(Order(("sh", "report.sh")), [sums, count])
    way.advance()
    assert [way.read_state(job) for job in (sums, report)] == ["failed", "paused"]
    way.user.type("job", "fetch", count)
    assert "failed: b,2" in way.fetch(sums)
    assert run_snakemake() == 1
    assert read_tree(way.folder) == read_tree(home)

    for folder in (home, way.folder):
        shell(folder, "sed -i s/oops/4/ raw/b.txt; sed -i s/5/6/ raw/c.txt")
    resumed, text = way.submit(Order(summing, "plan.csv", resumes=True))
    assert "1 input had succeeded, but must run again: these have changed: raw/c.txt" in text
    way.advance()
    assert "changed here during the run" not in way.fetch(report)
    assert run_snakemake() == 0
    assert read_tree(way.folder) == read_tree(home)
    assert (home / "report.csv").read_text() == "3\n2 3\n2 7\n1 6\n"
    with way.lab.connect("buyer") as node:
        shown = node.ask("GET", f"/v1/jobs/{resumed}/sweep")
    assert sum(len(part["runs"]) for part in shown["parts"]) == 2


def test_a_partners_inputs_add_no_file_and_never_run_at_home(way, tmp_path):
    (way.folder / ".env").write_text("PASSWORD=hush")
    (outside := tmp_path / "outside.txt").write_text("hush")
    first, _ = way.submit(script(f"printf '.env\\n{outside}\\n../outside.txt\\n' >names.txt"))
    look = Order(("sh", "-c", 'cat "$0" >seen$ECONODE_INPUT_NUMBER.txt || true'), "names.txt")
    second, _ = way.submit(look, [first])
    way.advance()
    way.fetch(second)
    assert [x.read_text() for x in way.folder.glob("seen*.txt")] == [""] * 3
    words = "exec", "-y", "--after", first, "--each", look.each, "--", *look.argv
    text = way.user.start(*words).communicate(timeout=120)[1].decode()
    assert "no input runs on this machine" in text
    assert [x.read_text() for x in way.folder.glob("seen*.txt")] == [""] * 3


def test_a_restart_sends_nothing_to_a_seller_that_is_avoided_by_then(night, way):
    peers = night.lab.peer_ids
    first = way.user.sh("echo 1 >model.pkl", "--detach", "--on", peers["one"])[0].strip()
    after = "--detach", "--after", first, "--on", peers["two"]
    way.jobs.append(second := way.user.sh("cp model.pkl b.csv", *after)[0].strip())
    way.advance()
    night.lab.type("buyer", "peers", "--avoid", peers["two"])
    try:
        text = way.user.start("job", "fetch", first, "--accept").communicate(timeout=120)[1]
        assert b"goes on, with" not in text
        assert way.read_state(second) != "done"
    finally:
        night.lab.type("buyer", "peers", "--unavoid", peers["two"])


def test_two_jobs_that_wrote_one_file_pause_their_follower(way):
    jobs = [way.submit(script(f"echo {number} >same.csv"))[0] for number in (1, 2)]
    follower, _ = way.submit(script("cp same.csv copy.csv"), jobs)
    way.advance()
    assert "two versions of same.csv" in way.show(follower)["waits"]


def test_new_inputs_wait_while_the_only_seller_is_avoided(night, way):
    (way.folder / "names.txt").write_text("old\n")
    first, _ = way.submit(script("printf 'a\\nb\\n' >names.txt"), avoided="two")
    sweep, _ = way.submit(Order(("touch", "{}.csv"), "names.txt"), [first], avoided="two")
    night.lab.type("buyer", "peers", "--avoid", peer := night.lab.peer_ids["one"])
    try:
        way.user.type("job", "cancel", *way.blockers)
        way.blockers.clear()
        wait_until(lambda: "avoids it" in way.show(sweep)["waits"], "the reason", 120)
    finally:
        night.lab.type("buyer", "peers", "--unavoid", peer)
    way.advance()
    assert "--leave names.txt" in way.user.type("job", "fetch", sweep, code=125)[1]
    assert sorted(path.name for path in way.folder.glob("*.csv")) == ["a.csv", "b.csv"]


def test_a_follower_that_ends_without_its_inputs_has_failed(night, way):
    first, _ = way.submit(script("echo a >names.txt"))
    sweep, _ = way.submit(Order(("touch", "{}.csv"), "names.txt"), [first], avoided="two")
    night.lab.type("one", "job", "cancel", sweep[:12])
    wait_until(lambda: way.show(sweep)["state"] != "running", "its end", 60)
    assert way.show(sweep)["state"] == "failed"


def test_a_large_table_replaces_another_at_one_seller(way):
    (way.folder / "names.txt").write_text("\n".join(map(str, range(6_000))))
    first, _ = way.submit(script("seq 10001 16000 >names.txt"), avoided="two")
    sweep, text = way.submit(Order(("sh", "-c", "echo {}; sleep 600"), "names.txt"), [first], "two")
    assert "must be on then, but only if that file is written again" in text
    assert "may be off until then" in text
    way.user.type("job", "cancel", *way.blockers)
    way.blockers.clear()
    logs = "job", "logs", sweep, "--input", "1"
    wait_until(lambda: way.user.start(*logs).communicate()[0] == b"10001\n", "its start", 180)


def test_a_resume_without_runs_can_be_fetched(way):
    (way.folder / "names.txt").write_text("a\n")
    order = Order(("touch", "{}.csv"), "names.txt", resumes=True)
    for _ in range(2):
        job, _ = way.submit(order)
        way.advance()
        text = way.user.type("job", "fetch", job)[1]
    assert "all inputs had succeeded before" in text


def test_a_summary_has_the_files_of_each_fetched_job(way):
    first, _ = way.submit(script("touch a.csv b.csv"))
    second, _ = way.submit(script("rm a.csv; touch c.csv"), [first])
    assert "it has not begun: it waits for job" in way.user.type("job", "fetch", second)[1]
    way.advance()
    summary = json.loads(way.user.type("job", "fetch", second, "--json")[0])
    assert (summary["arrived"], summary["deleted"]) == (["b.csv", "c.csv"], ["a.csv"])


def test_an_input_whose_deletion_is_held_is_named_as_that(way):
    for name in "ab":
        (way.folder / f"{name}.txt").write_text(name)
    first, _ = way.submit(script("rm a.txt"))
    way.advance()
    way.user.type("job", "fetch", first, code=125)
    words = "exec", "-y", "--on", way.show(first)["command"]["seller"], "--detach", "--after", first
    words += "--each", "*.txt", "--", "cat", "{}"
    assert b"has deleted a.txt, and that change is held" in way.user.start(*words).communicate()[1]

"""The benchmark scenario `paper`: Ann's chain of three jobs outlasts two of its three sellers.

She detaches `prepare`, a sweep over a table after it, and `report` after that. One seller's disk
fills, another loses power, and two settings are wrong. At last she repeats the report with
`--check`, and outvotes a seller that alters a number. Her folder must end as it would at home.
"""

import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec

from devnet.bench.jobs.batch import Progress
from devnet.bench.jobs.functions import require
from devnet.bench.jobs.gates import Gates
from devnet.bench.jobs.night import ANN, Night
from devnet.bench.jobs.result import ScenarioPart
from devnet.bench.jobs.sites import Loopback
from econode.exec.formats.sweep_rules import UNREACHABLE
from econode.exec.place.auction import assess_bid
from econode.exec.place.award import CommandDemand, compute_score
from econode.schemas.commands import CommandBid, CommandBids
from node.problem import Problem
from protocols.exec.placing import UNREACHABLE_SECONDS_MAX

FULL, DARK, SOUND = _SELLERS = "full", "dark", "sound"
_NAMES = ANN, *_SELLERS
_CORES = 4
_WRONG = 7, 31
_WAIT_S_MAX = 240.0
_POLL_S = 0.2
_BEGIN = """\
echo "start $1"
[ "$AT_HOME" ] || { mkfifo "gate-$1"; read x <"gate-$1"; rm "gate-$1"; }
"""
_SCRIPTS = {
    "prepare.sh": "echo 1000 >base.csv",
    "fit.sh": 'case $2 in *[!0-9]*) echo "no number: $2"; exit 2 ;; esac\n'
    'mkdir -p results; echo "$1,$(($(cat base.csv) + $2))" >"results/$1.csv"',
    "report.sh": "cat base.csv table.csv results/*.csv >report.csv",
}
_SWEEP = "--each", "table.csv", "--columns", "--", "sh", "fit.sh", "{name}", "{rate}"


def run_paper(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """With `full`, the table has 60 settings instead of 36. Raises Problem."""
    require()
    cores = dict.fromkeys(_SELLERS, _CORES)
    with (
        tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as name,
        closing(Night(Path(name).resolve(), Loopback(_NAMES), _NAMES, cores)) as night,
    ):
        night.gather(_SELLERS)
        paper = _Paper(night, 60 if full else 36)
        steps = {
            "Ann detaches the chain": paper.detach_chain,
            "two sellers fail": paper.lose_sellers,
            "the sellers return": paper.bring_sellers_back,
            "Ann corrects the table": paper.resume,
            "a seller alters a number": paper.check,
        }
        began_s = time.monotonic()
        for title, step in steps.items():
            progress(f"paper, {title}")
            step()
        yield paper.audit(time.monotonic() - began_s)


class _Paper:
    """The steps of the scenario, in their order. Each raises Problem if it cannot go on."""

    def __init__(self, night: Night, settings: int) -> None:
        self._night = night
        self._gates = Gates(night.lab.folder)
        self._project = night.find_project(ANN)
        self._settings = range(settings)
        self._jobs: dict[str, str] = {}
        self._fillers: list[Path] = []
        self._faults: list[str] = []

    def detach_chain(self) -> None:
        for name, script in _SCRIPTS.items():
            (self._project / name).write_text(f"{_BEGIN}{script}\n")
        self._write_table(_WRONG)
        self._detach("prepare", "--", "sh", "prepare.sh", "prepare")
        self._detach("sweep", "--after", self._jobs["prepare"], *_SWEEP)
        # The report must outlast the accidents, and a single job does not leave a dead machine.
        on = "--on", self._night.lab.peer_ids[SOUND]
        self._detach(
            "report", "--after", self._jobs["sweep"], *on, "--", "sh", "report.sh", "report"
        )

        def is_sweeping() -> bool:
            self._gates.open("prepare")
            return len(self._gates.list_waiting("setting")) == _CORES * len(_SELLERS)

        self._wait("a setting on every core", is_sweeping)

    def lose_sellers(self) -> None:
        night = self._night
        ids = night.lab.peer_ids
        # A sparse file beside the store of chunks uses up the quota, and no real disk.
        for space in (night.lab.folder / FULL / "commands").glob("[0-9a-f]" * 64):
            self._fillers.append(space / "chunks.sqlite3-filler")
            self._fillers[-1].touch()
            os.truncate(self._fillers[-1], 1 << 40)
        night.lab.nodes.pop(DARK).kill()

        def names_both() -> bool:
            self._gates.open("setting", FULL)
            job = self._read("sweep")
            has_disk = any(ids[FULL] in note and "disk" in note for note in job["notes"])
            return has_disk and f"{ids[DARK]}: {UNREACHABLE}" in job["waits"]

        self._wait("`job show` to name both machines", names_both)
        shown = night.type(ANN, "job", "show", self._jobs["sweep"])
        if UNREACHABLE not in shown or self._read("sweep")["left_ms"] is not None:
            self._faults.append(f"a sweep that stands still is shown as: {shown}")
        ids[ANN] = night.lab.type(ANN, "id")["peer_id"]
        night.owners.let_pass(UNREACHABLE_SECONDS_MAX)
        self._finish("sweep", SOUND)

    def bring_sellers_back(self) -> None:
        night = self._night
        for filler in self._fillers:
            filler.unlink()
        night.switch_on(DARK)
        night.lab.wait_trading(DARK)
        self._wait("an empty queue there", lambda: not night.ask(DARK, "/v1/queue")["own"]["jobs"])

    def resume(self) -> None:
        night = self._night
        logs = night.type(ANN, "job", "logs", self._jobs["sweep"], "--failed")
        if logs.count("no number") != len(_WRONG) or any(
            f"setting-{x}," not in logs for x in _WRONG
        ):
            self._faults.append(f"the logs of the failed inputs are: {logs}")
        if self._read("report")["chain"] != "paused":
            self._faults.append("the report does not say that the sweep has failed")
        self._write_table(())
        before = self._gates.count_starts()
        self._detach("resumed", "--resume", "--after", self._jobs["prepare"], *_SWEEP)
        self._finish("report", "*")
        again = sorted((self._gates.count_starts() - before).elements())
        if again != sorted(["report", *(f"setting-{number}" for number in _WRONG)]):
            self._faults.append(f"after the correction, these have started: {again}")
        night.type(ANN, "job", "fetch", self._jobs["report"])

    def check(self) -> None:
        """The liar is whichever of two sellers would win an auction of the third."""
        night = self._night
        ids = night.lab.peer_ids
        self._wait("two bids", lambda: bool(self._rank_for_uninvolved()))
        liar = self._rank_for_uninvolved()[0]
        night.switch_off(liar)
        night.lab.programs[liar] = "devnet.byzantine.forger"
        night.switch_on(liar)
        self._wait("the liar to lead again", lambda: self._rank_for_uninvolved()[:1] == [liar])
        self._wait("three bids", lambda: len(self._read_bids(ANN)) == len(_SELLERS))
        (self._project / "report.csv").unlink()
        words = "--check", "--on", ids[liar], "--env", "AT_HOME=1", "--", "sh", "report.sh"
        said = night.type(ANN, "exec", "--yes", *words)
        if "is outvoted" not in said or "Nobody is blamed" in said:
            self._faults.append(f"the check has said: {said}")
        self._wait("the liar to fall behind", lambda: self._rank_for_uninvolved()[1:] == [liar])
        night.type(SOUND, "exec", "--yes", "--", "true")
        if night.ask(SOUND, "/v1/jobs")["jobs"][0]["command"]["seller"] == ids[liar]:
            self._faults.append("the liar has won the next auction")

    def _read_bids(self, buyer: str) -> dict[str, CommandBid]:
        bids = msgspec.convert(self._night.ask(buyer, "/v1/commands/bids"), CommandBids).bids
        names = {peer: name for name, peer in self._night.lab.peer_ids.items()}
        return {names[bid.peer]: bid for bid in bids if not bid.obstacle}

    def _rank_for_uninvolved(self) -> list[str]:
        """The two other sellers as SOUND ranks them. Empty unless both bid."""
        bids = self._read_bids(SOUND)
        scores = {x: compute_score(assess_bid(bids[x], None), CommandDemand()) for x in bids}
        return sorted(scores, key=scores.__getitem__) if len(scores) == 2 else []

    def audit(self, seconds: float) -> ScenarioPart:
        night = self._night
        # With --retry, what the dead seller had may start again. Nothing else may.
        starts = self._gates.count_starts(home=FULL) + self._gates.count_starts(home=SOUND)
        starts.subtract(f"setting-{number}" for number in _WRONG)
        if repeated := sorted(name for name, count in starts.items() if count > 1):
            self._faults.append(f"these have started too often: {repeated}")
        if differing := self._compare_with_home():
            self._faults.append(f"these files differ from a run at home: {differing}")
        burned, unsound = night.owners.audit()
        jobs = list(map(self._read, self._jobs))
        return ScenarioPart(
            job="paper",
            name="chain",
            tasks=len(self._settings) + 2,
            seconds=seconds,
            least_s=seconds,  # the work lasts until the scenario lets it end
            cost=sum(job["paid"] for job in jobs),
            rejected=len(_WRONG),
            failed=sum(job["failed"] for job in jobs) - len(_WRONG),
            burned=burned,
            faults=(*self._faults, *unsound, *["credits were burned"] * bool(burned)),
        )

    def _compare_with_home(self) -> list[str]:
        home = self._night.lab.folder / "at-home"
        home.mkdir()
        for name in (*_SCRIPTS, "table.csv"):
            shutil.copy(self._project / name, home)
        fits = (f"sh fit.sh setting-{number} {number}" for number in self._settings)
        script = "; ".join(["sh prepare.sh", *fits, "sh report.sh"])
        environment = {"AT_HOME": "1", "PATH": os.defpath}
        subprocess.run(
            script, shell=True, cwd=home, env=environment, check=True, capture_output=True
        )
        here, there = _read_files(self._project), _read_files(home)
        return sorted(name for name in here | there if here.get(name) != there.get(name))

    def _write_table(self, wrong: tuple[int, ...]) -> None:
        rows = (f"setting-{x},{'oops' if x in wrong else x}\n" for x in self._settings)
        (self._project / "table.csv").write_text("name,rate\n" + "".join(rows))

    def _detach(self, name: str, *words: str) -> None:
        output = self._night.type(ANN, "exec", "--yes", "--detach", "--retry", *words)
        self._jobs[name] = output.split()[-1]

    def _read(self, name: str) -> Any:
        return self._night.ask(ANN, f"/v1/jobs/{self._jobs[name]}")

    def _finish(self, name: str, home: str) -> None:
        def has_ended() -> bool:
            self._gates.open(home=home)
            return bool(self._read(name)["state"] != "running")

        self._wait(f"the end of the job `{name}`", has_ended)

    def _wait(self, what: str, holds: Callable[[], bool]) -> None:
        deadline_s = time.monotonic() + _WAIT_S_MAX
        while not holds():
            if time.monotonic() > deadline_s:
                jobs = json.dumps({name: self._read(name) for name in self._jobs})
                raise Problem("bench-jobs", f"expected {what}, but Ann has {jobs}")
            time.sleep(_POLL_S)


def _read_files(folder: Path) -> dict[str, bytes]:
    return {str(x.relative_to(folder)): x.read_bytes() for x in folder.rglob("*") if x.is_file()}

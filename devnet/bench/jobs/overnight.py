"""The benchmark scenario `overnight`: long work while the line drops and the founder's laptop
sleeps.

Results must equal those at home, nothing may start twice at the seller, and balances must add up.
"""

import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, nullcontext
from pathlib import Path

from devnet.bench.jobs.batch import Progress
from devnet.bench.jobs.functions import require
from devnet.bench.jobs.night import ANN, BOB, CY, NAMES, WORKERS, Night
from devnet.bench.jobs.result import ScenarioPart
from devnet.bench.jobs.sites import BenchSite, Loopback, open_routers

LINE = 20, 40
"""Bob's line: Mbit/s, and the round trip in milliseconds."""
OUTAGES_S = 60, 5, 120, 8, 30, 12, 90, 20, 45, 6
COST_TOLERANCE = 0.05
_WAIT_S = 180
_MAP = """
import os, sys, tempfile, time, econode

def work(name, number, seconds):
    with tempfile.NamedTemporaryFile(prefix=f"start-{name}{number}-", dir=os.getcwd()):
        time.sleep(seconds)
    return number * number

name, count, seconds = sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
if hasattr(os, "sched_setaffinity"):
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
with econode.Executor() as pool:
    results = list(pool.map(work, [name] * count, range(count), [seconds] * count))
assert results == [number * number for number in range(count)], results
"""
_SCRIPT = """
import multiprocessing, pathlib, sys, tempfile, time

def count(path):
    time.sleep(float(sys.argv[2]))
    pathlib.Path("counts", path.name).write_text(str(len(path.read_text().split())))
    return path.stat().st_size

if __name__ == "__main__":
    pathlib.Path("counts").mkdir(exist_ok=True)
    with tempfile.NamedTemporaryFile(prefix=f"start-{sys.argv[1]}-", dir="."):
        with multiprocessing.Pool() as pool:
            print("bytes:", sum(pool.map(count, sorted(pathlib.Path("texts").iterdir()))))
"""
_FILES, _FEW_FILES = 2_000, 200


def run_overnight(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """With `full`, all are behind routers, and the calls take half an hour. Raises Problem."""
    require()
    steps = {
        "long calls": _map_long_calls,
        "detached": _detach,
        "changed input": _run_again,
        "on account": _buy_without_founder,
    }
    with tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as name:
        folder = Path(name).resolve()
        opened: AbstractContextManager[BenchSite] = nullcontext(Loopback(NAMES))
        if full:
            opened = open_routers(NAMES, (ANN, BOB), folder, {BOB: LINE})
        with opened as site, closing(Night(folder, site)) as night:
            night.gather()
            for title, step in steps.items():
                progress(f"overnight, {title}")
                began_s = time.monotonic()
                buyer, least_s, faults = step(night, full)
                seconds = time.monotonic() - began_s
                job = night.ask(buyer, "/v1/jobs")["jobs"][0]
                burned, unsound = night.owners.audit()
                yield ScenarioPart(
                    job="overnight",
                    name=title,
                    tasks=job["done"],
                    seconds=seconds,
                    least_s=least_s,
                    cost=job["paid"],
                    failed=job["failed"],
                    burned=burned,
                    faults=(*faults, *unsound, *["credits were burned"] * bool(burned)),
                )


def _list_repeats(night: Night, name: str) -> list[str]:
    starts = night.count_starts(name)
    faults = [f"{x} started {count} times at Bob's" for x, count in starts.items() if count > 1]
    return faults if starts else ["nothing ran at Bob's"]


def _map_long_calls(night: Night, full: bool) -> tuple[str, float, list[str]]:
    count, seconds = (WORKERS, 1_800) if full else (8, 20)
    (night.find_project(ANN) / "calls.py").write_text(_MAP)
    program = night.start(ANN, "calls.py", "ann", str(count), str(seconds))
    night.watch(_WAIT_S, lambda: len(night.count_starts("ann")) >= count - 2)
    for outage_s in OUTAGES_S if full else (6,):
        night.drop_line(outage_s)
        night.watch(seconds / 30)
    night.sleep_and_move(program, 300 if full else 1)
    night.finish(program, 4 * seconds + _WAIT_S)
    faults = _list_repeats(night, "ann")
    job = night.ask(ANN, "/v1/jobs")["jobs"][0]
    at_bob = [each for each in job["machines"] if each["seller"]]
    if sum(each["calls"] for each in at_bob) < count / 2:
        faults.append(f"most results did not come from Bob: {at_bob}")
    billed_s = sum(each["run_ms"] for each in at_bob) / 1_000
    worked_s = seconds * night.count_starts("ann").total()
    if full and abs(billed_s / max(1, worked_s) - 1) > COST_TOLERANCE:
        faults.append(f"{billed_s:.0f} s were billed for {worked_s} s of work")
    return ANN, seconds, faults


def _count_files(full: bool) -> int:
    return _FILES if full else _FEW_FILES


def _write_project(folder: Path, full: bool) -> None:
    (folder / "count.py").write_text(_SCRIPT)
    (folder / "texts").mkdir()
    for number in range(_count_files(full)):
        (folder / "texts" / f"{number}.txt").write_text(f"word{number} " * (number % 97))


def _compare_with_home(folder: Path, output: str) -> list[str]:
    def read_counts(top: Path) -> dict[str, bytes]:
        return {path.name: path.read_bytes() for path in top.glob("counts/*")}

    with tempfile.TemporaryDirectory() as copy:
        Path(copy, "texts").symlink_to(folder / "texts")
        command = [sys.executable, str(folder / "count.py"), "home", "0"]
        line = subprocess.run(command, cwd=copy, capture_output=True, text=True, check=True).stdout
        are_equal = line in output and read_counts(Path(copy)) == read_counts(folder)
    if are_equal:
        return []
    return [f"the results differ from those at home: {output[-500:]}"]


def _make_command(name: str, seconds: float, full: bool) -> list[str]:
    return ["--", "python", "count.py", name, str(seconds * WORKERS / _count_files(full))]


def _detach(night: Night, full: bool) -> tuple[str, float, list[str]]:
    seconds = 120 if full else 4
    _write_project(folder := night.find_project(ANN), full)
    command = _make_command("first", seconds, full)
    job = night.type(ANN, "exec", "--yes", "--detach", *command).split()[-1]
    night.switch_off(ANN)
    night.watch(1.2 * seconds)
    night.owners.switch_on(ANN)
    night.lab.wait_trading(ANN)
    output = night.type(ANN, "job", "logs", job, "--follow") + night.type(ANN, "job", "fetch", job)
    # Ann is only just back, and a node has an alarm until it reaches her again.
    for owner in (BOB, CY):
        night.lab.wait_trading(owner)
    return ANN, seconds, _list_repeats(night, "first") + _compare_with_home(folder, output)


def _run_again(night: Night, full: bool) -> tuple[str, float, list[str]]:
    folder = night.find_project(ANN)
    (folder / "texts" / "7.txt").write_text("three new words")
    output = night.type(ANN, "exec", *_make_command("second", 2, full))
    return ANN, 2, _list_repeats(night, "second") + _compare_with_home(folder, output)


def _buy_without_founder(night: Night, full: bool) -> tuple[str, float, list[str]]:
    # Cy alone needs at least a minute, so Bob joins in even on a busy machine.
    count, seconds = (12, 30) if full else (30, 4)
    night.switch_off(ANN)
    (night.find_project(CY) / "calls.py").write_text(_MAP)
    program = night.start(CY, "calls.py", "cy", str(count), str(seconds))
    night.finish(program, 6 * seconds + _WAIT_S)
    faults = _list_repeats(night, "cy")
    _write_project(folder := night.find_project(CY), full)
    output = night.type(CY, "exec", "--yes", *_make_command("third", 2, full))
    faults += _list_repeats(night, "third") + _compare_with_home(folder, output)
    if not night.ask(CY, "/v1/status")["prepaid"]["owes"]:
        faults.append("Cy owes nothing for the work")
    night.owners.switch_on(ANN)
    for name, field in ((CY, "owes"), (BOB, "is_owed")):
        _wait_settled(night, name, field)
    return CY, seconds, faults


def _wait_settled(night: Night, name: str, field: str) -> None:
    night.owners.wait_status(name, lambda now: not now["prepaid"][field], "see the debt paid")

"""`econode bench exec`: a command with its folder over a slow line, beside rsync and ssh."""

import os
import random
import shutil
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path

from devnet.bench.jobs.night import ANN, BOB, NAMES, Night
from devnet.bench.jobs.overnight import LINE
from devnet.bench.jobs.sites import Loopback
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.sharing.exec_bulk import compare_bulk, write_small_files
from devnet.bench.sharing.exec_crowded import measure_crowded
from devnet.bench.sharing.exec_image import compare_starts
from devnet.bench.sharing.exec_loop import compare_edits, compare_streams
from devnet.bench.sharing.exec_ways import Exec, open_ways
from node.problem import Problem

SMALL_FILES = 5_000
CSV_BYTES = 100_000_000
_MIB = 1 << 20

Run = Callable[[Path], object]


def measure(
    rounds: int, has_sizes: bool, directory: Path | None, is_loop_only: bool
) -> BenchReport:
    """Raises Problem."""
    if missing := [
        name for name in ("rsync", "ssh", "ssh-keygen", "sshd", "python3") if not shutil.which(name)
    ]:
        raise Problem("bench", f"this benchmark needs {', '.join(missing)} on PATH")
    recorder = FigureRecorder("exec", {"rounds": rounds})
    with open_ways(directory, LINE) as (top, ways):
        compare_edits(recorder, top, ways, rounds, "home line")
        compare_streams(recorder, top, ways, rounds)
        if not is_loop_only:
            _compare(recorder, top, {way.name: way.run for way in ways}, rounds)
    with open_ways(directory, None) as (top, ways):
        compare_edits(recorder, top, ways, rounds, "LAN")
        if not is_loop_only:
            compare_bulk(recorder, top, ways, rounds)
    if not is_loop_only:
        measure_crowded(recorder, directory, LINE, "home line")
        measure_crowded(recorder, directory, None, "LAN")
    if has_sizes:
        with tempfile.TemporaryDirectory(prefix="econode-exec-", dir=directory) as name:
            _measure_sizes(recorder, Path(name).resolve(), rounds)
    return recorder.finish()


def _exec(top: Path, project: Path) -> int:
    """Run `true` at the partner, and return the command's peak memory in bytes."""
    streams = {"stdin": subprocess.DEVNULL, "stderr": subprocess.PIPE}
    with Exec(top).start(project, ["true"], [], **streams) as process:
        peak = 0
        while process.poll() is None:
            peak = max(peak, _read_peak(process.pid))
            time.sleep(0.01)
        if process.returncode:
            raise Problem("bench", f"econode exec failed: {process.communicate()[1].decode()}")
    return peak


def _read_peak(pid: int | None) -> int:
    words = Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()
    return 1_024 * int(words[0]) if words else 0


def make_rows(chance: random.Random, size: int) -> bytes:
    rows = bytearray()
    while len(rows) < size:
        numbers = chance.randrange(1, 29), chance.randrange(500), chance.gauss(20, 5)
        rows += b"2026-03-%02d,station-%d,%.3f,ok\n" % numbers
    return bytes(rows)


def _write_small(project: Path, chance: random.Random, count: int, step: int = 1) -> None:
    for number in range(0, count, step):
        path = project / str(number // 250) / f"{number}.csv"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(make_rows(chance, chance.randrange(500, 3_500)))


def _write_table(project: Path, chance: random.Random) -> None:
    project.mkdir()
    (project / "table.csv").write_bytes(make_rows(chance, CSV_BYTES))


def _change_table(project: Path, chance: random.Random) -> None:
    """Rewrite 1 % of the rows, in ten places."""
    data = bytearray((project / "table.csv").read_bytes())
    for start in range(CSV_BYTES // 20, CSV_BYTES, CSV_BYTES // 10):
        data[start : start + CSV_BYTES // 1_000] = make_rows(chance, CSV_BYTES // 1_000)
    (project / "table.csv").write_bytes(data)


def _time(run: Run, project: Path) -> float:
    began_s = time.monotonic()
    run(project)
    return time.monotonic() - began_s


def _compare(recorder: FigureRecorder, top: Path, ways: dict[str, Run], rounds: int) -> None:
    times = defaultdict[str, list[float]](list)
    for number in range(rounds):
        chance = random.Random(number)
        small = top / f"small-{number}"
        table = top / f"table-{number}"
        cases: list[tuple[str, Path, Callable[[], None]]] = [
            ("5,000 small files", small, partial(_write_small, small, chance, SMALL_FILES)),
            ("1 % of them changed", small, partial(_write_small, small, chance, SMALL_FILES, 100)),
            ("none changed", small, lambda: None),
            ("100 MB of CSV", table, partial(_write_table, table, chance)),
            ("1 % of it changed", table, partial(_change_table, table, chance)),
        ]
        for title, project, prepare in cases:
            prepare()
            os.sync()
            for way, run in ways.items():
                times[f"{title}: {way}"].append(_time(run, project))
    for name, seconds in times.items():
        recorder.add(name, "s", seconds)


def _measure_sizes(recorder: FigureRecorder, top: Path, rounds: int) -> None:
    """How time and memory grow with the folder. On loopback, so that the line hides nothing."""
    with closing(Night(top, Loopback(NAMES))) as night:
        night.gather([BOB])
        _exec(top, night.find_project(ANN))
        compare_starts(recorder, top, rounds)
        for size in (500_000_000, 5_000_000_000):
            (project := top / f"bytes-{size}").mkdir()
            with (project / "data.raw").open("wb") as file:
                for _ in range(size // _MIB):
                    file.write(os.urandom(_MIB))
            peaks = {"the command": _exec(top, project)}
            peaks |= {
                f"{name}'s node": _read_peak(night.lab.nodes[name].pid) for name in (ANN, BOB)
            }
            for name, peak in peaks.items():
                recorder.add(f"a file of {size // 10**6:,} MB: {name}", "MiB", [peak / _MIB])
            shutil.rmtree(project)
        for count in (50_000, 500_000):
            write_small_files(project := top / f"files-{count}", count)
            recorder.add(f"{count:,} files on loopback", "s", [_time(partial(_exec, top), project)])

"""Measures many small files, and a large one on its way out and back, beside rsync."""

import filecmp
import os
import shutil
import time
from collections import defaultdict
from collections.abc import Sequence
from itertools import product
from pathlib import Path

from devnet.bench.report import FigureRecorder
from devnet.bench.sharing import transfer_floor
from devnet.bench.sharing.exec_ways import Ssh, Way
from node.problem import Problem

_MEGABYTES = 400
_BYTES = _MEGABYTES * 10**6
_FILES = 50_000
_SETTLING_SECONDS = 3
"""A scan reads a file again if it was as new as the last scan."""
_FLOORS = {"the floor": False, "the floor with SHA-256": True}


def compare_bulk(recorder: FigureRecorder, top: Path, ways: Sequence[Way], rounds: int) -> None:
    # On a fast line, rsync is quicker if it neither compresses nor looks for differences.
    ways = [way.use_rsync_options("-aW") if isinstance(way, Ssh) else way for way in ways]
    seconds = defaultdict[str, list[float]](list)
    for number in range(rounds):
        for index, way in enumerate(ways):
            (folder := top / f"bulk-{number}-{index}").mkdir()
            out_s, back_s = _time_both_directions(way, folder / "project")
            seconds[f"out: {way.name}"].append(out_s)
            seconds[f"back: {way.name}"].append(back_s)
            shutil.rmtree(folder)
        for name, hashes in _FLOORS.items():
            seconds[f"on loopback: {name}"].append(_time_floor(top, hashes))
    for name, times in sorted(seconds.items()):
        recorder.add(f"{_MEGABYTES} MB {name}", "s", times)
    _compare_small_files(recorder, top, ways, rounds)


def _compare_small_files(
    recorder: FigureRecorder, top: Path, ways: Sequence[Way], rounds: int
) -> None:
    seconds = defaultdict[str, list[float]](list)
    for number in range(rounds):
        write_small_files(project := top / f"many-{number}", _FILES)
        for state, way in product(("new", "unchanged"), ways):
            began_s = time.monotonic()
            way.run(project, ["test", "-s", "0/0.dat"])
            seconds[f"{state}: {way.name}"].append(time.monotonic() - began_s)
    for name, times in seconds.items():
        recorder.add(f"{_FILES:,} files of 4 kB, {name}", "s", times)


def write_small_files(project: Path, count: int) -> None:
    for number in range(count):
        (folder := project / str(number // 100)).mkdir(parents=True, exist_ok=True)
        (folder / f"{number}.dat").write_bytes(os.urandom(4_000))
    os.sync()
    time.sleep(_SETTLING_SECONDS)


def write_random(path: Path, megabytes: int = _MEGABYTES) -> None:
    with path.open("wb") as file:
        file.writelines(os.urandom(10**6) for _ in range(megabytes))


def _time_both_directions(way: Way, project: Path) -> tuple[float, float]:
    project.mkdir()
    way.run(project)
    write_random(project / "in.dat")
    began_s = time.monotonic()
    way.run(project, ["test", "-s", "in.dat"])
    sent_s = time.monotonic()
    way.run(project, ["sh", "-c", f"head -c {_BYTES} /dev/urandom >out.dat"])
    ended_s = time.monotonic()
    if not (result := project / "out.dat").exists() or result.stat().st_size != _BYTES:
        raise Problem("bench", f"the result did not come home by {way.name}")
    return sent_s - began_s, ended_s - sent_s


def _time_floor(top: Path, hashes: bool) -> float:
    source, target = top / "floor-in.dat", top / "floor-out.dat"
    write_random(source)
    elapsed_s = transfer_floor.time_copy(source, target, hashes)
    if not filecmp.cmp(source, target, shallow=False):
        raise Problem("bench", "the floor's copy differs from its source")
    source.unlink()
    target.unlink()
    return elapsed_s

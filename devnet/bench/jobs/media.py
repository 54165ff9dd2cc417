"""The benchmark scenario `media`: a buyer has a folder of clips converted by three ffmpeg sellers.

Each result must equal that of a local run.
"""

import shlex
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from devnet.bench.jobs.batch import NAMES, RUNS, SELLERS, Progress, map_batches, read_free
from devnet.bench.jobs.lab import Lab, open_lab
from devnet.bench.jobs.result import ScenarioPart
from node.problem import Problem

_COMMAND = (
    "ffmpeg -v error -i {input} -vf scale=-2:{height} -sws_flags +bitexact+accurate_rnd -c:v ffv1"
    " -flags +bitexact -fflags +bitexact {output}.mkv"
)


def has_ffmpeg() -> bool:
    return shutil.which("ffmpeg") is not None


def run_media(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """Run the scenario. Raises Problem without ffmpeg, or if the network does not start."""
    if not has_ffmpeg():
        raise Problem("bench-jobs", "the job media needs ffmpeg", remedy="install it")
    progress("founding a network of four")
    with open_lab(NAMES, directory) as lab:
        yield from _convert(lab, full, progress)


def run_media_and_batch(
    full: bool, directory: Path | None, progress: Progress
) -> Iterator[ScenarioPart]:
    """Run the scenarios `media` and `batch` on one network.

    This needs ffmpeg. Raises Problem if the network does not start.
    """
    progress("founding a network of four")
    with open_lab(NAMES, directory) as lab:
        yield from _convert(lab, full, progress)
        lab.stop_selling()
        yield from map_batches(lab, full, progress)


def _convert(lab: Lab, full: bool, progress: Progress) -> Iterator[ScenarioPart]:
    (folder := lab.folder / "clips").mkdir()
    count, frames = (10, 2_605) if full else (3, 25)  # a frame has 115 kB
    clips = [_film(folder / f"{n}.y4m", n, frames) for n in range(count)]
    sample = _film(lab.folder / "sample.y4m", 0, 3)
    offer = ("--command", _COMMAND, "--name", "shrink", "--param", "height=240:16..2160")
    lab.sell(SELLERS, *offer, "--verification", "exact", "--sample", str(sample))
    progress(f"media: {len(clips)} clips")
    with lab.connect() as node:
        free = read_free(lab, node)
        began_s = time.monotonic()
        wanted = ("--capability", "shrink", "--dir", "clips", "--param", "height=120")
        tasks = lab.type(NAMES[0], "task", "submit", *wanted, "--out", "small")["tasks"]
        seconds = time.monotonic() - began_s
        cost = free - read_free(lab, node)
    began_s = time.monotonic()
    faults = []
    for clip in clips:
        local = lab.folder / f"local-{clip.stem}"
        words = [x.format(input=clip, output=local, height=120) for x in shlex.split(_COMMAND)]
        subprocess.run(words, check=True, stdin=subprocess.DEVNULL)
        if Path(words[-1]).read_bytes() != (lab.folder / f"small/{clip.stem}.mkv").read_bytes():
            faults.append(f"the result for {clip.name} differs from that of a local run")
    least_s = (time.monotonic() - began_s) * RUNS / len(SELLERS)
    burned = lab.count_burned()
    yield ScenarioPart(
        job="media",
        name="clips",
        tasks=len(clips),
        seconds=seconds,
        least_s=least_s,
        cost=cost,
        price_max=max(task["price"] for task in tasks),
        failed=len(faults),
        burned=burned,
        faults=(*faults, *[f"{burned} credits burned"] * bool(burned)),
    )


def _film(path: Path, number: int, frames: int) -> Path:
    source = f"testsrc2=size=320x240:rate={25 + number}"
    command = [
        "ffmpeg",
        "-v",
        "error",
        "-f",
        "lavfi",
        "-i",
        source,
        "-frames:v",
        str(frames),
        str(path),
    ]
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL)
    return path

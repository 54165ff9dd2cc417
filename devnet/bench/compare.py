"""Runs a benchmark alternately in this checkout and another commit, to show a change's cost."""

import os
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

import msgspec

from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.whole import measure_devnet
from node.machine.installation import make_command
from node.problem import Problem

TREE = Path(__file__).resolve().parents[2]
_SPELLINGS = {
    "node/commands/group.py": ("type_descriptor.is_list", "type_descriptor.is_variadic"),
    "node/network/links/wire.py": (
        "socket.TCP_NOTSENT_LOWAT",
        'getattr(socket, "TCP_NOTSENT_LOWAT", 25)',
    ),
    "node/sandbox/containers/bubblewrap.py": (
        'os.memfd_create("container")',
        '__import__("ctypes").CDLL(None).memfd_create(b"container", 1)',
    ),
}
"""An earlier release runs on our Python and libraries, which may lack these names."""


def compare(
    commit: str, words: Sequence[str], rounds: int, progress: Callable[[str], None]
) -> BenchReport:
    """Compare the benchmark that `words` name: the arguments of `econode bench`, or just `devnet`.

    Both sides use the libraries of this Python. Raises Problem.
    """
    recorder = FigureRecorder(
        "compare", {"commit": commit, "bench": " ".join(words), "rounds": rounds}
    )
    with tempfile.TemporaryDirectory(prefix="econode-bench-") as folder:
        unpack(commit, Path(folder))
        trees = {"this checkout": TREE, commit: Path(folder)}
        sides = {name: partial(_measure, name, tree, words) for name, tree in trees.items()}
        add_ratios(recorder, *take_turns(sides, rounds, progress))
    return recorder.finish()


def take_turns(
    sides: Mapping[str, Callable[[], BenchReport]], rounds: int, progress: Callable[[str], None]
) -> list[list[BenchReport]]:
    """Run the benchmarks in `sides` alternately; return each one's reports, one for each round."""
    order = list(sides)
    reports = {name: list[BenchReport]() for name in sides}
    for number in range(rounds):
        for name in order:
            progress(f"round {number + 1} of {rounds}: {name}")
            reports[name].append(sides[name]())
        order.reverse()  # so that a slowing machine favours neither side
    return list(reports.values())


def add_ratios(
    recorder: FigureRecorder, ours: Sequence[BenchReport], theirs: Sequence[BenchReport]
) -> None:
    """Record our figures. For those that the other side has too, also record its values, and the
    ratio of ours to theirs in each round."""
    for figure in ours[0].figures:
        here, there = (_list_values(side, figure.name) for side in (ours, theirs))
        if here:
            recorder.add(figure.name, figure.unit, here)
        if here and there:
            recorder.add(f"{figure.name}_other", figure.unit, there)
            if all(there):
                ratios = [one / other for one, other in zip(here, there, strict=True)]
                recorder.add(f"{figure.name}_ratio", "ratio", ratios)


def _list_values(reports: Sequence[BenchReport], name: str) -> list[float]:
    """A figure's value in each report; empty unless every report has the figure."""
    values = [each.value for report in reports for each in report.figures if each.name == name]
    return values if len(values) == len(reports) else []


def unpack(commit: str, folder: Path) -> None:
    """Write a commit of this clone into `folder`, fit to run on this Python. Raises Problem."""
    try:
        command = ["git", "-C", str(TREE), "archive", "--end-of-options", commit]
        files = subprocess.run(command, capture_output=True, check=True).stdout
        subprocess.run(["tar", "-x"], input=files, cwd=folder, capture_output=True, check=True)
    except subprocess.CalledProcessError as error:
        said = error.stderr.decode(errors="replace").strip()
        remedy = "run it from a clone, with a commit that `git log` shows"
        raise Problem("bench-commit", said, where=commit, remedy=remedy) from None
    for name, (old, new) in _SPELLINGS.items():
        for path in folder.rglob(name.rpartition("/")[2]):  # earlier releases had other folders
            path.write_text(path.read_text().replace(old, new))


def _measure(name: str, tree: Path, words: Sequence[str]) -> BenchReport:
    if list(words) == ["devnet"]:
        return measure_devnet(name, tree)
    command = [*make_command("node.cli"), "bench", *words, "--json"]
    environment = os.environ | {"PYTHONPATH": str(tree)}
    done = subprocess.run(command, capture_output=True, text=True, cwd=tree, env=environment)
    try:
        return msgspec.json.decode(done.stdout, type=BenchReport)
    except msgspec.DecodeError:
        said = " ".join((done.stdout or done.stderr).split())[-400:]
        remedy = "name a benchmark, and options, that both sides have"
        raise Problem("bench-compare", f"no figures: {said}", where=name, remedy=remedy) from None

"""Measures commands in this machine's system, on the home line, at a seller with a bare Debian."""

import os
import platform
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

from devnet.bench.jobs.night import ANN, BOB, Night
from devnet.bench.jobs.overnight import LINE
from devnet.bench.jobs.sites import open_routers
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.sharing.bare_node import ROOT_VARIABLE
from devnet.bench.sharing.exec_image import write_archive
from devnet.bench.sharing.exec_ways import Exec
from econode.exec.pack.environment import SNAPSHOT_BYTES_MAX
from node.problem import Problem

_PROGRAMS = ("debootstrap", "latexmk", "pdflatex", "make", "gcc")
_PAPER = r"""\documentclass{article}
\usepackage[T1]{fontenc}
\usepackage{amsmath,amssymb,booktabs,graphicx,hyperref,microtype,natbib,times}
\begin{document}
\tableofcontents
\section{A result}
As \citet{euler} has shown, $\sum_{n \in \mathbb{N}} n^{-2} = \pi^2 / 6$.
\bibliographystyle{plainnat}
\bibliography{paper}
\end{document}
"""
_REFERENCES = "@book{euler, author={Leonhard Euler}, title={Introductio}, year=1748, publisher={B}}"
_MAKEFILE = (
    "CFLAGS = -O2\nall: $(patsubst %.c,%.o,$(wildcard *.c))\n\t$(CC) -shared *.o -o /tmp/a\n"
)
_HEADERS = ("stdio", "stdlib", "string", "math", "pthread", "unistd", "sys/socket")
_SOURCES, _FUNCTIONS = 40, 30
_BUILD = ("sh", "-c", "make -s -B; rm *.o")


def measure(rounds: int, directory: Path | None) -> BenchReport:
    """Raises Problem."""
    if missing := [name for name in _PROGRAMS if not shutil.which(name)]:
        raise Problem("bench", f"this benchmark needs {', '.join(missing)} on PATH")
    recorder = FigureRecorder("exec in the buyer's system", {"rounds": rounds})
    with tempfile.TemporaryDirectory(prefix="econode-", dir=directory) as name:
        top = Path(name).resolve()
        _install_debian(top / "bare", "bubblewrap,ca-certificates,libsqlite3-0,python3")
        _install_debian(top / "compilers", "gcc,libc6-dev,make")
        with (top / "compilers/padding").open("wb") as file:  # see `_compare_builds`
            file.truncate(SNAPSHOT_BYTES_MAX)
        image = write_archive(top, top / "compilers")
        with open_bare_pair(top, top / "bare") as way:
            (paper := top / "paper").mkdir()
            (paper / "paper.tex").write_text(_PAPER)
            (paper / "paper.bib").write_text(_REFERENCES)
            measure_paper(recorder, way, paper, ["latexmk", "-pdf", "paper.tex"], rounds)
            _compare_builds(recorder, way, top / "program", image, rounds)
    return recorder.finish()


def _install_debian(root: Path, packages: str) -> None:
    release = platform.freedesktop_os_release()["VERSION_CODENAME"]
    command = ["debootstrap", "--variant=minbase", f"--include={packages}", release, str(root)]
    if subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True).returncode:
        raise Problem("bench", "debootstrap has failed", remedy="run this as root, on Debian")


@contextmanager
def open_bare_pair(top: Path, root: Path) -> Iterator[Exec]:
    """Run the block on Ann's machine. Bob's node sees the system below `root`."""
    names = ANN, BOB
    with open_routers(names, names, top, {BOB: LINE}) as site:
        night = Night(top, site, cores={BOB: os.cpu_count() or 1})
        night.lab.programs[BOB] = "devnet.bench.sharing.bare_node"
        night.lab.environment[ROOT_VARIABLE] = str(root)
        with closing(night):
            night.gather([BOB])
            with site.enter(ANN):
                yield Exec(top)


def _time(way: Exec, project: Path, argv: Sequence[str], *options: str) -> float:
    began_s = time.monotonic()
    way.run(project, argv, options)
    return time.monotonic() - began_s


def measure_paper(
    recorder: FigureRecorder, way: Exec, paper: Path, argv: Sequence[str], rounds: int
) -> None:
    recorder.add("listing the system", "s", [_time(way, paper, argv, "--system", "--dry-run")])
    recorder.add("a paper: the first run", "s", [_time(way, paper, argv, "--system")])
    if not any(paper.glob("*.pdf")):
        raise Problem("bench", "the paper's PDF has not come back")
    options = "--system", "--no-system"
    for option in options:
        way.run(paper, ["true"], [option])
    pairs = [[_time(way, paper, ["true"], option) for option in options] for _ in range(rounds)]
    for option, seconds in zip(options, zip(*pairs, strict=True), strict=True):
        recorder.add(f"a later run of `true`, with {option}", "s", list(seconds))


def _compare_builds(
    recorder: FigureRecorder, way: Exec, project: Path, image: Path, rounds: int
) -> None:
    project.mkdir()
    (project / "Makefile").write_text(_MAKEFILE)
    for number in range(_SOURCES):
        lines = [f"#include <{name}.h>" for name in _HEADERS]
        lines += [
            f"double f{number}_{x}(double *v, int n) {{ double s = 0;"
            f" for (int i = 0; i < n; i++) s += v[i] * (i % {x + 2}); return s; }}"
            for x in range(_FUNCTIONS)
        ]
        (project / f"part{number}.c").write_text("\n".join(lines) + "\n")
    # The control is an image on the seller's disk. A detached job leaves a large one there whole.
    way.run(project, ["true"], ["--detach", "--image", str(image)])
    ways = {"the system": ("--system",), "an image": ("--image", str(image))}
    times = [[_time(way, project, _BUILD, *x) for x in ways.values()] for _ in range(rounds + 1)]
    for name, (_, *later) in zip(ways, zip(*times, strict=True), strict=True):
        recorder.add(f"a later C build in {name}", "s", later)

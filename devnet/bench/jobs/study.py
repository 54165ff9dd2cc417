"""The benchmark scenario `study`: a repository is run again and again at an untrusted partner.

Ann works in a subfolder, on a terminal, and answers yes. After each run her project must equal a
copy in which the same series ran at home. Only the first run may ask, and at most twice.

Her Python and her commands imitate a Mac. Bob shares this machine's programs, so she calls make by
a name that only macOS has. She takes the option from the error, and a local channel serves it.
"""

import os
import shutil
import socket
import sqlite3
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import httpx

from devnet import conda_channel, like_a_mac
from devnet.bench.jobs.batch import Progress
from devnet.bench.jobs.functions import require
from devnet.bench.jobs.night import ANN, BOB, NAMES, Night
from devnet.bench.jobs.result import ScenarioPart
from devnet.bench.jobs.sites import Loopback
from devnet.bench.jobs.terminal import TypedSession, run_on_terminal
from econode.exec.environments.conda.conda_solving import name_subdir
from econode.machine.platforms import MACHINE
from node.problem import Problem

_TRAIN = """
import json, pathlib, pickle, sqlite3, sys

top = next(x for x in pathlib.Path.cwd().parents if (x / ".project-root").exists())
sys.path.insert(0, str(top / "src"))
from model import improve

checkpoint = pathlib.Path("out/last.pt")
checkpoint.parent.mkdir(exist_ok=True)
weights = pickle.loads(checkpoint.read_bytes()) if checkpoint.exists() else [0.0]
points = [float(path.read_text()) for path in sorted(top.glob("data/*.csv"))]
weights.append(improve(weights[-1], points, json.load(open("params.json"))["rate"]))
for path in (checkpoint, checkpoint.with_name(f"epoch-{len(weights)}.pt")):
    path.write_bytes(pickle.dumps(weights))
line = " ".join(f"{x},{y}" for x, y in enumerate(weights))
pathlib.Path("out/loss.svg").write_text(f'<svg><polyline points="{line}"/></svg>')
with open("train.log", "a") as log:
    print(len(weights), weights[-1], file=log)
db = sqlite3.connect(top / "runs.db")
db.executescript("pragma journal_mode = wal; create table if not exists runs (weight)")
with db:
    db.execute("insert into runs values (?)", weights[-1:])
db.close()
"""
_MODEL = "def improve(weight, points, rate):\n    return weight + rate * ({} - weight)\n"
_FILES = {
    ".gitignore": ".venv\n.stamps\ndata\nout\n*.db\n*.log\n",
    ".project-root": "",
    "src/model.py": _MODEL.format("max(points)"),
    "experiment/params.json": '{"rate": 0.5}',
    "experiment/train.py": _TRAIN,
    "experiment/Makefile": ".stamps/trained: params.json ../src/model.py $(wildcard ../data/*)\n"
    "\t../.venv/bin/python train.py\n\tmkdir -p .stamps; echo trained >> $@\n",
}
_EDITS = {
    "first run": ("experiment/params.json", '{"rate": 0.25}'),
    "detached": ("src/model.py", _MODEL.format("sum(points) / len(points)")),
    "new data": ("data/new.csv", "1000"),
}
_QUESTIONS_MAX = 2
_POLL_SECONDS = 0.2
_MAKE = "gnumake"


def run_study(full: bool, directory: Path | None, progress: Progress) -> Iterator[ScenarioPart]:
    """With `full`, the data set has 50,000 files. Raises Problem."""
    require()
    if missing := [name for name in ("git", "make") if not shutil.which(name, path=os.defpath)]:
        raise Problem("bench-jobs", f"the job study needs {' and '.join(missing)}")
    with tempfile.TemporaryDirectory(prefix="econode-jobs-", dir=directory) as name:
        folder = Path(name).resolve()
        project = _create(folder / "away", 50_000 if full else 200)
        control = _create(folder / "at-home", 50_000 if full else 200)
        _publish_make(folder)
        with closing(Night(folder, Loopback(NAMES))) as night:
            night.lab.environment["CONDA_CHANNEL_ALIAS"] = folder.as_uri()
            night.gather([BOB])
            refusal = _type_command(folder, project, "exec", "--", _MAKE)
            lack = f"has no program '{_MAKE}'"
            said = " ".join(refusal.text.split())
            if not refusal.exit_code or lack not in said or f"--with {_MAKE}" in said:
                detail = f"expected `{lack}` and no guessed package, got {refusal.text[-500:]}"
                raise Problem("bench-jobs", detail)
            for number, (title, (path, text)) in enumerate(_EDITS.items()):
                progress(f"study, {title}")
                for copy in (project, control):
                    (copy / path).write_text(text)
                least_s = _make_at_home(control)
                began_s = time.monotonic()
                sessions = _make_at_partner(folder, project, detaches=title == "detached")
                seconds = time.monotonic() - began_s
                job = night.ask(ANN, "/v1/jobs")["jobs"][0]
                faults = _list_faults(sessions, 0 if number else _QUESTIONS_MAX)
                if number == len(_EDITS) - 1:
                    faults += _look_into_run(folder, project)
                if differing := _read_files(project).items() ^ _read_files(control).items():
                    faults.append(f"these differ from the run at home: {sorted(dict(differing))}")
                burned, unsound = night.owners.audit()
                yield ScenarioPart(
                    job="study",
                    name=title,
                    tasks=job["done"],
                    seconds=seconds,
                    least_s=least_s,
                    cost=job["paid"],
                    failed=job["failed"],
                    burned=burned,
                    faults=(*faults, *unsound, *["credits were burned"] * bool(burned)),
                )


def _publish_make(mirror: Path) -> None:
    program = Path(shutil.which("make", path=os.defpath) or "make")
    files = {f"bin/{_MAKE}": program.read_bytes()}
    conda_channel.publish(mirror / "conda-forge", _MAKE, "1", files, name_subdir(MACHINE))


def _create(top: Path, data_files: int) -> Path:
    """Write the repository with its data set, and run it once."""
    project = top / "study"
    data = {f"../data-set/{number}.csv": str(number % 97) for number in range(data_files)}
    for name, text in (_FILES | data).items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    (project / "data").symlink_to(top / "data-set")
    environment = [sys.executable, "-m", "uv", "venv", "--offline", "--python", sys.executable]
    for command in (environment, ["git", "init"], ["git", "add", "--all"]):
        subprocess.run(command, cwd=project, check=True, capture_output=True)
    like_a_mac.disguise_environment(project / ".venv")
    _make_at_home(project)
    return project


def _make_at_home(project: Path) -> float:
    began_s = time.monotonic()
    folder = project / "experiment"
    subprocess.run(["make"], cwd=folder, env={"PATH": os.defpath}, check=True, capture_output=True)
    return time.monotonic() - began_s


def _type_command(folder: Path, project: Path, *words: str) -> TypedSession:
    command = [sys.executable, "-m", like_a_mac.__name__, "econode_command", "node.cli", *words]
    variables = {
        "ECONODE_HOME": str(folder / ANN),
        "ECONODE_CACHE": str(folder / "cache"),
        "PATH": os.defpath,
        "CONDA_CHANNEL_ALIAS": folder.as_uri(),
    }
    return run_on_terminal(command, project / "experiment", variables)


def _make_at_partner(folder: Path, project: Path, detaches: bool) -> list[TypedSession]:
    type_command = partial(_type_command, folder, project)
    if not detaches:
        return [type_command("exec", "--with", _MAKE, "--", _MAKE)]
    start = type_command("exec", "--detach", "--with", _MAKE, "--", _MAKE)
    job = start.text.split()[-1]
    return [start, type_command("job", "logs", job, "--follow"), type_command("job", "fetch", job)]


def _look_into_run(folder: Path, project: Path) -> list[str]:
    """Read a file of a run through its web page, and through a shell. Returns the faults."""
    type_command = partial(_type_command, folder, project)
    server = "../.venv/bin/python", "-m", "http.server", "6006"
    start = type_command("exec", "--detach", "--", *server)
    job = start.text.split()[-1]
    with socket.create_server(("127.0.0.1", 0)) as unused:
        port = unused.getsockname()[1]
    with ThreadPoolExecutor() as pool:
        forward = pool.submit(type_command, "job", "logs", job, "--port", f"{port}:6006")
        try:
            shell = type_command("job", "shell", job, "--", "cat", "params.json")
            page = ""
            while not (page or wait([forward], _POLL_SECONDS).done):
                with suppress(httpx.TransportError):  # the server does not listen yet
                    page = httpx.get(f"http://127.0.0.1:{port}/params.json", trust_env=False).text
        finally:
            cancel = type_command("job", "cancel", job)
    forward.result()  # raises if that command has hung
    expected = (project / "experiment/params.json").read_text()
    wrong = [text for text in (page, shell.text) if expected not in text]
    faults = _list_faults([start, shell, cancel], 0)
    return faults + [f"expected {expected}, got {text!r}" for text in wrong]


def _list_faults(sessions: list[TypedSession], questions_max: int) -> list[str]:
    faults = [f"a command has failed: {each.text[-500:]}" for each in sessions if each.exit_code]
    if "builds for Linux" not in " ".join(sessions[0].text.split()):
        faults.append("the change of platform was not named")
    if (questions := sum(each.questions for each in sessions)) > questions_max:
        faults.append(f"expected at most {questions_max} questions, got {questions}")
    return faults


def _read_files(project: Path) -> dict[str, bytes]:
    """The content of each file. A database's bytes depend on the release of SQLite."""
    files = {}
    for path in project.rglob("*"):
        name = path.relative_to(project)
        if path.is_file() and {".git", ".venv", "__pycache__"}.isdisjoint(name.parts):
            files[str(name)] = path.read_bytes()
    with closing(sqlite3.connect(project / "runs.db")) as db:
        files["runs.db"] = "\n".join(db.iterdump()).encode()
    return files

"""`econode bench exec`: a command with its folder over a slow line, beside rsync and ssh."""

import os
import random
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

from devnet.bench.jobs.night import ANN, BOB, NAMES, Night
from devnet.bench.jobs.overnight import LINE
from devnet.bench.jobs.sites import Loopback, Routers, open_routers
from devnet.bench.report import Recorder, Report
from node.problem import Problem

SMALL_FILES = 5_000
CSV_BYTES = 100_000_000
_SSH_PORT = 2222
_MIB = 1 << 20

Run = Callable[[Path], object]


def measure(rounds: int, has_sizes: bool, directory: Path | None) -> Report:
    """Raises Problem."""
    if missing := [
        name for name in ("rsync", "ssh", "ssh-keygen", "sshd") if not shutil.which(name)
    ]:
        raise Problem("bench", f"this benchmark needs {', '.join(missing)} on PATH")
    recorder = Recorder("exec", {"rounds": rounds})
    with tempfile.TemporaryDirectory(prefix="econode-exec-", dir=directory) as name:
        folder = Path(name).resolve()
        with (
            open_routers((ANN, BOB), (ANN, BOB), folder, {BOB: LINE}) as site,
            closing(Night(folder, site)) as night,
        ):
            night.gather([BOB])
            with _serve_ssh(folder, site) as rival, site.enter(ANN):
                _compare(
                    recorder,
                    folder,
                    {"exec": partial(_exec, folder), "rsync and ssh": rival},
                    rounds,
                )
    if has_sizes:
        with tempfile.TemporaryDirectory(prefix="econode-exec-", dir=directory) as name:
            _measure_sizes(recorder, Path(name).resolve())
    return recorder.finish()


def _exec(top: Path, project: Path) -> int:
    """Run `true` at the partner, and return the command's peak memory in bytes."""
    variables = {
        "ECONODE_HOME": str(top / ANN),
        "ECONODE_CACHE": str(top / "cache"),
        "PATH": os.defpath,
    }
    command = [str(Path(sys.executable).with_name("econode")), "exec", "--yes", "--", "true"]
    with subprocess.Popen(
        command, cwd=project, env=variables, stdin=subprocess.DEVNULL, stderr=subprocess.PIPE
    ) as process:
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


@contextmanager
def _serve_ssh(top: Path, site: Routers) -> Iterator[Run]:
    """Run sshd at Bob's, and yield a function that does with it what `exec` does."""
    key = top / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    site.internet.forward(BOB, _SSH_PORT)
    host = site.internet.addresses[BOB]
    (top / "hosts").write_text(f"[{host}]:{_SSH_PORT} {key.with_suffix('.pub').read_text()}")
    settings = f"AuthorizedKeysFile={key}.pub StrictModes=no PidFile=none PasswordAuthentication=no"
    server = [str(shutil.which("sshd")), "-De", "-f", os.devnull, "-h", str(key), f"-p{_SSH_PORT}"]
    server += [f"-o{each}" for each in (*settings.split(), "LogLevel=error", f"SetEnv=HOME={top}")]
    ssh = [
        "ssh",
        "-F",
        os.devnull,
        "-i",
        str(key),
        f"-p{_SSH_PORT}",
        f"-oUserKnownHostsFile={top}/hosts",
    ]
    rsync = ["rsync", "-az", "-e", shlex.join(ssh), f"--rsync-path={shutil.which('rsync')}"]

    def run(project: Path) -> None:
        there = f"{host}:{project}-copy/"
        for command in (
            [*rsync, f"{project}/", there],
            [*ssh, host, "true"],
            [*rsync, there, f"{project}/"],
        ):
            if subprocess.run(command, stdin=subprocess.DEVNULL).returncode:
                raise Problem("bench", f"{command[0]} failed")

    with site.enter(BOB):
        process = subprocess.Popen(server)
    try:
        yield run
    finally:
        process.terminate()
        process.wait()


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


def _compare(recorder: Recorder, top: Path, ways: dict[str, Run], rounds: int) -> None:
    (top / "empty").mkdir()
    for run in ways.values():  # the first command opens a tab
        run(top / "empty")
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


def _measure_sizes(recorder: Recorder, top: Path) -> None:
    """How time and memory grow with the folder. On loopback, so that the line hides nothing."""
    with closing(Night(top, Loopback(NAMES))) as night:
        night.gather([BOB])
        _exec(top, night.find_project(ANN))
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
        for count in (SMALL_FILES, 10 * SMALL_FILES):
            _write_small(project := top / f"files-{count}", random.Random(count), count)
            os.sync()
            recorder.add(f"{count:,} files on loopback", "s", [_time(partial(_exec, top), project)])

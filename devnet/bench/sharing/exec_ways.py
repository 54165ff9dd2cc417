"""The two ways to work at a partner that `econode bench exec` compares."""

import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
import venv
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

from devnet.bench.jobs.night import ANN, BOB, Night
from devnet.bench.jobs.sites import Routers, open_routers
from econode.workspace import Workspace
from node.problem import Problem

_SSH_PORT = 2222
_CONNECT_SECONDS = 30.0

Process = subprocess.Popen[bytes]
Line = tuple[float, float]
"""A line's Mbit/s, and its round trip in milliseconds."""


class Exec:
    name = "exec"

    def __init__(self, top: Path) -> None:
        self._command = [str(Path(sys.executable).with_name("econode")), "exec", "--yes"]
        environment = top / "environment"  # an empty one needs no package index
        if not environment.exists():
            venv.create(environment, symlinks=True)
        self._variables = {
            "ECONODE_HOME": str(top / ANN),
            "ECONODE_CACHE": str(top / "cache"),
            "VIRTUAL_ENV": str(environment),
            "PATH": f"{environment}/bin:{os.defpath}",
        }

    def run(
        self, project: Path, argv: Sequence[str] = ("true",), options: Sequence[str] = ()
    ) -> None:
        """Send the project, run a command in it, and fetch the changes."""
        _run([*self._command, *options, "--", *argv], cwd=project, env=self._variables)

    def run_detached(self, project: Path, argv: Sequence[str], options: Sequence[str]) -> None:
        """Detach a command, and wait for its end."""
        command = [*self._command, "--detach", *options, "--", *argv]
        job = _run(command, cwd=project, env=self._variables).strip()
        _run([command[0], "job", "wait", job], cwd=project, env=self._variables)

    def start(
        self, project: Path, argv: Sequence[str], options: Sequence[str], **streams: Any
    ) -> AbstractContextManager[Process]:
        command = [*self._command, *options, "--", *argv]
        return _start(command, cwd=project, env=self._variables, **streams)

    def list_port_options(self, port: int) -> list[str]:
        return ["--port", str(port)]

    @contextmanager
    def open_steps(self, project: Path) -> Iterator[Callable[[], object]]:
        """Yield a function that runs `true` in a workspace."""
        with patch.dict(os.environ, self._variables), Workspace(cwd=project, yes=True) as space:
            yield partial(space.run, ["true"], check=True, capture_output=True)


class Ssh:
    """Does what `Exec` does, by rsync and ssh over one shared connection."""

    name = "rsync and ssh"

    def __init__(self, command: list[str], host: str, rsync_options: str = "-az") -> None:
        self._command = command
        self._host = host
        self._rsync_options = rsync_options

    def use_rsync_options(self, options: str) -> Ssh:
        return Ssh(self._command, self._host, options)

    def run(self, project: Path, argv: Sequence[str] = ("true",)) -> None:
        rsync = ["rsync", self._rsync_options, "-e", shlex.join(self._command)]
        rsync.append(f"--rsync-path={shutil.which('rsync')}")
        copy = f"{project}-copy/"
        _run([*rsync, f"{project}/", f"{self._host}:{copy}"])
        _run([*self._command, self._host, f"cd {shlex.quote(copy)} && {shlex.join(argv)}"])
        _run([*rsync, f"{self._host}:{copy}", f"{project}/"])

    def start(
        self, project: Path, argv: Sequence[str], options: Sequence[str], **streams: Any
    ) -> AbstractContextManager[Process]:
        command = [*self._command, *options, self._host, shlex.join(argv)]
        return _start(command, cwd=project, **streams)

    def list_port_options(self, port: int) -> list[str]:
        return ["-L", f"127.0.0.1:{port}:127.0.0.1:{port}"]

    @contextmanager
    def open_steps(self, project: Path) -> Iterator[Callable[[], object]]:
        """Yield a function that runs `true` by ssh alone, which sends and fetches no file."""
        yield partial(_run, [*self._command, self._host, "true"])


Way = Exec | Ssh


@contextmanager
def open_pair(directory: Path | None, line: Line | None) -> Iterator[tuple[Path, Routers, Night]]:
    """Start Ann's and Bob's nodes in a temporary folder. No `line` is a LAN. Raises Problem."""
    with ExitStack() as stack:
        name = stack.enter_context(tempfile.TemporaryDirectory(prefix="econode-", dir=directory))
        top = Path(name).resolve()
        lines = {BOB: line} if line else {}
        site = stack.enter_context(open_routers((ANN, BOB), (ANN, BOB), top, lines))
        night = stack.enter_context(closing(Night(top, site)))
        night.gather([BOB])
        yield top, site, night


@contextmanager
def open_ways(directory: Path | None, line: Line | None) -> Iterator[tuple[Path, list[Way]]]:
    """Run the block on Ann's machine. Yields the pair's folder, and both ways to Bob's."""
    with open_pair(directory, line) as (top, site, _), ExitStack() as stack:
        ssh = _connect_ssh(top, site, stack)
        with site.enter(ANN):
            yield top, [Exec(top), ssh]


def _connect_ssh(top: Path, site: Routers, stack: ExitStack) -> Ssh:
    key = top / "key"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    site.internet.forward(BOB, _SSH_PORT)
    host = site.internet.addresses[BOB]
    (top / "hosts").write_text(f"[{host}]:{_SSH_PORT} {key.with_suffix('.pub').read_text()}")
    settings = f"AuthorizedKeysFile={key}.pub StrictModes=no PidFile=none PasswordAuthentication=no"
    server = [str(shutil.which("sshd")), "-De", "-f", os.devnull, "-h", str(key), f"-p{_SSH_PORT}"]
    server += [f"-o{each}" for each in (*settings.split(), "LogLevel=error", f"SetEnv=HOME={top}")]
    with site.enter(BOB):
        stack.enter_context(_start(server))
    # A socket's path must be short, which one in the user's folder may not be.
    control = Path(stack.enter_context(tempfile.TemporaryDirectory())) / "ssh"
    ssh = ["ssh", "-F", os.devnull, "-i", str(key), f"-p{_SSH_PORT}"]
    ssh += [f"-oUserKnownHostsFile={top}/hosts", f"-oControlPath={control}"]
    with site.enter(ANN):
        master = stack.enter_context(_start([*ssh, "-MNn", "-oConnectionAttempts=10", host]))
    deadline_s = time.monotonic() + _CONNECT_SECONDS
    while not control.exists():
        if master.poll() is not None or time.monotonic() > deadline_s:
            raise Problem("bench", "ssh has not connected", remedy="see its message above")
        time.sleep(0.05)
    return Ssh(ssh, host)


def _run(command: Sequence[str], **options: Any) -> str:
    ended = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, **options)
    if ended.returncode:
        raise Problem("bench", f"{command[0]} failed: {ended.stderr.decode()}")
    return ended.stdout.decode()


@contextmanager
def _start(command: Sequence[str], **options: Any) -> Iterator[Process]:
    with subprocess.Popen(command, **options) as process:
        try:
            yield process
        finally:
            process.terminate()

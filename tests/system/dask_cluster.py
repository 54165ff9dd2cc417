"""A real Dask cluster on loopback."""

import os
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from devnet.manifest import choose_ports
from tests.system.network import make_environment

LOOPBACK = ("--host", "127.0.0.1", "--no-dashboard", "--dashboard-address", "127.0.0.1:0")


class Dask:
    """The processes of a cluster, which run in `folder`."""

    def __init__(self, folder: Path) -> None:
        self._folder, self._processes = folder, []
        (self._port,) = choose_ports(1)
        self.address = f"tcp://127.0.0.1:{self._port}"

    def start_scheduler(self):
        return self._start("scheduler", "--port", str(self._port))

    def start_worker(self, threads: int, nanny: str = "--no-nanny", **environment: str):
        flags = ("--nthreads", str(threads), nanny, "--local-directory", self._folder / "scratch")
        return self._start("worker", self.address, *flags, **environment)

    def _start(self, verb, *arguments, **environment):
        with open(self._folder / "dask.log", "ab") as log:
            process = subprocess.Popen(
                [sys.executable, "-m", f"distributed.cli.dask_{verb}", *arguments, *LOOPBACK],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self._folder,
                env=make_environment() | environment,
                start_new_session=True,
            )
        self._processes.append(process)
        return process

    def kill(self, process) -> None:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def end(self) -> None:
        for process in self._processes:
            self.kill(process)

"""The node processes of a devnet: starts, watches and kills them, and leaves none running.

Start nodes from a thread that lives as long as the devnet does (`devnet/launcher.py` says why).
"""

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from devnet.warm import WarmProcess, can_start
from node.home.config_file import ENVIRONMENT_PREFIX
from node.home.folder import Home
from node.machine.installation import _check_libp2p, make_command
from node.machine.signals import handle_signals

STOP_S_MAX = 40.0
"""How long nodes have to end after SIGTERM, before SIGKILL."""
KILLED_S_MAX = 10.0
LOG_LINES_SHOWN = 20
_LOG_BYTES_READ = 16 * 1024
_POLL_S = 0.05
_ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class DevnetInterrupted(BaseException):
    """Ctrl-C, SIGTERM or SIGHUP: the devnet ends its nodes and then itself."""


@contextlib.contextmanager
def raise_on_signals() -> Iterator[None]:
    """Raise DevnetInterrupted in the main thread on the signals that end a devnet."""

    def interrupt(number: int) -> None:
        raise DevnetInterrupted(signal.Signals(number).name)

    with handle_signals(_ENDING, interrupt):
        yield


class NodeProcess:
    """One node: `command` runs in a session of its own, and its output is appended to `log_path`.
    `environment` is added to the usual one."""

    def __init__(
        self,
        name: str,
        command: Sequence[str],
        log_path: Path,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        self.name = name
        self.log_path = log_path
        self.exit_code: int | None = None
        self.starts = 0
        self._command = list(command)
        self._environment = dict(environment or {})
        self.process: subprocess.Popen[bytes] | WarmProcess | None = None

    @property
    def pid(self) -> int | None:
        return self.process.pid if self.process else None

    def start(self) -> None:
        _check_libp2p()
        environment = build_environment(os.environ) | self._environment
        program = make_command("node.cli")
        with open(self.log_path, "ab") as log:
            if self._command[: len(program)] == program and can_start(self._environment):
                words = self._command[len(program) :]
                self.process = WarmProcess(words, environment, log, log)
            else:
                self.process = subprocess.Popen(
                    [*make_command("devnet.launcher"), str(os.getpid()), *self._command],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    env=environment,
                    start_new_session=True,  # Ctrl-C reaches the devnet alone, which ends its nodes
                )
        self.exit_code = None
        self.starts += 1

    def is_running(self) -> bool:
        if self.process is None:
            return False
        self.exit_code = self.process.poll()
        return self.exit_code is None

    def send(self, number: signal.Signals) -> None:
        """Signal the node's process group; does nothing if it has ended."""
        if self.process is not None and self.is_running():
            with contextlib.suppress(ProcessLookupError):  # it has just ended
                os.killpg(self.process.pid, number)

    def kill(self) -> None:
        """Kill the node with SIGKILL, and wait until it is gone."""
        self.send(signal.SIGKILL)
        if self.process is not None:
            self.exit_code = self.process.wait(KILLED_S_MAX)

    def read_log_end(self) -> str:
        """The last lines of the node's log, for an error message."""
        try:
            with open(self.log_path, "rb") as log:
                log.seek(max(0, log.seek(0, os.SEEK_END) - _LOG_BYTES_READ))
                text = log.read(_LOG_BYTES_READ).decode("utf-8", "replace")
        except OSError as error:
            return f"({error})"
        return "\n".join(text.splitlines()[-LOG_LINES_SHOWN:])


def make_process(home: Home, environment: Mapping[str, str] | None = None) -> NodeProcess:
    command = [*make_command("node.cli"), "start", "--home", str(home.path)]
    return NodeProcess(home.path.name, command, home.path.with_suffix(".log"), environment)


@contextlib.contextmanager
def run_homes(homes: list[Home]) -> Iterator[list[Home]]:
    """Run a node in each home until the block ends."""
    processes = [make_process(home) for home in homes]
    try:
        for process in processes:
            process.start()
        yield homes
    finally:
        stop_all(processes)


def stop_all(nodes: Sequence[NodeProcess], stop_s_max: float = STOP_S_MAX) -> list[str]:
    """Stop all nodes: SIGTERM, then SIGKILL after `stop_s_max` seconds or at the next Ctrl-C.

    Returns a message for each node that did not stop cleanly. Signals do not interrupt this
    function.
    """
    hurry: list[int] = []
    with handle_signals(_ENDING, hurry.append):
        running = [node for node in nodes if node.is_running()]
        for node in running:
            node.send(signal.SIGTERM)
        deadline = time.monotonic() + stop_s_max
        while any(node.is_running() for node in running):
            if hurry or time.monotonic() > deadline:
                break
            time.sleep(_POLL_S)
        faults = []
        for node in running:
            if node.is_running():
                node.kill()
                faults.append(f"{node.name} did not end on SIGTERM and was killed")
            elif node.exit_code:
                faults.append(f"{node.name} ended with exit code {node.exit_code}")
    return faults


def build_environment(environment: Mapping[str, str]) -> dict[str, str]:
    """The environment of a node. ECONODE_* is left out, because it would override the configuration
    in the homes of all nodes."""
    return {
        name: value
        for name, value in environment.items()
        if not name.startswith(ENVIRONMENT_PREFIX)
    }

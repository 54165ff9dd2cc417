"""The process that runs one command for a Python program. `handover` starts it.

Its standard streams are the command's. Its arguments are descriptors. The first is a file that
holds the request, and at the end the summary. The second is a pipe, which gets the job's id once
the command's output is about to follow. The third is a pipe that brings signals for the command.
"""

import json
import os
import resource
import signal
import sys
import time
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from typing import Any, NoReturn

from econode.exec import session, stages
from econode.exec.describe.completion import read_consent
from econode.exec.describe.option import Interface
from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.program_display import ProgramDisplay, open_caller
from econode.functions.termination import start_thread

_ENDING_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGKILL)
_RETRY_SECONDS = 0.1


class _HelperDisplay(ProgramDisplay):
    def __init__(self, request: dict[str, Any], started_pipe: int) -> None:
        super().__init__(Interface(request["interface"]), request["is_quiet"])
        self._started_pipe = started_pipe
        self._is_announced = False

    def announce_attended(self, job: str) -> None:
        if not self._is_announced:  # a command may wait for another job, or move
            self._is_announced = True
            with suppress(BrokenPipeError):  # the program has ended
                os.write(self._started_pipe, job.encode())


def _serve(request: dict[str, Any], display: Display) -> int:
    with session.open_link(partial(open_caller, request["node"]), display) as link:
        if request["action"] == "start":
            options = Options(**request["options"] | {"interface": Interface(request["interface"])})
            return stages.execute(options, link, read_consent(options))
        job = request["job"]
        if request["action"] == "step":
            from econode.exec.workspaces.entrance import run_inside

            return run_inside(link, job, request["argv"], request["variables"])
        from econode.exec.deliver import earlier_command
        from econode.exec.earlier_jobs import job_log, retrieval

        os.chdir(earlier_command.find_root(link, job))
        if request["action"] == "attach":
            return job_log.attach(link, job)
        return retrieval.fetch(link, job, bool(request["accept"]), request["accept"])


def _exit_with_parent(parent: int, display: Display, is_step: bool) -> None:
    """An attended command must not go on spending after its program was killed."""
    while os.getppid() == parent:
        time.sleep(1)
    if is_step:  # the node cancels only whole jobs
        display.pass_signal(signal.SIGKILL)
    os._exit(128 + signal.SIGHUP)


def _pass_signals(pipe: int, display: Display) -> None:
    """If a signal that would end the command cannot reach it, it ends this process instead."""
    while data := os.read(pipe, 1):
        while not (has_come := display.pass_signal(data[0])):
            if display.forward_signal is None or data[0] in _ENDING_SIGNALS:
                break
            time.sleep(_RETRY_SECONDS)
        if not has_come:
            os.kill(os.getpid(), data[0])


def _exit(exit_code: int, display: Display) -> NoReturn:
    """End by a signal if the command has, so that `returncode` is negative as in `subprocess`."""
    number = exit_code - 128
    is_unread = number == signal.SIGPIPE and display.summary.exit_code is None
    if is_unread or number in display.sent_signals:
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        with suppress(OSError):  # KILL has no handler
            signal.signal(number, signal.SIG_DFL)
        os.kill(os.getpid(), number)
    os._exit(exit_code)  # a thread may still wait for input


def main() -> None:
    exchange_file, started_pipe, signal_pipe = map(int, sys.argv[1:])
    with open(exchange_file, "r+") as exchange:
        request = json.load(exchange)
        display = _HelperDisplay(request, started_pipe)
        start_thread(_exit_with_parent, request["parent"], display, request["action"] == "step")
        start_thread(_pass_signals, signal_pipe, display)
        try:
            exit_code = session.perform(partial(_serve, request), display)
        except KeyboardInterrupt:
            exit_code = 128 + signal.SIGINT
        exchange.write("\n" + json.dumps(asdict(display.summary)) + "\n")
    _exit(exit_code, display)

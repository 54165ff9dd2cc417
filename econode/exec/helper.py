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
from econode.exec.describe.interfaces import Door
from econode.exec.describe.options import Options, list_paths, read_memory
from econode.exec.display import Display
from econode.exec.program_display import ProgramDisplay, open_caller
from econode.folders.consent import Consent
from econode.formats.commands.steps import WORKSPACE_ARGV
from econode.pool.termination import start_thread

_ENDING_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM, signal.SIGKILL)
_RETRY_SECONDS = 0.1


class _HelperDisplay(ProgramDisplay):
    def __init__(self, request: dict[str, Any], started_pipe: int) -> None:
        super().__init__(Door(request["door"]), request["is_quiet"])
        self._started_pipe = started_pipe

    def announce_attended(self, job: str) -> None:
        with suppress(BrokenPipeError):  # the command has moved, and was announced before
            os.write(self._started_pipe, job.encode())


def _read_options(request: dict[str, Any]) -> Options:
    given = request["options"]
    idle_s = request.get("idle_s", 0)
    return Options(
        argv=request["argv"],
        idle_s=idle_s,
        typed_argv=WORKSPACE_ARGV if idle_s else (),
        on=given.get("on"),
        cores=given.get("cores"),
        memory_bytes=read_memory(given.get("memory"), "memory"),
        variables=given.get("env", {}),
        budget=given.get("budget"),
        paths=list_paths(given.get("root"), given.get("include", ()), given.get("outputs", ())),
        is_detached=given.get("detach", False),
        is_confirmed=given.get("yes", False),
        gpus=given.get("gpus"),
        time_limit_s=given.get("time_limit", 0),
        may_retry=given.get("retry", False),
        is_checked=given.get("verify", False),
        after=given.get("after"),
        tools=given.get("tools", ()),
        image=given.get("image") or "",
        entry_point=given.get("entrypoint"),
        system=given.get("system"),
    )


def _serve(request: dict[str, Any], display: Display) -> int:
    with session.open_link(partial(open_caller, request["node"]), display) as link:
        if request["action"] == "start":
            options = _read_options(request)
            consent = Consent(os.getcwdb(), options.paths)
            options = stages.complete_options(options, consent, display)
            return stages.run_command(options, link, consent)
        from econode.exec.deliver import earlier_job

        if request["action"] == "step":
            variables = request["options"].get("env", {})
            return earlier_job.run_inside(link, request["job"], request["argv"], variables)
        os.chdir(earlier_job.find_root(link, request["job"]))
        if request["action"] == "attach":
            return earlier_job.attach(link, request["job"])
        return earlier_job.fetch(link, request["job"], bool(request["accept"]), request["accept"])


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

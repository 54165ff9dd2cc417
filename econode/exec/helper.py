"""The process that runs one command for a Python program. `handover` starts it.

Its standard streams are the command's. Its two arguments are descriptors. The first is a file that
holds the request, and at the end the summary. The second is a pipe, which gets the job's id once
the command's output is about to follow.
"""

import json
import os
import signal
import sys
import time
from contextlib import suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Any

from econode.client.address import Place
from econode.client.caller import Caller
from econode.client.plain_transport import PlainTransport
from econode.client.transport import Blocking, finish
from econode.exec import starting, summarizing
from econode.exec.display import Display
from econode.exec.link import explain
from econode.exec.options import Options, list_paths, read_memory
from econode.folders.consent import Consent
from econode.formats.commands.messages import STDERR
from econode.pool.termination import start_thread
from econode.problem import Problem
from econode.text.json_text import make_printable

_PATIENCE_SECONDS = 1.0
"""For one request. The link itself waits for a node that restarts."""


class _ProgramDisplay(Display):
    """Asks nothing. If it `is_quiet`, standard error gets only the command's own bytes."""

    def __init__(self, started_pipe: int, is_quiet: bool) -> None:
        super().__init__(self._print_unless_quiet)
        self._started_pipe = started_pipe
        self._is_quiet = is_quiet

    def _print_unless_quiet(self, line: str) -> None:
        if not self._is_quiet:
            os.write(STDERR, f"{make_printable(line)}\n".encode())

    def reset_terminal(self) -> None:
        if self._is_quiet:
            self._is_mid_line = False
        super().reset_terminal()

    def can_ask(self) -> bool:
        return False

    def report_problem(self, problem: Problem) -> None:
        if problem.type == "not-confirmed":
            problem.remedy = "yes=True agrees that the partner can read it"
        self.note_problem(problem)

    def announce_attended(self, job: str) -> None:
        with suppress(BrokenPipeError):  # the command has moved, and was announced before
            os.write(self._started_pipe, job.encode())

    def announce_detached(self, job: str) -> None:
        """The summary has the id, and follows at once."""


def _open_caller(node: dict[str, Any]) -> Caller:
    place = Place(Path(node["home"]), node["url"], node["token"])
    with explain():
        if (place.url or "").lower().startswith("https:"):
            from econode.client.authorities import make_context  # slow to import

            transport = Blocking(make_context(node["ca_file"]))
        else:
            transport = PlainTransport(verify=False)
        caller = Caller(place.find, transport, None, _PATIENCE_SECONDS)
        finish(caller.open())
    return caller


def _read_options(argv: list[str], given: dict[str, Any]) -> Options:
    return Options(
        argv=argv,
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
    )


def _serve(request: dict[str, Any], display: Display) -> int:
    with summarizing.open_link(partial(_open_caller, request["node"]), display) as link:
        if request["action"] == "start":
            options = _read_options(request["argv"], request["options"])
            consent = Consent(os.getcwdb(), options.paths)
            options = starting.complete_options(options, consent, display)
            return starting.run_command(options, link, consent)
        from econode.exec import returning

        os.chdir(returning.find_root(link, request["job"]))
        if request["action"] == "attach":
            return returning.attach(link, request["job"])
        return returning.fetch(link, request["job"], bool(request["accept"]), request["accept"])


def _exit_with_parent(parent: int) -> None:
    """An attended command must not go on spending after its program was killed."""
    while os.getppid() == parent:
        time.sleep(1)
    os._exit(128 + signal.SIGHUP)


def main() -> None:
    exchange_file, started_pipe = map(int, sys.argv[1:])
    with open(exchange_file, "r+") as exchange:
        request = json.load(exchange)
        start_thread(_exit_with_parent, request["parent"])
        display = _ProgramDisplay(started_pipe, request["is_quiet"])
        try:
            exit_code = summarizing.perform(partial(_serve, request), display)
        except KeyboardInterrupt:
            exit_code = 128 + signal.SIGINT
        exchange.write("\n" + json.dumps(asdict(display.summary)) + "\n")
    os._exit(exit_code)  # a thread may still wait for input

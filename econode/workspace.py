"""A container at a partner that stays alive between commands.

from econode.workspace import Workspace

with Workspace(yes=True) as space:
    space.run("python3 -m http.server 8000 &", shell=True)
    print(space.run(["pytest"], capture_output=True, text=True).stdout)
"""

import io
import os
import signal
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Self, Unpack

from econode.commands import CompletedCommand, complete, decode_text, spawn
from econode.connection import connect_anew
from econode.errors import CommandFailed
from econode.exec import session
from econode.exec.deliver.earlier_command import find_running
from econode.exec.describe.forms import PortPair
from econode.exec.describe.option import Interface
from econode.exec.display import OWN_FAILURE_EXIT_CODE
from econode.exec.formats.messages import STDERR, STDOUT, Done, Interrupt
from econode.exec.formats.steps import IDLE_SECONDS, INPUT_BYTES_MAX
from econode.exec.handover import CommandOptions, check_summary, make_workspace_request, read_argv
from econode.exec.link import NodeLink
from econode.exec.program_display import ProgramDisplay, open_caller
from econode.exec.routes import SHOW
from econode.exec.run.ports import Forwarder
from econode.exec.summary import Summary
from econode.exec.workspaces.entrance import open_workspace_files
from econode.exec.workspaces.step import StepOptions, WorkspaceStep
from econode.exec.workspaces.step_variables import choose_for_step, find_terms
from econode.node import Node
from econode.problem import Problem

_SIGNAL_SECONDS = 5.0
_CLEAN_UP_SECONDS = 0.25


class _StepDisplay(ProgramDisplay):
    def __init__(self, captures: bool) -> None:
        super().__init__(Interface.PYTHON, is_quiet=captures)
        self.captured = {STDOUT: bytearray(), STDERR: bytearray()} if captures else None

    def write(self, stream: int, data: bytes) -> None:
        if self.captured is None:
            super().write(stream, data)
        else:
            self.captured[stream] += data


class Workspace:
    """Sends a project to a partner, and keeps a container there until `close` or the block's end.

    Processes, `/tmp` and installed packages last from one `run` to the next. The workspace is
    billed like a command, also while it is idle. It ends with your program.

    Args:
        cwd: The project's folder. Default: the current one.
        idle: The seconds without a step after which it ends. Default: 600.
        node: The result of `econode.connect`. Default: `econode.connect()`.
        **options: See `CommandOptions`; not `detach`, `retry`, `verify`, `after` or `each`.

    Attributes:
        job: The job's id. `commands.start(..., inside=job)` runs a step that you can stream.

    Raises:
        CommandFailed: The workspace could not be started.
    """

    job: str

    def __init__(
        self,
        *,
        cwd: str | os.PathLike[str] | None = None,
        idle: int = IDLE_SECONDS,
        node: Node | None = None,
        **options: Unpack[CommandOptions],
    ) -> None:
        request = make_workspace_request(idle, options)
        with ExitStack() as opened:
            # In a session of its own, the workspace outlasts a Ctrl-C that is meant for a step.
            streams = {"stdin": subprocess.DEVNULL, "stderr": None, "start_new_session": True}
            self._attendant = opened.enter_context(spawn(request, node, False, cwd=cwd, **streams))
            self.job = self._attendant.job
            display = ProgramDisplay(Interface.PYTHON, is_quiet=False)
            try:
                link = NodeLink(partial(open_caller, connect_anew(node).describe()), display)
                self._link = opened.enter_context(closing(link))
                job = link.call(SHOW, prefix=self.job)
                self._command = find_running(link, job)
                self._files = open_workspace_files(link, job, opened)
                self._terms = find_terms(link, job)
            except Problem as problem:
                raise self._make_failure(problem) from None
            self._opened = opened.pop_all()
        self._is_closed = False

    def _make_failure(self, problem: Problem) -> CommandFailed:
        display = ProgramDisplay(Interface.PYTHON, is_quiet=True)
        display.note_job(self.job)
        display.note_problem(problem)
        return CommandFailed(display.summary)

    def run(
        self,
        args: str | Sequence[str | os.PathLike[str]],
        *,
        shell: bool = False,
        input: bytes | str | None = None,
        capture_output: bool = False,
        check: bool = False,
        text: bool = False,
        timeout: float | None = None,
        env: Mapping[str, str] | None = None,
    ) -> CompletedCommand:
        """Send your edits, run a step and bring its files home, like `subprocess.run`.

        Args:
            args: The program and its arguments; with `shell`, a line for `sh`.
            shell: Whether `args` is a line of shell. Default: False.
            input: The step's whole input. Default: it gets none.
            capture_output: Whether to return the output, instead of showing it. Default: False.
            check: Raise `subprocess.CalledProcessError` unless the exit code is 0. Default: False.
            text: Whether the streams hold UTF-8 text instead of bytes. Default: False.
            timeout: Seconds after the step's start at which to kill it, and to raise
                `subprocess.TimeoutExpired`. Default: no limit.
            env: Further variables for this step. Default: none; unless the workspace has an `env`,
                a step is then refused if its code names a variable that is set here.

        Returns:
            The exit code, the captured output, and the summary. Its `cost` is the workspace's.

        Raises:
            CommandFailed: The workspace has ended, or a step has succeeded and a result is lost,
                or held while an old file would pass for it.
        """
        if self._is_closed:
            raise ValueError("the workspace is closed")
        given = io.BytesIO(input.encode() if isinstance(input, str) else input or b"")
        read_input = partial(given.read, INPUT_BYTES_MAX) if input else None
        argv = read_argv(args, shell, env)
        display = _StepDisplay(capture_output)
        try:
            variables = choose_for_step(self._terms, self._command.seller.peer, argv, env, display)
        except Problem as problem:
            raise self._make_failure(problem) from None
        options = StepOptions(argv, variables, read_input)
        exit_code, has_timed_out = self._run_step(options, display, timeout)
        session.note_job(self._link, display)
        outputs = [bytes(x) for x in display.captured.values()] if display.captured else []
        if timeout is not None and has_timed_out:
            raise subprocess.TimeoutExpired(args, timeout, *outputs)
        streams = map(decode_text, outputs) if text else outputs
        return complete(CompletedCommand(args, exit_code, *streams), display.summary, check)

    def _run_step(
        self, options: StepOptions, display: _StepDisplay, timeout: float | None
    ) -> tuple[int, bool]:
        step = WorkspaceStep(self._command, self._files, display)
        has_timed_out = threading.Event()

        def kill() -> None:
            with suppress(Problem):  # the line is down, or the workspace has ended
                step.send_signal(signal.SIGKILL, _SIGNAL_SECONDS)

        def time_out() -> None:
            has_timed_out.set()
            while not (timer.finished.is_set() or display.summary.exit_code is not None):
                kill()
                timer.finished.wait(1.0)

        timer = threading.Timer(timeout or 0, time_out)
        timer.daemon = True
        try:
            exit_code = step.run(options, (lambda: None) if timeout is None else timer.start)
        except (Problem, OSError) as error:
            kill()
            display.note_problem(
                error if isinstance(error, Problem) else Problem("system", str(error))
            )
            return display.summary.exit_code or OWN_FAILURE_EXIT_CODE, False
        except BaseException as error:  # whatever ends the wait must also end the step
            if isinstance(error, KeyboardInterrupt):  # as with `subprocess`, it may clean up
                with suppress(Problem):
                    step.send_signal(signal.SIGINT, _SIGNAL_SECONDS)
                time.sleep(_CLEAN_UP_SECONDS)
            kill()
            raise
        finally:
            timer.cancel()
        return exit_code, has_timed_out.is_set() and exit_code == 128 + signal.SIGKILL

    def forward(self, port: int, local_port: int = 0) -> int:
        """Make a port of the workspace reachable on this machine's 127.0.0.1, until its end.

        Args:
            port: The port in the workspace.
            local_port: The port on this machine. Default: any free one.

        Returns:
            The port on this machine.

        Raises:
            CommandFailed: That port is taken.
        """
        if self._is_closed:
            raise ValueError("the workspace is closed")
        if not (0 < port < 65_536 and 0 <= local_port < 65_536):
            raise ValueError(f"expected ports from 1 to 65535, got {port} and {local_port}")
        try:
            forwarder = Forwarder([PortPair(local_port, port)], self._opened)
        except Problem as problem:
            raise self._make_failure(problem.reword(remedy="leave out `local_port`")) from None
        return forwarder.start(self._command.seller, self._command.run)[0]

    def close(self) -> Summary:
        """End the workspace and its processes, and bring its last files home.

        Returns:
            The whole cost, and the files that have arrived now or are held.

        Raises:
            CommandFailed: Econode had stopped the workspace, has lost a result, or still holds one
                for which an old file would pass.
        """
        self._end()
        check_summary(self._attendant.summary)
        return self._attendant.summary

    def _end(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        with self._opened:
            seller = self._command.seller.with_timeout(_SIGNAL_SECONDS)
            try:
                is_closing = seller.ask(Interrupt(self._command.run), Done).is_taken
            except Problem:
                self._attendant.kill()  # the node then cancels the job, whose files wait
                return
            if not is_closing and self._attendant.poll() is None:  # it waits, or is frozen
                self._attendant.cancel()
            self._attendant.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None and not self._is_closed:
            self.close()
        self._end()

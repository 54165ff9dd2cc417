"""Runs commands at partners, as `subprocess` runs them here. `async_commands` is its async twin.

from econode import commands

done = commands.run(["pytest"], capture_output=True, text=True, yes=True)
print(done.returncode, done.stdout, done.summary.cost)
"""

import os
import subprocess
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, closing
from subprocess import DEVNULL, PIPE
from typing import IO, Any, Unpack

from econode.exec.handover import (
    CommandOptions,
    Handover,
    check_summary,
    make_job_request,
    make_start_request,
    open_input,
)
from econode.exec.summary import Summary
from econode.node import Node


class CompletedCommand(subprocess.CompletedProcess[Any]):
    """The result of `run`: a `subprocess.CompletedProcess` with a summary.

    Attributes:
        summary: The job, its cost, and what became of its files.
    """

    summary: Summary


class Command(subprocess.Popen[Any]):
    """A command at a partner, from `start` or `attach`.

    It is the `subprocess.Popen` of a local process that stands in for the command, as `ssh` would.
    So it has `stdout`, `poll`, `wait`, `communicate` and `send_signal`. The return code is the
    command's, or 125 if Econode has failed, has stopped it, or has left an old file in a result's
    place. The files have arrived when `wait` returns.

    Attributes:
        job: The job's id.
    """

    job: str
    _handover: Handover

    @property
    def summary(self) -> Summary:
        """The job's cost, its files, and any error. Reading it waits for the command's end."""
        return self._handover.read_summary(self.wait())

    def send_signal(self, sig: int) -> None:
        """Signal the command's process group at the partner, as `terminate` and `kill` do.

        Args:
            sig: The signal, such as `signal.SIGTERM`.
        """
        if self.poll() is None and not self._handover.pass_signal(sig):
            super().send_signal(sig)

    def cancel(self) -> None:
        """Stop the command. Unlike after `kill`, its files so far are fetched, and held."""
        with closing(self._handover.connection.copy()) as node:
            node.jobs.cancel(self.job)

    def __exit__(self, kind: type[BaseException] | None, *details: Any) -> None:
        if kind is not None:  # nobody will read the results, and waiting costs credits
            self.kill()
        super().__exit__(kind, *details)
        self._handover.read_summary(self.wait())


def spawn(request: dict[str, Any], node: Node | None, text: bool, **popen: Any) -> Command:
    handover = Handover(request, node, is_quiet=popen["stderr"] is not None)
    if text:
        popen |= {"encoding": "utf-8", "errors": "replace"}
    with ExitStack() as on_failure:
        on_failure.callback(handover.close)
        command = Command(handover.argv, pass_fds=handover.descriptors, **popen)
        command._handover = handover
        on_failure.push(command)
        handover.note_spawned()
        if not handover.read_job():
            check_summary(command.summary)
        on_failure.pop_all()
    command.job = handover.job
    command.args = [command.job]
    return command


def start(
    args: str | Sequence[str | os.PathLike[str]],
    *,
    cwd: str | os.PathLike[str] | None = None,
    shell: bool = False,
    stdin: int | IO[Any] | None = DEVNULL,
    stdout: int | IO[Any] | None = None,
    stderr: int | IO[Any] | None = None,
    text: bool = False,
    node: Node | None = None,
    **options: Unpack[CommandOptions],
) -> Command:
    """Send a project to a partner and start a command there, like `subprocess.Popen`.

    Args:
        args: The program and its arguments; with `shell`, a line for `sh`.
        cwd: The project's folder. Default: the current one.
        shell: Whether `args` is a line of shell. Default: False.
        stdin: The command's input: `PIPE`, a file, or None for your own. Default: it gets none.
        stdout: Where the output goes: `PIPE`, `DEVNULL` or a file. Default: to your own.
        stderr: Like `stdout`, or `STDOUT`. Default: to your own, together with Econode's lines.
        text: Whether the streams hold UTF-8 text instead of bytes. Default: False.
        node: The result of `econode.connect`. Default: `econode.connect()`.
        **options: See `CommandOptions`.

    Returns:
        The command, once the partner has the project. It may still wait in a queue.

    Raises:
        CommandFailed: The command could not be started.
    """
    request = make_start_request(args, shell, stdin, options)
    command = spawn(request, node, text, cwd=cwd, stdin=stdin, stdout=stdout, stderr=stderr)
    command.args = args
    return command


def run(
    args: str | Sequence[str | os.PathLike[str]],
    *,
    cwd: str | os.PathLike[str] | None = None,
    shell: bool = False,
    input: bytes | str | None = None,
    capture_output: bool = False,
    check: bool = False,
    stdout: int | IO[Any] | None = None,
    stderr: int | IO[Any] | None = None,
    text: bool = False,
    timeout: float | None = None,
    node: Node | None = None,
    **options: Unpack[CommandOptions],
) -> CompletedCommand:
    """Run a command at a partner and bring its files home, like `subprocess.run`.

    Args:
        args: The program and its arguments; with `shell`, a line for `sh`.
        cwd: The project's folder. Default: the current one.
        shell: Whether `args` is a line of shell. Default: False.
        input: The command's whole input. Default: it gets none.
        capture_output: Whether to return the output, instead of showing it. Default: False.
        check: Raise `subprocess.CalledProcessError` unless the exit code is 0. Default: False.
        stdout: Where the output goes: `PIPE`, `DEVNULL` or a file. Default: to your own.
        stderr: Like `stdout`, or `STDOUT`. Default: to your own, together with Econode's lines.
        text: Whether the streams hold UTF-8 text instead of bytes. Default: False.
        timeout: Seconds after the upload at which to stop the command, and to raise
            `subprocess.TimeoutExpired`. Default: no limit.
        node: The result of `econode.connect`. Default: `econode.connect()`.
        **options: See `CommandOptions`.

    Returns:
        The exit code, the captured output, and the summary.

    Raises:
        CommandFailed: Econode could not run the command, or has stopped it. Or the command
            has succeeded, and a result is lost, or held while an old file would pass for it. After
            a failed one, `summary.error` names a loss.
    """
    if capture_output:
        stdout = PIPE if stdout is None else stdout
        stderr = PIPE if stderr is None else stderr
    with open_input(input) as stdin:
        command = start(
            args,
            cwd=cwd,
            shell=shell,
            stdin=stdin,
            stdout=stdout,
            stderr=stderr,
            text=text,
            node=node,
            **options,
        )
    with command:
        output, errors = command.communicate(timeout=timeout)
    return complete(CompletedCommand(args, command.wait(), output, errors), command.summary, check)


def decode_text(data: bytes) -> str:
    """Captured output as `subprocess` gives it with `text`."""
    return data.decode(errors="replace").replace("\r\n", "\n").replace("\r", "\n")


def complete(done: CompletedCommand, summary: Summary, check: bool) -> CompletedCommand:
    done.summary = summary
    if not summary.exit_code:  # the command's own failure wins over trouble with its results
        check_summary(summary, done.stdout, done.stderr)
    if check:
        done.check_returncode()
    return done


def attach(
    job: str,
    *,
    stdout: int | IO[Any] | None = None,
    stderr: int | IO[Any] | None = None,
    text: bool = False,
    node: Node | None = None,
) -> Command:
    """Follow an earlier command from its first line, and bring its files home at its end.

    Args:
        job: The job's id, or a prefix of it.
        stdout: Where the output goes: `PIPE`, `DEVNULL` or a file. Default: to your own.
        stderr: Like `stdout`, or `STDOUT`. Default: to your own, together with Econode's lines.
        text: Whether the streams hold UTF-8 text instead of bytes. Default: False.
        node: The result of `econode.connect`. Default: `econode.connect()`.

    Returns:
        The command. Ending its local process leaves the job running.

    Raises:
        CommandFailed: The job is unknown, or its partner cannot be reached.
    """
    request = make_job_request("attach", job)
    return spawn(request, node, text, stdin=DEVNULL, stdout=stdout, stderr=stderr)


def fetch(
    job: str, *, accept: Iterable[str | os.PathLike[str]] = (), node: Node | None = None
) -> Summary:
    """Bring a command's files home, into the folder in which it began. A running one goes on.

    Args:
        job: The job's id, or a prefix of it.
        accept: The held files and folders to apply, which can carry code. They are relative to the
            project's root. Default: none.
        node: The result of `econode.connect`. Default: `econode.connect()`.

    Returns:
        The job's state, and the files that have arrived or are held.

    Raises:
        CommandFailed: The files could not be fetched, the command was stopped, or an old file
            would pass for a held result.
    """
    request = make_job_request("fetch", job, accept)
    return spawn(request, node, False, stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL).summary

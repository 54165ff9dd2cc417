"""Runs commands at partners from asyncio or trio. `commands` is its blocking twin."""

import os
import signal
from collections.abc import Iterable, Sequence
from contextlib import AsyncExitStack, suppress
from subprocess import DEVNULL, PIPE
from typing import IO, Any, Self, Unpack

import anyio
from anyio.abc import ByteReceiveStream, ByteSendStream, Process

from econode.commands import CompletedCommand, complete, decode_text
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


class AsyncCommand:
    """A command at a partner, from the async `start` or `attach`.

    An `async with` block waits for its end. An exception or a cancellation in the block ends it.

    Attributes:
        job: The job's id.
        stdin: With `PIPE`, an AnyIO stream that has `send` and `aclose`.
        stdout: With `PIPE`, an AnyIO stream: `async for data in command.stdout`.
        stderr: Like `stdout`.
    """

    job: str
    stdin: ByteSendStream | None
    stdout: ByteReceiveStream | None
    stderr: ByteReceiveStream | None

    def __init__(self, process: Process, handover: Handover) -> None:
        self._process = process
        self._handover = handover
        self.stdin = process.stdin
        self.stdout = process.stdout
        self.stderr = process.stderr

    @property
    def summary(self) -> Summary:
        """The job's cost, its files, and any error. Read it after `wait`."""
        if self._process.returncode is None:
            raise RuntimeError("the command has not ended: await its `wait()` first")
        return self._handover.read_summary(self._process.returncode)

    async def wait(self) -> int:
        """Wait until the command has ended, and its files have arrived.

        Returns:
            The command's exit code, or 125 if Econode has failed or has stopped it.
        """
        exit_code = await self._process.wait()
        self._handover.read_summary(exit_code)
        return exit_code

    async def cancel(self) -> None:
        """Stop the command. Its files so far are fetched, and held."""
        async with self._handover.connection.copy() as node:
            await node.jobs.cancel(self.job)

    def send_signal(self, number: int) -> None:
        """Signal the command's process group at the partner.

        Args:
            number: The signal, such as `signal.SIGTERM`.
        """
        if self._process.returncode is None and not self._handover.pass_signal(number):
            self._process.send_signal(signal.Signals(number))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is not None and not self._handover.pass_signal(signal.SIGKILL):
            with suppress(ProcessLookupError):  # it has ended already
                self._process.kill()
        with anyio.CancelScope(shield=kind is not None):
            await self._process.aclose()
            await self.wait()


async def spawn(request: dict[str, Any], node: Node | None, **popen: Any) -> AsyncCommand:
    handover = Handover(request, node, is_quiet=popen["stderr"] is not None)
    async with AsyncExitStack() as on_failure:
        on_failure.callback(handover.close)
        process = await anyio.open_process(handover.argv, pass_fds=handover.descriptors, **popen)
        command = await on_failure.enter_async_context(AsyncCommand(process, handover))
        handover.note_spawned()
        await anyio.wait_readable(handover.started_pipe)
        if not handover.read_job():
            await command.wait()
            check_summary(command.summary)
        on_failure.pop_all()
    command.job = handover.job
    return command


async def start(
    args: str | Sequence[str | os.PathLike[str]],
    *,
    cwd: str | os.PathLike[str] | None = None,
    shell: bool = False,
    stdin: int | IO[Any] | None = DEVNULL,
    stdout: int | IO[Any] | None = None,
    stderr: int | IO[Any] | None = None,
    node: Node | None = None,
    **options: Unpack[CommandOptions],
) -> AsyncCommand:
    """Send a project to a partner, and start a command there.

    Args:
        args: The program and its arguments; with `shell`, a line for `sh`.
        cwd: The project's folder. Default: the current one.
        shell: Whether `args` is a line of shell. Default: False.
        stdin: The command's input: `PIPE`, a file, or None for your own. Default: it gets none.
        stdout: Where the output goes: `PIPE`, `DEVNULL` or a file. Default: to your own.
        stderr: Like `stdout`, or `STDOUT`. Default: to your own, together with Econode's lines.
        node: The result of `econode.connect`. Default: `econode.connect()`.
        **options: See `CommandOptions`.

    Returns:
        The command, once the partner has the project. It may still wait in a queue.

    Raises:
        CommandFailed: The command could not be started.
    """
    request = make_start_request(args, shell, stdin, options)
    return await spawn(request, node, cwd=cwd, stdin=stdin, stdout=stdout, stderr=stderr)


async def run(
    args: str | Sequence[str | os.PathLike[str]],
    *,
    cwd: str | os.PathLike[str] | None = None,
    shell: bool = False,
    input: bytes | str | None = None,
    capture_output: bool = False,
    check: bool = False,
    text: bool = False,
    node: Node | None = None,
    **options: Unpack[CommandOptions],
) -> CompletedCommand:
    """Run a command at a partner, and bring its files home. Cancelling the call stops it.

    Args:
        args: The program and its arguments; with `shell`, a line for `sh`.
        cwd: The project's folder. Default: the current one.
        shell: Whether `args` is a line of shell. Default: False.
        input: The command's whole input. Default: it gets none.
        capture_output: Whether to return the output, instead of showing it. Default: False.
        check: Raise `subprocess.CalledProcessError` unless the exit code is 0. Default: False.
        text: Whether the streams hold UTF-8 text instead of bytes. Default: False.
        node: The result of `econode.connect`. Default: `econode.connect()`.
        **options: See `CommandOptions`.

    Returns:
        The exit code, the captured output, and the summary.

    Raises:
        CommandFailed: Econode could not run the command, or has stopped it. Or the command
            has succeeded, and a result is lost, or held while an old file would pass for it.
    """
    captured: dict[str, bytes | str] = {}

    async def capture(name: str, stream: ByteReceiveStream | None) -> None:
        if stream is not None:
            data = b"".join([piece async for piece in stream])
            captured[name] = decode_text(data) if text else data

    target = PIPE if capture_output else None
    with open_input(input) as stdin:
        command = await start(
            args,
            cwd=cwd,
            shell=shell,
            stdin=stdin,
            stdout=target,
            stderr=target,
            node=node,
            **options,
        )
    async with command, anyio.create_task_group() as readers:
        readers.start_soon(capture, "stdout", command.stdout)
        readers.start_soon(capture, "stderr", command.stderr)
        exit_code = await command.wait()
    return complete(CompletedCommand(args, exit_code, **captured), command.summary, check)


async def attach(
    job: str,
    *,
    stdout: int | IO[Any] | None = None,
    stderr: int | IO[Any] | None = None,
    node: Node | None = None,
) -> AsyncCommand:
    """Follow an earlier command from its first line, and bring its files home at its end.

    Args:
        job: The job's id, or a prefix of it.
        stdout: Where the output goes: `PIPE`, `DEVNULL` or a file. Default: to your own.
        stderr: Like `stdout`, or `STDOUT`. Default: to your own, together with Econode's lines.
        node: The result of `econode.connect`. Default: `econode.connect()`.

    Returns:
        The command. Ending its local process leaves the job running.

    Raises:
        CommandFailed: The job is unknown, or its partner cannot be reached.
    """
    request = make_job_request("attach", job)
    return await spawn(request, node, stdin=DEVNULL, stdout=stdout, stderr=stderr)


async def fetch(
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
    async with await spawn(request, node, stdin=DEVNULL, stdout=DEVNULL, stderr=DEVNULL) as helper:
        return helper.summary

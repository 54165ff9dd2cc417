"""Runs the package installer uv, within limits on time and disk space."""

import os
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.machine import package_index
from node.machine.priority import NORMAL, Priority, apply_priority
from node.sandbox import folders

BUILD_SECONDS_MAX = 1_800.0
_CHECK_INTERVAL_S = 1.0
_OUTPUT_BYTES_MAX = 1 << 14
_Check = Callable[[], Awaitable[object]]


class ToolFailed(RunFailed):
    """The tool has failed by itself, within its limits. The detail is its output."""


async def run_uv(
    command: list[str],
    environment: dict[str, str],
    folder: Path,
    check: _Check,
    priority: Priority = NORMAL,
) -> None:
    """Run uv, or a similar tool, that writes below the folder `folder`.

    `check` is called each second, and can end the command by raising an exception. Raises RunFailed
    or OSError.
    """
    with (folder / "said").open("w+b") as output:
        with trio.CancelScope(shield=True):  # a cancelled start would leak the process
            process = await trio.lowlevel.open_process(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                cwd=package_index.UV_WORKING_FOLDER,
                env=environment,
                start_new_session=True,
                umask=0o022,  # a container's user must be able to read the files
            )
        try:
            await trio.to_thread.run_sync(apply_priority, priority, process.pid)
            await _wait_within_limits(process, folder, check)
        finally:
            process.kill()
            with trio.CancelScope(shield=True):
                await process.wait()
        if process.returncode:
            words = os.pread(output.fileno(), _OUTPUT_BYTES_MAX, 0).decode(errors="replace").split()
            message = " ".join(words).removeprefix("error: ") or "uv was killed"
            raise ToolFailed("unreachable", message)


async def _wait_within_limits(process: trio.Process, folder: Path, check: _Check) -> None:
    reserve = folders.Reserve(folder)
    deadline_s = trio.current_time() + BUILD_SECONDS_MAX
    while trio.current_time() < deadline_s:
        with trio.move_on_after(_CHECK_INTERVAL_S):
            await process.wait()
            return
        await check()
        if reserve.is_touched():
            raise RunFailed("unreachable", "its disk is nearly full")
    raise RunFailed("unreachable", f"it took more than {BUILD_SECONDS_MAX:.0f} s")

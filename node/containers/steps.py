"""Starts commands without a terminal in a running container, through its idle shell.

The shell cannot be given descriptors. So each step gets named pipes and a script, in a folder that
the node owns and the container can only read.
"""

import os
import shlex
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from itertools import count
from pathlib import Path

import trio

from econode.formats.commands.messages import STDERR, STDOUT
from node.containers.host_programs import COPY, REMOVE, REMOVE_FOLDER, SHELL, name_program
from node.containers.mount_points import chown_to_container
from node.containers.processes import Processes
from node.containers.script import encode_script, render_exec
from node.containers.shells import Shells
from node.containers.spec import STEPS_FOLDER, Spec
from node.machine.process_accounting import PROCESS_GONE_ERRORS
from node.native import folders

_PATHS_PER_LINE = 32


class Step:
    """A started step. The caller owns the descriptors `input` and `outputs`, which never block."""

    def __init__(self, processes: Processes) -> None:
        self._processes = processes
        self.input: int | None = None
        self.outputs: dict[int, int] = {}
        self.exit_code: int | None = None
        self.has_ended = trio.Event()
        self.is_ready = trio.Event()
        self._leader: int | None = None

    def note_leader(self, pid: int) -> None:
        self._leader = pid
        self.is_ready.set()

    def note_exit(self, exit_code: int) -> None:
        self.exit_code = exit_code % 256
        self.has_ended.set()
        self.is_ready.set()

    def send_signal(self, number: int) -> None:
        """Signal the step's process group, except the shell that reports its exit code."""
        if self.exit_code is None and self._leader is not None:
            with suppress(*PROCESS_GONE_ERRORS):
                self._processes.signal_group(self._leader, number, spared=self._leader)


class Steps:
    """Methods raise OSError or RunFailed."""

    def __init__(self, spec: Spec, shells: Shells, processes: Processes) -> None:
        self._spec = spec
        self._shells = shells
        self._processes = processes
        self._numbers = count(1)

    @asynccontextmanager
    async def make_folder(self) -> AsyncIterator[Path]:
        """An empty folder that the container can read during the block."""
        folder = self._spec.scratch / "steps" / str(next(self._numbers))
        folder.mkdir()
        chown_to_container(folder)
        try:
            yield folder
        finally:
            with trio.CancelScope(shield=True):
                await trio.to_thread.run_sync(folders.remove, folder)

    async def start(
        self, argv: Sequence[str], variables: Mapping[str, str], has_input: bool, is_merged: bool
    ) -> Step:
        return await self._start(render_exec(self._spec, argv, variables), has_input, is_merged)

    async def start_writing(self, files: Path, replaced: Collection[str]) -> Step:
        """Remove the `replaced` paths of the project, and copy a folder of `make_folder` over it.

        The container does that itself, since its processes could lead the node's writes astray.
        """
        spec = self._spec
        paths = sorted((f"{spec.path}/{path}" for path in replaced), reverse=True)
        groups = [paths[x : x + _PATHS_PER_LINE] for x in range(0, len(paths), _PATHS_PER_LINE)]
        lines = [
            f"{shlex.join([*command, '--', *group])} 2>/dev/null"  # each fails on the other's paths
            for command in ([*name_program(spec, REMOVE), "-f"], name_program(spec, REMOVE_FOLDER))
            for group in groups
        ]
        source = f"{STEPS_FOLDER}/{files.name}/."
        lines.append(f"exec {shlex.join([*name_program(spec, COPY), '-RPp', source, spec.path])}")
        return await self._start(lines, has_input=False, is_merged=True)

    async def _start(self, lines: list[str], has_input: bool, is_merged: bool) -> Step:
        name = str(next(self._numbers))
        step = Step(self._processes)
        with ExitStack() as files, ExitStack() as on_failure:

            def locate(suffix: str) -> Path:
                path = self._spec.scratch / "steps" / f"{name}.{suffix}"
                files.callback(path.unlink, missing_ok=True)
                return path

            def open_pipe(stream: int, flags: int) -> int:
                os.mkfifo(path := locate(str(stream)), 0o600)
                chown_to_container(path)
                on_failure.callback(os.close, descriptor := os.open(path, flags | os.O_NONBLOCK))
                return descriptor

            # The node opens the input for reading too, since nobody else has done so yet.
            step.input = open_pipe(0, os.O_RDWR) if has_input else None
            for stream in (STDOUT,) if is_merged else (STDOUT, STDERR):
                step.outputs[stream] = open_pipe(stream, os.O_RDONLY)
            script = locate("sh")
            script.write_bytes(_render_script(name, lines, has_input, is_merged))
            script.chmod(0o644)
            words = [*name_program(self._spec, SHELL), f"{STEPS_FOLDER}/{script.name}"]
            self._shells.start_script(words, name, step.note_leader, step.note_exit)
            await step.is_ready.wait()
            on_failure.pop_all()
        return step


def _render_script(name: str, lines: list[str], has_input: bool, is_merged: bool) -> bytes:
    """Once the script has reported its process, the pipes are open, and all files may go."""
    stem = f"{STEPS_FOLDER}/{name}"
    source = f"{stem}.0" if has_input else os.devnull
    errors = "&4" if is_merged else f"{stem}.{STDERR}"
    return encode_script(
        [
            f"command exec 3<{source} 4>{stem}.{STDOUT} 5>{errors} ||",
            f"{{ echo s{name} 126; exit; }}",
            f"echo p{name} $$",
            "(exec <&3 >&4 2>&5 3<&- 4>&- 5>&-",
            *lines,
            f"); echo s{name} $?",
        ]
    )

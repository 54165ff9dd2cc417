"""Starts commands without a terminal in a running container, through its idle shell.

The shell cannot be given descriptors. So each step gets named pipes and a script, in a folder that
the node owns and the container can only read.
"""

import os
import shlex
import signal
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, suppress
from itertools import count
from pathlib import Path

import trio

from econode.exec.formats.messages import STDERR, STDOUT
from node.machine.process_accounting import PROCESS_GONE_ERRORS
from node.sandbox import folders
from node.sandbox.containers.host_programs import COPY, REMOVE, SHELL, find_setsid, name_program
from node.sandbox.containers.mount_points import chown_to_container
from node.sandbox.containers.processes import Processes
from node.sandbox.containers.script import encode_script, render_exec
from node.sandbox.containers.shells import Shells
from node.sandbox.containers.spec import STEPS_FOLDER, Spec

_PATHS_PER_LINE = 32
_CHECK_SECONDS = 1.0
_CHECKS_MAX = 3
_START_SECONDS = 60.0


class StartedStep:
    """A started step. The caller owns the descriptors `input` and `outputs`, which never block."""

    def __init__(self, processes: Processes) -> None:
        self._processes = processes
        self.input: int | None = None
        self.outputs: dict[int, int] = {}
        self.exit_code: int | None = None
        self._has_ended = trio.Event()
        self.is_ready = trio.Event()
        self.leader: int | None = None
        """The process whose session is the step."""

    def note_leader(self, pid: int) -> None:
        self.leader = pid
        self.is_ready.set()

    def note_exit(self, exit_code: int) -> None:
        self.exit_code = exit_code % 256
        self._has_ended.set()
        self.is_ready.set()

    def send_signal(self, number: int) -> None:
        """Signal the step's session. Programs such as `timeout` leave its process group."""
        if self.exit_code is None and self.leader is not None:
            with suppress(*PROCESS_GONE_ERRORS):
                self._processes.signal_session(self.leader, number)

    async def wait(self) -> None:
        """Wait for the exit code, or take 137 if the step has killed the reporting shell."""
        checks_since_exit = 0
        while not self._has_ended.is_set():
            with trio.move_on_after(_CHECK_SECONDS):
                await self._has_ended.wait()
                return
            with suppress(*PROCESS_GONE_ERRORS):
                checks_since_exit += self.leader not in self._processes.list_ids()
            if checks_since_exit > _CHECKS_MAX:
                self.note_exit(128 + signal.SIGKILL)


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
            folder.chmod(0o700)
            with trio.CancelScope(shield=True):
                await trio.to_thread.run_sync(folders.remove, folder)

    def render(self, argv: Sequence[str], variables: Mapping[str, str]) -> bytes:
        """The command for `start`. A mistake in it thus shows before anything is done."""
        return encode_script(render_exec(self._spec, argv, variables))

    async def start_writing(self, files: Path, replaced: Collection[str]) -> StartedStep:
        """Remove the `replaced` paths, and copy a folder of `make_folder` over the project.

        The container does that itself, since its processes could lead the node's writes astray.
        It does all that it can, and fails if anything is left.
        """
        spec = self._spec
        remove = shlex.join([*name_program(spec, REMOVE), "-rf", "--"])
        words = sorted(f"{spec.path}/{path}" for path in replaced)
        groups = (words[x : x + _PATHS_PER_LINE] for x in range(0, len(words), _PATHS_PER_LINE))
        lines = ["code=0", *(f"{remove} {shlex.join(group)} || code=1" for group in groups)]
        # Python would take a module's byte code for current if size and second were the same.
        for folder, name in (os.path.split(x) for x in replaced if x.endswith(".py")):
            stem = shlex.quote(os.path.join(spec.path, folder, "__pycache__", name[:-2]))
            lines.append(f'for x in {stem}*; do [ ! -e "$x" ] || {remove} {stem}*; done')
        source = f"{STEPS_FOLDER}/{files.name}/."
        copy = shlex.join([*name_program(spec, COPY), "-RPp", source, spec.path])
        lines.append(f"{copy} && exit $code")
        return await self.start(encode_script(lines), has_input=False, is_merged=True)

    async def start(self, command: bytes, has_input: bool, is_merged: bool) -> StartedStep:
        name = str(next(self._numbers))
        step = StartedStep(self._processes)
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
            script.write_bytes(_render_head(self._spec, name, has_input, is_merged) + command)
            script.chmod(0o644)
            words = [*name_program(self._spec, SHELL), f"{STEPS_FOLDER}/{script.name}"]
            self._shells.start_script(words, name, step.note_leader, step.note_exit)
            with trio.move_on_after(_START_SECONDS):
                await step.is_ready.wait()
            if not step.is_ready.is_set():  # without its files, it cannot start later
                raise OSError(0, "the shell that starts its steps does not answer")
            on_failure.pop_all()
        return step


def _render_head(spec: Spec, name: str, has_input: bool, is_merged: bool) -> bytes:
    """The script calls itself in a new session, so that `kill 0` spares the reporting shell.

    Once it has reported its process, the pipes are open, and all files may go.
    """
    stem = f"{STEPS_FOLDER}/{name}"
    again = [*name_program(spec, find_setsid()), *name_program(spec, SHELL), f"{stem}.sh", "again"]
    source = f"{stem}.0" if has_input else os.devnull
    errors = "&4" if is_merged else f"{stem}.{STDERR}"
    lines = [
        f"[ $# = 1 ] || {{ {shlex.join(again)}; echo s{name} $?; exit; }}",
        f"exec 3<{source} 4>{stem}.{STDOUT} 5>{errors}",
        f"echo p{name} $$",
        "exec <&3 >&4 2>&5 3<&- 4>&- 5>&-",
    ]
    return encode_script(lines)

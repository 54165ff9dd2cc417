"""Starts bubblewrap, with options that all its releases from 0.6 have."""

import json
import marshal
import os
import platform
import signal
import socket
import stat
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import trio

from econode.agents.calling import RunFailed
from econode.exec.formats.container_paths import is_system_path
from node.sandbox.confinement import call_libc
from node.sandbox.containers import launcher, program_watch
from node.sandbox.containers.bubblewrap_path import NOT_INSTALLED, find_bubblewrap
from node.sandbox.containers.disk import compute_allocation_limit
from node.sandbox.containers.host_programs import SHELL, name_program
from node.sandbox.containers.layout import USER_ID, ContainerLayout
from node.sandbox.containers.placement import CpuPlacement
from node.sandbox.containers.script import USER
from node.sandbox.containers.spec import START_SCRIPT, Spec, get_container_uid_gid
from node.sandbox.containers.system_calls import BIND, build_filter, plan_listener
from node.sandbox.tether import Tether

_OPTIONS = (
    *("--unshare-all", "--unshare-user", "--die-with-parent", "--new-session"),
    *("--hostname", USER),
)
_READ_BYTES = 4_096
_PIDFD_OPEN = 434
_MFD_CLOEXEC = 1


def _make_reachable(program: str, layout: ContainerLayout) -> str:
    """The path at which the launcher finds bwrap, once a root node's has given up root.

    That user may not enter root's folders, and sees another /tmp. So the whole prefix is staged,
    with the libraries beside the program.
    """
    path = Path(program).resolve()
    if is_system_path(str(path)):
        return program
    return f"{layout.stage(path.parent.parent)}/{path.parent.name}/{path.name}"


def _make_memory_file(data: bytes, cleanup: ExitStack) -> int:
    # Not `os.memfd_create`, which the Pythons of conda-forge lack.
    descriptor = call_libc("create a file in memory", "memfd_create", b"container", _MFD_CLOEXEC)
    file = cleanup.enter_context(os.fdopen(descriptor, "wb"))
    file.write(data)
    file.seek(0)
    return file.fileno()


async def _read(descriptor: int) -> bytes:
    await trio.lowlevel.wait_readable(descriptor)
    return os.read(descriptor, _READ_BYTES)


def _open_process(pid: int) -> int:
    """A descriptor that is readable once the process has ended."""
    return call_libc("watch a process", "syscall", _PIDFD_OPEN, pid, 0)


def _chown_streams(streams: Sequence[int]) -> None:
    """Give pipes and terminals to the container's user: only their owner can open /dev/stdout."""
    if owner := get_container_uid_gid():
        for descriptor in streams:
            if stat.S_ISFIFO(os.fstat(descriptor).st_mode) or os.isatty(descriptor):
                os.fchown(descriptor, *owner)


class Bubblewrap:
    """A bubblewrap process, whose command waits for `release`. Raises RunFailed and OSError.

    It dies with the thread that creates this object, so that must be the event loop's.
    """

    def __init__(
        self,
        spec: Spec,
        layout: ContainerLayout,
        placement: CpuPlacement,
        streams: Sequence[int],
        cleanup: ExitStack,
    ) -> None:
        if (program := find_bubblewrap()) is None:
            raise RunFailed("crashed", NOT_INSTALLED)
        command = _make_reachable(program, layout)
        _chown_streams(streams)
        self._info_fd = _make_memory_file(b"", cleanup)
        uid, gid = (spec.account.uid, spec.account.gid) if spec.account else (USER_ID, USER_ID)
        options = [
            *_OPTIONS,
            "--uid",
            str(uid),
            "--gid",
            str(gid),
            *layout.options,
            "--chdir",
            spec.path,
        ]
        if not spec.has_host_system:  # without these, bash would load the buyer's modules for users
            options += ["--setenv", "SHELL", SHELL, "--setenv", "HOME", spec.home]
        options += ["--info-fd", "6", "--seccomp", "7"]
        machine = platform.machine()
        call_filter = build_filter(machine, compute_allocation_limit(spec), may_bind=spec.is_pinned)
        with ExitStack() as inherited:
            seccomp_fd = _make_memory_file(call_filter, inherited)
            arguments_fd = _make_memory_file(os.fsencode("\0".join(options) + "\0"), inherited)
            descriptors = [*streams, self._info_fd, seccomp_fd, arguments_fd]  # these become 3 to 8
            self.shell_control: socket.socket | None = None
            self.shell_output = ""
            """How /proc names the output of the node's own shells in the container."""
            if spec.takes_shells:
                ours, theirs = socket.socketpair()
                self.shell_output = f"socket:[{os.fstat(theirs.fileno()).st_ino}]"
                self.shell_control = cleanup.enter_context(ours)
                descriptors.append(inherited.enter_context(theirs).fileno())
            self.programs: program_watch.ProgramWatch | None = None
            shown_calls = [BIND] if spec.is_pinned else []
            if spec.watched_environment is not None:
                self.programs = program_watch.ProgramWatch(spec.watched_environment)
                shown_calls += program_watch.CALLS
            tether = inherited.enter_context(Tether(programs=False)) if shown_calls else None
            channels = tether.descriptors if tether else ()
            fuse: tuple[int, ...] = ()
            if spec.supply is not None:
                fuse = (inherited.enter_context(spec.supply.server.start()).fileno(),)
                cleanup.callback(spec.supply.server.close)
            plan = {
                "fuse": (layout.fuse_folder, *fuse) if fuse else (),
                "watch": channels and (*channels, *plan_listener(machine, shown_calls)),
                "command": [command, "--args", "8", *name_program(spec, SHELL), START_SCRIPT],
                "descriptors": descriptors,
                "owner": get_container_uid_gid(),
                "groups": list({device.stat().st_gid for device in layout.devices} - {0}),
                "sources": layout.sources,
                "overlays": layout.overlays,
                "fillings": layout.fillings,
                "layers": layout.layers,
                "files_max": spec.limits.files_max,
                "file_bytes_max": spec.limits.file_bytes_max,
            }
            plan_fd = _make_memory_file(marshal.dumps(plan), inherited)
            self.process = subprocess.Popen(
                [sys.executable, "-IS", launcher.__file__, str(plan_fd)],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                pass_fds=[plan_fd, *descriptors, *channels, *fuse],
                cwd="/",
                start_new_session=True,
            )
            if tether:
                tether.attach(self.process.pid, self.programs, {BIND: placement.bind})
        cleanup.enter_context(self.process)

    async def wait_ready(self) -> int:
        """Wait until the container is built, and return the host's id of its process 1."""
        assert self.process.stdout is not None
        assert self.process.stderr is not None
        if await _read(self.process.stdout.fileno()):
            init_pid = int(json.loads(os.pread(self._info_fd, _READ_BYTES, 0))["child-pid"])
            if self.programs:
                self.programs.own_pids = self.process.pid, init_pid
            return init_pid
        message = await _read(self.process.stderr.fileno())
        cause = " ".join(message.decode(errors="replace").split())
        raise RunFailed("crashed", f"the container did not start: {cause}")

    def release(self, command_pid: int, cleanup: ExitStack) -> None:
        """Let the waiting command start. `command_pid` is its id on the host.

        bubblewrap would kill all processes the moment that the command exits. It is stopped until
        `wait`, so that the node can first see which of them are left.
        """
        assert self.process.stdin is not None
        self._command_fd = _open_process(command_pid)
        cleanup.callback(os.close, self._command_fd)
        os.kill(self.process.pid, signal.SIGSTOP)
        self.process.stdin.write(b"\n")

    async def wait_for_command(self) -> None:
        await trio.lowlevel.wait_readable(self._command_fd)

    async def wait(self) -> int:
        """Let the container end with its command. Returns the exit code as a shell gives it."""
        if self.process.returncode is None:
            os.kill(self.process.pid, signal.SIGCONT)
            descriptor = _open_process(self.process.pid)
            try:
                await trio.lowlevel.wait_readable(descriptor)
            finally:
                os.close(descriptor)
        code = self.process.wait()
        return code if code >= 0 else 128 - code  # -N means killed by signal N

    async def end(self) -> None:
        """Kill bubblewrap, with a child that is still building the container."""
        if self.process.returncode is None:
            os.killpg(self.process.pid, signal.SIGKILL)
        with trio.CancelScope(shield=True):
            await self.wait()

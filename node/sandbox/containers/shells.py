"""Starts further commands in a running container: on terminals, or as the scripts of `steps`.

Nothing enters the container from outside. Its start script leaves an idle shell there, which reads
lines from the node. So a new command has the same namespaces, filter and limits as the first one.
That shell is the buyer's process, and its answers are hostile.
"""

import fcntl
import os
import re
import shlex
import socket
import sys
import termios
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass

import trio

from node.sandbox.containers.host_programs import SHELL, find_setsid, name_program
from node.sandbox.containers.processes import Processes
from node.sandbox.containers.spec import Spec, get_container_uid_gid

SHELLS_MAX = 16
_LINE_BYTES_MAX = 32 << 10
_UNLOCK, _GET_NUMBER, _OPEN_PEER = 0x40045431, 0x80045430, 0x5441  # TIOCSPTLCK, TIOCGPT{N,PEER}
_OPEN_FLAGS = os.O_RDWR | os.O_NOCTTY | os.O_CLOEXEC
_INPUT_FLAGS, _OUTPUT_FLAGS, _LOCAL_FLAGS = 0, 1, 3
_KILLED = 137
_READ_PAUSE_SECONDS = 0.002
_ANSWER = re.compile(rb"([ps]?\d{1,12}) (\d{1,9})\n")
"""A terminal's number and its exit code. Scripts report `pN PROCESS`, and then `sN CODE`."""
_USUAL_SHELL = ("/bin/sh", "-c", "command -v bash >/dev/null && exec bash; exec sh")


@dataclass
class Shell:
    """The caller owns the descriptor `terminal`. Closing it hangs the command up."""

    terminal: int
    inner_end: int
    on_exit: Callable[[int], None] = lambda _: None


class Shells:
    """Create this before the buyer's command starts. Raises OSError."""

    def __init__(
        self, spec: Spec, control: socket.socket, processes: Processes, cleanup: ExitStack
    ) -> None:
        self._spec = spec
        control.setblocking(False)
        self._control = control
        self._terminals = processes.open_of_init("root/dev/pts")
        cleanup.callback(os.close, self._terminals)
        self._running: dict[int, Shell] = {}
        self._awaited: dict[bytes, Callable[[int], None]] = {}
        self.is_over = False

    @property
    def has_terminals(self) -> bool:
        return bool(self._running)

    def close(self) -> None:
        """Let the idle shell exit. A workspace ends with it."""
        with suppress(OSError):
            self._control.shutdown(socket.SHUT_WR)

    def _require_shell(self) -> None:
        if self.is_over:
            raise OSError(0, "the command has ended the process that starts its shells")

    def start_script(
        self,
        words: Sequence[str],
        name: str,
        on_start: Callable[[int], None],
        on_exit: Callable[[int], None],
    ) -> None:
        """Start a script that reports under the number `name`, in a session of its own."""
        self._require_shell()
        command = shlex.join([*name_program(self._spec, find_setsid()), "-f", *words])
        self._control.sendall(f"{command} </dev/null || echo s{name} 126\n".encode())
        self._awaited |= {f"p{name}".encode(): on_start, f"s{name}".encode(): on_exit}

    def start(self, argv: Sequence[str], size: tuple[int, int] | None) -> Shell:
        self._require_shell()
        if len(self._running) >= SHELLS_MAX:
            raise OSError(0, f"a command can have at most {SHELLS_MAX} shells")
        with ExitStack() as undo:
            terminal = os.open("ptmx", _OPEN_FLAGS | os.O_NOFOLLOW, dir_fd=self._terminals)
            undo.callback(os.close, terminal)
            fcntl.ioctl(terminal, _UNLOCK, bytes(4))
            inner_end = fcntl.ioctl(terminal, _OPEN_PEER, _OPEN_FLAGS)
            undo.callback(os.close, inner_end)
            if owner := get_container_uid_gid():
                os.fchown(inner_end, *owner)
            configure_terminal(inner_end, size)
            number = int.from_bytes(fcntl.ioctl(terminal, _GET_NUMBER, bytes(4)), sys.byteorder)
            line = _render_line(self._spec, argv or _USUAL_SHELL, number, size is not None)
            self._control.sendall(line)
            undo.pop_all()
        self._running[number] = Shell(terminal, inner_end)
        return self._running[number]

    async def watch(self) -> None:
        """Report each command's exit code, until cancelled."""
        try:
            with suppress(OSError):
                while await self._read_exit_codes():
                    await trio.sleep(_READ_PAUSE_SECONDS)
        finally:
            self.is_over = True
            for number in list(self._running):
                self._end(number, _KILLED)
            for name in [name for name in self._awaited if name.startswith(b"s")]:
                self._awaited.pop(name)(_KILLED)
        await trio.sleep_forever()

    async def _read_exit_codes(self) -> bool:
        await trio.lowlevel.wait_readable(self._control)
        data = self._control.recv(4_096)
        for name, value in _ANSWER.findall(data):
            if name.isdigit():
                self._end(int(name), int(value) % 256)
            elif callback := self._awaited.pop(name, None):
                callback(int(value))
        return bool(data)

    def _end(self, number: int, exit_code: int) -> None:
        if shell := self._running.pop(number, None):
            shell.on_exit(exit_code)
            os.close(shell.inner_end)


def configure_terminal(descriptor: int, size: tuple[int, int] | None) -> None:
    """Give a terminal its size. One without a size serves a pipe, and adds no bytes."""
    modes = termios.tcgetattr(descriptor)
    modes[_INPUT_FLAGS] |= 0x4000  # IUTF8: erasing a character erases all its bytes
    if size is None:
        modes[_INPUT_FLAGS] &= ~termios.IXON
        modes[_OUTPUT_FLAGS] &= ~termios.OPOST
        modes[_LOCAL_FLAGS] &= ~termios.ECHO
    termios.tcsetattr(descriptor, termios.TCSANOW, modes)
    termios.tcsetwinsize(descriptor, size or (24, 80))


def _render_line(spec: Spec, argv: Sequence[str], number: int, has_screen: bool) -> bytes:
    """`setsid -f` forks, since a shell's `&` would make the command ignore Ctrl-C."""
    setsid = name_program(spec, find_setsid())
    term = "xterm-256color" if has_screen else "dumb"
    # The subshell is no session's leader, so opening the terminal does not claim it.
    script = (
        f'(exec {shlex.join(setsid)} -c -- "$@" <>/dev/pts/{number} >&0 2>&0); echo {number} $?'
    )
    command = shlex.join([*setsid, "-f", *name_program(spec, SHELL), "-c", script, "sh", *argv])
    line = f"TERM={term} PROMPT_TOOLKIT_NO_CPR=1 {command} </dev/null || echo {number} 126\n"
    if "\0" in line or len(os.fsencode(line)) > _LINE_BYTES_MAX:
        raise OSError(0, f"expected a command of at most {_LINE_BYTES_MAX} bytes, without NUL")
    return os.fsencode(line)

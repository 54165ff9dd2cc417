"""Runs a program for as long as its starter says: `python -m node.machine.guard FD PROGRAM ...`

The descriptor is the reading end of a pipe. Into it the starter writes, again and again, until when
the program may run. Once that time has come, or the pipe closes, the program and all its
descendants are killed, and then this process. So a starter that is stopped, or killed with
`kill -9`, leaves nothing running. The exit code is the program's.

The program stays in the starter's session and process group, and inherits its descriptors and
ignored signals: the terminal, job control and `nohup` work as they do without a guard. The
guard leaves both, so it outlives a `kill -9` of that group and ends what has left the group. A
child of the guard, the witness, stays there and tells which signals the whole group got.
"""

import os
import select
import signal
import socket
import struct
import sys
import time
from contextlib import suppress
from typing import NoReturn

from node.machine.descendants import adopt_orphans, kill_descendants, list_descendants, signal_each

UNTIL = struct.Struct("d")
"""A reading of `time.monotonic`, which all processes of a machine share. A negative number is a
signal that the starter got, for the program."""
CANNOT_RUN = 126
"""The exit code that shells have for it."""
PASSED_ON = (
    *(signal.SIGINT, signal.SIGTERM, signal.SIGHUP),
    *(signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2),
)
"""The starter blocks these while it starts the guard."""
_STOPPING = (signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)
_IGNORED_BY_PYTHON = (signal.SIGPIPE, signal.SIGXFSZ)
SAME_SIGNAL_S = 1.0
"""A signal that witness and starter get within this time was sent to their whole group."""


class _Witness:
    """A fork of the guard. It shares the guard's wakeup pipe, so its signals are written there."""

    def __init__(self) -> None:
        self._line, theirs = socket.socketpair()
        self.pid = os.fork()
        if not self.pid:
            try:
                self._line.close()
                while asked := theirs.recv(1):
                    theirs.send(asked)
            finally:
                os._exit(0)
        theirs.close()
        self._line.settimeout(SAME_SIGNAL_S)

    def catch_up(self) -> None:
        """Wait until it has written the signals that it got so far."""
        with suppress(OSError):  # it is stopped, or killed
            self._line.send(b"?")
            self._line.recv(4_096)


class _Guard:
    def __init__(self, starter: int) -> None:
        self._starter, self._until = starter, 0.0
        self._session, self._group = os.getsid(0), os.getpgrp()
        self._heard: dict[int, float] = {}
        self._woken, waking = os.pipe()
        for descriptor in (self._woken, waking):
            os.set_blocking(descriptor, False)
        os.set_inheritable(starter, False)
        signal.set_wakeup_fd(waking, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        for number in list_unignored((*PASSED_ON, *_STOPPING)):
            signal.signal(number, lambda *_: None)  # unlike SIG_IGN, no program inherits this
        signal.pthread_sigmask(signal.SIG_UNBLOCK, PASSED_ON)

    def run(self, command: list[str]) -> int:
        """The program's exit code, as a shell gives it."""
        while self._until <= time.monotonic() or select.select([self._starter], [], [], 0)[0]:
            if early := self._listen():  # what has happened while this process was loaded
                return 128 + early
        adopt_orphans()
        witness = _Witness()
        self._note_signals()
        self._heard.clear()  # the program was not there to get them
        program = _start(command)
        while (code := _reap(program)) is None:
            left_s = max(0.0, self._until - time.monotonic())
            ready, _, _ = select.select([self._starter, self._woken], [], [], left_s)
            self._note_signals()
            if (self._starter in ready or not left_s) and (number := self._listen()):
                self._pass_on(number, program, witness)
        kill_descendants(lambda pid: os.getsid(pid) == self._session)  # daemons go on
        with suppress(ChildProcessError):
            os.waitpid(witness.pid, 0)
        return code if code >= 0 else 128 - code

    def _listen(self) -> int:
        """Read one message of the starter: a signal's number, or 0. Ends everything if there is
        none in time."""
        left_s = max(0.0, self._until - time.monotonic())
        ready, _, _ = select.select([self._starter], [], [], left_s)
        data = os.read(self._starter, UNTIL.size) if ready else b""
        if not data:
            _end_all()
        (told,) = UNTIL.unpack(data)
        if told < 0:
            return int(-told)
        self._until = told
        return 0

    def _note_signals(self) -> None:
        with suppress(BlockingIOError):
            self._heard |= dict.fromkeys(os.read(self._woken, 4_096), time.monotonic())

    def _pass_on(self, number: int, program: int, witness: _Witness) -> None:
        """Signal the program's own group, if it has made one, and its processes in the starter's
        group, unless the terminal or a `kill` of that group has done so."""
        witness.catch_up()
        self._note_signals()
        groups = {self._group}
        with suppress(ProcessLookupError):
            groups.add(os.getpgid(program))
        if time.monotonic() - self._heard.pop(number, -SAME_SIGNAL_S) < SAME_SIGNAL_S:
            groups.remove(self._group)
        signal_each(list_descendants([witness.pid]), number, lambda pid: os.getpgid(pid) in groups)


def list_unignored(numbers: tuple[signal.Signals, ...]) -> list[signal.Signals]:
    return [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]


def _start(command: list[str]) -> int:
    """Fork the program, and leave the session before it runs. Returns its id."""
    gate, opening = os.pipe()
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, PASSED_ON)  # until the fork has no handlers
    if not (program := os.fork()):
        try:
            for number in (*list_unignored((*PASSED_ON, *_STOPPING)), *_IGNORED_BY_PYTHON):
                signal.signal(number, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            os.close(opening)
            if os.read(gate, 1):
                os.execvp(command[0], command)
        except (OSError, ValueError) as error:
            reason = error.strerror if isinstance(error, OSError) else error
            sys.stderr.write(f"error: {command[0]!r} cannot be run: {reason}\n")
            sys.stderr.flush()
        finally:
            os._exit(CANNOT_RUN)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    with suppress(PermissionError):  # it leads a group, so it is not in the starter's
        os.setsid()
    os.write(opening, b"!")
    os.close(opening)
    os.close(gate)
    return program


def _reap(program: int) -> int | None:
    """Collect the children that have ended: the program's code, if it is among them."""
    while (ended := os.waitpid(-1, os.WNOHANG))[0]:
        if ended[0] == program:
            return os.waitstatus_to_exitcode(ended[1])
    return None


def _end_all() -> NoReturn:
    kill_descendants()
    signal.raise_signal(signal.SIGKILL)
    raise AssertionError("SIGKILL ends a process")


def main() -> None:
    sys.exit(_Guard(int(sys.argv[1])).run(sys.argv[2:]))


if __name__ == "__main__":
    main()

"""Runs a program for as long as its starter says: `python -m node.machine.guard FD PROGRAM ...`

The descriptor is the reading end of a pipe. Into it the starter writes, again and again, until when
the program may run. Once that time has come, or the pipe closes, the program and all its
descendants are killed, and then this process. So a starter that is stopped, or killed with
`kill -9`, leaves nothing running. The exit code is the program's.

The program stays in the starter's session and process group, and inherits its descriptors and
ignored signals: the terminal, job control and `nohup` work as they do without a guard.
"""

import os
import select
import signal
import struct
import subprocess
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
SAME_SIGNAL_S = 1.0
"""A signal that guard and starter get within this time was sent to their whole group."""


class _Guard:
    def __init__(self, starter: int) -> None:
        self._starter, self._until = starter, 0.0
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
        self._note_signals()
        self._heard.clear()  # the program was not there to get them
        try:
            program = subprocess.Popen(command, close_fds=False)
        except OSError as error:
            sys.stderr.write(f"error: {command[0]!r} cannot be run: {error.strerror}\n")
            return CANNOT_RUN
        while (code := _reap(program.pid)) is None:
            left_s = max(0.0, self._until - time.monotonic())
            ready, _, _ = select.select([self._starter, self._woken], [], [], left_s)
            self._note_signals()
            if (self._starter in ready or not left_s) and (number := self._listen()):
                self._pass_on(number)
        program.returncode = code
        kill_descendants(lambda pid: os.getsid(pid) == os.getsid(0))  # daemons go on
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

    def _pass_on(self, number: int) -> None:
        """Signal the program, unless the terminal or a `kill` of the group has done so."""
        if time.monotonic() - self._heard.pop(number, -SAME_SIGNAL_S) >= SAME_SIGNAL_S:
            signal_each(list_descendants(), number, lambda pid: os.getpgid(pid) == os.getpgrp())


def list_unignored(numbers: tuple[signal.Signals, ...]) -> list[signal.Signals]:
    return [number for number in numbers if signal.getsignal(number) != signal.SIG_IGN]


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

"""Runs a program only while its parent renews a deadline.

Usage: `python -m node.machine.guard FD PROGRAM ...`. FD is the reading end of a pipe, into which
the parent (the starter) keeps writing the time until which the program may run. Once that time
passes, or the pipe closes, the program and all its descendants are killed, and then this process
(the guard). So a starter that is stopped, or killed with `kill -9`, leaves nothing running. The
exit code is the program's.

The program stays in the starter's session and process group, and inherits its descriptors and
ignored signals: the terminal, job control and `nohup` work as they do without a guard. The guard
leaves that session and group, so it survives a `kill -9` of that group and can kill processes that
have left the group. A child of the guard, the witness, stays in the group and reports which signals
the whole group got.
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
"""A message from the starter: a deadline in `time.monotonic`, which all processes of a machine
share. A negative value is minus the number of a signal to forward to the program.
"""
CANNOT_RUN = 126
"""The exit code that shells use for a program that cannot be run."""
FORWARDED_SIGNALS = (
    signal.SIGINT,
    signal.SIGTERM,
    signal.SIGHUP,
    signal.SIGQUIT,
    signal.SIGUSR1,
    signal.SIGUSR2,
)
"""The signals that are forwarded to the program.

The starter blocks them while it starts the guard.
"""
_STOP_SIGNALS = (signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU)
_IGNORED_BY_PYTHON = (signal.SIGPIPE, signal.SIGXFSZ)
SAME_SIGNAL_S = 1.0
"""If the witness and the starter get the same signal within this time, the signal is taken to have
been sent to their whole process group.
"""


class _Witness:
    """A fork of the guard that stays in the starter's process group, to observe its signals.

    It shares the guard's wakeup pipe, so the signals that it gets are written there.
    """

    def __init__(self) -> None:
        self._socket, child_end = socket.socketpair()
        self.pid = os.fork()
        if not self.pid:
            try:
                self._socket.close()
                while ping := child_end.recv(1):
                    child_end.send(ping)
            finally:
                os._exit(0)
        child_end.close()
        self._socket.settimeout(SAME_SIGNAL_S)

    def catch_up(self) -> None:
        """Wait until the witness has written all signals that it got so far."""
        with suppress(OSError):  # the witness is stopped or dead
            self._socket.send(b"?")
            self._socket.recv(4_096)


class _Guard:
    def __init__(self, starter_fd: int) -> None:
        self._starter_fd = starter_fd
        self._deadline = 0.0
        self._session = os.getsid(0)
        self._group = os.getpgrp()
        self._signal_times: dict[int, float] = {}
        self._wakeup_fd, wakeup_write_fd = os.pipe()
        for descriptor in (self._wakeup_fd, wakeup_write_fd):
            os.set_blocking(descriptor, False)
        os.set_inheritable(starter_fd, False)
        signal.set_wakeup_fd(wakeup_write_fd, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        for signum in list_unignored((*FORWARDED_SIGNALS, *_STOP_SIGNALS)):
            signal.signal(signum, lambda *_: None)  # unlike SIG_IGN, no program inherits this
        signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED_SIGNALS)

    def run(self, command: list[str]) -> int:
        """Run the program, and return its exit code as a shell would report it."""
        # First read the messages that were sent while this process was starting.
        while self._deadline <= time.monotonic() or self._has_message():
            if early_signal := self._read_message():
                return 128 + early_signal
        adopt_orphans()
        witness = _Witness()
        self._record_signal_times()
        self._signal_times.clear()  # these signals came before the program existed
        program_pid = _start(command)
        while (code := _reap(program_pid)) is None:
            left_s = max(0.0, self._deadline - time.monotonic())
            ready, _, _ = select.select([self._starter_fd, self._wakeup_fd], [], [], left_s)
            self._record_signal_times()
            if (self._starter_fd in ready or not left_s) and (signum := self._read_message()):
                self._forward_signal(signum, program_pid, witness)
        kill_descendants(lambda pid: os.getsid(pid) == self._session)  # spares daemons
        with suppress(ChildProcessError):
            os.waitpid(witness.pid, 0)
        return code if code >= 0 else 128 - code

    def _has_message(self) -> bool:
        ready, _, _ = select.select([self._starter_fd], [], [], 0)
        return bool(ready)

    def _read_message(self) -> int:
        """Read one message from the starter: return a signal's number, or 0 for a new deadline.

        Kills the program and the guard if no message comes in time.
        """
        left_s = max(0.0, self._deadline - time.monotonic())
        ready, _, _ = select.select([self._starter_fd], [], [], left_s)
        data = os.read(self._starter_fd, UNTIL.size) if ready else b""
        if not data:
            _kill_all()
        (message,) = UNTIL.unpack(data)
        if message < 0:
            return int(-message)
        self._deadline = message
        return 0

    def _record_signal_times(self) -> None:
        with suppress(BlockingIOError):
            self._signal_times |= dict.fromkeys(os.read(self._wakeup_fd, 4_096), time.monotonic())

    def _forward_signal(self, signum: int, program_pid: int, witness: _Witness) -> None:
        """Forward a signal to the program and its descendants.

        Processes in the program's own group, if it has made one, are signalled. Those in the
        starter's group are signalled, too, unless the witness shows that the terminal or a `kill`
        has already signalled that whole group.
        """
        witness.catch_up()
        self._record_signal_times()
        groups = {self._group}
        with suppress(ProcessLookupError):
            groups.add(os.getpgid(program_pid))
        witnessed_at = self._signal_times.pop(signum, -SAME_SIGNAL_S)
        if time.monotonic() - witnessed_at < SAME_SIGNAL_S:
            groups.remove(self._group)
        signal_each(list_descendants([witness.pid]), signum, lambda pid: os.getpgid(pid) in groups)


def list_unignored(numbers: tuple[signal.Signals, ...]) -> list[signal.Signals]:
    return [signum for signum in numbers if signal.getsignal(signum) != signal.SIG_IGN]


def _start(command: list[str]) -> int:
    """Fork the program, and return its id. The guard leaves the session before the program runs."""
    gate_read_fd, gate_write_fd = os.pipe()
    # Block the signals until the fork has reset its handlers.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED_SIGNALS)
    if not (program_pid := os.fork()):
        try:
            for signum in (
                *list_unignored((*FORWARDED_SIGNALS, *_STOP_SIGNALS)),
                *_IGNORED_BY_PYTHON,
            ):
                signal.signal(signum, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            os.close(gate_write_fd)
            if os.read(gate_read_fd, 1):
                os.execvp(command[0], command)
        except (OSError, ValueError) as error:
            reason = error.strerror if isinstance(error, OSError) else error
            sys.stderr.write(f"error: {command[0]!r} cannot be run: {reason}\n")
            sys.stderr.flush()
        finally:
            os._exit(CANNOT_RUN)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    with suppress(PermissionError):  # a group leader is already outside the starter's group
        os.setsid()
    os.write(gate_write_fd, b"!")
    os.close(gate_write_fd)
    os.close(gate_read_fd)
    return program_pid


def _reap(program_pid: int) -> int | None:
    """Reap the children that have ended. Returns the program's exit code if it is among them."""
    while True:
        pid, status = os.waitpid(-1, os.WNOHANG)
        if not pid:
            return None
        if pid == program_pid:
            return os.waitstatus_to_exitcode(status)


def _kill_all() -> NoReturn:
    kill_descendants()
    signal.raise_signal(signal.SIGKILL)
    raise AssertionError("SIGKILL ends a process")


def main() -> None:
    sys.exit(_Guard(int(sys.argv[1])).run(sys.argv[2:]))


if __name__ == "__main__":
    main()

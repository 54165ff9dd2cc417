"""Runs a user's command so that it can use the terminal, and leaves none of its processes."""

import contextlib
import os
import signal
import stat
import subprocess
from collections.abc import Mapping, Sequence

from node.machine.installation import make_command

END_S_MAX = 5.0
_TERMINAL = 0


def run_command(command: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run a command in a process group of its own, and return its exit code as a shell does."""
    gets_terminal = _owns_terminal()
    process = subprocess.Popen(
        [*make_command("devnet.launcher"), str(os.getpid()), *command],
        env=environment,
        start_new_session=not gets_terminal,
        process_group=0 if gets_terminal else None,
    )
    try:
        if gets_terminal:
            _lend_terminal(process.pid)
        code = process.wait()
    finally:
        _end(process)
    return code if code >= 0 else 128 - code


def _owns_terminal() -> bool:
    """Whether this process is in the foreground, and no pager behind a pipe needs the keys."""
    with contextlib.suppress(OSError):
        return os.tcgetpgrp(_TERMINAL) == os.getpgrp() and not stat.S_ISFIFO(os.fstat(1).st_mode)
    return False


def _lend_terminal(pid: int) -> None:
    """Keep the process in the foreground until it ends. Ctrl-Z stops the devnet's process too."""
    while True:
        _set_foreground(pid)
        try:
            os.killpg(pid, signal.SIGCONT)  # it stops if it reads before it has the terminal
            change = os.waitid(os.P_PID, pid, os.WEXITED | os.WSTOPPED | os.WNOWAIT)
        finally:
            _set_foreground(os.getpgrp())
        if change is None or change.si_code != os.CLD_STOPPED:
            return
        os.killpg(os.getpgrp(), signal.SIGTSTP)
        if not _owns_terminal():  # the shell has continued it in the background
            os.killpg(pid, signal.SIGCONT)
            return


def _set_foreground(group: int) -> None:
    # A process in the background is stopped for this call, unless it blocks the signal.
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTTOU])
    with contextlib.suppress(OSError):  # the terminal has closed
        os.tcsetpgrp(_TERMINAL, group)
    signal.pthread_sigmask(signal.SIG_SETMASK, blocked)


def _end(process: subprocess.Popen[bytes]) -> None:
    """Stop the process and everything that it started."""
    for number in (signal.SIGTERM, signal.SIGKILL):
        with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
            os.killpg(process.pid, number)
            process.wait(END_S_MAX)

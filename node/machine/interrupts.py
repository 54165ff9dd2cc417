"""Signal handling for a process that has not started its node yet. Quick to import."""

import os
import signal
import sys

TYPE_CHECKING = False  # importing `typing` would take longer than all else here
if TYPE_CHECKING:
    from typing import NoReturn


INTERRUPTED = 130  # the shell's exit code for Ctrl-C: 128 + SIGINT


def end_at_once(*_: object) -> "NoReturn":
    """A signal handler that exits at once. Use it only while no work could be lost."""
    os._exit(INTERRUPTED)


def has_terminal() -> bool:
    """Whether standard error is a terminal. If so, closing that terminal should end the process."""
    return sys.stderr is not None and sys.stderr.isatty()


def begin_service() -> None:
    """Set the signal handlers that apply until the node installs its own.

    SIGTERM ends the process, which a container's first process would otherwise ignore. SIGHUP ends
    it only if `has_terminal`.
    """
    signal.signal(signal.SIGTERM, end_at_once)
    if not has_terminal():
        signal.signal(signal.SIGHUP, lambda *_: None)

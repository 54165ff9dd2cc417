"""Signal handling for a process that has not started its node yet. Quick to import."""

import os
import signal
import sys

TYPE_CHECKING = False  # importing `typing` would take longer than all else here
if TYPE_CHECKING:
    from typing import NoReturn


INTERRUPTED = 130  # the shell's exit code for Ctrl-C: 128 + SIGINT


def end_at_once(*_: object) -> NoReturn:
    """A signal handler that exits at once. Use it only while no work could be lost."""
    os._exit(INTERRUPTED)


def has_terminal() -> bool:
    """Whether standard error is a terminal, which a person probably reads."""
    return sys.stderr is not None and sys.stderr.isatty()


def _has_controlling_terminal() -> bool:
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        return False
    return True


class Hangup:
    """Decides whether SIGHUP stops the node, or only asks it to reopen its log.

    It must be made at the start: a terminal that has closed no longer looks like one.
    """

    def __init__(self) -> None:
        self._is_ignored = signal.getsignal(signal.SIGHUP) == signal.SIG_IGN  # as under nohup
        self._had_controlling_terminal = _has_controlling_terminal()
        self._terminal_outputs = [number for number in (1, 2) if os.isatty(number)]

    def should_stop(self) -> bool:
        has_closed = self._had_controlling_terminal and not _has_controlling_terminal()
        return not self._is_ignored and (has_closed or 2 in self._terminal_outputs)

    def discard_output(self) -> None:
        """Writing to a closed terminal fails, which would disturb the shutdown."""
        with open(os.devnull, "wb") as nowhere:
            for number in self._terminal_outputs:
                if not os.isatty(number):
                    os.dup2(nowhere.fileno(), number)


_hangup: Hangup | None = None


def get_hangup() -> Hangup:
    """This process's Hangup, which the first call makes."""
    global _hangup
    _hangup = _hangup or Hangup()
    return _hangup


def begin_service() -> None:
    """Set the signal handlers that apply until the node installs its own.

    SIGTERM ends the process, which a container's first process would otherwise ignore.
    """
    hangup = get_hangup()
    signal.signal(signal.SIGTERM, end_at_once)
    signal.signal(signal.SIGHUP, lambda *_: end_at_once() if hangup.should_stop() else None)

"""The request loop of a worker process that runs an Executor's calls on the buyer's machine.

"The program" is the user's process, which holds the Executor. It sends requests over a
`multiprocessing` connection, and gets back each call's prints and then its reply.
"""

import atexit
import os
import pickle
import signal
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection
from typing import Any

from econode.functions import termination
from econode.runtime.function_call import Shortage
from econode.runtime.output import OUTPUT
from econode.runtime.surroundings import SURROUNDINGS

Reply = tuple[Any, ...]
_HEADER_BYTES = 4
FLUSH_REQUEST = ("has shown?",)
"""A message that asks the program to respond once it has printed all output sent so far."""
INTERRUPT = signal.SIGRTMIN + 7 if sys.platform == "linux" else signal.SIGUSR2
"""Asks the process to abandon its call, because a seller has finished it."""


class _Abandoned(BaseException):
    """Unwinds an abandoned call, so that its `finally` and `with` blocks clean up."""


class _Relay:
    """Sends this process's replies and output to the program."""

    sent_bytes = 0

    def __init__(self, channel: Connection) -> None:
        self._channel = channel
        self._lock = threading.RLock()
        self._pid = os.getpid()
        self._has_output_under_way = False
        self.is_in_call = self.is_abandoned = False

    def abandon(self, *_: object) -> None:
        self.is_abandoned = True
        if self.is_in_call:
            raise _Abandoned

    def _is_connected(self) -> bool:
        """Whether the connection to the program is usable. It is not in a child that the user's
        function has forked, nor in an exit handler."""
        return os.getpid() == self._pid and not self._channel.closed

    def send(self, reply: Reply) -> None:
        if self._is_connected():
            with self._lock:
                data = pickle.dumps(reply)
                self._channel.send_bytes(data)
                _Relay.sent_bytes += _HEADER_BYTES + len(data)
        else:
            kind, content = reply[:2]
            text = content if isinstance(content, bytes) else f"{content}\n".encode()
            os.write(1 if kind == "stdout" else 2, text)

    def send_output(self, event: Reply) -> None:
        self._has_output_under_way = True
        self.send(event)

    def wait_until_shown(self) -> None:
        """Wait until the buyer's program has shown the call's earlier prints.

        This is called before the call starts a subprocess, which writes straight to the terminal,
        and whose output would otherwise appear before those prints. Only the call's own thread may
        wait, since it alone reads the channel.
        """
        may_wait = self.is_in_call and threading.current_thread() is threading.main_thread()
        if self._has_output_under_way and may_wait and self._is_connected():
            self._has_output_under_way = False
            self.send(FLUSH_REQUEST)
            self._channel.recv()


def count_sent_bytes() -> int:
    """The number of bytes that this process has sent to the program."""
    return _Relay.sent_bytes


def serve(channel: Connection, answer: Callable[..., Reply]) -> None:
    """Answer each request, until None comes or the program has ended. Output is sent at once."""
    # Ignore Ctrl-C, which the Executor handles. Use an empty handler rather than SIG_IGN, which
    # subprocesses would inherit.
    signal.signal(signal.SIGINT, lambda *_: None)
    os.set_inheritable(channel.fileno(), False)
    relay = _Relay(channel)
    signal.signal(INTERRUPT, relay.abandon)
    OUTPUT.on_event = relay.send_output
    OUTPUT.wait_until_shown = relay.wait_until_shown
    with (
        termination.masking_signals(is_blocked=False),
        channel,
        suppress(EOFError, ConnectionError),
    ):
        while request := channel.recv():
            if request is True:  # the response to a `FLUSH_REQUEST` whose wait a signal interrupted
                continue
            reply = _answer(relay, answer, request)
            relay.send(reply)
            if reply[0] != "done":
                break
    _finish()


def _answer(relay: _Relay, answer: Callable[..., Reply], request: tuple[Any, ...]) -> Reply:
    SURROUNDINGS.created.clear()
    with suppress(_Abandoned):
        try:
            relay.is_in_call = True
            reply = () if relay.is_abandoned else answer(*request)
        except (MemoryError, Shortage) as error:
            reply = "short", str(error) if isinstance(error, Shortage) else "memory"
        finally:
            relay.is_in_call = False
        if not relay.is_abandoned:
            return reply
    return "abandoned", SURROUNDINGS.created


def _finish() -> None:
    """Shut down as Python does: wait for threads, run exit handlers, and flush the streams.
    multiprocessing alone would skip the exit handlers that calls have added."""
    vars(threading)["_shutdown"]()
    atexit._run_exitfuncs()
    OUTPUT.flush_streams()
    with suppress(OSError, ValueError, AttributeError):  # a call has closed or removed stdout
        sys.__stdout__.flush()  # type: ignore[union-attr]

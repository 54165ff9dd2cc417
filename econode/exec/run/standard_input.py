"""Passes this process's standard input on to a command."""

import os
import select
import stat
import threading
import time
from contextlib import suppress

from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.formats.messages import BATCH_BYTES, Done, Input
from econode.exec.run.remote_command import RemoteCommand

_PIPE_SECONDS = 1.0
_GATHER_SECONDS = 0.002


def has_input(options: Options, display: Display) -> bool:
    status = os.fstat(0)
    if os.path.samestat(status, os.stat(os.devnull)):
        return False
    if not options.is_detached or stat.S_ISREG(status.st_mode):
        return True
    if stat.S_ISCHR(status.st_mode):
        return False
    # A script's own input is often a pipe that stays open and silent.
    is_ready = _wait_for_input(_PIPE_SECONDS)
    if not is_ready:
        display.print_status("standard input is silent, so the detached command gets none")
    return is_ready


def _wait_for_input(timeout_s: float | None) -> bool:
    readable, _, _ = select.select([0], [], [], timeout_s)
    return bool(readable)


def _is_in_background() -> bool:
    with suppress(OSError):
        return os.tcgetpgrp(0) != os.getpgrp()
    return False


def _read_input(is_over: threading.Event) -> bytes:
    """Wait for input, and take all that is ready, up to one message."""
    data = b""
    with suppress(OSError):  # the terminal has gone
        while len(data) < BATCH_BYTES and _wait_for_input(_GATHER_SECONDS if data else None):
            if is_over.is_set():  # the input now answers Econode's own question
                break
            if _is_in_background():  # a read would stop this process
                time.sleep(_PIPE_SECONDS)
                continue
            more = os.read(0, BATCH_BYTES - len(data))
            data += more
            if not more or os.isatty(0):
                break
    return data


def forward_input(command: RemoteCommand, is_spooled: bool, is_over: threading.Event) -> int:
    """Returns the number of bytes sent."""
    offset = 0
    while True:
        data = _read_input(is_over)
        if is_over.is_set():
            return offset
        request = Input(command.run, offset, data, not data, is_spooled)
        while not command.seller.ask(request, Done).is_taken:
            if problem := command.find_problem():
                raise problem
        if not data:
            return offset
        offset += len(data)

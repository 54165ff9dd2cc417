"""Runs a program for as long as its starter says: `python -m node.machine.guard FD PROGRAM ...`

The descriptor is the reading end of a pipe. Into it the starter writes, again and again, until when
the program may run. Once that time has come, or the pipe closes, the whole process group ends: this
process, the program, and what that has started. So a starter that is stopped, or killed with
`kill -9`, leaves nothing running. The exit code is the program's.
"""

import os
import select
import signal
import struct
import subprocess
import sys
import threading
import time

UNTIL = struct.Struct("d")
"""A reading of `time.monotonic`, which all processes of a machine share."""
CANNOT_RUN = 126
"""The exit code that shells have for it."""


def main() -> None:
    starter = int(sys.argv[1])
    until = _listen(starter, 0.0)
    while until <= time.monotonic() or select.select([starter], [], [], 0)[0]:
        until = _listen(starter, until)  # what has happened while this process was loaded
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: None)  # they are the program's, which gets them too
    threading.Thread(target=_watch, args=(starter, until), daemon=True).start()
    try:
        code = subprocess.call(sys.argv[2:])
    except OSError as error:
        sys.stderr.write(f"error: {sys.argv[2]!r} cannot be run: {error.strerror}\n")
        code = CANNOT_RUN
    sys.exit(code if code >= 0 else 128 - code)


def _watch(starter: int, until: float) -> None:
    while True:
        until = _listen(starter, until)


def _listen(starter: int, until: float) -> float:
    """The next time that the starter writes. Ends the group if there is none by `until`."""
    ready, _, _ = select.select([starter], [], [], max(0.0, until - time.monotonic()))
    data = os.read(starter, UNTIL.size) if ready else b""
    if not data:
        os.killpg(0, signal.SIGKILL)
    return UNTIL.unpack(data)[0]


if __name__ == "__main__":
    main()

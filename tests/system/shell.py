"""An ordinary user's interactive shell on a terminal, on a Debian without bubblewrap."""

import os
import re
import signal
import subprocess
import termios
from contextlib import nullcontext, suppress

from tests.system import namespaces
from tests.system.network import wait_until

PROMPT = re.compile(r"<exit (\d+)> ")
_ESCAPES = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\r")
_ENTER = """
for program in /usr/bin/bwrap /usr/local/bin/bwrap; do
    [ ! -e $program ] || mount --bind /dev/null $program
done
PS1=$3 exec setpriv --reuid=$1 --regid=$1 --clear-groups bash --norc -i <>$2 >&0 2>&0
"""


class Shell:
    """Starts in `folder`. With a `machine`, it is in that network namespace. It needs root."""

    def __init__(self, user, folder, environment, machine=None):
        self._terminal, self._theirs = os.openpty()
        os.set_blocking(self._terminal, False)
        os.fchown(self._theirs, user, user)
        termios.tcsetwinsize(self._terminal, (24, 80))
        self._shown = bytearray()
        self._read_up_to = 0
        command = ["unshare", "--mount", "sh", "-ec", _ENTER]
        command += ["sh", str(user), os.ttyname(self._theirs), "<exit $?> "]
        with namespaces.inside(machine) if machine else nullcontext():
            self._process = subprocess.Popen(
                command, cwd=folder, env=environment | {"TERM": "xterm"}, start_new_session=True
            )
        self.expect(PROMPT)

    def _read(self):
        with suppress(BlockingIOError):
            while data := os.read(self._terminal, 1 << 16):
                self._shown.extend(data)
        return _ESCAPES.sub("", self._shown.decode(errors="ignore"))

    def send(self, keys):
        os.write(self._terminal, keys.encode())

    def expect(self, pattern, s_max=900):
        """Return all that is new up to the pattern's end. It fails if the prompt comes first."""

        def find():
            text = self._read()[self._read_up_to :]
            found = re.search(pattern, text)
            assert found or not PROMPT.search(text), f"expected {pattern!r}, got:\n{text[-3_000:]}"
            return found and text[: found.end()]

        text = wait_until(find, f"the terminal shows {pattern!r}", s_max)
        self._read_up_to += len(text)
        return text

    def finish(self):
        """Wait for the command's end, which must be a success. Returns what it has printed."""
        text = self.expect(PROMPT)
        assert PROMPT.search(text)[1] == "0", text[-3_000:]
        return text

    def paste(self, line):
        self.send(f"{line}\n")
        return self.finish()

    def close(self):
        """Close the terminal, and end whatever has outlived it."""
        print(self._read()[-5_000:])
        group = os.tcgetpgrp(self._terminal)
        for descriptor in (self._terminal, self._theirs):
            os.close(descriptor)
        if group > 0:
            with suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)
        self._process.kill()
        self._process.wait()

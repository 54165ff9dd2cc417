"""Commands that record their start, and then sleep at their seller until they are let go."""

import os
import re
from collections import Counter
from contextlib import suppress
from pathlib import Path

from devnet.live_files import read_files

SCRIPT = 'echo "start $0"; mkfifo "gate-$0"; read x <"gate-$0"; rm "gate-$0"; echo ok >"$0.txt"'
"""For `sh -c SCRIPT NAME`. A pipe lets dozens wait without using the processor."""


class Gates:
    """Watches the sellers whose homes are in `folder`."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def list_waiting(self, prefix: str = "", home: str = "*") -> list[Path]:
        return sorted(self._folder.glob(f"{home}/commands/*/checkouts/*/gate-{prefix}*"))

    def open(self, prefix: str = "", home: str = "*", count: int | None = None) -> None:
        """Let the waiting commands whose names have this prefix end, or only `count` of them."""
        for path in self.list_waiting(prefix, home)[:count]:
            with suppress(OSError):  # the command does not read yet, or has ended
                os.close(os.open(path, os.O_WRONLY | os.O_NONBLOCK))

    def count_starts(self, prefix: str = "", home: str = "*") -> Counter[str]:
        logs = read_files(self._folder, f"{home}/commands/*/runs/*/log").values()
        names = (name.decode() for log in logs for name in re.findall(rb"start (\S+)\n", log))
        return Counter(name for name in names if name.startswith(prefix))

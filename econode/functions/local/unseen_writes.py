"""Notices files that compiled code or child programs write during a call on the buyer's machine.

Calls share one folder, so a changed file alone does not show which call wrote it. But Linux counts
the bytes that a process and its children write. The folder is searched only if the call has written
more than the files and prints that Python has seen.
"""

import os
import re
import stat
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path

from econode.functions.capture.offer_listing import walk_offered
from econode.functions.capture.offer_rules import OfferRules

_FILE_CLOCK_LAG_NS = 10_000_000
"""The clock that stamps files may lag by this much."""
_SEARCH_NS_MIN = 100_000_000


class UnseenWrites:
    """Detects a call's file writes that bypass Python. Create it just before the call.

    `count_sent` returns the number of bytes that the worker has sent to the program.
    """

    def __init__(self, count_sent: Callable[[], int]) -> None:
        self._count_sent = count_sent
        self._began_ns = time.time_ns()
        self._written_before = self._count_written()

    def _count_written(self) -> int | None:
        with suppress(OSError):
            if match := re.search(r"wchar: (\d+)", Path("/proc/self/io").read_text()):
                return int(match[1]) - self._count_sent()
        return None

    def may_exist(self, folder: Path, seen: Collection[Path]) -> bool:
        """Whether the call may have written files in `folder` other than the `seen` ones.

        The search takes about as long as the call at most. If that is too short, the answer is yes.
        """
        written_after = self._count_written()
        with suppress(OSError):
            seen_bytes = sum(path.stat().st_size for path in seen)
            if (
                written_after is not None
                and written_after - (self._written_before or 0) <= seen_bytes
            ):
                return False
        now_ns = time.time_ns()
        until_ns = now_ns + max(now_ns - self._began_ns, _SEARCH_NS_MIN)
        for path in walk_offered(OfferRules(str(folder), (str(folder),))):
            if time.time_ns() > until_ns or (self._has_changed(path) and Path(path) not in seen):
                return True
        return False

    def _has_changed(self, path: str) -> bool:
        with suppress(OSError):
            file_stat = os.stat(path)
            return (
                stat.S_ISREG(file_stat.st_mode)
                and file_stat.st_ctime_ns >= self._began_ns - _FILE_CLOCK_LAG_NS
            )
        return False

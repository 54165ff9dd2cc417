"""The memory that this process holds."""

import ctypes
import os
from pathlib import Path

import trio

RELEASE_EVERY_S = 60.0


def read_rss_bytes(pid: int | str = "self") -> int:
    """Resident memory (proc(5), statm: the second field, in pages). Raises OSError."""
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")


async def keep_releasing() -> None:
    """Give freed memory back to the system, until cancelled. glibc keeps it wherever something in
    use lies behind it, so a node would stay as large as each of its threads ever was. Other C
    libraries have no such call."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    while trim is not None:
        await trio.sleep(RELEASE_EVERY_S)
        trim(ctypes.c_size_t(0))

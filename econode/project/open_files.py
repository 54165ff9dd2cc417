"""Finds the files that programs on this machine have open for writing.

After a rename over such a file, its program writes to a file without a name. SQLite then also
applies its journal to the wrong database.
"""

import os
import shutil
import stat
import subprocess
from collections.abc import Collection, Iterator
from contextlib import suppress

_Identity = tuple[int, int]
"""A file's device and inode."""


def find_open_for_writing(paths: Collection[bytes]) -> set[bytes]:
    """Those paths that are open for writing, as far as this user can see. Raises OSError."""
    identities = {}
    for path in paths:
        with suppress(OSError):
            if stat.S_ISREG((status := os.lstat(path)).st_mode):
                identities[path] = status.st_dev, status.st_ino
    if not identities:
        return set()
    written = set(_ask_proc() if os.path.isdir("/proc/self/fd") else _ask_lsof())
    # Each connection to SQLite locks the `-shm` file, which reveals other users' programs too.
    locked = set(_list_locked())
    return {
        path
        for path, identity in identities.items()
        if identity in written or (identity in locked and path.endswith(b"-shm"))
    }


def _ask_proc() -> Iterator[_Identity]:
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):  # it has ended, or is another user's
            for number in os.listdir(f"/proc/{pid}/fd"):
                link = f"/proc/{pid}/fd/{number}"
                with suppress(OSError):
                    if os.lstat(link).st_mode & stat.S_IWUSR:
                        status = os.stat(link)
                        yield status.st_dev, status.st_ino


def _list_locked() -> Iterator[_Identity]:
    with suppress(OSError), open("/proc/locks") as locks:
        for word in locks.read().split():
            if word.count(":") == 2:
                major, minor, inode = word.split(":")
                yield os.makedev(int(major, 16), int(minor, 16)), int(inode)


def _ask_lsof() -> Iterator[_Identity]:
    command = [shutil.which("lsof") or "/usr/sbin/lsof", "-nPw", "-FfaDi", f"-u{os.getuid()}"]
    output = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True).stdout
    for description in output.split(b"\nf")[1:]:
        fields = {line[:1]: line[1:] for line in description.splitlines()[1:]}
        if fields.get(b"a") in (b"w", b"u") and b"D" in fields and b"i" in fields:
            yield int(fields[b"D"], 16), int(fields[b"i"])

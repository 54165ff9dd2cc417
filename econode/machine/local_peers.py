"""Tells whether a connection on 127.0.0.1 comes from this user, by asking the kernel."""

import os
import shutil
import socket
import subprocess
import sys
from contextlib import suppress

_Address = tuple[str, int]
_TABLES = {"/proc/net/tcp": "", "/proc/net/tcp6": "::ffff:"}
"""Each with the prefix of its IPv4 addresses. Java reaches those through sockets of IPv6."""
_READINGS = 3
"""A reading can miss a row while other sockets come and go."""


def is_own_connection(connection: socket.socket) -> bool:
    """Call it right after `accept`: the kernel soon forgets who owned a closed socket.

    Root counts too. It can read this process anyway, and runs the relays of container engines.
    """
    with suppress(OSError):  # the connection was reset, or nobody can say whose it is
        peer, own = connection.getpeername(), connection.getsockname()
        if sys.platform != "linux":
            return _has_own_socket(peer, own)
        for _ in range(_READINGS):
            if row := _find_row(peer, own):
                uid, inode = int(row[7]), int(row[9])
                # A closed socket has no inode, and is listed as root's, whoever has opened it.
                return bool(uid or inode) and uid in _list_own_users()
        connection.getpeername()  # a reset socket has no row either
        return "microsoft" in os.uname().release.lower()  # WSL lists none of Windows' browser
    return False


def _list_own_users() -> set[int]:
    """After `sudo`, the browser still runs as the user who has typed it."""
    typist = os.environ.get("SUDO_UID", "")
    return {0, os.geteuid(), int(typist) if typist.isdecimal() and not os.geteuid() else 0}


def _find_row(peer: _Address, own: _Address) -> list[str]:
    """The fields of the connection's other end; empty if it is not listed."""
    for path, prefix in _TABLES.items():
        ends = f": {_spell(peer, prefix)} {_spell(own, prefix)} "
        with suppress(FileNotFoundError), open(path) as table:
            if row := next((line for line in table if ends in line), ""):
                return row.split()
    return []


def _spell(address: _Address, prefix: str) -> str:
    packed = socket.inet_pton(socket.AF_INET6 if prefix else socket.AF_INET, prefix + address[0])
    return "".join(f"{word:08X}" for word in memoryview(packed).cast("I")) + f":{address[1]:04X}"


def _has_own_socket(peer: _Address, own: _Address) -> bool:
    """macOS has no table with owners, but lists the sockets of a user's processes."""
    command = [shutil.which("lsof") or "/usr/sbin/lsof", "-nPwa", "-Fn", f"-iTCP:{peer[1]}"]
    command.append("-u" + ",".join(map(str, _list_own_users())))
    output = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True).stdout
    return "n{}:{}->{}:{}".format(*peer, *own).encode() in output.splitlines()

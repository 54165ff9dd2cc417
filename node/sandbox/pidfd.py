"""Signals a process through a descriptor, which never reaches a later process with the same id."""

from node.sandbox.confinement import call_libc

_PIDFD_SEND_SIGNAL = 424
_PIDFD_OPEN = 434


def open_process(pid: int) -> int:
    """Open a descriptor of a process. Raises OSError."""
    return call_libc("find a process", "syscall", _PIDFD_OPEN, pid, 0)


def send_signal(descriptor: int, number: int) -> None:
    """Signal a process by its descriptor, or by that of its folder in /proc. Raises OSError."""
    call_libc("send a signal", "syscall", _PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)

"""Controls a sandbox's child processes: they die with the node, and can signal only each other.

This is the node's side of both mechanisms; `confinement.py` has the sandbox's side. A process can
have only one seccomp listener, so the one for signals also serves `access_watch.py`. A container's
serves its `program_watch.py` and `placement.py`.
"""

import ctypes
import errno
import fcntl
import os
import select
import socket
import struct
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Protocol, Self

from node.sandbox.group import open_signaller
from node.sandbox.system_calls import KILL, WATCHED, find_number, index_by_number

# SECCOMP_IOCTL_NOTIF_RECV and _SEND
_RECEIVE = 0xC0502100
_RESPOND = 0xC0182101
_IS_VALID = 0x40082102  # SECCOMP_IOCTL_NOTIF_ID_VALID
_REQUEST = struct.Struct("=QI4xi12x6Q")
"""A notification's id, the calling thread, the system call, and its arguments."""
_RESPONSE = struct.Struct("=QqiI")
_CONTINUE = 1
_SIGNAL_PAUSE_S = 0.001
_BURST_REQUESTS, _BURST_PAUSE_S = 256, 0.005
"""The node pauses after so many requests, so that a flood slows the function and not the node."""
_DEPUTY_SHARE = 0.2
"""The share of a core that the calls which the node carries out may take."""

Deputy = Callable[[int, Sequence[int], Callable[[], bool]], int]
"""Carries out a system call in the kernel's place, and returns an errno or 0. It gets the thread,
the arguments, and a test whether the thread still waits. It must not raise.
"""


class SystemCallWatch(Protocol):
    """Sees the system calls of `WATCHED` before they run, as `AccessWatch` does."""

    def inspect(
        self, thread: int, call: str, arguments: Sequence[int], is_waiting: Callable[[], bool]
    ) -> bool:
        """Returns whether the call is to be refused."""

    def close(self) -> None: ...


class Tether:
    """The descriptors that a sandbox inherits. Raises OSError.

    The first is a socket, over which the sandbox sends the node a seccomp listener. If it may start
    `programs`, the ends of a pipe follow. The sandbox configures them and then leaves them to the
    node: once either end closes, the kernel kills the sandbox's process group.
    """

    def __init__(self, programs: bool = True) -> None:
        self._node_end, self._sandbox_end = socket.socketpair()
        self._pipe = os.pipe() if programs else ()
        self.descriptors = (self._sandbox_end.fileno(), *self._pipe)

    def send(self, descriptors: Sequence[int]) -> None:
        """Pass descriptors to a process that cannot inherit them."""
        socket.send_fds(self._node_end, [b"\0"], descriptors)

    def attach(
        self,
        leader: int,
        watch: SystemCallWatch | None = None,
        deputies: Mapping[str, Deputy] | None = None,
    ) -> None:
        """Start answering the listener of the process group of `leader`, the sandbox's first
        process. Call this after that process has been started. `watch` is closed at its end.
        """
        self._sandbox_end.close()
        channel = socket.socket(fileno=self._node_end.detach())
        arguments = channel, leader, watch, deputies or {}
        threading.Thread(target=_serve, args=arguments, daemon=True).start()

    def close(self) -> None:
        self._node_end.close()
        self._sandbox_end.close()
        for end in self._pipe:
            os.close(end)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _serve(
    channel: socket.socket,
    group: int,
    watch: SystemCallWatch | None,
    deputies: Mapping[str, Deputy],
) -> None:
    try:
        listeners: list[int] = []
        with channel, suppress(ConnectionError):  # the process did not start
            _, listeners, _, _ = socket.recv_fds(channel, 1, 1)
        for descriptor in listeners:
            with open(descriptor, "rb", buffering=0):
                os.set_inheritable(descriptor, False)
                _answer_requests(descriptor, group, watch, deputies)
    finally:
        if watch is not None:
            watch.close()


def _answer_requests(
    listener: int, group: int, watch: SystemCallWatch | None, deputies: Mapping[str, Deputy]
) -> None:
    """Answer a process group's requests, until its last process has exited."""
    watched = index_by_number(WATCHED, os.uname().machine)
    deputed = index_by_number(deputies, os.uname().machine)
    poller = select.poll()
    poller.register(listener, select.POLLIN)
    count = 0
    while True:
        [(_, events)] = poller.poll()
        if events & select.POLLHUP:
            return
        with suppress(OSError):  # the caller was interrupted, or the target has ended
            request = bytearray(_REQUEST.size)
            fcntl.ioctl(listener, _RECEIVE, request)
            request_id, caller, syscall_number, *arguments = _REQUEST.unpack(request)
            respond = partial(_respond, listener, request_id)
            is_waiting = partial(_is_waiting, listener, request_id)
            if syscall_number in deputed:
                began_s = time.thread_time()
                with suppress(OSError):  # an interrupted call earns the pause too
                    respond(deputies[deputed[syscall_number]](caller, arguments, is_waiting))
                time.sleep((time.thread_time() - began_s) / _DEPUTY_SHARE)
                continue
            if syscall_number not in watched:
                _decide_signal(respond, group, caller, syscall_number, arguments)
                time.sleep(_SIGNAL_PAUSE_S)
                continue
            is_refused = WATCHED[watched[syscall_number]].is_refused
            if watch is not None:
                is_refused = watch.inspect(caller, watched[syscall_number], arguments, is_waiting)
            if is_refused:
                respond(errno.EPERM)
            else:
                respond(flags=_CONTINUE)
        count += 1
        if count % _BURST_REQUESTS == 0:
            time.sleep(_BURST_PAUSE_S)


def _respond(listener: int, request_id: int, error: int = 0, flags: int = 0) -> None:
    fcntl.ioctl(listener, _RESPOND, _RESPONSE.pack(request_id, 0, -error, flags))


def _is_waiting(listener: int, request_id: int) -> bool:
    try:
        fcntl.ioctl(listener, _IS_VALID, struct.pack("=Q", request_id))
    except OSError:
        return False
    return True


def _decide_signal(
    respond: Callable[..., None], group: int, caller: int, call: int, arguments: list[int]
) -> None:
    """Allow or deny one `kill` or `tgkill`."""
    target, signum = (ctypes.c_int(argument).value for argument in arguments[:2])
    if os.path.exists(f"/proc/{target}/task/{caller}"):
        respond(flags=_CONTINUE)  # it signals itself: its id cannot be reused meanwhile
        return
    if call != find_number(KILL, os.uname().machine):
        respond(errno.EPERM)
        return
    # The node sends the signal itself, since the target's id could be reused after the check.
    try:
        with open_signaller(target, group) as send:
            respond()  # reply first: the target's exit would interrupt the caller
            send(signum)
    except OSError as error:
        respond(errno.EPERM if isinstance(error, PermissionError) else errno.ESRCH)

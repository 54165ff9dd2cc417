"""Cancels the tasks of open Executors when SIGTERM or SIGHUP ends their program.

Tasks run on sellers' machines, and would otherwise go on costing credits. Afterwards the program
still dies of the signal, without unwinding its stack. If the program has installed a handler of its
own, that handler is not replaced.

A program that ends normally waits for its Executors' calls before its exit handlers run.
"""

import _signal  # type: ignore[import-not-found]  # the wrappers in `signal` are ten times slower
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

_SIGNALS = (signal.SIGTERM, signal.SIGHUP)
_MASKED = (*_SIGNALS, signal.SIGINT)
_STOP_SECONDS = 0.5
_CLOSE_SECONDS = 5.0
_RETRY_SECONDS = 0.005
_STOP_ATTEMPTS_MAX = 8

_open_executors: dict[Callable[[], None], Callable[[], None]] = {}
"""For each open Executor: the function that stops it, and the one that waits for its calls."""
_stop_threads: list[threading.Thread] = []


@contextmanager
def masking_signals(*, is_blocked: bool) -> Iterator[None]:
    """Block or unblock SIGTERM, SIGHUP and SIGINT during the `with` block. Threads and processes
    that are started in the block inherit the mask.

    Background threads must block them: a signal that such a thread receives does not wake the main
    thread, which runs the handler.
    """
    before = signal.pthread_sigmask(signal.SIG_BLOCK if is_blocked else signal.SIG_UNBLOCK, _MASKED)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def run_uninterrupted(work: Callable[..., None], *args: object) -> None:
    """Call a short function, and raise the KeyboardInterrupt of a Ctrl-C only afterwards."""
    is_main = threading.current_thread() is threading.main_thread()
    if not is_main or _signal.getsignal(signal.SIGINT) is not signal.default_int_handler:
        work(*args)
        return
    caught = []
    _signal.signal(signal.SIGINT, lambda number, _: caught.append(number))
    try:
        work(*args)
    finally:
        _signal.signal(signal.SIGINT, signal.default_int_handler)
        if caught:
            raise KeyboardInterrupt


def start_thread(work: Callable[..., object], *args: object) -> threading.Thread:
    """Start a background thread, with signals blocked."""
    thread = threading.Thread(target=work, args=args, name="econode", daemon=True)
    with masking_signals(is_blocked=True):
        thread.start()
    return thread


def register(stop: Callable[[], None], wait: Callable[[], None]) -> None:
    """Register an open Executor.

    A terminating signal calls `stop` and waits for `unregister`. A normal exit calls `wait`.
    """
    _open_executors[stop] = wait
    _replace_handlers(signal.SIG_DFL, _handle_signal)


def unregister(stop: Callable[[], None]) -> None:
    _open_executors.pop(stop, None)
    if not (_open_executors or _stop_threads):
        _replace_handlers(_handle_signal, signal.SIG_DFL)


def _replace_handlers(old: object, new: Callable[[int, object], None] | signal.Handlers) -> None:
    with suppress(ValueError):  # only the main thread may set signal handlers
        for number in _SIGNALS:
            if signal.getsignal(number) is old:
                signal.signal(number, new)


def _stop_all() -> None:
    for stop in list(_open_executors):
        stop()


def _wait_for_all() -> None:
    try:
        for wait in list(_open_executors.values()):
            wait()
    except KeyboardInterrupt:
        _stop_all()
        raise


def _handle_signal(signal_number: int, _: object) -> None:
    if signal.getsignal(signal_number) is not _handle_signal:
        return  # the program's own handler has chained to this one
    with suppress(RuntimeError):  # no thread can start once Python is exiting
        thread = threading.Thread(target=_stop_all, daemon=True)
        _stop_threads.append(thread)
        thread.start()
        thread.join(_STOP_SECONDS)
        # The interrupted code holds a lock that stopping needs: let it go on, and send the signal
        # again.
        if thread.is_alive() and len(_stop_threads) < _STOP_ATTEMPTS_MAX:
            threading.Timer(
                _RETRY_SECONDS, signal.pthread_kill, (threading.get_ident(), signal_number)
            ).start()
            return
        deadline_s = time.monotonic() + _CLOSE_SECONDS
        while _open_executors and time.monotonic() < deadline_s:
            time.sleep(_RETRY_SECONDS)
    signal.signal(signal_number, signal.SIG_DFL)
    signal.raise_signal(signal_number)
    os._exit(128 + signal_number)  # a container's first process survives the signal


def _forget_in_child() -> None:
    _open_executors.clear()
    _replace_handlers(_handle_signal, signal.SIG_DFL)


os.register_at_fork(after_in_child=_forget_in_child)
with suppress(RuntimeError):  # Python is exiting already
    vars(threading)["_register_atexit"](_wait_for_all)

"""The handles that `econode.Pool` returns for work in progress, like those of `multiprocessing`."""

import multiprocessing
import multiprocessing.pool
import threading
import traceback
from collections import deque
from collections.abc import Callable
from concurrent.futures import CancelledError, Future
from typing import Any, Generic, Self, TypeVar

from econode.functions.results.decoding import RemoteTraceback

T = TypeVar("T")


class Monitor:
    """Guards the handles of one pool, and wakes the threads that wait for them."""

    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.is_terminated = False

    def wait(self, is_ready: Callable[[], bool], timeout: float | None = None) -> bool:
        """Wait until `is_ready`. Without a timeout, the pool's termination ends the wait too."""
        with self.changed:
            self.changed.wait_for(
                lambda: is_ready() or (self.is_terminated and timeout is None), timeout
            )
            return is_ready()

    def wait_or_raise(self, is_ready: Callable[[], bool], timeout: float | None) -> None:
        if not self.wait(is_ready, timeout):
            cause = "the pool was terminated" if self.is_terminated else f"{timeout} s have passed"
            raise multiprocessing.TimeoutError(f"expected a result, but {cause}")


class AsyncResult(Generic[T]):
    """The result of `Pool.apply_async`, `Pool.map_async` or `Pool.starmap_async`."""

    def __init__(
        self,
        monitor: Monitor,
        combine: Callable[[list[Any]], T],
        callback: Callable[[T], object] | None,
        error_callback: Callable[[BaseException], object] | None,
    ) -> None:
        self._monitor = monitor
        self._combine = combine
        self._callback = callback
        self._error_callback = error_callback
        self._parts: dict[int, Any] = {}
        self._value: T
        self._error: BaseException | None = None
        self._is_ready = False

    def ready(self) -> bool:
        """Ask whether the work has ended.

        Returns:
            True once all calls have ended, and the callback has returned.
        """
        return self._is_ready

    def successful(self) -> bool:
        """Ask whether the work has succeeded. Raises ValueError unless it is ready.

        Returns:
            True if no call has raised an exception.
        """
        if not self._is_ready:
            raise ValueError(f"{self!r} not ready")
        return self._error is None

    def wait(self, timeout: float | None = None) -> None:
        """Wait until the result is ready.

        Args:
            timeout: The most seconds to wait. Default: no limit.
        """
        self._monitor.wait(self.ready, timeout)

    def get(self, timeout: float | None = None) -> T:
        """Wait for the result.

        Args:
            timeout: The seconds after which `multiprocessing.TimeoutError` is raised. Default: no
                limit.

        Returns:
            The result. The first exception of a call is raised again.
        """
        self._monitor.wait_or_raise(self.ready, timeout)
        if self._error is not None:
            raise self._error
        return self._value

    def _add_result(self, index: int, future: Future[Any]) -> None:
        if (error := _read_error(future)) is None:
            self._parts[index] = future.result()
        elif self._error is None:
            self._error = error

    def _finish(self) -> None:
        parts = [self._parts.pop(index) for index in sorted(self._parts)]
        if self._error is None:
            self._value = self._combine(parts)
            _call_back(self._callback if parts else None, self._value)
        else:
            _call_back(self._error_callback, self._error)
        self._is_ready = True


class IMapIterator(Generic[T]):
    """The iterator of `Pool.imap` or `Pool.imap_unordered`."""

    def __init__(self, monitor: Monitor, *, is_ordered: bool, is_chunked: bool) -> None:
        self._monitor = monitor
        self._is_ordered = is_ordered
        self._is_chunked = is_chunked
        self._ended: dict[int, Future[Any]] = {}
        self._values: deque[T] = deque()
        self._received_count = 0
        self._next_index = 0
        self._is_finished = False

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        return self.next()

    def next(self, timeout: float | None = None) -> T:
        """Wait for the next result.

        Args:
            timeout: The seconds after which `multiprocessing.TimeoutError` is raised. Default: no
                limit.

        Returns:
            The result. A call's exception is raised again; with chunks it ends the iterator.
        """
        with self._monitor.changed:
            self._monitor.wait_or_raise(self._is_next_ready, timeout)
            if not self._values:
                self._unpack_next_future()
            return self._values.popleft()

    def _is_next_ready(self) -> bool:
        return bool(self._values) or self._next_index in self._ended or self._is_finished

    def _unpack_next_future(self) -> None:
        if (future := self._ended.pop(self._next_index, None)) is None:
            raise StopIteration
        self._next_index += 1
        if (error := _read_error(future)) is not None:
            if self._is_chunked:  # going on would skip the chunk's other results unnoticed
                self._ended.clear()
                self._finish()
            raise error
        self._values.extend(future.result() if self._is_chunked else [future.result()])

    def _add_result(self, index: int, future: Future[Any]) -> None:
        with self._monitor.changed:
            if not self._is_finished:
                self._ended[index if self._is_ordered else self._received_count] = future
                self._received_count += 1

    def _finish(self) -> None:
        self._is_finished = True


def _read_error(future: Future[Any]) -> BaseException | None:
    error = CancelledError() if future.cancelled() else future.exception()
    if error is not None and isinstance(error.__cause__, RemoteTraceback):
        cause = vars(multiprocessing.pool)["RemoteTraceback"](str(error.__cause__))
        BaseException.__setattr__(error, "__cause__", cause)  # its class may be frozen
    return error


def _call_back(callback: Callable[[Any], object] | None, value: object) -> None:
    try:
        if callback is not None:
            callback(value)
    except BaseException:  # else no further result of the pool would arrive
        traceback.print_exc()

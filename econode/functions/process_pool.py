"""`econode.Pool`: the interface of `multiprocessing.Pool`, on top of the Executor."""

import threading
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from itertools import chain
from math import ceil
from multiprocessing.context import BaseContext
from operator import itemgetter
from typing import Any, NoReturn, Self, TypeVar

from econode.functions.executor import Executor
from econode.functions.pending import AsyncResult, IMapIterator
from econode.functions.pool_executor import PoolExecutor, WorkOrder

T = TypeVar("T")
_CHUNKS_PER_CORE = 4
_OPEN_CALLS_PER_CORE = 8
"""How far `imap` reads ahead of the calls that have ended."""


class Pool:
    """A `multiprocessing.Pool` whose calls also run on partners' machines, by an `Executor`.

    The end of its `with` block, or of the program, terminates it.

    Args:
        processes: The number of this machine's processes; partners' cores come on top. Default: one
            for each core.
        initializer: A function that each process calls before its first call. Default: none.
        initargs: The arguments of the initializer. Default: none.
        maxtasksperchild: The number of calls or chunks after which a process begins anew. Default:
            no limit.
        context: The `multiprocessing` context that starts this machine's processes. Default: the
            program's start method.
        **options: Further options of `Executor`, such as `files`, `budget` or `local`.

    Raises:
        NotRunning: Your own node is off.
    """

    def __init__(
        self,
        processes: int | None = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        maxtasksperchild: int | None = None,
        context: BaseContext | None = None,
        **options: Any,
    ) -> None:
        if processes is not None and processes < 1:
            raise ValueError(f"expected at least 1 as `processes`, got {processes}; see `local`")
        if maxtasksperchild is not None:
            _check_count("maxtasksperchild", maxtasksperchild)
        self._executor = PoolExecutor(
            max_workers=processes,
            mp_context=context,
            initializer=initializer,
            initargs=initargs,
            max_tasks_per_child=maxtasksperchild,
            **options,
        )
        self._processes = self._executor.slots
        """Libraries read this attribute of a pool to divide their work."""

    @property
    def executor(self) -> Executor:
        """The Executor that runs the calls, with its `spent`, `checks` and `share`."""
        return self._executor

    def apply(
        self, func: Callable[..., T], args: Iterable[Any] = (), kwds: Mapping[str, Any] = {}
    ) -> T:
        """Call a function once, and wait.

        Args:
            func: The function.
            args: Its arguments. Default: none.
            kwds: Its keyword arguments. Default: none.

        Returns:
            Its result.
        """
        return self.apply_async(func, args, kwds).get()

    def apply_async(
        self,
        func: Callable[..., T],
        args: Iterable[Any] = (),
        kwds: Mapping[str, Any] = {},
        callback: Callable[[T], object] | None = None,
        error_callback: Callable[[BaseException], object] | None = None,
    ) -> AsyncResult[T]:
        """Call a function once, without waiting.

        Args:
            func: The function.
            args: Its arguments. Default: none.
            kwds: Its keyword arguments. Default: none.
            callback: A function that gets the result. Default: none.
            error_callback: A function that gets the exception instead. Default: none.

        Returns:
            The pending result.
        """

        def submit() -> Iterator[Future[T]]:
            yield self._executor.submit(func, *args, **kwds)

        result = AsyncResult(self._executor.monitor, itemgetter(0), callback, error_callback)
        self._executor.feed(self._executor.accept(WorkOrder(self, result)), submit())
        return result

    def map(
        self, func: Callable[..., T], iterable: Iterable[Any], chunksize: int | None = None
    ) -> list[T]:
        """Call a function for each item, and wait for all calls.

        Args:
            func: The function.
            iterable: The argument of each call.
            chunksize: The number of items that run together. Default: four chunks for each core.

        Returns:
            The results, in order.
        """
        return self.map_async(func, iterable, chunksize).get()

    def map_async(
        self,
        func: Callable[..., T],
        iterable: Iterable[Any],
        chunksize: int | None = None,
        callback: Callable[[list[T]], object] | None = None,
        error_callback: Callable[[BaseException], object] | None = None,
    ) -> AsyncResult[list[T]]:
        """Call a function for each item, without waiting.

        Args:
            func: The function.
            iterable: The argument of each call.
            chunksize: The number of items that run together. Default: four chunks for each core.
            callback: A function that gets the result. Default: none.
            error_callback: A function that gets the exception instead. Default: none.

        Returns:
            The pending list of results.
        """
        return self._map(func, iterable, chunksize, callback, error_callback, is_starred=False)

    def starmap(
        self,
        func: Callable[..., T],
        iterable: Iterable[Iterable[Any]],
        chunksize: int | None = None,
    ) -> list[T]:
        """Call a function for each tuple of arguments, and wait for all calls.

        Args:
            func: The function.
            iterable: The arguments of each call.
            chunksize: The number of items that run together. Default: four chunks for each core.

        Returns:
            The results, in order.
        """
        return self.starmap_async(func, iterable, chunksize).get()

    def starmap_async(
        self,
        func: Callable[..., T],
        iterable: Iterable[Iterable[Any]],
        chunksize: int | None = None,
        callback: Callable[[list[T]], object] | None = None,
        error_callback: Callable[[BaseException], object] | None = None,
    ) -> AsyncResult[list[T]]:
        """Call a function for each tuple of arguments, without waiting.

        Args:
            func: The function.
            iterable: The arguments of each call.
            chunksize: The number of items that run together. Default: four chunks for each core.
            callback: A function that gets the result. Default: none.
            error_callback: A function that gets the exception instead. Default: none.

        Returns:
            The pending list of results.
        """
        return self._map(func, iterable, chunksize, callback, error_callback, is_starred=True)

    def imap(
        self, func: Callable[..., T], iterable: Iterable[Any], chunksize: int = 1
    ) -> IMapIterator[T]:
        """Call a function for each item, and yield the results in order.

        Args:
            func: The function.
            iterable: The argument of each call. It is read in the background, and may be endless.
            chunksize: The number of items that run together. Default: 1.

        Returns:
            An iterator over the results.
        """
        return self._imap(func, iterable, chunksize, is_ordered=True)

    def imap_unordered(
        self, func: Callable[..., T], iterable: Iterable[Any], chunksize: int = 1
    ) -> IMapIterator[T]:
        """Call a function for each item, and yield the results as their calls end.

        Args:
            func: The function.
            iterable: The argument of each call. It is read in the background, and may be endless.
            chunksize: The number of items that run together. Default: 1.

        Returns:
            An iterator over the results.
        """
        return self._imap(func, iterable, chunksize, is_ordered=False)

    def close(self) -> None:
        """Take no further work. The processes exit once the submitted work has ended."""
        self._executor.close()

    def terminate(self) -> None:
        """Stop all calls, here and at partners. Their results never become ready."""
        self._executor.terminate()

    def join(self) -> None:
        """Wait for all calls, callbacks and processes. Call `close` or `terminate` first."""
        self._executor.join()

    def __enter__(self) -> Self:
        self._executor.check_running()
        return self

    def __exit__(self, *_: object) -> None:
        self.terminate()

    def __reduce__(self) -> NoReturn:
        raise TypeError("pool objects cannot be passed between processes or pickled")

    def __del__(self) -> None:
        if hasattr(self, "_executor") and self._executor.is_running:
            self._executor.close_from_finalizer()
            message = f"unclosed running multiprocessing pool {self!r}"
            warnings.warn(message, ResourceWarning, stacklevel=1, source=self)

    def _map(
        self,
        func: Callable[..., T],
        iterable: Iterable[Any],
        chunksize: int | None,
        callback: Callable[[list[T]], object] | None,
        error_callback: Callable[[BaseException], object] | None,
        *,
        is_starred: bool,
    ) -> AsyncResult[list[T]]:
        executor = self._executor
        executor.check_running()
        items = list(iterable)
        if chunksize is None or not items:
            chunksize = max(1, ceil(len(items) / (_CHUNKS_PER_CORE * executor.slots)))
        _check_count("chunksize", chunksize)
        combine = _join_chunks if chunksize > 1 else list
        result = AsyncResult(executor.monitor, combine, callback, error_callback)
        if items:
            futures = executor.submit_each(func, items, chunksize, is_starred)
            executor.feed(executor.accept(WorkOrder(self, result)), futures)
        else:
            result._finish()
        return result

    def _imap(
        self, func: Callable[..., T], iterable: Iterable[Any], chunksize: int, *, is_ordered: bool
    ) -> IMapIterator[T]:
        executor = self._executor
        executor.check_running()
        _check_count("chunksize", chunksize)
        results = IMapIterator[T](executor.monitor, is_ordered=is_ordered, is_chunked=chunksize > 1)
        futures = executor.submit_each(func, iterable, chunksize, is_starred=False)
        order = executor.accept(WorkOrder(self, results))
        open_max = _OPEN_CALLS_PER_CORE * executor.slots
        # The iterable may block, for example until the program has read a result.
        threading.Thread(target=executor.feed, args=(order, futures, open_max), daemon=True).start()
        return results


def _check_count(name: str, count: Any) -> None:
    if not hasattr(count, "__index__") or count < 1:
        raise ValueError(f"expected a whole number of at least 1 as `{name}`, got {count!r}")


def _join_chunks(chunks: list[Any]) -> list[Any]:
    return list(chain.from_iterable(chunks))

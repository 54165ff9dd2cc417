"""The parts of `Executor.map`: makes its calls, and yields their results in order.

A chunk is several sets of arguments that run as one call. A large argument is shared: it travels
once, as a file, however many calls use it.
"""

import time
from collections import deque
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import closing
from itertools import compress, islice, repeat
from typing import Any, TypeVar

from econode.errors import Error
from econode.functions.calls import FunctionCall
from econode.functions.pickling import Seen

T = TypeVar("T")


def make_calls(
    make_call: Callable[..., FunctionCall],
    iterables: Sequence[Iterable[Any]],
    seen: Seen,
    chunksize: int,
) -> Iterator[FunctionCall]:
    """Yield one call for each set of arguments, or for each chunk if `chunksize` is above 1."""
    arguments = zip_arguments(iterables, seen)
    if chunksize == 1:
        yield from (make_call(args, {}) for args in arguments)
    while chunk := list(islice(arguments, chunksize)):
        yield from make_chunk(make_call, chunk)


def make_chunk(make_call: Callable[..., FunctionCall], chunk: list[Any]) -> list[FunctionCall]:
    """Make one call of a chunk, or several if it names more shared files than a call may."""
    try:
        return [make_call((chunk,), {})]
    except Error as error:
        if error.type != "too-many-files" or len(chunk) == 1:
            raise
    half = len(chunk) // 2
    return [*make_chunk(make_call, chunk[:half]), *make_chunk(make_call, chunk[half:])]


def unchunk(chunks: Generator[Any, None, None]) -> Iterator[Any]:
    with closing(chunks):
        for chunk in chunks:
            yield from chunk


def iterates_without_user_code(iterable: Iterable[Any]) -> bool:
    """Whether iterating runs none of the user's code, which might change an earlier value."""
    return isinstance(iterable, Collection | repeat)


def zip_arguments(iterables: Sequence[Iterable[Any]], seen: Seen) -> Iterator[tuple[Any, ...]]:
    """Yield the arguments of each call.

    `seen` remembers large values that were already shared. An iterator may change an array and
    yield it again, so values that came from iterators are removed from `seen` after each call.
    """
    steady = [*map(iterates_without_user_code, iterables)]
    steady_ids = set(seen)
    for args in zip(*iterables, strict=False):
        yield args
        if not all(steady):
            steady_ids &= seen.keys()  # the id of a forgotten value may be reused
            steady_ids.update(seen.keys() & map(id, compress(args, steady)))
            for key in seen.keys() - steady_ids:
                del seen[key]


def collect_or_cancel(
    submissions: Iterable[Future[T]], abandon: Callable[[Iterable[Future[T]]], None]
) -> deque[Future[T]]:
    """Collect futures as their calls are submitted. If a submission fails, abandon them all."""
    futures: deque[Future[T]] = deque()
    try:
        for future in submissions:
            futures.append(future)
    except BaseException:  # Ctrl-C, too
        abandon(futures)
        raise
    return futures


def yield_in_order(
    futures: deque[Future[T]],
    submissions: Iterator[Future[T]],
    deadline_s: float | None,
    abandon: Callable[[Iterable[Future[T]]], None],
) -> Generator[T, None, None]:
    """Yield the results of `futures`, and submit one of `submissions` for each."""
    try:
        while futures:
            timeout = None if deadline_s is None else deadline_s - time.monotonic()
            futures[0].exception(timeout)  # waits, without raising the call's exception
            futures.extend(islice(submissions, 1))
            yield futures.popleft().result()
    finally:
        abandon(futures)

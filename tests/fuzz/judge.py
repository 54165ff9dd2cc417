"""What holds for every input of every target: only documented errors, and bounded time."""

import time

from tests.fuzz.targets import Target

INPUT_SECONDS_MAX = 0.25
BYTE_SECONDS_MAX = 5e-6
"""Of the processor's time: many times what honest messages take."""


class Slow(Exception):
    """An input took much longer than others of its size."""


def take(target: Target, data: bytes) -> str:
    """What the target made of the input: the kind of a value, or why it refuses it. Raises what
    the target does not document, and Slow."""
    limit = INPUT_SECONDS_MAX + len(data) * BYTE_SECONDS_MAX
    answer, spent = _time(target, data)
    # A first use builds caches, and a collection of the whole heap may fall into any call.
    if spent > limit and (spent := _time(target, data)[1]) > limit:
        raise Slow(f"{len(data)} bytes took {spent:.2f} s")
    return answer


def _time(target: Target, data: bytes) -> tuple[str, float]:
    began = time.thread_time()
    try:
        found = target.take(data)
        answer = found if isinstance(found, str) else type(found).__name__
    except target.errors as error:
        answer = str(error)
    return answer, time.thread_time() - began

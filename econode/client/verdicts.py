"""Reads a buyer's verdicts. A mistake here would praise a liar, so truthiness is not enough."""

from collections.abc import Awaitable, Callable
from inspect import isawaitable

from econode.formats.value_bytes import ValueBytes

Accept = Callable[[ValueBytes], bool | Awaitable[bool]]
"""A function that gets an unverified result, as bytes with a `value`, and returns whether it is
right. With `AsyncNode` it may be async."""


async def judge(accept: Accept, result: ValueBytes) -> bool:
    verdict = accept(result)
    return read_verdict(await verdict if isawaitable(verdict) else verdict)


def read_verdict(verdict: object) -> bool:
    """Raises TypeError for a word or a pending answer, which would count as right."""
    if isinstance(verdict, str) or isawaitable(verdict):
        raise TypeError(f"expected True or False as the verdict, got {verdict!r:.60}")
    return bool(verdict)

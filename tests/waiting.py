"""Waiting for what another task or process does: looked at again and again, with an end."""

import inspect
from collections.abc import Callable

import trio

from devnet.polling import poll_for

PAUSE_S = 0.01


def wait_until(is_done: Callable[[], object], what: str, s_max: float) -> None:
    """Return once `is_done` is true; fail with `what` when that takes longer than `s_max`."""
    assert any(is_done() for _ in poll_for(s_max)), f"not within {s_max:.0f} s: {what}"


async def until(is_done: Callable[[], object], s_max: float = 30.0) -> None:
    """Return once `is_done`, which may be async, gives something true. Raises TooSlowError."""
    with trio.fail_after(s_max):
        while True:
            done = is_done()
            if await done if inspect.isawaitable(done) else done:
                return
            await trio.sleep(PAUSE_S)

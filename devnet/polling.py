"""Paces the polling of nodes, each of whose responses costs a few milliseconds of CPU time."""

import time
from collections.abc import Iterator

_PAUSE_S_MIN = 0.01
_PAUSE_S_MAX = 0.25
_PAUSE_SHARE = 0.15
"""A pause as a share of the time waited so far, which bounds the delay that polling adds."""


def poll_for(seconds: float) -> Iterator[None]:
    """Yield at once and then ever less often. The last turn comes after `seconds`."""
    began_s = time.monotonic()
    yield
    while (waited_s := time.monotonic() - began_s) < seconds:
        time.sleep(min(_PAUSE_S_MAX, _PAUSE_S_MIN + _PAUSE_SHARE * waited_s))
        yield

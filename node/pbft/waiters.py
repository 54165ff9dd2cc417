"""The API requests that wait for a committee at this moment, by their idempotency keys.

A client asks for its own through `GET /v1/status`, to tell its user why a response takes long.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_REQUEST_KEY: ContextVar[str | None] = ContextVar("request_key", default=None)
_waits = Counter[str]()
"""The number of waits for each key. The limit on requests in flight bounds its size."""


@contextmanager
def serve_request(key: str | None) -> Iterator[None]:
    """Attribute the waits in the block to the API request with this key."""
    token = _REQUEST_KEY.set(key)
    try:
        yield
    finally:
        _REQUEST_KEY.reset(token)


@contextmanager
def await_committee() -> Iterator[None]:
    """Record that the running API request, if any, waits for a committee during the block."""
    if (key := _REQUEST_KEY.get()) is None:
        yield
        return
    _waits[key] += 1
    try:
        yield
    finally:
        _waits[key] -= 1
        if not _waits[key]:
            del _waits[key]


def is_waiting(key: str) -> bool:
    return key in _waits

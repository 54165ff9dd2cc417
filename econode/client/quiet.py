"""Keeps the client's own HTTP requests out of the program's log.

httpx logs each request, and httpcore each of its steps. A program that logs at the level INFO does
not want a line each time a task is polled. The records are kept only if the program sets the level
of these loggers explicitly.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_IS_OWN_REQUEST = ContextVar("econode_is_requesting", default=False)


@contextmanager
def unlogged() -> Iterator[None]:
    """Drop the log records of the HTTP requests made in this block.

    A generator must not yield within the block, or its consumer's own requests would be hidden too.
    """
    token = _IS_OWN_REQUEST.set(True)
    try:
        yield
    finally:
        _IS_OWN_REQUEST.reset(token)


def _is_wanted(record: logging.LogRecord) -> bool:
    library = logging.getLogger(record.name.partition(".")[0])
    is_explicitly_enabled = logging.NOTSET < library.level <= record.levelno
    return not _IS_OWN_REQUEST.get() or is_explicitly_enabled


for _name in ("httpx", "httpcore.connection", "httpcore.http11"):
    logging.getLogger(_name).addFilter(_is_wanted)

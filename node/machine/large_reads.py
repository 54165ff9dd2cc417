"""Lets the server read in large pieces while a file is uploaded.

Each read from a socket costs several turns of the event loop, which are long on a busy node.
Hypercorn, the HTTP server, has one read size for all connections and no setting for it. That size
also bounds a request's headers, so it is raised only while an upload lasts.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from hypercorn.trio import tcp_server

_USUAL_BYTES = tcp_server.MAX_RECV
_LARGE_BYTES = 1 << 20
_uploads: set[object] = set()


@contextmanager
def allow_large_reads() -> Iterator[None]:
    _uploads.add(upload := object())
    tcp_server.MAX_RECV = _LARGE_BYTES
    try:
        yield
    finally:
        _uploads.remove(upload)
        if not _uploads:
            tcp_server.MAX_RECV = _USUAL_BYTES

"""Lets the server read in large pieces while a file is uploaded.

Each read costs several turns of the event loop, which are long on a busy node. Hypercorn has one
size for all connections and no setting for it. The size also bounds a request's head, so it is
raised only for the time of an upload.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from hypercorn.trio import tcp_server

_USUAL_BYTES, _LARGE_BYTES = tcp_server.MAX_RECV, 1 << 20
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

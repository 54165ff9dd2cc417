"""Caches results on the buyer's disk, until a file that they depend on changes or a day passes."""

import hashlib
import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from econode.machine.cache_folder import find_cache
from econode.machine.syncing import write_atomic

_FORMAT = 3
_FRESH_SECONDS = 86_400
Watch = Callable[[str], None]
"""Names a path that a result depends on. Call it before reading the path."""


def _read_fingerprint(path: str) -> list[int]:
    try:
        status = os.stat(path)
    except OSError:
        return []
    return [status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns]


def _is_fresh(path: Path) -> bool:
    return abs(time.time() - path.stat().st_mtime) < _FRESH_SECONDS


def get_or_compute(key: object, compute: Callable[[Watch], list[str]]) -> list[str]:
    """Return the cached result for `key`, or compute it."""
    name = hashlib.sha256(ascii((_FORMAT, key)).encode()).hexdigest()
    path = find_cache() / "environments" / name
    if not path.is_absolute():
        return compute(lambda _: None)
    with suppress(OSError, ValueError, TypeError):  # absent or damaged
        stored_stamps, result = json.loads(path.read_bytes())
        if _is_fresh(path) and all(
            _read_fingerprint(dependency) == stamp for dependency, stamp in stored_stamps
        ):
            return list(result)
    stamps: list[tuple[str, list[int]]] = []
    computed = compute(
        lambda dependency: stamps.append((dependency, _read_fingerprint(dependency)))
    )
    with suppress(OSError):  # without a cache the next command computes it again
        _store_and_evict(path, json.dumps([stamps, computed]))
    return computed


def _store_and_evict(path: Path, text: str) -> None:
    find_cache().mkdir(mode=0o700, parents=True, exist_ok=True)
    path.parent.mkdir(mode=0o700, exist_ok=True)
    write_atomic(path, text.encode(), syncs=False, is_shared=True)
    for other in path.parent.iterdir():
        if not _is_fresh(other):
            other.unlink()

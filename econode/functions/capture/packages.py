"""Adds the packages that a function needs without naming them to its lock.

Libraries import optional packages: BeautifulSoup tries `lxml` when it is imported, and pandas needs
`openpyxl` once it reads a workbook. The first kind is found before any call leaves, by importing
the libraries in a new interpreter. The second kind is added after a seller has missed it.
"""

import hashlib
import json
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from econode.formats.file_list import NamedFile
from econode.functions.capture import modules
from econode.machine.cache_folder import find_cache

ADDITIONS_MAX = 16
"""The most attempts to extend one function's lock. Each wastes the calls that are under way."""
_PROBE_TIMEOUT_S = 60
_PROBE_SCRIPT = """
import json, os, sys
sys.path[:], names, target = json.load(sys.stdin)
before = set(sys.modules)
for name in names:
    try:
        __import__(name)
    except BaseException:  # a call that needs the module reports the error
        pass
with open(target, "w") as file:
    json.dump(sorted({name.partition(".")[0] for name in set(sys.modules) - before}), file)
os._exit(0)
"""


class StoredLock(NamedTuple):
    """A lock in the Executor's store, and the names of all packages that a seller then has."""

    file: NamedFile
    path: Path
    packages: frozenset[str]


class FunctionPackages:
    """The growing lock of one function. Thread-safe.

    `imports` are the installed modules that the function names. `extend` locks its packages
    together with further ones, or returns None if sellers cannot get those.
    """

    def __init__(
        self,
        first: StoredLock,
        imports: Collection[str],
        extend: Callable[[set[str]], StoredLock | None],
    ) -> None:
        self.first = self._current = first
        self._unprobed = tuple(imports)
        self._extend = extend
        self._added: set[str] = set()
        self._tried: list[set[str]] = []
        self._lock = threading.RLock()

    def prepare(self) -> StoredLock:
        """Return the lock for a call that is about to be sent to a seller. Raises Error."""
        with self._lock:
            if self._unprobed:
                versions = tuple(modules.list_versions().items())
                self.add(modules.find_providing_packages(_list_loaded(self._unprobed, versions)))
                self._unprobed = ()
            return self._current

    def add(self, packages: set[str]) -> bool:
        """Add installed packages. Returns whether later calls will have them. Raises Error."""
        with self._lock:
            if not (new := packages - self._current.packages):
                return True
            if new in self._tried or len(self._tried) == ADDITIONS_MAX:
                return False
            extended = self._extend(self._added | new)
            self._tried.append(new)
            if extended is not None:
                self._current = extended
                self._added |= new
            return extended is not None


@lru_cache(64)
def _list_loaded(imports: tuple[str, ...], versions: tuple[tuple[str, str], ...]) -> list[str]:
    """List the top-level modules that importing these modules loads. The list is kept on disk.

    If the probe fails, the list is empty: sellers then report the packages that they miss.
    """
    key = hashlib.sha256(ascii((sys.version, imports, versions)).encode()).hexdigest()
    cache_path = find_cache() / "imports" / key
    with suppress(OSError, ValueError):
        return list(json.loads(cache_path.read_text()))
    try:
        loaded = _probe(imports)
    except (OSError, ValueError, subprocess.SubprocessError):
        return []
    if cache_path.is_absolute():
        with suppress(OSError):
            cache_path.parent.mkdir(parents=True, exist_ok=True)
            cache_path.write_text(json.dumps(loaded))
    return loaded


def _probe(imports: tuple[str, ...]) -> list[str]:
    with tempfile.TemporaryDirectory() as folder:
        target = Path(folder, "loaded.json")
        subprocess.run(
            [sys.executable, "-P", "-c", _PROBE_SCRIPT],
            input=json.dumps([sys.path, imports, target], default=str).encode(),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            cwd=folder,
            timeout=_PROBE_TIMEOUT_S,
        )
        return list(json.loads(target.read_text()))

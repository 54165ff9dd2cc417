"""Turns functions and arguments into calls: locks their packages, and gives the node the files."""

import errno
import hashlib
import os
import pickle
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from econode import environments
from econode.errors import Error
from econode.file_list import FILES_MAX, NamedFile, encode_with_files
from econode.pool import modules, travelling
from econode.pool.calls import Call, Program, read_stamp
from econode.pool.pickling import Later, Packer, Pickled, Seen, Shared


@dataclass(frozen=True, slots=True)
class _Known:
    """A function that was sent as a program. Further closures of the same code travel with their
    calls, so workers keep one warm process for them all."""

    digest: bytes
    packages: frozenset[str]
    program: Program
    paths: Mapping[NamedFile, Path]


class Programs:
    """Makes the calls of one Executor. `put` gives a file to the node; `scratch` is a private
    folder; `works_along`: this machine runs calls, too."""

    def __init__(
        self,
        packages: Sequence[str],
        put: Callable[[Path], NamedFile],
        scratch: Path,
        works_along: bool,
    ) -> None:
        self._packages, self._put, self._scratch = packages, put, scratch
        self._works_along = works_along
        self._packer = Packer(self._store)
        self._lock = threading.RLock()
        self._stored: dict[bytes, tuple[NamedFile, Path]] = {}
        self._stamps: dict[tuple[NamedFile, Path], tuple[int, ...]] = {}
        self._known: dict[object, _Known] = {}

    def share(self, given: Any) -> Shared:
        """Share the file at a path, or else a value. Raises OSError for a path that is no file."""
        if not isinstance(given, str | os.PathLike):
            return self._packer.share(given)
        path = Path(given).expanduser().absolute()
        if path.is_dir():
            raise IsADirectoryError(errno.EISDIR, "share each file of the folder", str(path))
        stamp = read_stamp(path)
        file = self._put(path)
        self._stamps[file, path] = stamp
        return Shared(file, path)

    def bind(self, function: Callable[..., Any], seen: Seen) -> Callable[..., Call]:
        """Pickle a function as it is now. Returns what makes a call of it from its arguments."""
        if not callable(function):
            raise TypeError(f"expected a function, got {type(function).__name__}")
        return partial(self._make_call, function, self._packer.pack(function, seen), seen)

    def _make_call(
        self,
        function: Any,
        code: Pickled,
        seen: Seen,
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> Call:
        given = self._packer.pack(((None, *args), kwargs), seen)
        known = self._find_program(function, code, given)
        if known.digest != hashlib.sha256(code.data).digest():
            given = self._packer.pack(((function, *args), kwargs), seen)
        paths = {**known.paths, **given.paths}
        if len(paths) > FILES_MAX:
            detail = (
                f"expected at most {FILES_MAX - 2} shared files in a call, got {len(paths) - 2}"
            )
            raise Error("too-many-files", detail, remedy="share an archive of them")
        stamps = {pair[1]: self._stamps[pair] for pair in paths.items() if pair in self._stamps}
        return Call(known.program, encode_with_files(list(paths), given.data), paths, stamps)

    def _find_program(self, function: Any, code: Pickled, given: Pickled) -> _Known:
        inner = function.func if isinstance(function, partial) else function
        identity = getattr(inner, "__code__", None) or (type(inner), getattr(inner, "__name__", ""))
        needed = code.modules | given.modules
        packages = modules.name_packages(needed)
        names = [file.name for file in (*code.paths, *given.paths)]
        packages |= modules.name_readers([*packages, *self._packages], names)
        with self._lock:
            known = self._known.get(identity)
            if known is None or not packages <= known.packages:
                packages |= known.packages if known else set()
                known = self._known[identity] = self._make_program(code, needed, packages, given)
            return known

    def _make_program(
        self, code: Pickled, needed: set[str], packages: set[str], given: Pickled
    ) -> _Known:
        named = set(map(modules.read_name, self._packages))
        installed = modules.list_versions()
        lock = environments.make_lock([*self._packages, *sorted(packages - named)], installed)
        locked = {each.name: each.version for each in environments.decode_lock(lock).packages}
        is_alike = all(installed.get(x) == locked[x] for x in locked.keys() & {*named, *packages})
        imported = sorted(name for name in needed if modules.name_packages([name]))
        prepared = Later(travelling.prepare, Later(pickle.loads, code.data), imported)
        files = self._store(lock, "lock.json"), self._store(self._packer.dump(prepared), "function")
        sources = frozenset(code.sources | given.sources)
        program = Program(files[0][0], files[1][0], self._works_along and is_alike, sources)
        digest = hashlib.sha256(code.data).digest()
        return _Known(digest, frozenset(packages), program, {**dict(files), **code.paths})

    def _store(self, data: bytes, name: str) -> tuple[NamedFile, Path]:
        digest = hashlib.sha256(data).digest()
        if (stored := self._stored.get(digest)) is None:
            path = self._scratch / os.urandom(8).hex() / name
            path.parent.mkdir()
            path.write_bytes(data)
            stored = self._stored.setdefault(digest, (self._put(path), path))
        return stored

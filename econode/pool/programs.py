"""Turns functions and arguments into calls: locks their packages, and gives the node the files."""

import errno
import hashlib
import os
import pickle
import sys
import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from econode.errors import Error
from econode.formats.file_list import FILES_MAX, NamedFile, encode_with_files
from econode.machine import environments
from econode.pool import modules
from econode.pool.calls import Call, Context, Program, read_context
from econode.pool.pickling import Packer, Seen, Shared
from econode.pool.progress import Warner
from econode.pool.reach import Reach
from econode.pool.shared_copies import SharedCopy
from econode.runtime.job import Job, Parcel
from econode.runtime.replies import name_class
from econode.runtime.seeds import SEED_BYTES
from econode.runtime.settings import Settings, read_settings

_READS_ARGV = frozenset({"argv", "parse_args", "parse_known_args"})
_SECRET_CHARS_MIN = 12
"""A shorter text may equal an environment variable by chance."""


class Options(NamedTuple):
    """The options of an Executor that shape its calls. `works_along`: this machine runs calls."""

    packages: Sequence[str] = ()
    variables: Sequence[str] = ()
    works_along: bool = True
    may_pickle: bool = False
    is_checked: bool = True


@dataclass(frozen=True, slots=True)
class _Known:
    """A function that was sent as a job. Further closures of the same code travel with their calls,
    so workers keep one warm process for them all. `digest` covers its packages and sources."""

    job: Job
    digest: bytes
    packages: frozenset[str]
    program: Program
    paths: Mapping[NamedFile, Path]


class _Bound(NamedTuple):
    """A function as it was at its submission."""

    identity: object
    name: str
    parcel: Parcel
    reach: Reach
    settings: Settings
    context: Context
    digest: bytes


class Programs:
    """Makes the calls of one Executor. `put` gives a file to the node; `scratch` is a private
    folder."""

    def __init__(
        self, options: Options, put: Callable[[Path], NamedFile], scratch: Path, warn: Warner
    ) -> None:
        self._options, self._put, self._scratch, self._warn = options, put, scratch.resolve(), warn
        self._packer, self._nonce = Packer(self._store), os.urandom(16)
        self._lock = threading.RLock()
        self._stored: dict[bytes, tuple[NamedFile, Path]] = {}
        self._copies: dict[tuple[NamedFile, Path], SharedCopy] = {}
        self._known: dict[object, _Known] = {}
        self._context: tuple[object, Context] = None, read_context()
        self._numbers = Counter[bytes]()

    def share(self, given: Any) -> Shared:
        """Share the file at a path, or else a value. Raises OSError for a path that is no file."""
        if not isinstance(given, str | os.PathLike):
            return self._packer.share(given)
        path = Path(given).expanduser().absolute()
        if path.is_dir():
            raise IsADirectoryError(errno.EISDIR, "share each file of the folder", str(path))
        copy, file = SharedCopy(path, self._scratch), self._put(path)
        if self._copies.setdefault((file, path), copy).stamp != copy.stamp:
            self._copies[file, path] = copy
        return Shared(file, path)

    def bind(self, function: Callable[..., Any], seen: Seen) -> Callable[..., Call]:
        """Pickle a function as it is now. Returns what makes a call of it from its arguments."""
        if not callable(function):
            raise TypeError(f"expected a function, got {type(function).__name__}")
        inner = function.func if isinstance(function, partial) else function
        name = getattr(inner, "__name__", type(inner).__name__)
        code = self._packer.pack(function, seen)
        reach = Reach(partial(self._packer.pack_variable, seen), self._warn).add(code)
        parcel = Parcel(code.data, tuple(reach.variables.values()), tuple(_name_classes(reach)))
        settings = read_settings(self._options.variables, bool(reach.names & _READS_ARGV))
        identity = getattr(inner, "__code__", None) or (type(inner), name)
        digest = _digest(parcel, settings._replace(log_levels={}))
        bound = _Bound(identity, name, parcel, reach, settings, self._read_context(), digest)
        return partial(self._make_call, bound, seen)

    def _read_context(self) -> Context:
        """Decoding the environment takes longer than all the rest of a submission."""
        stamp = (os.getcwd(), sys.path[:], dict(getattr(os.environ, "_data", os.environ)))
        if stamp != self._context[0]:
            self._context = stamp, read_context()
        return self._context[1]

    def _make_call(
        self, bound: _Bound, seen: Seen, args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> Call:
        given, reach = self._packer.pack((args, kwargs), seen), bound.reach
        if not reach.covers(given):
            reach = reach.fork().add(given)
        classes, paths = _name_classes(reach), {**reach.needs.paths, **given.paths}
        variables = (x for key, x in reach.variables.items() if bound.reach.variables.get(key) != x)
        parcel = (
            given.data,
            tuple(variables),
            tuple(x for x in classes if x not in bound.parcel.classes),
        )
        if len(paths) > FILES_MAX - 2:
            detail = f"expected at most {FILES_MAX - 2} shared files in a call, got {len(paths)}"
            raise Error("too-many-files", detail, remedy="share an archive of them")
        with self._lock:
            known = self._find_job(bound, reach, [file.name for file in paths])
            number = self._count(bound) if reach.needs.has_generators else 0
        function = None if bound.parcel == known.job.function else bound.parcel
        settings = None if bound.settings == known.job.settings else bound.settings
        body = pickle.dumps((os.urandom(SEED_BYTES), number, function, settings, parcel))
        copies = {pair[0]: self._copies[pair] for pair in paths.items() if pair in self._copies}
        key, paths = _digest(known.digest, bound.digest, number, parcel), {**known.paths, **paths}
        data = encode_with_files(list(paths), body)
        return Call(known.program, data, paths, copies, bound.context, classes, key)

    def _count(self, bound: _Bound) -> int:
        number = self._numbers[bound.digest]
        self._numbers[bound.digest] += 1
        if number:
            self._warn(
                f"{bound.name} uses a global random generator; each call after the first gets a"
                " series of its own from it, which differs from a loop's"
            )
        return number

    def _find_job(self, bound: _Bound, reach: Reach, files: list[str]) -> _Known:
        packages = modules.name_packages(reach.needs.modules)
        packages |= modules.name_readers([*packages, *self._options.packages], files)
        own = {*reach.sources, *filter(self._packer.is_own, reach.needs.codes.values())}
        reach.obstacle = reach.obstacle or self._find_secret(reach, bound.context)
        identity = bound.identity, frozenset(reach.sources.items()), reach.obstacle
        known = self._known.get(identity)
        if known is None or not packages <= known.packages:
            packages |= known.packages if known else set()
            known = self._known[identity] = self._make_job(bound, reach, packages, sorted(own))
        return known

    def _find_secret(self, reach: Reach, context: Context) -> str:
        """A class takes all its attributes along, and `getattr` all variables of a module."""
        for place, text in reach.texts.items():
            if place[-1] in reach.names or len(text) < _SECRET_CHARS_MIN or text.startswith("/"):
                continue
            names = [name for name, value in context.variables.items() if value == text]
            if names and {"TZ", *self._options.variables}.isdisjoint(names):
                return (
                    f"{'.'.join(map(str, place))} holds the value of {names[0]}, which travels only"
                    f" with `env=[{names[0]!r}]`"
                )
        return ""

    def _make_job(self, bound: _Bound, reach: Reach, packages: set[str], own: list[str]) -> _Known:
        options, sources = self._options, dict(sorted(reach.sources.items()))
        lock, locked, is_installed = self._lock_packages(bound.name, packages, reach.obstacle)
        imports = [
            x
            for x in sorted(reach.needs.modules)
            if x in sys.modules and modules.name_packages([x])
        ]
        if "numpy" in locked:
            imports.append("numpy.random")
        parts = bound.parcel, bound.settings, sources, tuple(own), tuple(imports)
        job = Job(self._nonce, *parts, options.may_pickle, options.is_checked)
        files = self._store(lock, "lock.json"), self._store(pickle.dumps(job), "function")
        places = frozenset(reach.needs.sources)
        runs_here = is_installed and options.works_along
        program = Program(files[0][0], files[1][0], runs_here, places, bound.name, is_installed)
        program.is_pinned = program.reads_here = not locked
        return _Known(job, _digest(lock, sources), frozenset(packages), program, dict(files))

    def _lock_packages(
        self, name: str, packages: set[str], obstacle: str
    ) -> tuple[bytes, set[str], bool]:
        """The lock, its packages, and whether this machine can run such calls. It has no packages
        if only this machine can. Raises Error."""
        asked, works_along = self._options.packages, self._options.works_along
        named, installed = set(map(modules.read_name, asked)), modules.list_versions()
        try:
            if obstacle:
                raise Error(
                    "cannot-travel", obstacle, remedy="let this machine work: leave out `local`"
                )
            lock = environments.make_lock([*asked, *sorted(packages - named)], installed)
        except Error as error:
            if not works_along or (asked and not obstacle):
                raise
            self._warn(f"{name} runs on this machine alone: {error.detail}")
            return b"{}", set(), True
        locked = {each.name: each.version for each in environments.decode_lock(lock).packages}
        differing = {
            x
            for x in locked
            if installed.get(x, "").partition("+")[0] != locked[x].partition("+")[0]
        }
        told = [
            f"{x} {locked[x]} (here {installed[x]})" for x in sorted(differing) if x in installed
        ]
        if works_along and differing & packages and not differing & named:
            self._warn(f"{name} runs on this machine alone: workers would get {', '.join(told)}")
            return b"{}", set(), True
        if told:
            self._warn(f"workers get other versions than this program has: {', '.join(told)}")
        return lock, set(locked), not differing & (named | packages)

    def _store(self, data: bytes, name: str) -> tuple[NamedFile, Path]:
        digest = hashlib.sha256(data).digest()
        if (stored := self._stored.get(digest)) is None:
            path = self._scratch / os.urandom(8).hex() / name
            path.parent.mkdir()
            path.write_bytes(data)
            stored = self._stored.setdefault(digest, (self._put(path), path))
        return stored


def _name_classes(reach: Reach) -> dict[str, type]:
    """The user's classes by name, except those that share one."""
    named = {name_class(kind): kind for kind in reach.needs.classes}
    counts = Counter(map(name_class, reach.needs.classes))
    return {name: named[name] for name in sorted(named) if counts[name] == 1}


def _digest(*parts: object) -> bytes:
    return hashlib.sha256(ascii(parts).encode()).digest()

"""Turns functions and their arguments into calls, pickled for sellers and for local workers.

A function is sent once, as a `Job` with the user's modules and a lock of its packages; together
they form a `PickledFunction`. Each `FunctionCall` then adds its arguments and a random seed.

A call is one run of a function that was submitted to an Executor. A lock lists the exact versions
of packages. Local workers are processes on the buyer's own machine. To bind a function is to pickle
it, with its globals, as it is at its submission.
"""

import errno
import hashlib
import os
import pickle
import random
import sys
import threading
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from types import MethodType
from typing import Any, NamedTuple

from econode.errors import Error
from econode.formats.file_list import FILES_MAX, NamedFile, encode_with_files
from econode.functions import travelling
from econode.functions.calls import (
    CallContext,
    FileReads,
    FunctionCall,
    OwnCall,
    PickledFunction,
    read_context,
)
from econode.functions.capture import modules
from econode.functions.capture.arguments import ArgumentPacker
from econode.functions.capture.locking import Locked, Locker
from econode.functions.capture.named_files import find_mentioned, list_exact_paths
from econode.functions.capture.named_variables import find_unsent
from econode.functions.capture.package_files import PackageData, PackageFiles, pack_files
from econode.functions.capture.packages import FunctionPackages, StoredLock
from econode.functions.capture.reach import PickleReach
from econode.functions.capture.store import ScratchStore
from econode.functions.local.own_pool import OwnPool, PoolOptions, PreparedFunction
from econode.functions.local.shared_copies import SharedCopy
from econode.functions.pickling import Pickled, Seen, Shared, ValuePacker
from econode.functions.progress import Warner
from econode.machine.package_index import MACHINE
from econode.project.environment_secrets import Secrets, explain_secret
from econode.runtime.carried_files import Carried
from econode.runtime.job import Job, Parcel
from econode.runtime.own_modules import Variable
from econode.runtime.replies import name_class
from econode.runtime.sandbox import append_folder
from econode.runtime.seeds import SEED_BYTES
from econode.runtime.settings import Settings, read_settings

_READS_ARGV = frozenset({"argv", "parse_args", "parse_known_args"})
_SECRET_CHARS_MIN = 12
"""Shorter strings are not treated as leaks: they may equal an environment variable by chance."""


class CaptureOptions(NamedTuple):
    """The options of an Executor that shape its calls.

    With `seeks_files`, each call's code and arguments are searched for paths of files, which are
    then sent along or included in the cache key. `machine` is the sellers' processor architecture.
    """

    packages: Sequence[str] = ()
    variables: Sequence[str] = ()
    may_pickle: bool = False
    is_checked: bool = True
    seeks_files: bool = False
    pool: PoolOptions = PoolOptions()
    machine: str = MACHINE
    has_cache: bool = False
    sends_folder_path: bool = False
    """Whether sellers learn the working folder's path (`runtime/sandbox.py`)."""


@dataclass(frozen=True, slots=True)
class _SentJob:
    """A function that was already sent as a `Job`. `digest` covers its packages and sources.

    Other closures with the same code reuse this job, and are sent inside their calls. A seller can
    then run them all in one process, without starting a new one.
    """

    job: Job
    digest: bytes
    packages: frozenset[str]
    program: PickledFunction
    paths: dict[NamedFile, Path]


class _Shape(NamedTuple):
    """All that a call has besides its seed and the pickle of its arguments."""

    sent_job: _SentJob
    head: bytes
    """The encoded list of the call's files."""
    function: Parcel | None
    settings: Settings | None
    variables: tuple[Variable, ...]
    new_classes: tuple[str, ...]
    classes: dict[str, type]
    paths: dict[NamedFile, Path]
    copies: dict[NamedFile, SharedCopy]
    has_generators: bool
    own: OwnCall | None
    own_paths: tuple[Path, ...]
    unsent_variable: str


class _BoundFunction(NamedTuple):
    """A function as it was at its submission. `named` and `mentioned` are files in its code."""

    identity: object
    name: str
    parcel: Parcel
    reach: PickleReach
    settings: Settings
    context: CallContext
    digest: bytes
    own: PreparedFunction | None
    named: list[str]
    mentioned: dict[str, tuple[int, int]]
    unsent_variable: str
    data: dict[frozenset[str], PackageData]
    """The data files of the user's packages, keyed by the set of modules that a call reaches."""
    templates: dict[frozenset[str], _Shape]
    """The templates of calls whose arguments need nothing but these installed modules."""


class Programs:
    """Makes the calls of one Executor. `own` is None if this machine takes no calls."""

    def __init__(
        self, options: CaptureOptions, store: ScratchStore, warn: Warner, own: OwnPool | None = None
    ) -> None:
        self._options = options
        self._store = store
        self._warn = warn
        self._local_pool = own
        self._packer = ValuePacker(store.write_temporary)
        self._nonce = os.urandom(16)
        self._locker = Locker(options.packages, own is not None, warn, options.machine)
        self._lock = threading.RLock()
        # A system call for each seed would switch threads.
        self._seeds = random.Random(os.urandom(SEED_BYTES))
        self._copies: dict[tuple[NamedFile, Path], SharedCopy] = {}
        self._sent_jobs: dict[object, _SentJob] = {}
        self._context: tuple[object, CallContext] = None, read_context()
        self._call_counts = Counter[bytes]()
        self._initializer: Pickled | None = None
        self._package_files = PackageFiles()

    def share(self, value: Any) -> Shared:
        """Share the file at a path, or else a value. Raises OSError for a path that is no file."""
        if not isinstance(value, str | os.PathLike):
            self._read_context()
            shared = self._packer.share(value)
            assert shared._pickled is not None
            has_code = shared._pickled.has_main or shared._pickled.codes
            if self._local_pool and has_code:
                return replace(shared, _own=self._local_pool.share(value))
            return shared
        path = Path(value).expanduser().absolute()
        if path.is_dir():
            raise IsADirectoryError(errno.EISDIR, "offer a folder by `files`", str(path))
        copy = SharedCopy(path, self._store.scratch)
        file = self._store.put(path)
        if self._copies.setdefault((file, path), copy).stamp != copy.stamp:
            self._copies[file, path] = copy
        return Shared(file, path)

    def bind(
        self,
        function: Callable[..., Any],
        seen: Seen,
        *,
        is_chunked: bool = False,
        is_steady: bool = False,
    ) -> Callable[..., FunctionCall]:
        """Pickle a function as it is now. Returns a maker of a `FunctionCall` from arguments.

        With `is_chunked`, that function takes a list of the arguments of several calls.
        `is_steady` says that the user's code cannot change an argument between two calls.
        """
        if not callable(function):
            raise TypeError(f"expected a function, got {type(function).__name__}")
        inner = function.func if isinstance(function, partial) else function
        name = getattr(inner, "__name__", type(inner).__name__)
        context = self._read_context()
        code_key = getattr(inner, "__code__", None) or (type(inner), name)
        identity = (code_key, is_chunked)
        sent = partial(travelling.run_chunk, function) if is_chunked else function
        code = self._pack(self._packer.pack, sent, seen)
        initializer = self._pack_initializer()
        reach = PickleReach(partial(self._packer.pack_variable, seen), self._warn)
        reach.add(code).add(initializer)
        parcel = Parcel(
            code.data, tuple(reach.variables.values()), tuple(_index_classes_by_name(reach))
        )
        settings = self._read_settings(reach)
        if reach.needs.generators and not isinstance(inner, MethodType):
            self._warn(
                f"{name} has random generators in a list or an object; on other machines each call"
                " gets equal copies, so pass each call a generator or a seed of its own"
            )
        digest = _digest(parcel, settings._replace(log_levels={}), initializer.data)
        own = self._local_pool.bind(sent, seen, context, settings) if self._local_pool else None
        constants = _list_constants(function, reach) if self._options.seeks_files else []
        named = list_exact_paths(constants) if constants else []
        mentioned = find_mentioned(constants) if constants else {}
        bound = _BoundFunction(
            identity,
            name,
            parcel,
            reach,
            settings,
            context,
            digest,
            own,
            named,
            mentioned,
            self._find_unsent_variable(function, reach, context),
            data={},
            templates={},
        )
        self._store.pin(shared._path for _, shared in seen.values())
        self._store.pin(reach.needs.paths.values())
        arguments = ArgumentPacker(self._packer, seen, is_chunked=is_chunked, is_steady=is_steady)
        return partial(self._make_call, bound, seen, arguments)

    def _find_unsent_variable(self, function: Any, reach: PickleReach, context: CallContext) -> str:
        values = [*reach.texts.values(), *_list_bound_values(function, reach)]
        return find_unsent(reach.needs.codes, values, context.variables, self._options.variables)

    def _read_settings(self, reach: PickleReach) -> Settings:
        """Read the process's settings that are sent with a call.

        Settings that cannot be pickled, or that hold a secret, keep the function on this machine.
        """
        settings = read_settings(self._options.variables, bool(reach.names & _READS_ARGV))
        find_secret = self._packer.secrets.find
        zone_name, _ = settings.zone
        if secret := find_secret(os.fsencode(" ".join([*settings.argv, zone_name]))):
            reach.needs.obstacle = explain_secret(secret)
        sent = tuple(
            (name, data) for name, data in settings.libraries if data and not find_secret(data)
        )
        for library, _ in set(settings.libraries).difference(sent):
            problem = f"the settings of {library} hold a secret, or what cannot be pickled"
            if self._local_pool is None:
                self._warn(f"{problem}; other machines use the defaults")
            else:
                reach.needs.obstacle = problem
        return settings._replace(libraries=sent)

    def _pack(self, pack: Callable[..., Pickled], *args: Any) -> Pickled:
        """Pickle a value for other machines. If that fails, mark the value as usable only on this
        machine, whose workers may have inherited it. Without local workers the error is raised."""
        try:
            return pack(*args)
        except Error:
            raise
        except Exception as error:  # the user's classes may raise anything
            if self._local_pool is None:
                error.add_note("With local=0, the Executor must pickle all that a function uses.")
                raise
            return Pickled(has_main=True, obstacle=f"it uses what cannot travel ({error})")

    def _pack_initializer(self) -> Pickled:
        """Return the initializer's pickle. It is made once, at the first submission, which is when
        the local workers get the initializer too."""
        with self._lock:
            if self._initializer is None:
                initializer = self._options.pool.initializer
                pack = partial(self._packer.pack, is_inherited=True)
                self._initializer = self._pack(pack, initializer, {}) if initializer else Pickled()
                if obstacle := self._initializer.obstacle:
                    self._initializer.obstacle = f"its initializer{obstacle.removeprefix('it')}"
            return self._initializer

    def _read_context(self) -> CallContext:
        """The current folder, `sys.path` and environment.

        It is cached, since decoding the environment takes longer than the rest of a submission.
        """
        stamp = (os.getcwd(), sys.path[:], dict(getattr(os.environ, "_data", os.environ)))
        if stamp != self._context[0]:
            self._context = stamp, read_context()
            self._packer.secrets = Secrets(self._context[1].variables, self._options.variables)
        return self._context[1]

    def _make_call(
        self,
        bound: _BoundFunction,
        seen: Seen,
        arguments: ArgumentPacker,
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
    ) -> FunctionCall:
        pickled_args = self._pack(arguments.pack, args, kwargs)
        is_single_use = bound.own and bound.own.code.is_single_use
        can_share_template = pickled_args.needs_only_modules and not is_single_use
        template = (
            bound.templates.get(frozenset(pickled_args.modules)) if can_share_template else None
        )
        if template is None:
            template = self._make_template(bound, seen, (args, kwargs), pickled_args)
            if can_share_template:
                bound.templates[frozenset(pickled_args.modules)] = template
        seed = self._seeds.randbytes(SEED_BYTES)
        number = self._next_call_number(bound) if template.has_generators else 0
        parcel = pickled_args.data, template.variables, template.new_classes
        data = template.head + pickle.dumps(
            (seed, number, template.function, template.settings, parcel)
        )
        call = FunctionCall(
            template.sent_job.program,
            data,
            template.paths,
            template.copies,
            bound.context,
            template.classes,
            reads=FileReads(data, ()),
            own_paths=template.own_paths,
            unsent_variable=template.unsent_variable,
        )
        if template.own is not None:
            own_arguments = pickled_args.data if can_share_template else template.own.arguments
            call.own = template.own._replace(arguments=own_arguments, seed=seed, number=number)
        if self._options.seeks_files:
            call.reads.named = (*list_exact_paths([args, kwargs]), *bound.named)
        if self._options.has_cache:
            mentioned = find_mentioned([args, kwargs]) | bound.mentioned
            call.reads.mentioned = tuple(mentioned)
            call.key = _digest(template.sent_job.digest, bound.digest, number, parcel, mentioned)
        return call

    def _make_template(
        self, bound: _BoundFunction, seen: Seen, arguments: Any, pickled_args: Pickled
    ) -> _Shape:
        reach = (
            bound.reach
            if bound.reach.covers(pickled_args)
            else bound.reach.fork().add(pickled_args)
        )
        classes = _index_classes_by_name(reach)
        paths = reach.needs.paths | pickled_args.paths
        variables = (
            variable
            for key, variable in reach.variables.items()
            if bound.reach.variables.get(key) != variable
        )
        new_classes = tuple(name for name in classes if name not in bound.parcel.classes)
        if len(paths) > FILES_MAX - 2:  # the lock and the function are files too
            detail = f"expected at most {FILES_MAX - 2} shared files in a call, got {len(paths)}"
            raise Error("too-many-files", detail, remedy="share an archive of them")
        own = None
        needs = Pickled()
        if self._local_pool and bound.own:
            own, needs = self._local_pool.make_call(bound.own, arguments, pickled_args, seen)
            if reach.needs.obstacle:
                classes |= {name_class(kind): kind for kind in needs.classes}
            paths |= needs.paths.items() & self._copies.keys()
        with self._lock:
            sent_job = self._get_or_make_job(bound, reach)
        if own is not None:
            own = own._replace(
                classes=(*classes,),
                carried=sent_job.job.carried.folders,
                uses_numpy="numpy.random" in sent_job.job.imports,
                seeks_writes=self._options.has_cache,
            )
        paths = sent_job.paths | paths
        return _Shape(
            sent_job=sent_job,
            head=encode_with_files(list(paths), b""),
            function=None if bound.parcel == sent_job.job.function else bound.parcel,
            settings=None if bound.settings == sent_job.job.settings else bound.settings,
            variables=tuple(variables),
            new_classes=new_classes,
            classes=classes,
            paths=paths,
            copies={pair[0]: self._copies[pair] for pair in paths.items() if pair in self._copies},
            has_generators=reach.needs.has_generators or needs.has_generators,
            own=own,
            own_paths=tuple(needs.paths.values()),
            unsent_variable=bound.unsent_variable
            if reach is bound.reach
            else bound.unsent_variable or self._find_unsent_variable(None, reach, bound.context),
        )

    def _next_call_number(self, bound: _BoundFunction) -> int:
        with self._lock:
            number = self._call_counts[bound.digest]
            self._call_counts[bound.digest] += 1
        if number:
            self._warn(
                f"{bound.name} uses a global random generator; each call after the first gets a"
                " series of its own from it, which differs from a loop's"
            )
        return number

    def _get_or_make_job(self, bound: _BoundFunction, reach: PickleReach) -> _SentJob:
        packages = modules.find_providing_packages(reach.needs.modules)
        own = {*reach.sources, *filter(self._packer.is_own, reach.needs.codes.values())}
        reach.needs.obstacle = reach.needs.obstacle or self._find_secret(reach, bound.context)
        names = frozenset(reach.sources)
        if (data := bound.data.get(names)) is None:
            data = bound.data[names] = self._package_files.find(reach.sources)
        identity = (
            bound.identity,
            frozenset(reach.sources.items()),
            reach.needs.obstacle,
            data,
            bound.context.folder,
        )
        sent_job = self._sent_jobs.get(identity)
        if sent_job is None or not packages <= sent_job.packages:
            if sent_job:
                packages |= sent_job.packages
            sent_job = self._sent_jobs[identity] = self._make_job(
                bound, reach, packages, sorted(own), data
            )
        return sent_job

    def _find_secret(self, reach: PickleReach, context: CallContext) -> str:
        """Look for a global variable that would send the value of an environment variable along by
        accident. Returns a description of it, or an empty string.

        A global can be sent although no code names it: a class is sent with all its attributes, and
        code that uses `getattr` on a module causes all the module's variables to be sent.
        """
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

    def _make_job(
        self,
        bound: _BoundFunction,
        reach: PickleReach,
        packages: set[str],
        own_modules: list[str],
        data: PackageData,
    ) -> _SentJob:
        options = self._options
        sources = dict(sorted(reach.sources.items()))
        resolved = self._locker.lock(bound.name, packages, reach.needs.obstacle)
        lock, locked_packages, is_installed, wheelless = resolved
        carried = (
            pack_files(data, sources, wheelless, self._packer.secrets)
            if locked_packages
            else Carried()
        )
        installed = [
            name for name in sorted(reach.needs.modules) if modules.find_providing_packages([name])
        ]
        imports = [name for name in installed if name in sys.modules]
        if "numpy" in locked_packages:
            imports.append("numpy.random")
        parts = bound.parcel, bound.settings, sources, tuple(own_modules), tuple(imports)
        process = self._pack_initializer().data, options.pool.calls_max, carried
        job = Job(self._nonce, *parts, options.may_pickle, options.is_checked, *process)
        function = pickle.dumps(job)
        if options.sends_folder_path:
            function = append_folder(function, bound.context.folder)
        lock_file, lock_path = self._store.keep(lock, "lock.json")
        code_file, code_path = self._store.keep(function, "function")
        source_locations = frozenset(reach.needs.sources)
        runs_here = is_installed and self._local_pool is not None
        program = PickledFunction(
            lock_file,
            code_file,
            source_locations,
            name=bound.name,
            runs_here=runs_here,
            is_installed=is_installed,
        )
        if not locked_packages:
            program.reads_here = True
            program.home_reason = (
                f"cannot travel: {reach.needs.obstacle or 'partners lack its packages'}"
            )
        if locked_packages and is_installed:
            first = StoredLock(lock_file, lock_path, locked_packages | wheelless)
            program.packages = FunctionPackages(
                first, installed, partial(self._extend_lock, resolved, packages)
            )
        digest = _digest(lock, sources, hashlib.sha256(carried.archive).digest())
        paths = {lock_file: lock_path, code_file: code_path}
        return _SentJob(job, digest, frozenset(packages), program, paths)

    def _extend_lock(self, first: Locked, packages: set[str], more: set[str]) -> StoredLock | None:
        if (resolved := self._locker.extend(first, packages | more)) is None:
            return None
        stored = self._store.keep(resolved.lock, "lock.json")
        return StoredLock(*stored, resolved.packages | resolved.carried)


def _list_constants(function: Any, reach: PickleReach) -> list[Any]:
    """The constants and globals of a function's code, and the arguments bound to it."""
    texts = (x for code in reach.needs.codes for x in code.co_consts if isinstance(x, str))
    return [*_list_bound_values(function, reach), *texts]


def _list_bound_values(function: Any, reach: PickleReach) -> list[Any]:
    """The arguments bound to a function, and the texts and paths among its code's globals."""
    constants = [getattr(function, name, ()) for name in ("args", "keywords", "__defaults__")]
    for code, module in reach.needs.codes.items():
        module_globals = getattr(sys.modules.get(module), "__dict__", {})
        constants += (
            module_globals[name]
            for name in code.co_names
            if isinstance(module_globals.get(name), str | os.PathLike)
        )
    return constants


def _index_classes_by_name(reach: PickleReach) -> dict[str, type]:
    """The user's classes by name, except classes whose name is ambiguous."""
    named = {name_class(kind): kind for kind in reach.needs.classes}
    counts = Counter(map(name_class, reach.needs.classes))
    return {name: named[name] for name in sorted(named) if counts[name] == 1}


def _digest(*parts: object) -> bytes:
    return hashlib.sha256(ascii(parts).encode()).digest()

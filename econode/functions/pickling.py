"""Pickles functions and their arguments, and notes the modules and the files that they need.

Large arguments become shared files, so each travels once however many calls have it.

An Executor sends the pickles to workers: processes on sellers' machines or on the buyer's own. Code
that a worker cannot import is pickled by value, together with the globals that it uses.
"""

import enum
import functools
import gc
import hashlib
import io
import pickle
import sys
import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any, Never

from econode.formats.file_list import FILES_MAX, NamedFile
from econode.functions.calls import FunctionSource
from econode.functions.capture import shared_state, sources
from econode.project.environment_secrets import Secrets, explain_secret
from econode.runtime import loading, own_modules, seeds
from econode.runtime.function_call import locate
from econode.runtime.own_modules import Place
from econode.runtime.replies import name_class

try:
    import cloudpickle
except ImportError as missing:
    missing.add_note("econode.Executor needs the extra `native`: pip install 'econode[native]'")
    raise

LARGE_BYTES = 64 << 10
"""Arrays, tables and pickles of at least this size are sent as separate files."""
_MODULES_AT_SELLERS = {
    "econode.agents.offering": "econode.offering",
    "econode.agents.runs": "econode.selling.runs",
    "econode.functions.executor": "econode.pool.executor",
    "econode.functions.pending": "econode.pool.pending",
    "econode.functions.pickling": "econode.pool.pickling",
    "econode.functions.process_pool": "econode.pool.process_pool",
}
"""A seller loads a pickle with its own Econode. Every release has these modules by these names."""
_LARGE_ARGUMENTS_MAX = FILES_MAX // 2
"""The most large arguments of one call that each become a file."""
_OUT_OF_BAND_BYTES_MIN = 1 << 20
_ALIGNMENT = 64
_SET_OPCODES = (pickle.EMPTY_SET + pickle.MEMOIZE, pickle.FROZENSET + pickle.MEMOIZE)
_IS_REENTRANT_BY_LOCK_TYPE = {type(threading.Lock()): False, type(threading.RLock()): True}
_CACHED_FUNCTION_TYPE = type(functools.cache(int))
_PLAIN = frozenset({type(None), bool, int, float, complex, str, bytes})
_SINGLETONS = (
    ("os", "environ"),
    ("sys", "stdout"),
    ("sys", "stderr"),
    ("random", "_inst"),
    ("numpy.random.mtrand", "_rand"),
)
"""Objects that are pickled by reference, since each process has its own.

A copied random generator would give all calls the same numbers.
"""


@dataclass(frozen=True, slots=True)
class Shared:
    """A file or a value that travels to each worker once. Get one from `Executor.share`, and pass
    it as an argument: the function gets the file's `pathlib.Path`, or the value."""

    _file: NamedFile
    _path: Path
    _pickled: "Pickled | None" = None
    _spans: tuple[tuple[int, int], ...] = ()
    _own: "Shared | None" = None
    """The same value pickled for local workers, which already have the script's classes."""

    def __repr__(self) -> str:
        return f"<shared {self._file.name}, {self._file.size} bytes>"

    def __reduce__(self) -> Never:
        raise pickle.PicklingError(f"{self!r} can be passed only to the Executor that shared it")


@dataclass(slots=True)
class Pickled:
    """A pickle, with the shared files, modules, code and classes that it depends on."""

    data: bytes = b""
    paths: dict[NamedFile, Path] = field(default_factory=dict)
    modules: set[str] = field(default_factory=set)
    sources: set[FunctionSource] = field(default_factory=set)
    codes: dict[CodeType, str] = field(default_factory=dict)
    """The code of the functions that are pickled by value, each with its module's name."""
    named: set[tuple[str, str]] = field(default_factory=set)
    """Pairs of a user's module and a name that the pickle imports from it. The name is "" if the
    pickle refers to the module itself."""
    classes: set[type] = field(default_factory=set)
    has_main: bool = False
    has_generators: bool = False
    generators: set[int] = field(default_factory=set)
    """The ids of the pickle's random generators that `seeds.vary` does not reseed for each call."""
    obstacle: str = ""
    """Why the pickle must not leave this machine; empty if it may."""
    pickler: Any = None
    """The pickler that was used. Its memo lists the pickle's objects."""
    has_mappings: bool = False
    """Whether it holds a copy of shared memory."""
    is_single_use: bool = False
    """Whether the pickle passes a descriptor on, and so can be loaded only once."""

    @property
    def needs_only_modules(self) -> bool:
        has_code = self.codes or self.named or self.classes or self.has_main
        return not (has_code or self.paths or self.obstacle)

    def add(self, other: "Pickled") -> None:
        """Add the dependencies of `other` to those of this pickle."""
        self.paths |= other.paths
        self.modules |= other.modules
        self.sources |= other.sources
        self.codes |= other.codes
        self.named |= other.named
        self.classes |= other.classes
        self.has_main |= other.has_main
        self.has_mappings |= other.has_mappings
        self.is_single_use |= other.is_single_use
        self.has_generators |= other.has_generators
        self.generators |= other.generators
        self.obstacle = self.obstacle or other.obstacle


class Global:
    """Marks a value as that of a global variable, for the pickler."""

    def __init__(self, value: Any) -> None:
        self.value = value


class Later:
    """An object that is unpickled as the result of `function(*args)`."""

    def __init__(self, function: Callable[..., Any], *args: Any) -> None:
        self._call = function, args

    def __reduce__(self) -> tuple[Any, ...]:
        return self._call


Seen = dict[int, tuple[Any, Shared]]
"""The large values that were already shared as files, by their ids.

Keep a `Seen` only while its values cannot have changed.
"""


class ValuePacker:
    """Pickles values for workers. `store` saves bytes as a named file that workers can get."""

    def __init__(self, store: Callable[[bytes, str], tuple[NamedFile, Path]]) -> None:
        self._store = store
        self.secrets = Secrets({})
        self._is_own_by_module: dict[str, bool] = {}
        self._modules_known = 0
        self._own_modules = list[str]()

    def pack(self, value: Any, seen: Seen, *, is_inherited: bool = False) -> Pickled:
        """Pickle a value. Its large parts, or a large pickle as a whole, become shared files.

        `is_inherited` says that a process pool's workers would get the value through their fork.
        """
        pickled = self.dump_inline(value, seen, is_inherited=is_inherited)
        return self.spill_if_large(pickled, seen)

    def spill_if_large(self, pickled: Pickled, seen: Seen) -> Pickled:
        """If a pickle is large, store it as a file, and return one that refers to that file."""
        if len(pickled.data) < LARGE_BYTES:
            return pickled
        return replace(self.dump_inline(self.share_pickle(pickled), seen), pickler=pickled.pickler)

    def dump(self, value: Any, *, is_inherited: bool = False) -> bytes:
        """Pickle a value entirely inline, without storing large parts as shared files."""
        return self.dump_inline(value, None, is_inherited=is_inherited).data

    def share(self, value: Any) -> Shared:
        """Pickle a value into a file."""
        buffers: list[memoryview] = []
        pickled = self.dump_inline(value, None, buffers)
        pickled.pickler = None
        return self.share_pickle(pickled, *buffers)

    def pack_variable(self, seen: Seen, value: Any) -> Pickled:
        return self.pack(Global(value), seen)

    def is_own(self, module: str) -> bool:
        if module not in self._is_own_by_module:
            self._is_own_by_module[module] = sources.is_own(module)
        return self._is_own_by_module[module]

    def find_variables_holding(self, value: Any) -> tuple[Place, ...]:
        """The variables of the user's modules that hold this very object."""
        if self._modules_known != len(sys.modules):
            self._modules_known = len(sys.modules)
            self._own_modules = sorted(filter(self.is_own, list(sys.modules)))
        return _find_variables_holding(self._own_modules, value)

    def share_pickle(self, pickled: Pickled, *buffers: memoryview) -> Shared:
        parts: list[bytes | memoryview] = [pickled.data]
        spans = []
        end = len(pickled.data)
        pickled.data = b""
        for buffer in buffers:
            gap = -end % _ALIGNMENT
            start = end + gap
            end = start + len(buffer)
            spans.append((start, end))
            parts += [bytes(gap), buffer]
        return Shared(*self._store(b"".join(parts), "value.pickle"), pickled, tuple(spans))

    def dump_inline(
        self,
        value: Any,
        seen: Seen | None,
        buffers: list[memoryview] | None = None,
        *,
        is_inherited: bool = False,
        stand_ins: dict[int, Shared] | None = None,
    ) -> Pickled:
        """Pickle a value, however large the pickle gets. `stand_ins` replace objects, by id."""

        def is_inline(buffer: pickle.PickleBuffer) -> bool:
            if buffers is None or len(buffer.raw()) < _OUT_OF_BAND_BYTES_MIN:
                return True
            out_of_band.append(buffer.raw())
            return False

        picklers = self._list_picklers()
        if stand_ins:  # only the sorting pickler applies them
            picklers = picklers[-1:]
        for pickler_class in picklers:
            stream = io.BytesIO()
            pickled = Pickled()
            out_of_band = list[memoryview]()
            pickler = pickler_class(stream, pickled, self, seen, is_inline)
            if is_inherited:
                pickler.inherited.append(value)
            pickler.replaced = stand_ins or {}
            pickler.dump(value)
            pickled.data = stream.getvalue()
            if pickled.is_single_use or not _has_sets(pickled.data, pickler):
                break
        # A copy, or the pickler and its notes would keep each other and the value alive.
        pickled = replace(pickled, pickler=pickler)
        if buffers is not None:
            buffers += out_of_band
        if name := self.secrets.find(pickled.data):
            pickled.obstacle = explain_secret(name)
        return pickled

    def _list_picklers(self) -> "tuple[type[Pickler], ...]":
        """The pickler classes to try: a fast one, then, if the value holds sets, a sorting one."""
        return Pickler, OrderingPickler


class Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Pickles a value, and records its dependencies in `notes`.

    Large arrays and tables become shared files, unless `seen` is None.
    """

    def __init__(
        self,
        stream: io.BytesIO,
        notes: Pickled,
        packer: ValuePacker,
        seen: Seen | None,
        is_inline: Any,
    ) -> None:
        super().__init__(stream, 5, is_inline)
        self._notes = notes
        self._packer = packer
        self._seen = seen
        self._stand_ins: dict[int, tuple[Any, Any]] = {}
        self._reseeded_ids: set[int] = set()
        self.inherited: list[Any] = []
        """The globals met so far. They are searched only if the pickle has any shared state."""
        self._inherited_state: set[int] = set()
        self._is_for_joblib = False
        self.replaced: dict[int, Shared] = {}

    def reducer_override(self, value: Any) -> Any:  # noqa: C901 (one branch for each type)
        notes = self._notes
        if isinstance(value, Shared):
            return self._reduce_file_reference(value)
        if type(value) is Global:
            return loading.keep, (self._as_global(value.value),)
        if isinstance(value, CodeType):
            last = max(line or 0 for *_, line in value.co_lines())
            lines = range(value.co_firstlineno, last + 1)
            notes.sources.add(FunctionSource(value.co_name, lines, value.co_filename))
        elif isinstance(value, ModuleType):
            self._note_name(value.__name__, "")
        elif isinstance(value, type | FunctionType | _CACHED_FUNCTION_TYPE):
            return self._reduce_definition(value)
        elif type(value) in _IS_REENTRANT_BY_LOCK_TYPE:
            return loading.make_lock, (_IS_REENTRANT_BY_LOCK_TYPE[type(value)],)
        elif self._must_stay_shared(value):
            return self._reduce_shared_state(value)
        elif self._seen is not None and self._becomes_file(value):
            if id(value) not in self._seen:
                self._seen[id(value)] = value, self._packer.share(value)
            return self._reduce_file_reference(self._seen[id(value)][1])
        elif _is_read_only_array(value):  # as in a process pool, the function gets a writable array
            return loading.keep, (value.copy("K"),)
        elif type(value) is object and (places := self._packer.find_variables_holding(value)):
            return own_modules.choose_value, (places, Later(object))
        elif type(value) is not Later:
            self._note_name(type(value).__module__, type(value).__qualname__)
            self._is_for_joblib |= type(value).__module__ == "joblib.parallel"
            if place := _find_singleton(value, self._packer):
                return own_modules.read, place
            is_seed = type(value).__name__ == "SeedSequence"  # each generator of numpy holds one
            if seeds.is_generator(value) and not is_seed and id(value) not in self._reseeded_ids:
                notes.generators.add(id(value))
            if callable(value) and _is_importable(value):
                self._note_name(value.__module__, value.__qualname__)
                return own_modules.read, (value.__module__, value.__qualname__)
        return super().reducer_override(value)

    def list_pickled(self) -> list[Any]:
        """List the objects that were pickled, directly or through a stand-in."""
        was_enabled = gc.isenabled()
        gc.disable()  # the copy makes a tuple for each object, which would cause many collections
        try:
            direct = [value for _, value in self.memo.copy().values()]
        finally:
            if was_enabled:
                gc.enable()
        return [*direct, *(value for value, _ in self._stand_ins.values())]

    def _becomes_file(self, value: Any) -> bool:
        if len(self._notes.paths) >= _LARGE_ARGUMENTS_MAX or not _is_large(value):
            return False
        columns = shared_state.list_shared([value], with_object_arrays=False)
        return not any(map(self._must_stay_shared, columns))

    def _must_stay_shared(self, value: Any) -> bool:
        if shared_state.is_handle(value):
            return True
        if shared_state.find_mapping(value) is None:
            return False
        self._notes.has_mappings = True
        is_mapped_again = self._is_for_joblib and shared_state.find_memmap(value) is not None
        return is_mapped_again or self._is_inherited(value)

    def _is_inherited(self, value: Any) -> bool:
        """Whether a global holds this handle, or a view of the same shared memory."""
        shared = shared_state.list_shared(self.inherited)
        self._inherited_state.update(map(shared_state.get_shared_id, shared))
        self.inherited.clear()
        return shared_state.get_shared_id(value) in self._inherited_state

    def _reduce_shared_state(self, value: Any) -> Any:
        """Keep the pickle on this machine. Local workers get another one, which has the value."""
        self._notes.obstacle = f"it {shared_state.explain(type(value).__name__)}"
        self._notes.has_main = True
        return object, ()

    def _note_name(self, module: str, qualname: str) -> None:
        if not self._packer.is_own(module):
            self._notes.modules.add(module)
        elif "<locals>" not in qualname:
            self._notes.named.add((module, qualname.partition(".")[0]))

    def _reduce_definition(self, value: Any) -> Any:
        module = value.__module__ or "builtins"
        notes = self._notes
        notes.has_generators |= value is seeds.vary
        globals_module = (
            getattr(value, "__globals__", {}).get("__name__") if type(value) is FunctionType else ""
        )
        is_named = globals_module != "__main__" and _is_found_by_name(value)
        if is_named:
            self._note_name(module, value.__qualname__)
            if module in _MODULES_AT_SELLERS:
                return own_modules.read, (_MODULES_AT_SELLERS[module], value.__qualname__)
        notes.has_main |= "__main__" in (globals_module, module)
        if isinstance(value, type):
            if module != "builtins" and (not is_named or self._packer.is_own(module)):
                notes.classes.add(value)
                _assign_stable_class_id(value)
            reduced = NotImplemented if is_named else super().reducer_override(value)
            if reduced is not NotImplemented and len(reduced) > 2:
                class_state = reduced[2]
                attributes = class_state[0]
                attributes |= {
                    key: self._as_global(attribute) for key, attribute in attributes.items()
                }
                attributes["__qualname__"] = (
                    value.__qualname__
                )  # cloudpickle loses the qualified name
            return reduced
        if is_named:
            return NotImplemented
        if isinstance(value, _CACHED_FUNCTION_TYPE):
            return loading.make_cached, (value.__wrapped__, value.cache_parameters())
        if globals_module == "functools" and hasattr(value, "registry"):
            args = (value.__wrapped__,)
            state = dict(value.registry)
            return functools.singledispatch, args, state, None, None, loading.register_all
        return self._reduce_function(value, globals_module)

    def _reduce_function(self, function: FunctionType, module: Any) -> tuple[Any, ...]:
        """Pickle a function by value.

        Functions of one module share their globals after loading, even if they come in different
        pickles.
        """
        make, (code, base_globals, *others), (state, slots), *rest = self._dynamic_function_reduce(
            function
        )
        self.inherited.append(state)
        function_globals = function.__globals__
        names = sources.list_names(code)
        has_module_globals = getattr(sys.modules.get(module), "__dict__", None) is function_globals
        self._notes.codes[code] = module if has_module_globals else ""
        self._stand_in_defaults(slots)
        copies = slots["__globals__"]
        if names & {"globals", "eval", "exec", "query"}:
            copies |= {
                name: function_globals[name]
                for name in sorted(names.intersection(function_globals))
                if not name.startswith("__")
            }
        if "globals" in names:
            copies |= {
                key: value
                for key, value in function_globals.items()
                if type(value) is FunctionType and value.__globals__ is function_globals
            }
        copies = slots["__globals__"] = {
            key: self._stand_in(value) for key, value in copies.items()
        }
        if module == "__main__" or (has_module_globals and self._packer.is_own(module)):
            base_globals = (
                Later(own_modules.get_globals, module, base_globals)
                if has_module_globals
                else base_globals
            )
            slots["__globals__"] = Later(own_modules.choose_globals, module, copies)
        return make, (code, base_globals, *others), (state, slots), *rest

    def _stand_in_defaults(self, slots: dict[str, Any]) -> None:
        self.inherited.append(slots["__closure__"])
        if defaults := slots["__defaults__"]:
            slots["__defaults__"] = tuple(map(self._stand_in, defaults))
        if defaults := slots["__kwdefaults__"]:
            slots["__kwdefaults__"] = {
                key: self._stand_in(value) for key, value in defaults.items()
            }

    def _stand_in(self, value: Any) -> Any:
        """Wrap a function's global for pickling. If one of the user's modules holds the same
        object, the function gets that module's object when unpickled, and not a second copy."""
        if is_plain(value) or isinstance(value, ModuleType | type | FunctionType):
            return value
        if id(value) not in self._stand_ins:
            copy = self._as_global(value)
            if places := self._packer.find_variables_holding(value):
                copy = Later(own_modules.choose_value, places, copy)
            self._stand_ins[id(value)] = value, copy
        return self._stand_ins[id(value)][1]

    def _as_global(self, value: Any) -> Any:
        """Wrap a global's value so that its random generators are reseeded for each call."""
        self.inherited.append(value)
        if isinstance(value, type | ModuleType):
            return value
        candidates = seeds.list_generators(
            value, lambda module: module == "__main__" or self._packer.is_own(module)
        )
        generators = [
            generator for generator in candidates if not _find_singleton(generator, self._packer)
        ]
        self._reseeded_ids.update(map(id, generators))
        return Later(seeds.vary, value, generators) if generators else value

    def _reduce_file_reference(self, shared: Shared) -> tuple[Any, ...]:
        self._notes.paths[shared._file] = shared._path
        path = str(locate(shared._file))
        if shared._pickled is None:
            return loading.find_shared, (path,)
        self._notes.add(shared._pickled)
        return loading.load_file, (path, shared._spans)


class OrderingPickler(Pickler):
    """A slower pickler that sorts sets, whose order would depend on the process's hash seed.

    It also applies `replaced`, since no other hook sees lists, dicts and strings.
    """

    def persistent_id(self, value: Any) -> Any:
        if id(value) in self.replaced:
            return self.replaced[id(value)]
        if type(value) not in (set, frozenset) or all(
            type(element) in (int, float) for element in value
        ):
            return None
        key = -id(value)  # negative, since a set may also have a stand-in as a global
        if key not in self._stand_ins:
            is_sortable = all(map(_has_stable_repr, value))
            ordered = Later(type(value), sorted(value, key=ascii)) if is_sortable else None
            self._stand_ins[key] = value, ordered
        _, stand_in = self._stand_ins[key]
        return stand_in


def _has_sets(data: bytes, pickler: Pickler) -> bool:
    if not any(mark in data for mark in _SET_OPCODES):
        return False
    # A large pickle has those bytes by chance.
    return not {set, frozenset}.isdisjoint(map(type, pickler.list_pickled()))


def is_plain(value: Any) -> bool:
    return type(value) in _PLAIN


def _has_stable_repr(value: Any) -> bool:
    if isinstance(value, tuple):
        return all(map(_has_stable_repr, value))
    is_frozen = getattr(getattr(value, "__dataclass_params__", None), "frozen", False)
    is_known = type(value).__module__.partition(".")[0] in (
        "datetime",
        "pathlib",
        "decimal",
        "numpy",
    )
    return is_plain(value) or is_frozen or is_known or isinstance(value, enum.Enum | type)


def _is_found_by_name(value: Any) -> bool:
    location = cloudpickle.cloudpickle._lookup_module_and_qualname(value)
    return location is not None and getattr(location[0], "__spec__", None) is not None


def _is_importable(value: Any) -> bool:
    """Whether `value` is a decorator's result, importable under the wrapped function's name."""
    attributes = getattr(value, "__dict__", {})
    return (
        "__wrapped__" in attributes
        and "." not in attributes.get("__qualname__", ".")
        and _is_found_by_name(value)
    )


def _find_variables_holding(modules: list[str], value: Any) -> tuple[Place, ...]:
    namespaces = ((name, getattr(sys.modules.get(name), "__dict__", {})) for name in modules)
    return tuple(
        (name, key)
        for name, namespace in namespaces
        for key, candidate in list(namespace.items())
        if candidate is value
    )


def _find_singleton(value: Any, packer: ValuePacker) -> Place | None:
    """If `value` is a library's object that must not be copied, such as a sentinel, return its
    module and name. Otherwise return None."""
    for module, name in _SINGLETONS:
        if getattr(sys.modules.get(module), name, None) is value:
            return module, name
    module = type(value).__module__
    if (
        module != "__main__"
        and getattr(value, "__dict__", None) == {}
        and not packer.is_own(module)
    ):
        # `Later` serves as a sample of a plain class, without slots or C fields.
        is_empty = type(value).__basicsize__ <= Later.__basicsize__
        return next(iter(_find_variables_holding([module], value)), None) if is_empty else None
    return None


def _is_read_only_array(value: Any) -> bool:
    return (
        type(value) is getattr(sys.modules.get("numpy"), "ndarray", None)
        and not value.flags.writeable
    )


def _is_large(value: Any) -> bool:
    numpy = sys.modules.get("numpy")
    pandas = sys.modules.get("pandas")
    if numpy and isinstance(value, numpy.ndarray):
        return bool(value.nbytes >= LARGE_BYTES)
    is_table = pandas and isinstance(value, pandas.DataFrame | pandas.Series)
    return bool(is_table and 8 * value.size >= LARGE_BYTES)


def _assign_stable_class_id(kind: type) -> None:
    """Give a class a stable id in cloudpickle: its name and a digest of its definition.

    cloudpickle's own ids are random, so no call with such a class would be found in the cache. The
    id of a class that is not a global of its module also gets a serial number, since a function can
    create many identical classes.
    """
    ids = cloudpickle.cloudpickle._DYNAMIC_CLASS_TRACKER_BY_CLASS
    if kind not in ids:
        parts = [(base.__qualname__, _outline(_list_parts(base))) for base in kind.__mro__]
        name = f"{name_class(kind)}.{hashlib.sha256(ascii(parts).encode()).hexdigest()[:16]}"
        if getattr(sys.modules.get(kind.__module__), kind.__qualname__, None) is not kind:
            _dynamic_class_counts[name] += 1
            name = f"{name}.{_dynamic_class_counts[name]}"
        ids[kind] = name


_dynamic_class_counts = Counter[str]()


def _list_parts(kind: type) -> tuple[Any, ...]:
    """A class's attributes, except those that Python adds on pickling or inspection."""
    added = ("__slotnames__", "__annotations__")
    return tuple((name, value) for name, value in vars(kind).items() if name not in added)


def _outline(part: Any) -> Any:
    """Reduce a part of a class to its constants and code, which are equal in all processes."""
    if isinstance(part, enum.Enum):
        return ascii(part.value)
    if isinstance(part, FunctionType):
        return _outline(part.__code__)
    if isinstance(part, CodeType):
        return part.co_code, part.co_names, _outline(part.co_consts)
    if type(part) is tuple:
        return [*map(_outline, part)]
    if type(part) is int:
        return hex(part)
    if type(part) in (str, bytes, float, bool):
        return part
    return type(part).__name__

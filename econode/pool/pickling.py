"""Pickles functions and their arguments, and notes the modules and the files that they need.

Large arguments become shared files, so each travels once however many calls have it.
"""

import dis
import enum
import hashlib
import io
import os
import pickle
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any, Never

from econode.file_list import FILES_MAX, NamedFile
from econode.function_call import locate
from econode.pool import modules, travelling
from econode.pool.calls import Source

try:
    import cloudpickle
except ImportError as missing:
    missing.add_note("econode.Executor needs the extra `native`: pip install 'econode[native]'")
    raise

LARGE_BYTES = 64 << 10
"""Arrays, tables and pickles of this size travel as files."""
_LARGE_MAX = FILES_MAX // 2
"""The most large arguments of one call that each become a file."""


@dataclass(frozen=True, slots=True)
class Shared:
    """A file or a value that travels to each worker once. Get one from `Executor.share`, and pass
    it as an argument: the function gets the file's `pathlib.Path`, or the value."""

    _file: NamedFile
    _path: Path
    _pickled: "Pickled | None" = None

    def __repr__(self) -> str:
        return f"<shared {self._file.name}, {self._file.size} bytes>"

    def __reduce__(self) -> Never:
        raise pickle.PicklingError(f"{self!r} can be passed only to the Executor that shared it")


@dataclass(slots=True)
class Pickled:
    """A pickle with the shared files and the modules that it names, and the places of its code."""

    data: bytes = b""
    paths: dict[NamedFile, Path] = field(default_factory=dict)
    modules: set[str] = field(default_factory=set)
    sources: set[Source] = field(default_factory=set)

    def add(self, other: "Pickled") -> None:
        """Note that this pickle needs all that `other` needs."""
        self.paths |= other.paths
        self.modules |= other.modules
        self.sources |= other.sources


class Later:
    """Stands for `function(*args)`, which is called when it is unpickled."""

    def __init__(self, function: Callable[..., Any], *args: Any) -> None:
        self._call = function, args

    def __reduce__(self) -> tuple[Any, ...]:
        return self._call


Seen = dict[int, tuple[Any, Shared]]
"""The large values that were shared already, by their ids. Whoever keeps one knows that they have
not changed since."""


class Packer:
    """Pickles values for workers. `store` shares bytes under a name."""

    _lock = threading.RLock()
    """cloudpickle has one list, for all threads, of the modules that it pickles by value."""

    def __init__(self, store: Callable[[bytes, str], tuple[NamedFile, Path]]) -> None:
        self._store = store
        self._own: Sequence[ModuleType] = ()
        self._modules_known = 0

    def pack(self, value: Any, seen: Seen) -> Pickled:
        """Pickle a value into a few bytes, which name files for all that is large."""
        pickled = self._dump(value, seen)
        if len(pickled.data) < LARGE_BYTES:
            return pickled
        return self._dump(self._share_pickle(pickled), seen)

    def dump(self, value: Any) -> bytes:
        """Pickle a value that names no files."""
        return self._dump(value, None).data

    def share(self, value: Any) -> Shared:
        """Pickle a value into a file."""
        return self._share_pickle(self._dump(value, None))

    def _share_pickle(self, pickled: Pickled) -> Shared:
        data, pickled.data = pickled.data, b""
        return Shared(*self._store(data, "value.pickle"), pickled)

    def _dump(self, value: Any, seen: Seen | None) -> Pickled:
        stream, pickled = io.BytesIO(), Pickled()
        with self._lock, self._by_value():
            _Pickler(stream, pickled, self, seen).dump(value)
        pickled.data = stream.getvalue()
        return pickled

    @contextmanager
    def _by_value(self) -> Iterator[None]:
        if self._modules_known != len(sys.modules):
            self._modules_known = len(sys.modules)
            self._own = [travelling, *modules.list_own_modules()]
        listed = cloudpickle.list_registry_pickle_by_value()
        added = [x for x in self._own if x.__name__ not in listed and x.__name__ in sys.modules]
        for module in added:
            cloudpickle.register_pickle_by_value(module)
        try:
            yield
        finally:
            for module in added:
                cloudpickle.unregister_pickle_by_value(module)


class _Pickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Without `seen`, large values stay in the pickle."""

    def __init__(
        self, stream: io.BytesIO, notes: Pickled, packer: Packer, seen: Seen | None
    ) -> None:
        super().__init__(stream, protocol=5)
        self._notes, self._packer, self._seen = notes, packer, seen

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, Shared):
            return self._refer(value)
        if isinstance(value, CodeType):
            last = max(line or 0 for *_, line in value.co_lines())
            lines = range(value.co_firstlineno, last + 1)
            self._notes.sources.add(Source(value.co_name, lines, value.co_filename))
            self._notes.modules.update(_list_imports(value))
        elif isinstance(value, ModuleType):
            self._notes.modules.add(value.__name__)
        elif isinstance(value, type | FunctionType):
            self._notes.modules.add(value.__module__ or "builtins")
            _name_class(value)
        elif self._seen is not None and len(self._notes.paths) < _LARGE_MAX and _is_large(value):
            if id(value) not in self._seen:
                self._seen[id(value)] = value, self._packer.share(value)
            return self._refer(self._seen[id(value)][1])
        else:
            self._notes.modules.add(type(value).__module__)
            _check_path(value)
        return super().reducer_override(value)

    def _refer(self, shared: Shared) -> tuple[Any, ...]:
        self._notes.paths[shared._file] = shared._path
        place = str(locate(shared._file))
        if shared._pickled is None:
            return Path, (place,)
        self._notes.add(shared._pickled)
        return pickle.loads, (Later(Path.read_bytes, Later(Path, place)),)


def _check_path(value: Any) -> None:
    """The own machine could read such a file, and no other."""
    if isinstance(value, Path) and value.is_absolute() and os.path.isfile(value):
        raise pickle.PicklingError(
            f"workers cannot read this machine's file {value}; pass pool.share({str(value)!r})"
            " instead, or str(path) for its mere name"
        )


def _is_large(value: Any) -> bool:
    numpy, pandas = sys.modules.get("numpy"), sys.modules.get("pandas")
    if numpy and isinstance(value, numpy.ndarray):
        return bool(value.nbytes >= LARGE_BYTES)
    is_table = pandas and isinstance(value, pandas.DataFrame | pandas.Series)
    return bool(is_table and 8 * value.size >= LARGE_BYTES)


def _list_imports(code: CodeType) -> Iterator[str]:
    """The modules that a function imports when it runs."""
    if dis.opmap["IMPORT_NAME"] in code.co_code[::2]:
        steps = dis.get_instructions(code)
        yield from (step.argval for step in steps if step.opname == "IMPORT_NAME" and step.argval)


def _name_class(kind: Any) -> None:
    """cloudpickle gives each class that it pickles by value a random id, so no call with such a
    class would be found in the cache. A class that its module names gets that name instead.

    A warm process that knows an id keeps its earlier class, with its bases and members. So the id
    also has a digest of the definition, which a notebook or an edit may change.
    """
    module = sys.modules.get(kind.__module__)
    name = kind.__qualname__
    is_named = getattr(module, name, None) is kind
    if is_named and isinstance(kind, type):
        ids = cloudpickle.cloudpickle._DYNAMIC_CLASS_TRACKER_BY_CLASS
        if kind not in ids:
            parts = [(x.__qualname__, _outline(_list_parts(x))) for x in kind.__mro__]
            digest = hashlib.sha256(ascii(parts).encode()).hexdigest()[:16]
            ids[kind] = f"{kind.__module__}.{name}.{digest}"


def _list_parts(kind: type) -> tuple[Any, ...]:
    """Without those that Python adds when an instance is pickled, or the class is inspected."""
    added = ("__slotnames__", "__annotations__")
    return tuple(each for each in vars(kind).items() if each[0] not in added)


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
    return part if type(part) in (str, bytes, float, bool) else type(part).__name__

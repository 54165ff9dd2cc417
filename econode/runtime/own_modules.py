"""Rebuilds the buyer's own modules in the process that runs the buyer's function.

Own modules are the user's source files, which an Executor sends along with a function (a job). They
are imported from that source. Their global variables then get the values that they had when the
buyer submitted the call, that is, one run of the function.

The script is the buyer's `__main__`. A sandbox keeps it while `script_state.py` can. Else a call
gets a new one, except for the globals that an initializer has set. An initializer is the user's
function that runs before a process's first call. A place is a value's address within a module.
"""

import gc
import hashlib
import importlib
import io
import linecache
import pickle
import sys
from abc import ABCMeta
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import reduce
from importlib.machinery import ModuleSpec
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple

from econode.runtime.loading import load, register_all

Place = tuple[Any, ...]
"""The address of a value: a module's name, followed by steps. A step is an attribute's name, or the
index of a closure cell or of a default argument."""
REGISTRY, SUBCLASSES = "registry", "__subclasses__"
"""Two special steps of a place. `REGISTRY` is the table of a `singledispatch` function.
`SUBCLASSES` begins the names of variables whose only purpose is to keep a class's subclasses from
being garbage collected."""
_ABSENT = object()


class Source(NamedTuple):
    """A module's source `text`. Its `path` and its package's `folders` are the buyer's paths."""

    path: str | None
    text: str
    folders: tuple[str, ...] | None


class Variable(NamedTuple):
    """A global value, and the `places` in the buyer's modules that hold it.

    `data` is its pickle, or the name of its type if it cannot be pickled. `is_renewed` is True if
    it holds code of `__main__` or a random generator, so that each call needs a new copy.
    """

    places: tuple[Place, ...]
    data: bytes | str
    is_renewed: bool


def step(holder: Any, name: str | int) -> Any:
    """Return the part of `holder` that one step of a place names. Methods are not bound."""
    if type(holder) in (tuple, dict):
        return holder[name]
    if isinstance(name, int):
        return holder.__closure__[name].cell_contents
    if isinstance(holder, type):
        return vars(holder)[name]
    return getattr(holder, name)


def read(*place: Any) -> Any:
    """Return the value at a place, importing its module if necessary."""
    return reduce(step, place[1:], importlib.import_module(place[0]))


class OwnModules:
    """The import finder and loader for the current job's own modules. As in a process pool, the
    modules stay imported from call to call, until their source or a variable's submitted value
    changes."""

    def __init__(self) -> None:
        self.sources: Mapping[str, Source] = {}
        self.mirror = ""
        self.mirrored: tuple[str, ...] = ()
        """Packages that were sent as files are unpacked below the local folder `mirror`, which
        stands for the buyer's root folder. `mirrored` lists their paths on the buyer's machine."""
        self.namespaces: dict[object, dict[str, Any]] = {}
        """The globals of this call's functions that were pickled by value, by module."""
        self.places: set[Place] = set()
        """The places of this call's variables."""
        self.initializer_globals: dict[str, dict[str, Any]] | None = None
        """The script's globals that an initializer has set, by name; for a class, with its
        attributes. While this is not None, `__main__` is kept from call to call."""
        self._applied: dict[Place, bytes | str] = {}

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        if (source := self.sources.get(name)) is None:
            return None
        origin = source.path and self._to_local_path(source.path)
        spec = ModuleSpec(name, self, origin=origin)  # type: ignore[arg-type]
        spec.has_location = source.path is not None
        if source.folders is not None:
            spec.submodule_search_locations = [*map(self._to_local_path, source.folders)]
        return spec

    def _to_local_path(self, path: str) -> str:
        is_mirrored = any(f"{path}/".startswith(f"{folder}/") for folder in self.mirrored)
        return self.mirror + path if is_mirrored else path

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        exec(self.get_code(module.__name__), vars(module))

    def get_code(self, name: str) -> CodeType:
        source = self.sources[name]
        path = source.path or name
        linecache.cache[path] = (len(source.text), None, source.text.splitlines(True), path)
        return compile(source.text, path, "exec", dont_inherit=True)

    def get_source(self, name: str) -> str | None:
        return self.sources[name].text if name in self.sources else None

    def get_resource_reader(self, name: str) -> Any:
        from importlib.resources.readers import FileReader

        source = self.sources[name]
        return FileReader(source._replace(path=self._to_local_path(source.path or "")))  # type: ignore[arg-type]

    def get_data(self, path: str) -> bytes:
        """Read a package's data file, for `pkgutil.get_data`."""
        with open(path, "rb") as file:
            return file.read()

    def begin(self, sources: Mapping[str, Source], variables: Sequence[Variable]) -> bool:
        """Prepare for a call in a sandbox. Returns whether the modules have stayed imported."""
        if self not in sys.meta_path:
            sys.meta_path.insert(0, self)
        self.places = {place for variable in variables for place in variable.places}
        if sources != self.sources or not all(map(self._can_apply, variables)):
            self.unload()
            self.sources = sources
            self.unload()  # on the buyer's machine the new modules may be imported already
            return False
        return True

    def renew_script(self) -> None:
        """Begin with an empty `__main__`, unless it holds an initializer's effects."""
        if self.initializer_globals is not None:
            return
        # Otherwise cloudpickle would reuse the classes of earlier calls.
        if pickler := sys.modules.get("cloudpickle.cloudpickle"):
            pickler._DYNAMIC_CLASS_TRACKER_BY_ID.clear()
        sys.modules["__main__"] = ModuleType("__main__")
        self.namespaces = {"__main__": vars(sys.modules["__main__"])}

    @contextmanager
    def keep_changes(self) -> Iterator[None]:
        """Watch the block, which runs the initializer.

        The script's globals that the block binds or changes are kept for later calls, and override
        the copies that those calls bring.
        """
        namespace = self.namespaces["__main__"]
        before = {name: (value, _digest_data(value)) for name, value in namespace.items()}
        yield
        self.initializer_globals = {
            name: _list_data_attributes(value) if isinstance(value, type) else {}
            for name, value in namespace.items()
            if name not in before
            or value is not before[name][0]
            or _digest_data(value) != before[name][1]
        }

    def restore_classes(self) -> None:
        """Restore the class attributes that an initializer set, since unpickling a class resets
        them.
        """
        for name, attributes in (self.initializer_globals or {}).items():
            for key, value in attributes.items():
                setattr(self.namespaces["__main__"][name], key, value)

    def _can_apply(self, variable: Variable) -> bool:
        """Whether the variable can be applied without importing the modules again: either all its
        places already hold this value, or none of them was written yet."""
        applied = {self._applied.get(place) for place in variable.places}
        return applied in ({None}, {variable.data})

    def unload(self) -> None:
        self._applied.clear()
        self.initializer_globals = None
        for name in self.sources:
            sys.modules.pop(name, None)

    def apply(self, variables: Sequence[Variable]) -> None:
        """Write the variables into their modules.

        A value that equals the imported one is left alone, and so keeps its identity.
        """
        pending = [
            variable
            for variable in variables
            if variable.is_renewed or variable.places[0] not in self._applied
        ]
        for name in dict.fromkeys(place[0] for variable in pending for place in variable.places):
            # Import before writing: an import may copy another module's value.
            importlib.import_module(name)
        first_places = (variable.places[0] for variable in pending)
        if any(attribute.startswith(SUBCLASSES) for _, attribute, *_ in first_places):
            gc.collect()  # else the last call's classes would be listed, too
        for variable in pending:
            places, data, is_renewed = variable
            if isinstance(data, str):
                check_type(places[0], data)
            else:
                value = load(data)
                if is_renewed or not all(is_same(find_value(place), value) for place in places):
                    for place in places:
                        write_value(place, value)
            self._applied.update(dict.fromkeys(places, data))


MODULES = OwnModules()


def get_globals(name: str, module_attributes: dict[str, Any]) -> dict[str, Any]:
    """Return the globals for a function that was pickled by value. They are those of the module
    `name` if its source was sent, or else a namespace updated with `module_attributes`."""
    if name in MODULES.sources:
        return vars(importlib.import_module(name))
    namespace = MODULES.namespaces.setdefault(name, {})
    namespace.update(module_attributes)
    return namespace


def choose_globals(name: str, copies: dict[str, Any]) -> dict[str, Any]:
    """Choose which of a function's pickled globals (`copies`) go into its namespace.

    A module whose source was sent has its own globals, and gets none. Globals that an initializer
    has set are not overwritten.
    """
    initialized = MODULES.initializer_globals if name == "__main__" else None
    if initialized:
        copies = {key: value for key, value in copies.items() if key not in initialized}
    return {} if name in MODULES.sources else copies


def choose_value(places: Sequence[Place], copy: Any) -> Any:
    """Return the object that this call's variables have put at one of `places`, so that it keeps
    its identity. Returns the unpickled `copy` if there is no such object of its type."""
    candidates = (find_value(place) for place in places if place in MODULES.places)
    return next((value for value in candidates if type(value) is type(copy)), copy)


def find_value(place: Place) -> Any:
    with suppress(AttributeError, LookupError, ValueError):
        return read(*place)
    return _ABSENT


def write_value(place: Place, value: Any) -> None:
    holder = read(*place[:-1])
    name = place[-1]
    if type(holder) is tuple:
        write_value(place[:-1], (*holder[:name], value, *holder[name + 1 :]))
    elif type(holder) is dict:
        holder[name] = value
    elif name == REGISTRY and hasattr(holder, "_clear_cache"):
        register_all(holder, value)
    elif isinstance(name, int):
        holder.__closure__[name].cell_contents = value
    else:
        setattr(holder, name, value)


def check_type(place: Place, expected: str) -> None:
    if type(find_value(place)).__qualname__ != expected:
        raise pickle.PicklingError(
            f"{'.'.join(map(str, place))} holds a {expected}, which cannot be pickled, and"
            " a new process does not have one; make it inside the function, or in an initializer"
        )


def _list_data_attributes(kind: type) -> dict[str, Any]:
    """Return the data attributes (no methods) of a class that the script defines."""
    is_plain = kind.__module__ == "__main__" and type(kind) in (type, ABCMeta)
    parts = vars(kind).items() if is_plain else ()
    named = ((name, value) for name, value in parts if not name.startswith(("__", "_abc_")))
    return {name: value for name, value in named if not hasattr(type(value), "__get__")}


def _digest_data(value: Any) -> bytes | None:
    """A digest of the data in a global; None if that cannot be pickled."""
    import cloudpickle

    if isinstance(value, FunctionType):  # its pickle would hold other globals
        return b""
    with suppress(Exception):  # the buyer's classes may raise anything
        data = cloudpickle.dumps(_list_data_attributes(value) if isinstance(value, type) else value)
        return hashlib.sha256(data).digest()
    return None


def is_same(one: Any, other: Any) -> bool:
    """Whether two values are one object, or have the same type and equal pickles."""
    if one is other or one is _ABSENT or type(one) is not type(other):
        return one is other
    import cloudpickle

    streams = io.BytesIO(), io.BytesIO()
    try:
        for stream, value in zip(streams, (one, other), strict=True):
            cloudpickle.dump(value, stream)
    except Exception:  # the buyer's classes may raise anything; treat it as different
        return False
    return streams[0].getbuffer() == streams[1].getbuffer()

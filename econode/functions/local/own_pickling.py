"""Pickles calls for worker processes on the buyer's machine, which already have the script's state.

The script's functions and classes are pickled by name. Each global that a call can reach is pickled
separately, so that a process replaces only those which the program has changed, and keeps its
caches.

The script is the user's `__main__`. Workers inherit its definitions when they start;
`InheritedState` records which. A call reaches a global if its code, or code that it calls, names
the global.
"""

import pickle
import sys
from collections.abc import Callable, Collection, Iterable
from enum import Enum
from functools import partial, reduce
from multiprocessing.reduction import ForkingPickler
from pathlib import Path
from types import CodeType, FunctionType, ModuleType
from typing import Any

from econode.errors import Error
from econode.formats.file_list import NamedFile
from econode.functions.calls import VariableGroup
from econode.functions.capture import shared_state, sources
from econode.functions.capture.reach import PickleReach, is_code
from econode.functions.pickling import (
    Global,
    Later,
    OrderingPickler,
    Pickled,
    Pickler,
    Seen,
    Shared,
    ValuePacker,
)
from econode.runtime import loading, own_modules
from econode.runtime.own_modules import Place, Source

MAIN = "__main__"


class InheritedState:
    """The script's functions and classes, and the modules, that workers have from their start."""

    def __init__(self) -> None:
        self.definitions: dict[str, Any] = {}
        self.names: dict[int, str] = {}
        """The names of the definitions, by object id."""
        self.methods: dict[int, Any] = {}
        """The methods of the script's classes, by object id."""
        self.specs: dict[str, object] = {}
        """The spec of each imported module, by name. A reload gives a module a new spec."""
        self.avoids_fork = False
        """Whether workers are not forked, although a process pool's would be."""

    def take(self, names: Iterable[str]) -> None:
        """Record the current state. `names` are the script's globals that workers will have."""
        script_globals = vars(sys.modules[MAIN])
        definitions = {
            name: script_globals[name]
            for name in names
            if _is_script_definition(script_globals.get(name))
        }
        self.definitions = definitions
        self.names = {id(value): name for name, value in definitions.items()}
        parts = (
            value
            for kind in definitions.values()
            if isinstance(kind, type)
            for value in vars(kind).values()
        )
        self.methods = {id(part): part for part in parts if is_code(part)}
        modules = list(sys.modules.items())
        self.specs = {
            name: vars(module).get("__spec__")
            for name, module in modules
            if type(module) is ModuleType
        }

    def find(self, value: Any) -> list[str]:
        """Return the names by which a worker finds `value`: that of an inherited definition,
        followed by attribute names for a nested class. Returns [] if workers do not have it."""
        if id(value) in self.names:
            return [self.names[id(value)]]
        first, *rest = value.__qualname__.split(".") if isinstance(value, type) else [""]
        resolved = reduce(
            lambda owner, name: getattr(owner, name, None), rest, self.definitions.get(first)
        )
        return [first, *rest] if rest and resolved is value else []


def _is_script_definition(value: Any) -> bool:
    is_definition = isinstance(value, type) or is_code(value)
    return is_definition and getattr(value, "__module__", None) == MAIN


def _has_identity(value: Any) -> bool:
    """Whether it matters that two variables share this object, rather than hold copies."""
    if isinstance(value, list | dict | set | bytearray):
        return True
    is_definition = isinstance(value, type | ModuleType | Enum) or is_code(value)
    return not is_definition and (hasattr(value, "__dict__") or hasattr(value, "__setitem__"))


class OwnPacker(ValuePacker):
    """Pickles values for local workers. `store` saves bytes under a name, on this machine."""

    def __init__(
        self, store: Callable[[bytes, str], tuple[NamedFile, Path]], inherited: InheritedState
    ) -> None:
        super().__init__(store)
        self.inherited = inherited

    def _list_picklers(self) -> tuple[type[Pickler], ...]:
        return _OwnPickler, _OwnOrderingPickler


class _OwnPickler(Pickler):
    _packer: OwnPacker

    def reducer_override(self, value: Any) -> Any:
        if isinstance(value, Shared):
            return self._reduce_file_reference(value._own or value)
        if not (names := self._packer.inherited.find(value)):
            return super().reducer_override(value)
        self._notes.named.add((MAIN, names[0]))
        if isinstance(value, type):
            self._notes.classes.add(value)
        reference = Later(loading.get_inherited, names[0])
        for name in names[1:]:
            reference = Later(getattr, reference, name)
        return loading.keep, (reference,)

    def _reduce_shared_state(self, value: Any) -> Any:
        """Raises PicklingError for a global that workers must keep as they have inherited it."""
        if (memmap := shared_state.find_memmap(value)) is not None:
            return shared_state.reduce_mapped(value, memmap)
        if shared_state.is_named_handle(value):
            return NotImplemented
        detail = f"a {type(value).__name__} that is shared with other processes cannot be copied"
        if self._is_inherited(value):
            if self._packer.inherited.avoids_fork:
                remedy = 'pass mp_context=multiprocessing.get_context("fork") to the Executor'
                raise Error("cannot-travel", f"{detail}, and workers are spawned", remedy=remedy)
        elif reduce_handle := vars(ForkingPickler)["_extra_reducers"].get(type(value)):
            self._notes.is_single_use = True
            return reduce_handle(value)
        raise pickle.PicklingError(f"{detail}; make it a global, or pass it in `initargs`")

    def _reduce_function(self, function: FunctionType, module: Any) -> tuple[Any, ...]:
        """Pickle a function by value, so that it gets its module's real globals in the worker."""
        is_real = getattr(sys.modules.get(module), "__dict__", None) is function.__globals__
        if not (is_real and (module == MAIN or self._packer.is_own(module))):
            return super()._reduce_function(function, module)
        reduced = self._dynamic_function_reduce(function)
        make, (code, basics, *others), (state, slots), *rest = reduced
        self._notes.codes[code] = module
        self._stand_in_defaults(slots)
        if module == MAIN:
            module_globals = Later(loading.get_main_globals, basics)
        else:
            self._notes.named.add((module, "__name__"))
            module_globals = Later(vars, Later(own_modules.read, module))
        return make, (code, module_globals, *others), (state, slots | {"__globals__": {}}), *rest


class _OwnOrderingPickler(_OwnPickler, OrderingPickler):
    pass


class OwnReach(PickleReach):
    """Finds the variables that a call can reach, in the script as in the user's other modules.

    It gives no warnings, since a worker has inherited the values that cannot be pickled.
    """

    def __init__(self, packer: OwnPacker, seen: Seen) -> None:
        super().__init__(partial(packer.pack_variable, seen), lambda _: None)
        self._inherited = packer.inherited
        self._pack_all = partial(packer.pack, seen=seen)
        self._mutable: dict[object, tuple[Any, Pickled]] = {}
        """The variables that may share objects with others, by their keys in `variables`."""
        self.sources[MAIN] = Source(None, "", None)
        self._codes[MAIN] = frozenset()

    def list_groups(self) -> tuple[VariableGroup, ...]:
        """Group the variables that share objects. Pickled separately, each would get copies."""
        if len(self._mutable) < 2:
            return ()
        numbers = {key: number for number, key in enumerate(self.variables)}
        groups: list[tuple[list[object], set[int]]] = []
        for key, (_, pickled) in self._mutable.items():
            memo = pickled.pickler.memo.copy()
            keys = [key]
            ids = {object_id for object_id, (_, value) in memo.items() if _has_identity(value)}
            overlapping = [group for group in groups if not ids.isdisjoint(group[1])]
            for other_keys, other_ids in overlapping:
                groups.remove((other_keys, other_ids))
                keys = [*other_keys, *keys]
                ids = ids | other_ids
            groups.append((keys, ids))
        return tuple(self._pickle_group(keys, numbers) for keys, _ in groups if len(keys) > 1)

    def _pickle_group(self, keys: list[object], numbers: dict[object, int]) -> VariableGroup:
        pickled = self._pack_all([Global(self._mutable[key][0]) for key in keys])
        self.needs.paths |= pickled.paths
        return VariableGroup(tuple(numbers[key] for key in keys), pickled.data)

    def _note_pickle(self, key: object, value: Any, pickled: Pickled) -> None:
        if pickled.pickler is not None and (_has_identity(value) or type(value) is tuple):
            self._mutable[key] = value, pickled

    def _choose_names(self, code: CodeType, module: str) -> Collection[str] | None:
        if module != MAIN:
            return super()._choose_names(code, module)
        names = sources.list_names(code)
        script_globals = vars(sys.modules[MAIN]).items() if "globals" in names else ()
        return names | {
            name
            for name, value in script_globals
            if type(value) is FunctionType and _is_script_definition(value)
        }

    def _visit(self, place: Place, value: Any) -> None:
        is_script_global = place[0] == MAIN and len(place) == 2
        if is_script_global and self._inherited.find(value):
            self._note_variable(place, value)  # the program may rebind this name later
        super()._visit(place, value)

    def _is_definition(self, place: Place, value: Any) -> bool:
        if place[0] != MAIN:
            return super()._is_definition(place, value)
        if len(place) > 2 and not isinstance(value, type):
            is_method = len(place) == 3 and isinstance(
                self._inherited.definitions.get(place[1]), type
            )
            if is_method:
                return id(value) in self._inherited.methods
            return is_code(value)
        return self._inherited.find(value) == list(place[1:])

    def _list_child_keys(self, value: Any) -> list[str | int]:
        self._include_module(getattr(value, "__globals__", {}).get("__name__", ""))
        return super()._list_child_keys(value)

    def _is_generated(self, code: CodeType) -> bool:
        """Whether a library generated this code, as `dataclasses` generates `__init__`.

        A missing source file does not prove that, since the code of `python -c` and of some
        notebooks has none either. So the name must also begin with two underscores.
        """
        return super()._is_generated(code) and code.co_name.startswith("__")

    def _is_renewed(self, pickled: Pickled) -> bool:
        return pickled.has_generators

"""Finds the sources, packages and variables that must be sent with a call.

A call is one run of the user's function on another machine. The search starts at the function's
code, and follows the names that it uses through the user's own modules (source files). Variables
that no reachable code names are not sent. A `Place` is a module's name with the path to a value in
that module.
"""

import copy
import sys
from abc import ABCMeta
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import cached_property, partialmethod, singledispatchmethod
from importlib.machinery import SourceFileLoader
from types import CodeType, FunctionType, MappingProxyType, ModuleType
from typing import Any, Self

from econode.errors import Error
from econode.functions.capture import sources
from econode.functions.pickling import Pickled, is_plain
from econode.runtime.own_modules import REGISTRY, SUBCLASSES, Place, Source, Variable, step

_REFLECTIVE_NAMES = frozenset({"getattr", "vars", "__dict__", "getmembers"})
_DEFAULTS = ("__defaults__", "__kwdefaults__")
_WRAPPED: dict[type, tuple[str, ...]] = {
    property: ("fget", "fset", "fdel"),
    **dict.fromkeys((staticmethod, classmethod), ("__func__",)),
    **dict.fromkeys((cached_property, partialmethod), ("func",)),
    singledispatchmethod: ("dispatcher",),
}


class PickleReach:
    """Collects the modules, variables and classes that the pickles given to `add` depend on.

    `pack` pickles a variable's value, and `warn` warns the user.
    """

    def __init__(self, pack: Callable[[Any], Pickled], warn: Callable[[str], None]) -> None:
        self._pack = pack
        self._warn = warn
        self.needs = Pickled()
        self.sources: dict[str, Source] = {}
        self.names: set[str] = set()
        self.variables: dict[object, Variable] = {}
        self.texts: dict[Place, str] = {}
        """The values of the reached variables that are strings, by place."""
        self._codes: dict[str, frozenset[CodeType]] = {}
        self._objects: set[str] = set()
        """The user's modules that reached code refers to as a whole, as after `import module`.

        Any attribute name in reached code may then mean one of their globals.
        """
        self._subclass_lists: list[list[type]] = []
        """Keeps the lists of subclasses alive, so that their ids, which are keys, stay unique."""
        self._seen: set[object] = set()
        self._to_visit: list[tuple[Place, Any]] = []

    def covers(self, pickled: Pickled) -> bool:
        """Whether `add` may be skipped for a pickle: all its code was followed already."""
        needs = self.needs
        if pickled.obstacle:
            return False
        has_code = pickled.codes.keys() <= needs.codes.keys() and pickled.named <= needs.named
        return has_code and pickled.modules <= needs.modules and pickled.classes <= needs.classes

    def fork(self) -> Self:
        other = copy.copy(self)
        containers = {
            key: value.copy()
            for key, value in vars(self).items()
            if isinstance(value, dict | set | list)
        }
        vars(other).update(containers, needs=Pickled())
        other.needs.add(self.needs)
        return other

    def add(self, pickled: Pickled) -> Self:
        self._follow_pickle(pickled)
        while self._queue_reachable():
            while self._to_visit:
                self._visit(*self._to_visit.pop())
        return self

    def _follow_pickle(self, pickled: Pickled) -> None:
        self.needs.add(pickled)
        for code, module in pickled.codes.items():
            self._follow_code(code, module)
        for module, name in sorted(pickled.named):
            self._include_module(module)
            if name:
                self._queue_global(module, name)
            else:
                self._objects.add(module)

    def _queue_reachable(self) -> bool:
        for code, module in list(self.needs.codes.items()):
            if module in self.sources and self._mark_seen((code, module)):
                self._queue_globals(module, self._choose_names(code, module))
        for module in sorted(self._objects):
            self._queue_globals(module, None if self.names & _REFLECTIVE_NAMES else self.names)
        if SUBCLASSES in self.names:
            for kind in sorted(self.needs.classes, key=repr):
                children: list[type] = type.__subclasses__(kind)
                if children and self._mark_seen(kind):
                    self._subclass_lists.append(children)
                    self._to_visit.append(
                        (("__main__", f"{SUBCLASSES}{len(self._subclass_lists)}"), children)
                    )
        return bool(self._to_visit)

    def _choose_names(self, code: CodeType, module: str) -> Collection[str] | None:
        """Return the names of the module's globals that `code` may use, or None if it may use
        any."""
        names = sources.list_names(code)
        return None if names & {"globals", "eval", "exec"} else names

    def _mark_seen(self, key: object) -> bool:
        """Record `key` as seen, and return whether it was new."""
        size = len(self._seen)
        self._seen.add(key)
        return len(self._seen) > size

    def _queue_globals(self, module: str, names: Any) -> None:
        defined = list(getattr(sys.modules.get(module), "__dict__", ()))
        for name in sorted(defined if names is None else filter(names.__contains__, defined)):
            if not name.startswith(("__", "@")):
                self._queue_global(module, name)

    def _queue_global(self, module: str, name: str) -> None:
        module_globals = getattr(sys.modules.get(module), "__dict__", {})
        if module in self.sources and name in module_globals and self._mark_seen((module, name)):
            self._to_visit.append(((module, name), module_globals[name]))

    def _follow_code(self, code: CodeType, module: str) -> None:
        self.needs.codes[code] = module
        self.names |= sources.list_names(code)
        package = getattr(sys.modules.get(module), "__package__", None) or ""
        for name in sources.list_imports(code, package):
            self._include_module(name)
            self._objects.update({name, name.partition(".")[0]} & self.sources.keys())

    def _include_module(self, first: str) -> None:
        """Record that a module's source must be sent, with everything that importing it needs."""
        waiting = [first]
        while waiting:
            if not (name := waiting.pop()) or not self._mark_seen(name):
                continue
            parent = name.rpartition(".")[0]
            if not sources.is_own(name):
                if not sources.is_own(parent):
                    self.needs.modules.add(name)
                continue
            try:
                source, code, self._codes[name] = sources.read_module(name)
            except sources.NoSource as error:
                self.needs.obstacle = str(error)
                continue
            self.sources[name] = source
            package = parent if source.folders is None else name
            waiting += [parent, *sources.list_imports(code, package, into_functions=False)]
            if name not in sys.modules:  # an imported module's functions are followed one by one
                self._follow_code(code, name)

    def _visit(self, place: Place, value: Any) -> None:
        # Visit each default separately, since a variable may hold the same object.
        if place[-1] in _DEFAULTS:
            parts = value.items() if isinstance(value, dict) else enumerate(value or ())
            for name, part in parts:
                self._note_variable((*place, name), part)
        elif not self._is_definition(place, value):
            self._note_variable(place, value)
        elif self._mark_seen(id(value)):
            for name in self._list_child_keys(value):
                with suppress(ValueError):  # an empty cell
                    self._to_visit.append(((*place, name), step(value, name)))

    def _is_definition(self, place: Place, value: Any) -> bool:
        """Whether importing the module defines this class or function at this place.

        Anything else counts as a variable, such as a function that the program has assigned there.
        """
        if isinstance(value, ModuleType) or not (isinstance(value, type) or is_code(value)):
            return False
        if getattr(value, "__globals__", {}).get("__name__") == "__main__":
            return False
        if len(place) > 2 and not isinstance(value, type):
            return True
        name = (getattr(value, "__module__", None), *getattr(value, "__qualname__", "").split("."))
        return name == place

    def _list_child_keys(self, value: Any) -> list[str | int]:
        """List the attribute names and closure indices under which a class or function holds
        further code or data."""
        if isinstance(value, type):
            self._follow_pickle(self._pack((*value.__mro__, type(value))))
            has_data = type(value) in (type, ABCMeta)  # other metaclasses manage their attributes
            return [
                name
                for name, part in vars(value).items()
                if is_code(part)
                or isinstance(part, type)
                or (has_data and _is_data_attribute(name, part))
            ]
        if type(value) in _WRAPPED:
            return [name for name in _WRAPPED[type(value)] if getattr(value, name)]
        module = getattr(value, "__globals__", {}).get("__name__")
        if module not in self.sources or self._is_generated(value.__code__):
            return [name for name in ("__wrapped__", REGISTRY) if name in vars(value)]
        is_plain_import = type(value.__globals__.get("__loader__")) is SourceFileLoader
        if is_plain_import and value.__code__ not in self._codes[module]:
            self.needs.obstacle = (
                f"{self.sources[module].path} has changed since its import, so other machines would"
                " run other code until you reload it"
            )
        self._follow_code(value.__code__, module)
        return [
            *_DEFAULTS,
            *vars(value),
            *range(len(value.__closure__ or ())),
        ]

    def _is_generated(self, code: CodeType) -> bool:
        """Whether a library has made this code, as `dataclasses` does."""
        return code.co_filename.startswith("<")

    def _note_variable(self, place: Place, value: Any) -> None:
        if type(value) is str:
            self.texts[place] = value
        key = place if is_plain(value) else id(value)
        if (known := self.variables.get(key)) is not None:
            self.variables[key] = known._replace(places=(*known.places, place))
            return
        try:
            is_view = place[-1] == REGISTRY and isinstance(value, MappingProxyType)
            pickled = self._pack(dict(value) if is_view else value)
        except Error:
            raise
        except Exception as error:  # the user's classes may raise anything
            self.variables[key] = Variable((place,), type(value).__qualname__, False)
            self._warn(
                f"{'.'.join(map(str, place))} cannot be pickled ({error}), so other machines see"
                " it as importing its module leaves it"
            )
            return
        self.variables[key] = Variable((place,), pickled.data, self._is_renewed(pickled))
        self._note_pickle(key, value, pickled)
        self._follow_pickle(pickled)

    def _note_pickle(self, key: object, value: Any, pickled: Pickled) -> None:
        """A hook through which a subclass sees each variable's pickle."""

    def _is_renewed(self, pickled: Pickled) -> bool:
        """Whether a worker must reset this variable for each call."""
        return pickled.has_generators or pickled.has_main


def _is_data_attribute(name: str, value: Any) -> bool:
    """Whether a class attribute is neither special nor a descriptor."""
    return not name.startswith(("__", "_abc_")) and not hasattr(type(value), "__get__")


def is_code(value: Any) -> bool:
    if isinstance(value, FunctionType) or type(value) in _WRAPPED:
        return True
    return callable(value) and "__wrapped__" in getattr(value, "__dict__", ())

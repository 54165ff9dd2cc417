"""Keeps the global variables of a local worker process in step with the buyer's program.

Only variables that the program has changed are written, since an initializer or an earlier call may
have filled the others. A `Place` is a module's name with the path to a variable in it.

The worker runs an Executor's calls. Each call brings the pickles of the globals that its code can
reach. An initializer is the user's function that runs once in each worker.
"""

import importlib
import linecache
import sys
from collections.abc import Sequence
from typing import Any

from econode.functions.calls import VariableGroup
from econode.functions.capture import sources
from econode.runtime import seeds
from econode.runtime.loading import load
from econode.runtime.own_modules import (
    MODULES,
    Place,
    Source,
    Variable,
    check_type,
    find_value,
    is_same,
    write_value,
)


class Globals:
    """Records which values of global variables this process has received from the program."""

    def __init__(self) -> None:
        self._last_pickles: dict[Place, bytes | str] = {}
        """For each variable, the pickle that the program last sent."""
        self._origins: dict[Place, object] = {}
        """For each variable, a token that identifies the pickle that its value came in. Variables
        can share objects only if they have the same token.

        Variables inherited through a fork have none.
        """

    def mark_current(self, variables: Sequence[Variable]) -> None:
        """Record that this process already holds these variables' values, without writing them."""
        for variable in variables:
            self._last_pickles.update(dict.fromkeys(variable.places, variable.data))

    def refresh(self, variables: Sequence[Variable], groups: Sequence[VariableGroup]) -> None:
        """Write the variables that the program has changed."""
        MODULES.places = {place for variable in variables for place in variable.places}
        for name in dict.fromkeys(place[0] for place in MODULES.places - self._last_pickles.keys()):
            # Import before writing: an import may copy another module's value.
            importlib.import_module(name)
        by_member = {member: group for group in groups for member in group.members}
        written = set[int]()
        for number, variable in enumerate(variables):
            if isinstance(variable.data, str) and variable.places[0] not in self._last_pickles:
                check_type(variable.places[0], variable.data)
            elif isinstance(variable.data, bytes) and number not in written:
                group = by_member.get(number) or VariableGroup((number,), b"")
                members = [variables[member] for member in group.members]
                if self._is_changed(variable) or self._has_lost_sharing(members):
                    self._write(members, load(group.data) if group.data else [load(variable.data)])
                    written.update(group.members)
            if variable.is_renewed and number not in written:
                _reset_generators(variable)
        self.mark_current(variables)

    def _is_changed(self, variable: Variable) -> bool:
        known = {
            self._last_pickles[place] for place in variable.places if place in self._last_pickles
        }
        if known - {variable.data}:
            return True
        unrecorded = [
            find_value(place) for place in variable.places if place not in self._last_pickles
        ]
        if unrecorded:  # an alias of a known object counts as unchanged
            aliases = (
                find_value(place)
                for place, data in self._last_pickles.items()
                if data == variable.data
            )
            ids = set(map(id, aliases))
            unrecorded = [value for value in unrecorded if id(value) not in ids]
        assert isinstance(variable.data, bytes)
        return bool(unrecorded) and not all(
            is_same(value, load(variable.data)) for value in unrecorded
        )

    def _has_lost_sharing(self, members: list[Variable]) -> bool:
        """Whether variables that share objects in the program no longer share them here."""
        return len({self._origins.get(variable.places[0]) for variable in members}) > 1

    def _write(self, members: list[Variable], values: list[Any]) -> None:
        origin = object()
        for variable, value in zip(members, values, strict=True):
            for place in variable.places:
                write_value(place, value)
                self._origins[place] = origin

    def reload(self, name: str, source: Source) -> None:
        """Reload a module from `source`, because the program has reloaded it."""
        path = source.path or name
        linecache.checkcache(path)
        exec(compile(source.text, path, "exec", dont_inherit=True), vars(sys.modules[name]))
        for place in list(self._last_pickles):
            if name in (place[0], getattr(find_value(place), "__module__", None)):
                del self._last_pickles[place]


def _is_user_module(name: str) -> bool:
    return name in ("__main__", "__mp_main__") or sources.is_own(name)


def _reset_generators(variable: Variable) -> None:
    """Reset the random generators in a global variable, so that the call draws the same numbers as
    it would on a seller's machine."""
    assert isinstance(variable.data, bytes)
    fresh = load(variable.data)
    present = seeds.list_generators(find_value(variable.places[0]), _is_user_module)
    wanted = seeds.list_generators(fresh, _is_user_module)
    if present and [*map(type, present)] == [*map(type, wanted)]:
        for generator, other in zip(present, wanted, strict=True):
            seeds.copy_state(other, generator)
    else:
        for place in variable.places:
            write_value(place, fresh)

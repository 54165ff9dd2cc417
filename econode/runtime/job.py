"""One function of an Executor, as its workers get it."""

import atexit
import importlib
import pickle
import sys
import threading
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from econode import values
from econode.runtime import replies
from econode.runtime.function_call import PICKLED, RETURNED, Attachments, Runner, describe_failure
from econode.runtime.loading import load
from econode.runtime.output import OUTPUT, Event
from econode.runtime.own_modules import MODULES, Source, Variable
from econode.runtime.seeds import SEEDS
from econode.runtime.settings import Settings
from econode.runtime.surroundings import SURROUNDINGS, Home
from econode.values.tree import write_tree


class Parcel(NamedTuple):
    """A pickle, the variables of own modules that its code can reach, and the names of the buyer's
    classes among all that."""

    data: bytes
    variables: tuple[Variable, ...]
    classes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Job(Runner):
    """A call's arguments are the pickle of its seed, its number for `seeds.vary`, a function and
    settings that each replace the job's unless they are None, and the parcel of the function's
    arguments.

    `nonce` is the Executor's own, so that no process serves two. `imports` are made before the
    first seed. `own` names the buyer's modules, whether or not their `sources` have come.
    """

    nonce: bytes
    function: Parcel
    settings: Settings
    sources: Mapping[str, Source]
    own: tuple[str, ...]
    imports: tuple[str, ...]
    may_pickle: bool
    is_checked: bool

    def run(
        self,
        arguments: bytes,
        home: Home | None = None,
        listen: Callable[[Event], None] | None = None,
    ) -> tuple[bytes, list[Path]]:
        """The body is that of `function_call`, with unchecked notes as its last part."""
        seed, SEEDS.number, function, settings, given = pickle.loads(arguments)
        function, settings, given = (
            function or self.function,
            settings or self.settings,
            Parcel(*given),
        )
        attach, classes = Attachments(), {*function.classes, *given.classes}
        notes: dict[str, Any] = {}
        with OUTPUT.collect(listen):
            lasting = self._begin(settings, (*function.variables, *given.variables))
            try:
                with SURROUNDINGS.watch(self.own, home):
                    MODULES.apply((*function.variables, *given.variables))
                    called, (args, kwargs) = load(function.data), load(given.data)
                    SEEDS.begin(seed)
                    notes["began"], lasting = True, _count_lasting()
                    with OUTPUT.unmute(settings.log_levels):
                        settings.apply_to_libraries()
                        value = called(*args, **kwargs)
                head = self._describe(value, attach, classes, home is not None)
            except BaseException as error:  # whatever the buyer's code raises is its result
                head, attach.files = values.describe(describe_failure(error)), []
                notes["error"] = replies.describe_error(error, classes)
                if home is not None:
                    with suppress(Exception):  # then it comes back as a worker's would
                        notes["raised"] = replies.dump_result(error, None, classes)
            if lasting == _count_lasting():
                for namespace in MODULES.namespaces.values():  # closes files, and frees memory
                    namespace.clear()
        notes |= {"output": OUTPUT.events, "read": [*SURROUNDINGS.notes], "drew": SEEDS.has_drawn()}
        notes["unloaded"] = not notes.pop("began", False)
        if home is None:
            notes["left"] = replies.read_left(attach.folder, attach.files)
        told = values.Unchecked({key: note for key, note in notes.items() if note})
        tree = [*head, values.describe(told)]
        return write_tree(tree if self.is_checked else ["unchecked", tree]), attach.files

    def _begin(self, settings: Settings, variables: tuple[Variable, ...]) -> tuple[int, int]:
        settings.apply()
        if self is not _latest.get("job"):
            _latest["job"] = self
            if SURROUNDINGS.notes:  # the modules may keep what another function has read
                SURROUNDINGS.notes.clear()
                MODULES.forget()
            for name in self.imports:
                with suppress(Exception):  # the call that needs it says so
                    importlib.import_module(name)
        if pickler := sys.modules.get("cloudpickle.cloudpickle"):  # it would reuse earlier classes
            pickler._DYNAMIC_CLASS_TRACKER_BY_ID.clear()
        MODULES.begin(self.sources, variables)
        return _count_lasting()

    def _describe(
        self, value: Any, attach: Attachments, classes: Collection[str], is_home: bool
    ) -> Any:
        try:
            return values.describe((RETURNED, value), attach, classes)
        except values.Unsendable as error:
            why, attach.files = str(error), []
        pickled = (
            replies.dump_result(value, attach, classes) if is_home or self.may_pickle else None
        )
        return values.describe((PICKLED, values.Unchecked(why), values.Unchecked(pickled)))


_latest: dict[str, Job] = {}


def _count_lasting() -> tuple[int, int]:
    """Exit handlers and threads outlast their call, and need its globals."""
    return atexit._ncallbacks(), threading.active_count()

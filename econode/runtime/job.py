"""A `Job`: one function of an Executor, with all that a seller's sandbox needs to run its calls.

Own modules are the buyer's source files, which are sent along. Notes are the parts of a reply that
no checker compares: what the call printed, read and wrote.

The buyer pickles the job once, and each call brings only its arguments and a random seed. A checker
is a second machine that runs a call again. The initializer is the user's function that runs before
a process's first call, as in `ProcessPoolExecutor`.
"""

import atexit
import importlib
import os
import pickle
import tempfile
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from econode import values
from econode.runtime import replies
from econode.runtime.carried_files import Carried
from econode.runtime.failures import FAILURES
from econode.runtime.function_call import Attachments, Runner, describe_failure
from econode.runtime.loading import load
from econode.runtime.output import OUTPUT
from econode.runtime.own_modules import MODULES, Source, Variable
from econode.runtime.sandbox import SANDBOX
from econode.runtime.script_state import ScriptChanged, ScriptState
from econode.runtime.seeds import SEEDS
from econode.runtime.settings import Settings
from econode.runtime.surroundings import OTHER, SURROUNDINGS, WRITE
from econode.runtime.working_folder import WorkingFolder
from econode.values.tree import Tree, encode_tree_parts

HOLDS_OWN_PATHS = OTHER, "absolute paths in its result or its files"


class Parcel(NamedTuple):
    """A pickle, with the global variables and the names of the buyer's classes that it needs."""

    data: bytes = b""
    variables: tuple[Variable, ...] = ()
    classes: tuple[str, ...] = ()


@dataclass(slots=True)
class _Process:
    """The state of this process: the job that it serves, and the number of calls since it last
    imported the buyer's modules."""

    job: "Job | None" = None
    calls: int = 0
    script: ScriptState | None = None
    """The functions and globals of the buyer's script that persist between calls, if any do."""
    folder: str = "."
    """The folder that the initializer changed into, relative to a call's working folder."""


_PROCESS = _Process()


@dataclass(frozen=True, slots=True)
class Job(Runner):
    """A buyer's function with its modules and settings.

    The argument of `run` is a pickled tuple: the call's random seed, the number of earlier calls
    that got copies of the same random generators (see `seeds.vary`), a function and settings that
    replace the job's (or None), and the `Parcel` of the function's arguments.

    `nonce` is unique to the Executor, so that no process serves two Executors. The modules in
    `imports` are imported before the first call's random seed is set. `own` names the buyer's
    modules, whether or not their `sources` were sent. `initializer` is the pickle of a function
    without arguments, or empty. After `calls_max` calls the own modules are imported again, and the
    initializer runs again.
    """

    nonce: bytes
    function: Parcel
    settings: Settings
    sources: Mapping[str, Source]
    own: tuple[str, ...]
    imports: tuple[str, ...]
    may_pickle: bool
    is_checked: bool
    initializer: bytes = b""
    calls_max: int | None = None
    carried: Carried = Carried()  # noqa: RUF009 (a tuple)
    may_store: bool = True
    """Whether a large value may return as a file. Earlier releases leave it unset."""

    def run(self, arguments: bytes) -> tuple[list[bytes], list[Path]]:
        seed, SEEDS.number, function, settings, call_args = pickle.loads(arguments)
        function = function or self.function
        call_args = Parcel(*call_args)
        variables = (*function.variables, *call_args.variables)
        settings = settings or self.settings
        classes = {*function.classes, *call_args.classes}
        folder = WorkingFolder()
        notes = dict[str, Any]()
        attach = Attachments(folder.is_written)
        with OUTPUT.collect():
            background_counts = self._prepare_process(settings, variables)
            try:
                with _watch(self.own, folder, notes):
                    MODULES.apply(variables)
                    target, (args, kwargs) = self._load(settings, function, call_args)
                    background_counts = _count_handlers_and_threads()
                    OUTPUT.capture_logs(settings.log_levels)
                    with OUTPUT.unmute():
                        settings.apply_to_libraries()
                        SEEDS.begin(seed)
                        notes["began"] = True
                        value = target(*args, **kwargs)
                head = replies.encode_head(
                    value,
                    attach,
                    classes,
                    lambda: (
                        replies.dump_result(value, attach, classes) if self.may_pickle else None
                    ),
                )
            except BaseException as error:  # whatever the buyer's code raises is its result
                head = values.describe(describe_failure(error))
                notes["error"] = replies.encode_error(error, classes)
                attach.clear()
            has_background_work = background_counts != _count_handlers_and_threads()
            if not (has_background_work or self.initializer or _PROCESS.script):
                for namespace in MODULES.namespaces.values():  # closes files, and frees memory
                    namespace.clear()
                folder.invalidate()
        notes["unloaded"] = not notes.pop("began", False)
        notes |= _collect_notes(folder, attach, [] if "error" in notes else head)
        body = replies.encode_reply(head, notes, attach, self.is_checked)
        if getattr(self, "may_store", False):
            body = replies.store_if_large(body, attach)
        return body, attach.files

    def _prepare_process(
        self, settings: Settings, variables: tuple[Variable, ...]
    ) -> tuple[int, int]:
        settings.apply()
        if self is not _PROCESS.job:
            self.carried.unpack()
        if self is not _PROCESS.job or _PROCESS.calls == self.calls_max:
            _PROCESS.job = self
            _PROCESS.calls = 0
            SURROUNDINGS.notes.clear()
            MODULES.unload()
            _PROCESS.script = None
            for name in self.imports:
                with suppress(Exception):  # a call that needs the module reports the error
                    importlib.import_module(name)
        _PROCESS.calls += 1
        has_modules = MODULES.begin(self.sources, variables)
        # Each call needs its own copies of global generators, and of modules' links to the script.
        needs_copies = SEEDS.number or any(variable.is_renewed for variable in variables)
        may_persist = bool(SANDBOX.buyers_folder) and not needs_copies
        if not (has_modules and may_persist and _PROCESS.script):
            _renew_script(may_persist)
        return _count_handlers_and_threads()

    def _load(self, settings: Settings, function: Parcel, call_args: Parcel) -> tuple[Any, Any]:
        """Unpickle the function and its arguments, after the initializer has run."""
        try:
            self._run_initializer(settings)
            for may_persist in (True, False):
                if (script := _PROCESS.script) is None:
                    break
                with suppress(ScriptChanged):
                    return script.load_function(function.data), script.load(call_args.data)
                _renew_script(may_persist)
            return load(function.data), load(call_args.data)
        except BaseException:  # a function may have been left half built
            _PROCESS.script = None
            raise
        finally:
            MODULES.restore_classes()

    def _run_initializer(self, settings: Settings) -> None:
        """Run the initializer, unless its effects are still in place."""
        if self.initializer and MODULES.initializer_globals is None:
            folder = os.getcwd()
            initializer = _load_initializer(self.initializer)
            with MODULES.keep_changes(), SEEDS.watch_initializer():
                settings.apply_to_libraries()
                initializer()
            _PROCESS.folder = os.path.relpath(os.getcwd(), folder)
        elif self.initializer and _PROCESS.folder != ".":
            os.makedirs(_PROCESS.folder, exist_ok=True)
            os.chdir(_PROCESS.folder)


def _renew_script(may_persist: bool) -> None:
    MODULES.renew_script()
    _PROCESS.script = ScriptState() if may_persist else None


def _load_initializer(data: bytes) -> Any:
    if _PROCESS.script is not None:
        with suppress(ScriptChanged):
            return _PROCESS.script.load(data)
        _renew_script(may_persist=False)
    return load(data)


@contextmanager
def _watch(own: tuple[str, ...], folder: WorkingFolder, notes: dict[str, Any]) -> Iterator[None]:
    """Watch a call, and add its failures to `notes`. Encoding its reply may cause further failures,
    which do not count."""
    FAILURES.begin_call()
    try:
        with SURROUNDINGS.watch(own):
            yield
    finally:
        notes["failures"] = SURROUNDINGS.list_failures(str(folder.path))
        notes["watched"] = FAILURES.is_complete


def _collect_notes(folder: WorkingFolder, attach: Attachments, returned: Tree) -> dict[str, Any]:
    """Collect the notes on an ended call. `returned` is its encoded value; empty if it raised."""
    is_still_writing = folder.detect_open_writes()
    written, removed = folder.list_changes()
    read = [(WRITE, name) for name in removed[:1]]  # for buyers that do not know `removed`
    has_drawn = SEEDS.probe_seed_use()
    if has_drawn and SEEDS.is_seeded_by_initializer:
        read.append((OTHER, "the seed that its initializer sets"))
    if is_still_writing:
        read.append((OTHER, "a file that stays open for writing"))
    if _PROCESS.folder != ".":
        read.append((OTHER, "a folder that its initializer chooses"))
    read += SURROUNDINGS.notes
    SURROUNDINGS.forget({name.rstrip("/") for name in written})  # the buyer gets these files anyway
    unreturned = folder.read_unreturned(written, attach)
    local_paths = [os.fsencode(tempfile.gettempdir() + "/")]
    if str(folder.path) != SANDBOX.buyers_folder:
        local_paths.append(os.fsencode(folder.path))
    value_parts = encode_tree_parts(returned) if returned else ()
    parts = (bytes(part) for part in [*value_parts, *unreturned.values()] if part)
    if any(path in part for part in parts for path in local_paths):
        read.insert(0, HOLDS_OWN_PATHS)
    return {
        "output": OUTPUT.events,
        "read": read,
        "drew": has_drawn,
        "left": unreturned,
        "touched": folder.list_read(),
        "removed": removed,
    }


def _count_handlers_and_threads() -> tuple[int, int]:
    """Count the process's exit handlers and threads. If a call adds any, they outlast the call, so
    the call's global variables must not be cleared."""
    return atexit._ncallbacks(), threading.active_count()

"""A worker process of an Executor's pool on the buyer's machine.

As in any process pool, it runs calls in the program's folder, and its state lasts between calls.

Requests and replies are pickles: both ends belong to the same user. While a call runs, the worker
sends its prints (events of `runtime.output`), and `FLUSH_REQUEST` to wait until they are displayed.
It ends with ("done", the encoded result, the absolute paths of the returned files), ("short", the
resource that ran out), or ("broken", the initializer's traceback).

The program is the user's process, which holds the Executor, and the script is its `__main__`. The
initializer is the user's function that runs once in each worker.
"""

import gc
import os
import sys
import traceback
import warnings
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from typing import Any, NamedTuple

from econode import values
from econode.functions.calls import CallContext, OwnCall
from econode.functions.capture import modules
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.local.own_globals import Globals
from econode.functions.local.unseen_writes import UnseenWrites
from econode.functions.local.worker_loop import Reply, count_sent_bytes, serve
from econode.runtime import loading, replies
from econode.runtime.function_call import Attachments, describe_failure
from econode.runtime.output import OUTPUT
from econode.runtime.own_modules import Variable
from econode.runtime.seeds import SEEDS
from econode.runtime.settings import Settings
from econode.runtime.surroundings import SURROUNDINGS, LocalPathRules

try:
    from threadpoolctl import threadpool_limits
except ImportError as missing:
    missing.add_note("econode.Executor needs the extra `native`: pip install threadpoolctl")
    raise

ONE_THREAD = dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS"), "1")
"""Gives numeric libraries one thread each, since the pool has a process for each core."""


class WorkerSetup(NamedTuple):
    """The start-up data of a worker process.

    `first` describes the initializer as a call: it has the global variables that the initializer
    uses, and the initializer's pickle unless `initializer` holds the function directly. `inherited`
    are the variables that a forked process already has; None for a new interpreter. `definitions`
    names the script's functions and classes that the process has.
    """

    first: OwnCall
    context: CallContext
    initializer: Callable[[], object] | None
    inherited: tuple[Variable, ...] | None
    definitions: tuple[str, ...]
    rules: OfferRules
    is_checked: bool


class _LocalAttachments(Attachments):
    def check_unattached(self, path: os.PathLike[str]) -> None:
        """Allow any path in a result, since the worker and the program share a machine."""


class _Worker:
    def __init__(self, start: WorkerSetup) -> None:
        self._start = start
        self._home = LocalPathRules(
            modules.is_own, start.rules.is_offered, start.rules.is_replaceable
        )
        self._context: CallContext | None = None
        self._settings: Settings | None = None
        self._folder = ""
        self._globals = Globals()
        self._module_versions: dict[str, int] = {}
        self._initializer_notes: dict[tuple[str, str], None] | None = None
        """The notes on the files and environment variables that the initializer read. They apply to
        every later call. None until the initializer has run."""
        self._definition_names: dict[int, str] = {}

    def answer(self, call: OwnCall, context: CallContext | None, protected: set[str]) -> Reply:
        if self._initializer_notes is None:
            try:
                self._set_up(call.uses_numpy)
            except BaseException as error:  # whatever the initializer raises breaks the pool
                return "broken", "".join(traceback.format_exception(error))
        self._apply_context(context or self._context)
        SURROUNDINGS.notes = dict(self._initializer_notes or {})
        SURROUNDINGS.protected = protected
        SURROUNDINGS.carried = call.carried
        attach = _LocalAttachments(SURROUNDINGS.has_written)
        notes = dict[str, Any]()
        unseen = UnseenWrites(count_sent_bytes) if call.seeks_writes else None
        try:
            value = self._call(call)
            head = replies.encode_head(
                value, attach, call.classes, lambda: self._dump(call, value, attach)
            )
        except BaseException as error:  # whatever the function raises is its result
            head = values.describe(describe_failure(error))
            notes["error"] = replies.encode_error(error, call.classes)
            attach.clear()
            with suppress(Exception):  # without a pickle, the program rebuilds the exception
                notes["raised"] = self._dump(call, error, None)
        wrote = SURROUNDINGS.wrote.difference(map(str, attach.files))
        notes["wrote"] = [name for name in wrote if os.path.isfile(attach.folder / name)]
        if unseen is not None:
            seen = {attach.folder / name for name in (*notes["wrote"], *attach.files)}
            notes["wrote_unseen"] = unseen.may_exist(attach.folder, seen)
        notes["touched"] = list(SURROUNDINGS.touched - SURROUNDINGS.wrote)
        # `probe_seed_use` draws a number, which would disturb a series that the initializer seeded.
        has_drawn = SEEDS.is_seeded_by_initializer or SEEDS.probe_seed_use()
        notes |= {"read": [*SURROUNDINGS.notes], "drew": has_drawn}
        body = replies.encode_reply(head, notes, attach, self._start.is_checked)
        return "done", b"".join(body), [attach.folder / file for file in attach.files]

    def _set_up(self, uses_numpy: bool) -> None:
        start = self._start
        script_globals = _adopt_script_globals()
        if start.inherited is None:
            loading.INHERITED.update(
                {name: script_globals[name] for name in start.definitions if name in script_globals}
            )
            limit_threads()
        else:
            self._globals.mark_current(start.inherited)
            self._context = start.context
            self._folder = start.context.folder
            self._settings = start.first.settings
        self._definition_names = {id(value): name for name, value in loading.INHERITED.items()}
        self._apply_context(start.context)
        warnings.showwarning = OUTPUT.show_warning
        OUTPUT.is_muted = False
        OUTPUT.capture_logs(start.first.settings.log_levels)
        OUTPUT.replace_streams()
        with SURROUNDINGS.watch(start.first.own, self._home):
            with SURROUNDINGS.skip_imports():
                loaded = self._load(start.first._replace(uses_numpy=uses_numpy))
            with SEEDS.watch_initializer():
                if initializer := start.initializer or loaded:
                    initializer()
        self._folder = os.getcwd()
        self._initializer_notes = dict(SURROUNDINGS.notes)

    def _apply_context(self, context: CallContext | None) -> None:
        """Apply the program's changes to its folder, `sys.path` and environment.

        Unchanged parts are left alone, so that the initializer's changes last.
        """
        before = self._context
        self._context = context
        if context is not None and context is not before:
            before = before or CallContext("", [], context.variables)
            for name in before.variables.keys() - context.variables.keys():
                os.environ.pop(name, None)
            os.environ.update(context.variables.items() - before.variables.items())
            if context.path != before.path:
                sys.path[:] = context.path
            if context.folder != before.folder:
                self._folder = context.folder
        os.chdir(self._folder)

    def _load(self, call: OwnCall) -> Any:
        """Bring the process to the program's state at the submission, and return the function."""
        loading.SHARED.update(call.shared)
        for name, (version, source) in call.reloaded.items():
            if self._module_versions.get(name) != version and name in sys.modules:
                self._globals.reload(name, source)
            self._module_versions[name] = version
        SEEDS.number = call.number
        self._globals.refresh(call.variables, call.groups)
        function = loading.load(call.function) if call.function else None
        if call.settings != self._settings:
            if self._start.inherited is None:
                for name, _ in call.settings.libraries:
                    import_module(name)
            call.settings.apply_changes(self._settings)
            if self._settings and call.settings.log_levels != self._settings.log_levels:
                is_first = not self._settings.log_levels
                OUTPUT.capture_logs(call.settings.log_levels, keeps_handlers=not is_first)
            self._settings = call.settings
        if call.uses_numpy:  # numpy would import this only at its first use, too late for the seed
            import_module("numpy.random")
        return function

    def _call(self, call: OwnCall) -> Any:
        OUTPUT.replace_streams()
        try:
            with SURROUNDINGS.watch(call.own, self._home):
                OUTPUT.is_muted = True  # the user has already seen what the modules print on import
                with SURROUNDINGS.skip_imports():
                    function = self._load(call)
                    (args, kwargs) = loading.load(call.arguments)
                OUTPUT.flush_streams()
                OUTPUT.is_muted = False
                if not SEEDS.is_seeded_by_initializer:
                    SEEDS.begin(call.seed)
                return function(*args, **kwargs)
        finally:
            OUTPUT.flush_streams()

    def _dump(self, call: OwnCall, value: Any, attach: Attachments | None) -> bytes:
        return replies.dump_result(value, attach, call.classes, self._definition_names)


class _Script:
    """A substitute for the module `__main__`, whose `__dict__` can be replaced (a module's
    cannot)."""


def _adopt_script_globals() -> dict[str, Any]:
    """Return a copy of the script's globals, and make `__main__` share its dict with the script's
    functions.

    In a spawned process, multiprocessing runs the script again in one dict, and then builds
    `__main__` from a copy of it. The script's functions would not see changes to that copy.
    """
    script_globals = vars(sys.modules["__main__"])
    if script_globals["__name__"] != "__mp_main__":
        return dict(script_globals)
    for candidate in gc.get_objects():
        is_module = (
            type(candidate) is dict
            and candidate is not script_globals
            and "__builtins__" in candidate
        )
        if is_module and candidate.get("__name__") == "__mp_main__":
            main: Any = _Script()
            main.__dict__ = candidate
            sys.modules["__main__"] = sys.modules["__mp_main__"] = main
            return dict(candidate)
    return dict(script_globals)


def limit_threads() -> None:
    """Give the thread pools of numeric libraries one thread each, as in a sandbox."""
    os.environ.update({name: value for name, value in ONE_THREAD.items() if name not in os.environ})
    threadpool_limits(1)
    if set_threads := getattr(sys.modules.get("torch"), "set_num_threads", None):
        set_threads(1)


def work(channel: Any, start: WorkerSetup) -> None:
    """Answer the requests on a `multiprocessing` connection until the pool ends the process."""
    serve(channel, _Worker(start).answer)

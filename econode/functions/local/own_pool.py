"""The process pool on the buyer's machine: chooses how workers start, and pickles their calls.

An Executor runs calls in this pool as well as on sellers. A worker is forked from the user's
program, spawned, or started as a new interpreter (`starters.py`). Each call brings along the global
variables that its code can reach, that is, may use.
"""

import multiprocessing
import os
import sys
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from itertools import chain, repeat
from pathlib import Path
from typing import Any, NamedTuple

from econode.formats.file_list import NamedFile
from econode.functions.calls import CallContext, OwnCall
from econode.functions.capture import script_source, shared_state
from econode.functions.capture.offer_rules import OfferRules
from econode.functions.local import own_worker, starters
from econode.functions.local.own_pickling import MAIN, InheritedState, OwnPacker, OwnReach
from econode.functions.pickling import Later, Pickled, Seen, Shared
from econode.runtime import loading
from econode.runtime.function_call import locate
from econode.runtime.settings import Settings

_HANG_IN_A_FORK = ("polars", "jax", "tensorflow", "grpc", "tbb")
"""These libraries can hang in a forked process, which lacks the threads that they wait for."""


class PoolOptions(NamedTuple):
    """The options of `ProcessPoolExecutor`. `initializer` has its arguments bound."""

    context: Any = None
    initializer: "partial[object] | None" = None
    calls_max: int | None = None


class PreparedFunction(NamedTuple):
    """A function prepared for local workers: its pickle (`code`), the global variables that it may
    use (`reach`), and a template for its calls (`call`). `pickles` yields the function's pickle for
    each call."""

    code: Pickled
    reach: OwnReach
    call: OwnCall
    pickles: Iterator[bytes]


class OwnPool:
    """Starts local workers and makes their calls. `store` saves bytes in a named local file."""

    def __init__(
        self,
        options: PoolOptions,
        store: Callable[[bytes, str], tuple[NamedFile, Path]],
        rules: OfferRules,
        is_checked: bool,
    ) -> None:
        self.options = options
        self._rules = rules
        self._is_checked = is_checked
        self.inherited_state = InheritedState()
        self._lock = threading.RLock()
        self._packer = OwnPacker(store, self.inherited_state)
        self._start_method = ""
        """The start method of `multiprocessing`; empty if workers start as new interpreters."""
        self._starter: Callable[[], starters.Child] | None = None
        self._template: starters.Template | None = None
        self._reloaded_specs: list[object] = []
        """The specs of the modules that the program has reloaded. A spec's index here is the
        version number that tells workers to reload the module too."""

    def start_process(self) -> starters.Child:
        """Start a worker process. Raises OSError."""
        assert self._starter is not None
        return self._starter()

    def close(self) -> None:
        """End the process that workers are forked from. Call it once all workers have ended."""
        if self._template is not None:
            self._template.close()

    def share(self, value: Any) -> Shared:
        with self._lock:
            self._record_inherited_state()
            return self._packer.share(value)

    def bind(
        self, function: Any, seen: Seen, context: CallContext, settings: Settings
    ) -> PreparedFunction:
        """Pickle a function in its current state.

        The first call of `bind` also fixes the program's state that all workers start with. `seen`
        has the large values that were already stored as files for sellers.
        """
        with self._lock:
            self._record_inherited_state()
            seen = dict(seen)
            bound = self._bind(self._packer.pack(function, seen), seen, settings)
            if self._starter is None:
                self._starter = self._make_starter(bound, seen, context)
        if bound.code.is_single_use:
            further = (self._packer.pack(value, seen).data for value in repeat(function))
            return bound._replace(pickles=chain([bound.code.data], further))
        return bound

    def make_call(
        self, bound: PreparedFunction, arguments: Any, pickled_args: Pickled, seen: Seen
    ) -> tuple[OwnCall, Pickled]:
        """Return a call for a local worker, and the files and classes that it needs.

        `pickled_args` is the pickle of the `arguments` that was made for other machines.
        """
        if pickled_args.has_main or pickled_args.codes:
            pickled_args = self._packer.pack(arguments, dict(seen))
        call = bound.call
        reach = bound.reach
        if not reach.covers(pickled_args):
            reach = reach.fork().add(pickled_args)
            call = self._make_call_template(bound.code, reach, call.settings)
        needs = replace(reach.needs, paths=reach.needs.paths | pickled_args.paths)
        function = next(bound.pickles)
        shared = _map_shared_paths(needs)
        return call._replace(function=function, arguments=pickled_args.data, shared=shared), needs

    def _bind(self, code: Pickled, seen: Seen, settings: Settings) -> PreparedFunction:
        reach = OwnReach(self._packer, seen).add(code)
        return PreparedFunction(
            code, reach, self._make_call_template(code, reach, settings), repeat(code.data)
        )

    def _make_call_template(self, code: Pickled, reach: OwnReach, settings: Settings) -> OwnCall:
        reloaded = {}
        for name, source in reach.sources.items():
            spec = getattr(sys.modules.get(name), "__spec__", None)
            if name != MAIN and spec is not self.inherited_state.specs.get(name):
                reloaded[name] = self._assign_version(spec), source
        variables = tuple(reach.variables.values())
        groups = reach.list_groups()
        shared = _map_shared_paths(reach.needs)
        return OwnCall(
            code.data, b"", variables, groups, shared, (*reach.sources,), reloaded, settings
        )

    def _assign_version(self, spec: object) -> int:
        if not any(spec is known for known in self._reloaded_specs):
            self._reloaded_specs.append(spec)
        return next(index for index, known in enumerate(self._reloaded_specs) if known is spec)

    def _record_inherited_state(self) -> None:
        if self._starter is not None:
            return
        self._start_method = _choose_method(self.options.context)
        if self._start_method == "fork":
            self.inherited_state.take(list(vars(sys.modules[MAIN])))
        else:
            default_method = multiprocessing.get_all_start_methods()[0]
            default_method = multiprocessing.get_start_method(allow_none=True) or default_method
            self.inherited_state.avoids_fork = (
                self.options.context is None and default_method == "fork"
            )
            unguarded = script_source.list_unguarded()
            if unguarded is None:
                self._start_method = ""
            self.inherited_state.take(unguarded or ())

    def _make_starter(
        self, first: PreparedFunction, seen: Seen, context: CallContext
    ) -> Callable[[], starters.Child]:
        initializer: Any = self.options.initializer
        settings = first.call.settings
        code = Pickled()
        if initializer is not None and self._start_method:
            # The arguments may be locks, which only multiprocessing itself can pass on.
            code = self._packer.pack(initializer.func, seen)
            if self._start_method != "fork":
                arguments = map(self._keep_mapped, initializer.args)
                initializer = partial(_call_pickled, code.data, *arguments, **initializer.keywords)
        elif initializer is not None:
            code = self._packer.pack(initializer, seen, is_inherited=True)
            initializer = None
        call = self._bind(code, seen, settings).call
        inherited = (
            (*first.call.variables, *call.variables) if self._start_method == "fork" else None
        )
        call = call._replace(function=b"") if initializer else call
        names = tuple(self.inherited_state.definitions)
        start = own_worker.WorkerSetup(
            call, context, initializer, inherited, names, self._rules, self._is_checked
        )
        if self._start_method == "fork":
            self._template = starters.Template(partial(_work_forked, start, self.inherited_state))
            return self._template.start
        work = partial(own_worker.work, start=start)
        if self._start_method:
            return partial(
                starters.start_spawned, multiprocessing.get_context(self._start_method), work
            )
        return partial(starters.start_interpreter, work, own_worker.ONE_THREAD | dict(os.environ))

    def _keep_mapped(self, argument: Any) -> Any:
        """Keep the arrays in an initializer's argument shared, if a fork would have shared them."""
        shared = shared_state.list_shared([argument]) if self.inherited_state.avoids_fork else ()
        if not any(hasattr(value, "__array_interface__") for value in shared):
            return argument
        return Later(loading.load, self._packer.dump(argument, is_inherited=True))


def _work_forked(start: own_worker.WorkerSetup, heritage: InheritedState, channel: Any) -> None:
    loading.INHERITED.clear()
    loading.INHERITED.update(heritage.definitions)
    own_worker.work(channel, start)


def _call_pickled(function: bytes, /, *args: Any, **keywords: Any) -> None:
    loading.load(function)(*args, **keywords)


def _map_shared_paths(pickled: Pickled) -> dict[str, str]:
    return {str(locate(file)): str(path) for file, path in pickled.paths.items()}


def _choose_method(context: Any) -> str:
    """Choose the start method of `multiprocessing`. Returns an empty string in a daemon process,
    where `multiprocessing` cannot start children."""
    if multiprocessing.current_process().daemon:
        return ""
    if context is not None:
        return str(context.get_start_method())
    chosen = multiprocessing.get_start_method(allow_none=True)
    cuda = getattr(sys.modules.get("torch"), "cuda", None)
    has_threads = any(library in sys.modules for library in _HANG_IN_A_FORK) or (
        cuda and cuda.is_initialized()
    )
    if chosen in (None, "fork"):
        if sys.platform == "linux" and not has_threads:
            return "fork"
        return "spawn"
    return str(chosen)

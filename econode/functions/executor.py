"""`econode.Executor`: runs a program's own functions, with their libraries, on the network.

A call is one run of a submitted function. The scheduler gives it to the buyer's own machine or
to a seller (a partner); both may run one call, and the first result counts. Sellers get
calls in auctioned tasks, or directly in batches. A check runs a seller's call again elsewhere and
compares the results. This module assembles the parts in `econode.functions`, and holds the public
interface.
"""

import atexit
import concurrent.futures
import os
import shutil
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, ExitStack
from dataclasses import replace
from functools import partial
from itertools import islice
from multiprocessing.context import BaseContext
from pathlib import Path
from typing import Any, Literal, ParamSpec, TypeVar

from econode.client.caller import ApiCaller
from econode.client.transport import finish
from econode.connection import connect_anew
from econode.formats.direct_packs import ALLOWANCE_MS_MIN
from econode.functions import mapping, setup, termination, travelling
from econode.functions.calls import OWN, FunctionCall, FunctionOutcome, PickledFunction
from econode.functions.capture.offer import FileSupplier
from econode.functions.capture.offer_rules import make_offer_rules
from econode.functions.capture.programs import CaptureOptions, Programs
from econode.functions.capture.store import ScratchStore
from econode.functions.dispatcher import Dispatcher
from econode.functions.local.own_machine import OwnWorker
from econode.functions.local.own_pool import OwnPool
from econode.functions.local.runs import OwnRuns
from econode.functions.pickling import Seen, Shared
from econode.functions.progress import ExecutorProgress, is_interactive
from econode.functions.remote.direct import DirectSender
from econode.functions.remote.downloads import Downloads
from econode.functions.remote.market import TaskMarket
from econode.functions.remote.purse import ExecutorPurse
from econode.functions.remote.tasks import TaskRunner
from econode.functions.remote.traffic import FileTraffic
from econode.functions.results.arrivals import FileSaver
from econode.functions.results.cache import ResultCache
from econode.functions.results.comparing import compare_deliveries
from econode.functions.results.decoding import decode_result
from econode.functions.results.disputes import Disputes
from econode.functions.results.endings import CallCompleter
from econode.functions.results.intake import Intake
from econode.functions.results.review import Review
from econode.functions.results.tolerances import choose_tolerances
from econode.functions.scheduling.model import ItemStage, Policy
from econode.functions.trust import TrustedSellers
from econode.machine.cache_folder import find_cache
from econode.node import Node
from econode.project.filtering import RESULTS_FOLDER
from econode.runtime.function_call import TOLERANCE
from econode.tasks.record import InputLocation, JobAttempt

P = ParamSpec("P")
T = TypeVar("T")
_DASK_TASKS = 256
"""The Executor's `_max_workers`. Dask reads that attribute, and submits so many tasks at once."""
_TICK_SECONDS = 0.05
_CLOSING_SECONDS, _SETTLING_SECONDS = 1.5, 10.0
"""How long to wait for the last tasks to be settled (paid). A normal shutdown waits
`_CLOSING_SECONDS`; a shutdown by Ctrl-C and the property `spent` wait `_SETTLING_SECONDS`."""


class Executor(concurrent.futures.Executor):
    """Runs your functions in other nodes' sandboxes, and on this machine. It is a
    `concurrent.futures.Executor`, and needs the extra `native`.

    It takes the arguments of `ProcessPoolExecutor`, and a call gives what it gives there, or warns.
    Calls that need this machine, or whose results a stranger cannot send safely, run on this
    machine. If the `with` block ends by an exception, all calls are cancelled.

    Args:
        packages: The packages that the functions need, such as `["pandas>=3"]`, or the path of a
            requirements file. Installed packages that a function or its arguments name are added.
            A number in this place is `max_workers`. Default: only those.
        mp_context: The `multiprocessing` context that starts this machine's processes. Default: the
            program's start method; a fork on Linux.
        initializer: A function that each process calls before its first call, on every machine.
            Default: none.
        initargs: The arguments of the initializer. Default: none.
        max_workers: The number of this machine's processes, at least 1. Default: as `local`.
        max_tasks_per_child: The number of calls after which a process begins anew. Default: no
            limit.
        files: A folder or a file within the working folder, or a list of such, that partners' calls
            may read by relative paths. Dotfiles and keys in a folder stay here. Default: none.
        needs: What each call needs of a machine, as in `Terms`. Default: nothing.
        avoid: The PeerIds of accounts that neither run nor check a call. Default: none.
        budget: The most credits for all calls together, including checks and fees. Default: no
            limit.
        checks: Whether other nodes run a `"spot"` sample of the calls again, or `"all"` of them.
            With only one seller, this machine runs the sample. With `"none"` no values are
            compared, for work that cannot repeat. Default: `"spot"`.
        tolerance: How far floats may differ between two runs, as a share of the largest in their
            array. Default: 1e-9, and 1e-4 between this machine and a partner with another
            processor architecture or system.
        cache: Whether to use this user's earlier results of the same calls, and to save new ones.
            Default: False.
        local: The number of this machine's processes that run calls, at no cost. It may be 0, and
            overrides `max_workers`. Default: one for each core, as far as `needs` allows.
        sealed: Whether to encrypt functions, files and results for all but the nodes that run or
            check them. Each call is then a task, and a second seller checks all. Default: False.
        seconds: The time that each task or direct pack has, in seconds. Default: the node chooses,
            usually a week.
        progress: Whether to show a progress bar on standard error. Default: in a terminal or a
            notebook.
        folder: The folder for partners' files that may not arrive at their own paths. If it is
            given without `files`, the files whose paths calls return go there, too. Default:
            `econode-results`.
        node: The node to buy through, from `econode.connect`. Default: `econode.connect()`.
        env: The names of the environment variables that travel with each call. Default: none.
        trust: The PeerIds of partners whose results are not sampled, whose pickles are loaded, and
            who may change any file in the working folder. **They can run any code on this
            machine.** Default: only those of `econode peers --trust`.
        name: The job's name in `node.jobs` and on the dashboard. Default: the first function's.
        outputs: A folder within the working folder, or a list of such, in which partners' calls may
            write any kind of file except code, and replace or delete files. Default: none.

    Raises:
        NotRunning: Your own node is off.
        Error: Neither this machine nor another can run such calls, or the requirements cannot be
            read.
    """

    _checks_here = _takes_files = _goes_direct = True

    def __init__(
        self,
        packages: Sequence[str] | str | os.PathLike[str] | int | None = (),
        mp_context: BaseContext | None = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        *,
        max_workers: int | None = None,
        max_tasks_per_child: int | None = None,
        files: Sequence[str | os.PathLike[str]] | str | os.PathLike[str] = (),
        needs: Mapping[str, Any] | None = None,
        avoid: Sequence[str] = (),
        budget: int | None = None,
        checks: Literal["spot", "all", "none"] = "spot",
        tolerance: float | None = None,
        cache: bool = False,
        local: int | None = None,
        sealed: bool = False,
        seconds: float | None = None,
        progress: bool | None = None,
        folder: str | os.PathLike[str] | None = None,
        node: Node | None = None,
        env: Sequence[str] = (),
        trust: Sequence[str] = (),
        name: str | None = None,
        outputs: Sequence[str | os.PathLike[str]] | str | os.PathLike[str] = (),
    ) -> None:
        self._pid = os.getpid()
        terms = setup.make_terms(checks, sealed)
        terms |= {"seconds": seconds, "needs": needs or {}, "avoid": avoid}
        terms["tolerance"] = TOLERANCE if tolerance is None else tolerance
        packages, local = setup.parse_packages_and_workers(packages, max_workers, local)
        pool = setup.make_pool_options(mp_context, initializer, initargs, max_tasks_per_child)
        self._rules = make_offer_rules(files, outputs)
        setup.check_counts(budget=budget, local=local)
        setup.check_names(env=env, trust=trust)
        with ExitStack() as stack:
            client = stack.enter_context(connect_anew(node))
            caller = client._caller
            caller.ignore_outages()  # calls go on without the committee, or warn by themselves
            self._market = TaskMarket(caller, terms, may_sample=checks != "all")
            listed = self._list_trusted()  # first, since an older node refuses this with a remedy
            self._local_workers, absence = finish(
                setup.open_market_and_count_workers(self._market, needs, local)
            )
            self._tolerances = choose_tolerances(tolerance, self._market.machine)
            requirements = setup.read_packages(packages)
            result_cache = (
                ResultCache(find_cache() / "results", checks, self._tolerances.across, avoid)
                if cache
                else None
            )
            if result_cache is not None:
                stack.callback(result_cache.close)
            self._scratch = Path(tempfile.mkdtemp(prefix="econode-pool-"))
            self._cleanup = stack.pop_all()
        store = ScratchStore(partial(client.files.put, sealed=sealed), self._scratch)
        seeks_files = cache or bool(self._rules.roots)
        is_checked = checks != "none"
        policy = self._make_policy(needs, checks, cache, [*trust, *listed])
        if local is None and not needs and self._local_workers:  # no limit was asked for
            policy = policy._replace(spare_workers=1)
        self._dispatcher = _make_dispatcher(policy, self._tolerances.alike)
        trusted = TrustedSellers(trust, listed, self._list_trusted, self._dispatcher)
        self._rules = self._rules._replace(trusted=trusted)
        options = CaptureOptions(
            requirements, sorted(env), bool(trusted), is_checked, seeks_files, pool
        )
        options = options._replace(
            machine=self._market.machine, has_cache=cache, sends_folder_path=self._takes_files
        )
        self._prepare_calls(options, store, result_cache, folder)
        record = JobAttempt(caller, name=name, kind="executor", budget=budget)
        self._prepare_buying(caller, record, FileSupplier(self._rules, store, env), progress)
        if absence is not None and not finish(self._direct.has_sellers()):
            self._network.warn_working_alone(absence)
        self._start(policy.workers + policy.spare_workers, self._tolerances.alike)

    def _list_trusted(self) -> list[str]:
        return finish(self._market.list_trusted())

    def _make_policy(
        self, needs: Mapping[str, Any] | None, checks: str, cache: bool, trust: Sequence[str]
    ) -> Policy:
        workers = self._local_workers
        if not workers:
            available = setup.count_own_workers(needs)
            workers = available if self._checks_here else 0
        return Policy(
            workers,
            checks,
            max(self._market.task_seconds, ALLOWANCE_MS_MIN / 1_000),
            must_outlive=cache,
            # An early imitation would read zeros from offered files that have not been sent yet.
            checks_early=bool(self._local_workers) or not self._rules.roots,
            trusted=frozenset(() if checks == "all" else trust),
        )

    def _prepare_calls(
        self,
        options: CaptureOptions,
        store: ScratchStore,
        cache: ResultCache | None,
        folder: str | os.PathLike[str] | None,
    ) -> None:
        """Make the parts that turn functions into calls, and outcomes into results."""
        self._is_checked = options.is_checked
        self._repeats = Counter[bytes]()
        self._warn = self._dispatcher.warn
        picklable_rules = self._rules._replace(trusted=frozenset(self._rules.trusted))
        self._pool = OwnPool(options.pool, store.keep, picklable_rules, options.is_checked)
        self._programs = Programs(
            options, store, self._warn, self._pool if self._local_workers else None
        )
        review = Review(self._dispatcher, options.variables, self._rules.trusted, self._rules)
        arrivals = FileSaver(
            Path(RESULTS_FOLDER if folder is None else folder).absolute(),
            self._rules,
            redirects_returned=folder is not None and not self._rules.roots,
            allows_writes=self._takes_files,
        )
        self._endings = CallCompleter(self._scratch, cache, self._dispatcher, review, arrivals)
        self._dispatcher.on_fault = self._endings.fail_all

    def _prepare_buying(
        self, caller: ApiCaller, record: JobAttempt, offer: FileSupplier, progress: bool | None
    ) -> None:
        """Make the parts that buy runs on the network, and show the job's progress."""
        sealed = bool(self._market.terms.get("sealed"))
        self._disputes = Disputes(self._endings, self._scratch, self._tolerances, sealed)
        downloads = Downloads(caller, self._endings)
        intake = Intake(self._endings, self._disputes, downloads, self._tolerances)
        is_shown = is_interactive() if progress is None else progress
        self._traffic, self._purse = FileTraffic(caller), ExecutorPurse()
        self._progress = ExecutorProgress(self._describe_progress if is_shown else None)
        is_direct = self._goes_direct and not sealed
        self._direct = DirectSender(
            caller,
            self._market,
            self._dispatcher,
            self._purse,
            record,
            offer,
            is_direct,
            self._endings.cache,
        )
        self._network = TaskRunner(
            caller,
            self._market,
            intake,
            self._purse,
            self._direct,
            record,
            self._progress.count,
            self._traffic if is_shown else None,
        )

    def _start(self, count: int, tolerance: float) -> None:
        listen = self._endings.replayer.replay
        process = self._pool.start_process
        calls_max = self._pool.options.calls_max
        workers = [OwnWorker(self._scratch, listen, process, calls_max) for _ in range(count)]
        self._runs = OwnRuns(workers, self._endings, self._direct.complete_input, tolerance)
        self._max_workers = _DASK_TASKS
        self._is_stopped = False
        self._has_ended = threading.Event()
        self._ended_s = 0.0
        self._buyer_thread = threading.Thread(target=self._buy, name="econode-buyer", daemon=True)
        # Wait on an event rather than `join`: after Ctrl-C, `join` marks its thread as ended.
        self._has_closed = threading.Event()
        termination.register(self._stop, self._progress.wait)
        with termination.masking_signals(is_blocked=True):
            self._buyer_thread.start()
            threading.Thread(target=self._run, name="econode-pool", daemon=True).start()
        atexit.register(self.shutdown)

    @property
    def spent(self) -> int:
        """The credits that the ended calls have cost, including checks and fees, rounded up. After
        the shutdown it waits up to 10 seconds for the last tasks, and warns if some stay open."""
        if not self._has_ended.is_set():
            return self._purse.spent
        self._buyer_thread.join(self._ended_s + _SETTLING_SECONDS - time.monotonic())
        if reserved := self._purse.reserved:
            warning = f"open tasks still hold {reserved} credits, which `spent` does not count"
            self._warn(f"{warning}; what is not paid comes back: see `econode task list`", "held")
        return self._purse.spent

    @property
    def checks(self) -> dict[str, int]:
        """The number of results by their checks, which each future names as its `checks`, too:
        `"own"` (this machine ran the call), `"spot_by_buyer"` (it ran a sample of the seller's
        calls again), `"trusted"`, `"none"`, or those of `Result.checks`."""
        with self._dispatcher.changed:
            return dict(sorted(self._endings.checks.items()))

    @property
    def check_rate(self) -> float:
        """The share of partners' results that were run again and agreed, from 0 to 1. Tasks that
        other sellers have sampled do not count."""
        checking = self._dispatcher.scheduler.checking
        return min(1.0, checking.passed / max(1, checking.delivered))

    def _describe_progress(self) -> str:
        remote_count = sum(
            count for kind, count in self._endings.checks.copy().items() if kind != OWN
        )
        cost = "1 credit" if self._purse.spent == 1 else f"{self._purse.spent} credits"
        return ", ".join([*self._traffic.progress_texts, f"{remote_count} by partners", cost])

    def share(self, data: Any) -> Shared:
        """Have a file or a value travel to each worker once, however many calls use it.

        Args:
            data: The path of a file, as a string or a `pathlib.Path`; or any other value. The file
                must not change until the Executor has ended.

        Returns:
            A handle to pass as an argument. The function gets the file's read-only path, or the
            value.
        """
        self._check_open()
        return self._programs.share(data)

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Call a function once, without waiting. A future can be cancelled until a process or a
        partner has taken its call.

        Args:
            fn: The function. Those of your script, notebook and own modules travel with it.
            *args: Its arguments.
            **kwargs: Its keyword arguments.

        Returns:
            The future of the result. An exception of the function is raised again, with the
            traceback as its `__cause__`.
        """
        self._check_open()
        return self._submit(self._programs.bind(fn, {})(args, kwargs))

    def map(
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
        buffersize: int | None = None,
    ) -> Iterator[T]:
        """Call a function for each set of arguments, as the builtin `map` does.

        Args:
            fn: The function.
            *iterables: One iterable for each of its arguments.
            timeout: The most seconds from now until the last result. Default: no limit.
            chunksize: The number of calls that run together in one process, and count as one for
                `buffersize` and `checks`. Default: 1.
            buffersize: The most calls that are submitted and not yet yielded. Default: all.

        Returns:
            The results, in the order of the arguments. If one raises, or the iterator is closed,
            the calls that this machine has not begun are cancelled.
        """
        self._check_open()
        if buffersize is not None and buffersize < 1:
            raise ValueError(f"expected a buffersize of at least 1, got {buffersize}")
        if chunksize < 1:
            raise ValueError(f"expected a chunksize of at least 1, got {chunksize}")
        deadline_s = None if timeout is None else time.monotonic() + timeout
        seen: Seen = {}
        is_steady = buffersize is None and all(map(mapping.iterates_without_user_code, iterables))
        make_call = self._programs.bind(fn, seen, is_chunked=chunksize > 1, is_steady=is_steady)
        calls = mapping.make_calls(make_call, iterables, seen, chunksize)
        first = (self._submit(call, has_more=True) for call in islice(calls, buffersize))
        futures = mapping.collect_or_cancel(first, self._abandon)
        self._dispatcher.tick_if_due()
        results = mapping.yield_in_order(
            futures, map(self._submit, calls), deadline_s, self._abandon
        )
        return mapping.unchunk(results) if chunksize > 1 else results

    def joblib(self) -> AbstractContextManager[Any]:
        """Have joblib run its calls here, within a `with` block. Give scikit-learn's search or
        cross-validation `n_jobs=-1`.

        Returns:
            The context manager of `joblib.parallel_config`.
        """
        from joblib import parallel_config

        from econode.functions.joblib_backend import Backend

        cores = finish(self._market.count_cores())
        backend = Backend(self._bind_batches, self._local_workers + cores)
        config: AbstractContextManager[Any] = parallel_config(backend)
        return config

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Take no further calls, and free all resources once the submitted ones have ended.

        Args:
            wait: Whether to return only then. Default: True.
            cancel_futures: Whether to cancel the calls that have not begun. Default: False.

        Raises:
            NotReproducible: A check has found a difference after the program had got unchecked
                results of that function, and no call has raised this yet.
        """
        self._shut_down(wait, cancel_futures)
        if wait and not self._is_inherited:
            self._endings.recalls.raise_unreported()

    def _shut_down(self, wait: bool = True, cancel_futures: bool = False) -> None:
        if self._is_inherited:
            return
        self._dispatcher.close()
        if cancel_futures:
            for call in self._dispatcher.list_calls(ItemStage.WAITING):
                if not call.future.cancel():
                    self._endings.fail(call, concurrent.futures.CancelledError())
        if wait:
            self._has_closed.wait()
            termination.unregister(self._stop)

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> Literal[False]:
        try:
            if kind is None:
                self.shutdown()
        finally:
            if not (self._has_closed.is_set() or self._is_inherited):
                # Stop the remaining calls: they cost credits, and nobody will read their results.
                self._stop()
                self._shut_down()
        return False

    def _stop(self) -> None:
        self._is_stopped = True
        if self._endings.cache is not None:
            self._network.detach()
        self.shutdown(wait=False, cancel_futures=True)
        self._endings.fail_all(concurrent.futures.CancelledError())
        self._runs.kill()

    @property
    def _is_inherited(self) -> bool:
        """Whether this is a forked child's copy, whose threads and workers are the parent's."""
        return os.getpid() != self._pid

    def _check_open(self) -> None:
        if self._is_inherited:
            raise RuntimeError("this Executor belongs to the parent process; make a new one here")
        self._dispatcher.check_open()

    def _abandon(self, futures: Iterable[Future[Any]]) -> None:
        """Cancel futures whose results nobody will read.

        If the Executor has a cache, calls that were already sent to sellers keep running, so that
        their results can be cached.
        """
        begun = {future for future in futures if not future.cancel()}
        if not begun:
            return
        stages = [] if self._endings.cache is None else [ItemStage.WAITING]
        for call in self._dispatcher.list_calls(*stages):
            if call.future in begun:
                self._endings.fail(call, concurrent.futures.CancelledError())

    def _bind_batches(self, name: str, seen: Seen) -> Callable[[Any], Future[Any]]:
        make_call = self._programs.bind(travelling.run_batch, seen)
        renamed = dict[PickledFunction, PickledFunction]()

        def submit(batch: Any) -> Future[Any]:
            self._check_open()
            call = make_call((batch,), {})
            if call.program not in renamed:
                renamed[call.program] = replace(call.program, name=name)
            call.program = renamed[call.program]
            return self._submit(call)

        return submit

    def _find_cached(
        self, cache: ResultCache, call: FunctionCall
    ) -> FunctionOutcome | InputLocation | None:
        """Look a call up in the cache.

        Equal calls of one Executor share a result only if it is known to use no random numbers;
        otherwise each repeat gets a key of its own.
        """
        with self._dispatcher.changed:
            repeat_index = self._repeats[call.key]
            self._repeats[call.key] += 1
        cached = cache.find(call)
        if not repeat_index:
            return cached
        if isinstance(cached, FunctionOutcome) and self._is_checked:
            used_randomness = decode_result(call, cached).notes.drew
            if not used_randomness:
                return cached
        call.key += repeat_index.to_bytes(8)
        return cache.find(call)

    def _submit(self, call: FunctionCall, *, has_more: bool = False) -> Future[Any]:
        if call.unsent_variable:
            self._endings.review.note_unsent_variable(call)
        cache = self._endings.cache
        cached = self._find_cached(cache, call) if cache else None
        follow = self._progress.follow
        if cached is None:
            self._dispatcher.submit(call, has_more=has_more, follow=follow)
        elif isinstance(cached, InputLocation):
            self._dispatcher.submit(call, ItemStage.IN_TASK, follow=follow)
            self._network.adopt(call, cached)
        else:
            self._dispatcher.submit(call, ItemStage.RESERVED, follow=follow)
            self._endings.end(call, cached, is_new=False)
        return call.future

    def _buy(self) -> None:
        with self._cleanup:
            finish(self._network.run())
            self._has_ended.wait()

    def _run(self) -> None:
        try:
            self._work()
        finally:
            atexit.unregister(self.shutdown)
            termination.unregister(self._stop)
            self._has_closed.set()

    def _work(self) -> None:
        dispatcher = self._dispatcher
        while not dispatcher.is_drained:
            dispatcher.tick_if_due()
            with dispatcher.changed:
                dispatcher.changed.wait_for(lambda: dispatcher.is_drained, _TICK_SECONDS)
        self._runs.close()
        self._disputes.stop()
        self._endings.recalls.close()
        self._pool.close()
        self._network.end()
        self._ended_s = time.monotonic()
        self._has_ended.set()
        shutil.rmtree(self._scratch, ignore_errors=True)
        self._buyer_thread.join(_SETTLING_SECONDS if self._is_stopped else _CLOSING_SECONDS)


def _make_dispatcher(policy: Policy, tolerance: float) -> Dispatcher:
    return Dispatcher(
        policy,
        lambda function, first, second: not compare_deliveries(function, first, second, tolerance),
    )

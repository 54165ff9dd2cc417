"""A backend through which joblib, and so scikit-learn, runs its calls in an Executor."""

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from joblib.parallel import ParallelBackendBase, SequentialBackend

from econode.functions.pickling import Seen

PRE_DISPATCH_CALLS = 512
"""The number of calls that joblib submits ahead for `n_jobs=-1`, so that batches are full."""

Bind = Callable[[str, Seen], Callable[[Any], "Future[Any]"]]


class Backend(ParallelBackendBase):  # type: ignore[misc]
    """Submits joblib's batches to an Executor.

    `bind` takes a function's name, and returns a function that submits batches. It is called once
    for each call of joblib's `Parallel`. So within one such call a large argument is uploaded only
    once, and the Executor decides for each such call separately whether its batches may run on
    other machines.
    """

    supports_retrieve_callback = True

    def __init__(self, bind: Bind, workers: int = 2) -> None:
        super().__init__(nesting_level=0)
        self._bind = bind
        self._workers = max(2, workers)  # with one worker joblib would run all calls itself
        self._submit: Callable[[Any], Future[Any]] | None = None
        self._futures: set[Future[Any]] = set()
        # joblib's callback submits the next call, so it runs in a thread of its own. As a future's
        # callback it would recurse for cached calls, and block the thread that completes futures.
        self._callbacks = ThreadPoolExecutor(1, "econode-joblib")

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("expected a number of jobs other than 0")
        if n_jobs is None:
            return 1
        if n_jobs < 0:
            return max(1, self._workers + 1 + n_jobs)
        return n_jobs

    def configure(self, n_jobs: int = 1, parallel: Any = None, **_: Any) -> int:
        if n_jobs == -1 and str(parallel.pre_dispatch).replace(" ", "") == "2*n_jobs":
            parallel.pre_dispatch = PRE_DISPATCH_CALLS
        return self.effective_n_jobs(n_jobs)

    def submit(self, func: Any, callback: Callable[[Any], None] | None = None) -> "Future[Any]":
        try:
            first_function, *_ = func.items[0]
            name = getattr(first_function, "__name__", "joblib's function")
            self._submit = submit = self._submit or self._bind(name, {})
            future = submit(func)
        except Exception as error:  # if raised in a callback, it would make joblib wait forever
            future = Future()
            future.set_exception(error)
        self._futures.add(future)
        future.add_done_callback(self._futures.discard)
        if callback is not None:
            future.add_done_callback(lambda done: self._callbacks.submit(callback, done))
        return future

    apply_async = submit  # its name before joblib 1.5

    def retrieve_result_callback(self, future: "Future[Any]") -> Any:
        return future.result()

    def get_nested_backend(self) -> tuple[Any, None]:
        return SequentialBackend(nesting_level=1), None

    def stop_call(self) -> None:
        self._submit = None

    def abort_everything(self, ensure_ready: bool = True) -> None:
        for future in list(self._futures):
            future.cancel()

"""A backend through which joblib, and so scikit-learn, runs its calls in an Executor."""

from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from joblib.parallel import ParallelBackendBase, SequentialBackend

from econode.pool import travelling
from econode.pool.pickling import Seen

JOBS = 256
"""The number of jobs for `n_jobs=-1`. joblib submits twice as many calls, which fills packs."""

Submit = Callable[[Callable[..., Any], tuple[Any, ...], dict[str, Any], Seen], "Future[Any]"]


class Backend(ParallelBackendBase):  # type: ignore[misc]
    """Submits each of joblib's calls. Large arguments are shared once for each `Parallel` call."""

    supports_retrieve_callback = True

    def __init__(self, submit: Submit) -> None:
        super().__init__(nesting_level=0)
        self._submit = submit
        self._seen: Seen = {}
        self._futures: set[Future[Any]] = set()

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("expected a number of jobs other than 0")
        return 1 if n_jobs is None else JOBS if n_jobs < 0 else n_jobs

    def submit(self, func: Any, callback: Callable[[Any], None] | None = None) -> "Future[Any]":
        future = self._submit(travelling.run_batch, (func,), {}, self._seen)
        self._futures.add(future)
        future.add_done_callback(self._futures.discard)
        if callback is not None:
            future.add_done_callback(callback)
        return future

    def retrieve_result_callback(self, future: "Future[Any]") -> Any:
        return future.result()

    def get_nested_backend(self) -> tuple[Any, None]:
        return SequentialBackend(nesting_level=1), None

    def stop_call(self) -> None:
        self._seen = {}

    def abort_everything(self, ensure_ready: bool = True) -> None:
        for future in list(self._futures):
            future.cancel()

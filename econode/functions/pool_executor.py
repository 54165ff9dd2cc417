"""The Executor behind `econode.Pool`: it feeds calls in, and hands their results to the handles.

One thread hands over all results. So callbacks never overlap, and may use or terminate the pool.
"""

import atexit
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from itertools import islice
from math import inf
from queue import SimpleQueue
from typing import Any

from econode.client.transport import finish
from econode.functions import mapping, termination
from econode.functions.calls import FunctionCall
from econode.functions.executor import Executor
from econode.functions.pending import AsyncResult, IMapIterator, Monitor
from econode.functions.pickling import Seen

_PARTNER_CORES_MIN = 32
"""Work is divided for at least so many cores of partners, who may connect during the job."""


@dataclass(slots=True, eq=False)
class WorkOrder:
    """The work of one call of a Pool's method. It keeps its `pool` from being collected."""

    pool: object
    handle: AsyncResult[Any] | IMapIterator[Any]
    submitted: int = 0
    ended: int = 0
    is_fully_submitted: bool = False


class PoolExecutor(Executor):
    """An Executor with a Pool's life cycle, and a thread that passes results to their handles."""

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.slots = self._local_workers + max(
            finish(self._market.count_cores()), _PARTNER_CORES_MIN
        )
        self.monitor = Monitor()
        self.is_running = True
        self._orders: set[WorkOrder] = set()
        self._actions: SimpleQueue[Callable[[], object]] = SimpleQueue()
        self._result_loop_ended = threading.Event()
        self._result_thread = threading.Thread(
            target=self._run_result_loop, name="econode", daemon=True
        )
        self._result_thread.start()
        # A program's end waits for an Executor's calls, but terminates a Pool.
        termination.register(self._stop, lambda: None)
        atexit.register(self.terminate)

    def check_running(self) -> None:
        if self._is_inherited:
            raise RuntimeError("this Pool belongs to the parent process; make a new one here")
        if not self.is_running:
            raise ValueError("Pool not running")

    def accept(self, order: WorkOrder) -> WorkOrder:
        """Register work, which must then be passed to `feed`. Raises ValueError once closed."""
        with self.monitor.changed:
            self.check_running()
            self._orders.add(order)
        return order

    def submit_each(
        self, function: Callable[..., Any], items: Iterable[Any], chunksize: int, is_starred: bool
    ) -> Iterator[Future[Any]]:
        """Pickle the function now. The returned iterator submits a call for each item or chunk."""
        seen: Seen = {}
        is_steady = mapping.iterates_without_user_code(items)
        try:
            make_call = self._programs.bind(
                function, seen, is_chunked=chunksize > 1, is_steady=is_steady
            )
        except Exception as error:  # the user's classes may raise anything
            return iter([_make_failed(error)])
        arguments = map(tuple, items) if is_starred else mapping.zip_arguments([items], seen)
        return self._submit_chunks(make_call, arguments, chunksize, is_steady)

    def _submit_chunks(
        self,
        make_call: Callable[..., FunctionCall],
        arguments: Iterator[Any],
        chunksize: int,
        has_more: bool,
    ) -> Iterator[Future[Any]]:
        while chunk := list(islice(arguments, chunksize)):
            try:
                calls = (
                    mapping.make_chunk(make_call, chunk)
                    if chunksize > 1
                    else [make_call(chunk[0], {})]
                )
            except Exception as error:  # an item that cannot be pickled fails alone
                yield _make_failed(error)
            else:
                yield from (self._submit(call, has_more=has_more) for call in calls)
        self._dispatcher.tick_if_due()

    def feed(self, order: WorkOrder, futures: Iterator[Future[Any]], open_max: float = inf) -> None:
        """Follow an order's futures, and take the next only while fewer than `open_max` run."""
        try:
            for future in futures:
                self._deliver_when_done(order, future)
                self.monitor.wait(lambda: order.submitted - order.ended < open_max)
                if self.monitor.is_terminated:
                    break
        except BaseException as error:  # the user's iterator may raise anything
            self._deliver_when_done(order, _make_failed(error))
            if not isinstance(error, Exception):
                raise
        finally:
            self._actions.put(partial(self._mark_fully_submitted, order))

    def _deliver_when_done(self, order: WorkOrder, future: Future[Any]) -> None:
        deliver = partial(self._deliver, order, order.submitted)
        order.submitted += 1
        future.add_done_callback(lambda ended: self._actions.put(partial(deliver, ended)))

    def _deliver(self, order: WorkOrder, index: int, future: Future[Any]) -> None:
        if not self.monitor.is_terminated:
            order.handle._add_result(index, future)
            order.ended += 1
            self._finish_if_complete(order)

    def _mark_fully_submitted(self, order: WorkOrder) -> None:
        order.is_fully_submitted = True
        self._finish_if_complete(order)

    def _finish_if_complete(self, order: WorkOrder) -> None:
        if (
            order.is_fully_submitted
            and order.ended == order.submitted
            and not self.monitor.is_terminated
        ):
            order.handle._finish()
            order.pool = None
            self._orders.discard(order)
        with self.monitor.changed:
            self.monitor.changed.notify_all()

    def _run_result_loop(self) -> None:
        while (self.is_running or self._orders) and not self.monitor.is_terminated:
            action = self._actions.get()
            action()
            del action  # else an idle pool would keep its last result alive
        self._shut_down()
        atexit.unregister(self.terminate)
        self._result_loop_ended.set()

    def close(self) -> None:
        with self.monitor.changed:
            self.is_running = False
        self._actions.put(lambda: None)  # wakes the result loop

    def close_from_finalizer(self) -> None:
        """Close the pool from a finalizer, which must take no lock."""
        self._actions.put(self.close)

    def terminate(self) -> None:
        if self._is_inherited:
            return
        with self.monitor.changed:
            self.monitor.is_terminated = True
            self.monitor.changed.notify_all()
        self.close()
        self.shutdown(wait=False)
        if any(not call.future.done() for call in self._dispatcher.list_calls()):
            self._stop()
        self.shutdown()

    def join(self) -> None:
        if self.is_running:
            raise ValueError("Pool is still running")
        if threading.current_thread() is self._result_thread:
            raise RuntimeError("cannot join the pool from its own callback")
        if not self._is_inherited:
            self._result_loop_ended.wait()
            self._endings.recalls.raise_unreported()


def _make_failed(error: BaseException) -> Future[Any]:
    future: Future[Any] = Future()
    future.set_exception(error)
    return future

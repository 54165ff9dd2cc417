"""Opens the tasks of `run`s that are ready together by one request, whichever thread or event loop
they are in. Each stays a task of its own, and they share the operation's fee.

A lone `run` waits for nothing: it sends its own request. Those that come meanwhile wait in a queue,
which a background thread then opens together.
"""

import threading
from collections.abc import Callable, Hashable, Sequence
from contextlib import suppress
from contextvars import copy_context
from copy import copy
from dataclasses import dataclass

from econode.client.caller import ApiCaller
from econode.client.transport import finish
from econode.client.wakers import Waker, make_waker, wake_all
from econode.errors import Error, NoAnswer, Refused
from econode.tasks.driver import submit_all
from econode.tasks.feeder import TASKS_PER_REQUEST, Feeder, TaskInputs, is_unanswered
from econode.tasks.scheduler import TaskAllowance

INPUT_BYTES_MAX = 256 * 1024
"""A larger input is opened alone, so that it delays no other."""

Opened = tuple[str, int]
"""A task's id, and the log position after which its events appear."""
MakeFeeder = Callable[[ApiCaller, Sequence[bytes]], Feeder[bytes]]


@dataclass(slots=True, eq=False)
class _Order:
    data: bytes
    waker: Waker
    outcome: Opened | Exception | None = None
    """None if the task must be opened alone."""
    is_cancelled: bool = False


class SharedOpening:
    """The queues of one client's `run`s. Those of one `kind` have the same capability and terms."""

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller
        self._lock = threading.Lock()
        self._queues: dict[Hashable, list[_Order]] = {}
        """A kind has a queue while one of its requests is under way."""

    async def open(self, kind: Hashable, data: bytes, make_feeder: MakeFeeder) -> Opened:
        """Open one task. If it cannot be opened now beside the others, it tries alone, so that each
        `run` gets its own refusal, and waits for credits by itself."""
        order = _Order(data, make_waker(self._caller.is_async))
        feeder = make_feeder(self._caller, [data])
        with self._lock:
            if (queue := self._queues.get(kind)) is None:
                self._queues[kind] = []
            else:
                queue.append(order)
        if queue is None:
            return await self._open_first(kind, feeder, make_feeder)
        try:
            await order.waker.wait(threading.TIMEOUT_MAX)
        except BaseException:  # a cancellation, or Ctrl-C
            order.is_cancelled = True
            raise
        if isinstance(order.outcome, Exception):
            raise copy(order.outcome)
        return order.outcome or await _open_alone(feeder)

    async def _open_first(
        self, kind: Hashable, feeder: Feeder[bytes], make_feeder: MakeFeeder
    ) -> Opened:
        orders: list[_Order] = []
        try:
            parcels = await feeder.advance(TaskAllowance(1))
            if orders := self._take(kind):  # they must not wait while this one waits for credits
                work = finish, self._open_queue(kind, orders, make_feeder)
                threading.Thread(target=copy_context().run, args=work, daemon=True).start()
        except BaseException:  # the others probably share the cause, such as a cancellation
            with self._lock:
                orders += self._queues.pop(kind, ())
            wake_all(order.waker for order in orders)
            raise
        return _read_opened(parcels[0]) if parcels else await _open_alone(feeder)

    def _take(self, kind: Hashable) -> list[_Order]:
        with self._lock:
            queue = self._queues[kind]
            queue[:] = (order for order in queue if not order.is_cancelled)
            orders, queue[:] = queue[:TASKS_PER_REQUEST], queue[TASKS_PER_REQUEST:]
            if not orders:
                del self._queues[kind]
        return orders

    async def _open_queue(
        self, kind: Hashable, orders: list[_Order], make_feeder: MakeFeeder
    ) -> None:
        caller = self._caller.in_background()
        while orders:
            try:
                feeder = make_feeder(caller, [order.data for order in orders])
                for parcel in await feeder.advance(TaskAllowance(len(orders))) or ():
                    if parcel.position is not None:
                        orders[parcel.inputs[0].number].outcome = parcel.task, parcel.position
            except Exception as error:  # a wait that nobody ends would hang its program
                if not _is_refusal(error):
                    for order in orders:
                        order.outcome = _withhold_key(error)
            unwanted = [order.outcome for order in orders if order.is_cancelled]
            wake_all(order.waker for order in orders)
            for task, _ in (each for each in unwanted if isinstance(each, tuple)):
                with suppress(Error):  # it has ended, or the node has stopped
                    await caller.send("POST", f"/v1/tasks/{task}/cancel")
            orders = self._take(kind)


async def _open_alone(feeder: Feeder[bytes]) -> Opened:
    (parcel,) = [parcel async for parcel in submit_all(feeder)]
    return _read_opened(parcel)


def _read_opened(parcel: TaskInputs[bytes]) -> Opened:
    if parcel.fault is not None:
        raise parcel.fault
    return parcel.task, parcel.position or 0


def _is_refusal(error: Exception) -> bool:
    """Whether it is certain that no task was opened."""
    if not isinstance(error, Refused) or is_unanswered(error):
        return False
    return error.status < 500 and error.type != "outcome-unknown"


def _withhold_key(error: Exception) -> Exception:
    """The key of a shared request cannot repeat one of its `run`s."""
    if isinstance(error, NoAnswer):
        error.key = None
        error.remedy = "see `econode task list` before you repeat it: the task may have been opened"
    return error

"""Follows this node's tasks to their ends: counts each result, or orders the task again elsewhere.

A task that nobody checks gets a successor at another seller in these cases:

- Its seller has rejected the input, and was the first to do so. The cause may be an outage.
- Its buyer has refused the result, and has asked for retries.
- The invited sellers have failed or gone, and the ranking had left out others that may be good.

From then on the task's id names its successor. At most one is opened, even across a crash.

A task that one of this node's agents has ordered is cancelled if that run gives no result.
"""

import logging
from contextlib import suppress

import msgspec
import trio
from msgspec.structs import replace

from crdt.facts import TaskEnded
from crdt.tasks import ENDED_STATES, REJECTED, TaskRow, find_failure_code
from econode.agents.calling import BAD_INPUT
from econode.formats import failure_codes
from identity.errors import EconodeError
from identity.keys import compute_peer_id
from node.agents.ranking.book import RatingBook
from node.agents.ranking.store import OpenOrder, RatedPurchase
from node.agents.work.hirers import HIRER, Hirers
from node.grants import purse
from node.grants.book import GrantBook
from node.ledger.history import read_cost
from node.logger.lines import about
from node.machine.beat import find_beat
from node.pbft.listeners import Woken
from node.place import Place
from node.problem import Problem
from node.schemas.tasks import TaskBatch
from node.services.trading import may_lack_own_operations
from node.tasks.hurrier import Hurrier
from node.tasks.jobs.service import Jobs
from node.tasks.shortlists import Substitution
from node.tasks.submitter import TaskSubmitter
from protocols.calls.rates import MICRO
from protocols.calls.routing import compute_retry_price_max
from protocols.ledger.operations.tasks import CancelTask
from protocols.ledger.task_model import Task
from protocols.step import BatchToStore

logger = logging.getLogger("econode.agent")

_POLL_SECONDS = 1.0
_CANCELLABLE = ("queued", "bid_commit", "bid_reveal", "lease")


class FollowUps(Woken):
    """Watches the open tasks that the `RatingBook` lists for one committee."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._book = place.services[RatingBook]
        self._jobs = place.services[Jobs]
        self._ending: set[str] = set()
        """The tasks whose end or cancellation is being handled."""
        self._concluded = trio.lowlevel.ParkingLot()

    def on_executed(self, executed: BatchToStore) -> None:
        if any(fact.task.hex() in self._book.open_tasks for fact in executed.find(TaskEnded)):
            self._news.set()

    async def find_successor(self, row: TaskRow) -> bytes:
        """The id of the task that has taken this one's place, or empty. Waits while that is being
        decided, so that no client takes the task's end for final."""
        if row.state not in ENDED_STATES or row.requester != self._place.node.key.public:
            return b""
        if (purchase := await self._book.find(row.task.hex())) is None:
            return b""
        while (order := purchase.order) and (row.state != "settled" or order.is_refused):
            self._news.set()
            await self._concluded.park()
        return purchase.successor

    def note_cancelled(self, task: bytes) -> None:
        """Give up a task that its buyer cancels, so that it gets no successor."""
        if (purchase := self._book.open_tasks.get(task.hex())) and purchase.order:
            purchase.order.request = b""
            self._book.put(task.hex(), purchase)

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            while True:
                self._news = trio.Event()
                for id_, purchase in self._list_own():
                    task = self._place.chain.state.books.tasks.get(bytes.fromhex(id_))
                    is_orphan = self._follow_hirer(id_, purchase)
                    if task is None and self._is_ledger_current():
                        self._ending.add(id_)
                        nursery.start_soon(self._conclude, id_, purchase)
                    elif task is not None and (
                        (is_orphan and task.stage in _CANCELLABLE)
                        or self._is_stranded(task, purchase)
                    ):
                        self._ending.add(id_)
                        nursery.start_soon(self._cancel, id_, purchase)
                with trio.move_on_at(find_beat(_POLL_SECONDS)):
                    await self._news.wait()

    def _list_own(self) -> list[tuple[str, RatedPurchase]]:
        return [
            (id_, purchase)
            for id_, purchase in self._book.open_tasks.items()
            if purchase.order and purchase.committee == self._place.id
            if id_ not in self._ending
        ]

    def _is_ledger_current(self) -> bool:
        place = self._place
        return not (place.seat.catch_up.is_behind() or may_lack_own_operations(place))

    def _follow_hirer(self, id_: str, purchase: RatedPurchase) -> bool:
        """Whether the task's hirer has stopped without a result. One that has given its result
        leaves its tasks to themselves."""
        order, hirers = purchase.order, self._place.services[Hirers]
        if order is None or not order.is_bound or hirers.is_running(purchase.hirer):
            return False
        if hirers.has_succeeded(purchase.hirer):
            order.is_bound = False
            self._book.put(id_, purchase)
        else:
            order.request = b""
        return order.is_bound

    def _is_stranded(self, task: Task, purchase: RatedPurchase) -> bool:
        """Whether the task waits for sellers that have all gone, while a substitute is there."""
        order = purchase.order
        if task.stage != "queued" or order is None or order.is_stranded or not order.request:
            return False
        agents = self._place.chain.state.books.agents

        def is_present(key: bytes) -> bool:
            offers = agents[key].capabilities if key in agents and not agents[key].paused else ()
            return any(offer.name == purchase.capability for offer in offers)

        waited_for = (key for key in order.invited if key not in task.excluded)
        return not any(map(is_present, waited_for)) and any(map(is_present, order.substitutes))

    async def _cancel(self, id_: str, purchase: RatedPurchase) -> None:
        """Cancel a task, once. Its end then leads to its successor, if it still has a request."""
        assert purchase.order is not None
        purchase.order.is_stranded = True
        purchase.order.is_bound &= bool(purchase.order.request)
        self._book.put(id_, purchase)
        task = bytes.fromhex(id_)
        try:
            await self._book.save()
            self._jobs.note_fee(self._place, task)
            book = self._place.services[GrantBook]
            await (await purse.cancel(self._place, CancelTask(task), book, purchase.grant)).wait()
        except EconodeError as error:  # a seller may have returned, or delivered
            logger.info("task %s goes on waiting: %s", id_[:8], error, extra=_about(task))
        finally:
            self._ending.discard(id_)
            self._news.set()

    async def _conclude(self, id_: str, purchase: RatedPurchase) -> None:
        place, order = self._place, purchase.order
        assert order is not None
        try:
            await place.flush()
            row = await place.node.ledger.get_task(place.id, bytes.fromhex(id_))
            if row is not None and row.state in ENDED_STATES:
                self._count_result(row, purchase)
                await self._order_again(row, purchase, order)
        except EconodeError as error:
            task = bytes.fromhex(id_)
            logger.info("task %s is not ordered again: %s", id_[:8], error, extra=_about(task))
        purchase.order = None
        self._book.put(id_, purchase)
        self._ending.discard(id_)
        self._concluded.unpark_all()

    def _count_result(self, row: TaskRow, purchase: RatedPurchase) -> None:
        was_outvoted = bool(row.verifiers) and row.grade in ("poor", "byzantine")
        if row.state == "settled" and row.winner and not was_outvoted:
            is_unplanned = purchase.favourite not in (b"", row.winner) and purchase.counts is None
            unplanned = row.items if is_unplanned else 0
            self._book.note_delivered(purchase.capability, row.winner, row.items, unplanned)

    async def _order_again(self, row: TaskRow, purchase: RatedPurchase, order: OpenOrder) -> None:
        """Open the task's successor, if it is to have one. Raises Problem."""
        if not order.request or row.task in self._place.services[Hurrier].won:
            return
        if not (planned := await self._plan(row, purchase, order)):
            return
        batch, substitution = planned
        order.request = b""
        self._book.put(row.task.hex(), purchase)
        await self._book.save()
        if order.is_bound:
            HIRER.set(purchase.hirer)
        if purchase.grant is not None:
            book = self._place.services[GrantBook]
            purse.ASKER.set(purse.Asker(book, book.get(purchase.grant)))
        submitted = await self._place.services[TaskSubmitter].submit(batch, (), substitution)
        purchase.successor = bytes.fromhex(submitted.tasks[0])
        self._book.put(row.task.hex(), purchase)
        if batch.run:
            await self._jobs.settling.note_replaced(self._jobs.get_run(batch.run), row)
        with suppress(Problem):  # an alarm reports it
            await self._book.save()

    async def _plan(
        self, row: TaskRow, purchase: RatedPurchase, order: OpenOrder
    ) -> tuple[TaskBatch, Substitution] | None:
        """The request for a successor, within the rest of the task's budget and time."""
        batch = msgspec.json.decode(order.request, type=TaskBatch)
        options, substitution = batch.options, Substitution(rejecter=purchase.rejecter)
        tried: tuple[bytes, ...] = (row.winner,) if row.winner else ()
        if row.state == "settled":
            if not (order.is_refused and options.retries and row.items == 1):
                return None
            options = replace(options, retries=options.retries - 1)
        elif find_failure_code(row) == failure_codes.INPUT_REJECTED:
            if purchase.rejecter or row.reason == REJECTED + BAD_INPUT or not row.winner:
                return None
            price_max = compute_retry_price_max(row.budget * MICRO) // MICRO
            substitution = Substitution(None if batch.budget else price_max, row.winner)
        elif order.is_stranded or (row.state == "failed" and order.substitutes and row.items == 1):
            tried = order.invited
        else:
            return None
        budget = batch.budget
        if budget is not None:
            path = self._place.node.home.ledger_path
            budget -= await trio.to_thread.run_sync(read_cost, path, self._place.id, row)
        left_ms = row.deadline_ms - self._place.estimate_agreed_ms()
        if left_ms <= 0 or (budget is not None and budget <= 0):
            return None
        options = replace(options, avoid=(*options.avoid, *map(compute_peer_id, tried)))
        return replace(batch, options=options, budget=budget, duration_ms=left_ms), substitution


def _about(task: bytes) -> dict[str, object]:
    return about("task_not_reordered", task=task)

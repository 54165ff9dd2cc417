"""Opens a second copy of a task whose run is slow, and cancels whichever of the two loses.

This is hedging, which the code calls "hurrying". A run is slow by comparison with the forecast from
earlier tasks of its capability.

The copy is an ordinary task with the same input. Once one of the two has a result, the other is
needless and is cancelled. A `CopyBudget` limits copies to about a tenth of the watched tasks. A
task in the stage "lease" is being run. An `Asker` is the API token of a request.
"""

import logging
from collections.abc import Iterable
from contextlib import suppress
from functools import partial

import trio
from msgspec.structs import replace

from crdt.facts import Awarded, TaskEnded
from identity.errors import EconodeError
from node.grants.costs import list_parts
from node.grants.makers import check_tasks
from node.grants.purse import ASKER, Asker
from node.logger.lines import about
from node.pbft.account import SubmittedOperation
from node.pbft.listeners import Woken
from node.place import Place
from node.services.avoided import exclude_avoided
from node.services.orders import explained, order, require_rules
from node.tasks.agreements import TaskAgreements
from node.tasks.forecasts.service import Forecasts
from node.tasks.jobs.service import Jobs
from node.tasks.schemas import Hurried
from protocols.bounded import put_newest
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.operation import OpenTasks, TaskSpec
from protocols.ledger.operations.tasks import CancelTask
from protocols.ledger.task_model import Task, compute_task_id
from protocols.ledger.task_terms import check_terms
from protocols.step import BatchToStore
from protocols.tasks.forecast import copies

logger = logging.getLogger("econode.agent")

TRACKED_TASKS_MAX = 65_536
_POLL_SECONDS = 0.05


class Hurrier(Woken):
    """Watches this node's tasks in one committee, and races slow ones against a copy.

    `won` maps a task's id to its copy's id once the copy has a result. A copy counts against the
    spending limit of the API token that asked for it.
    """

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._allowance = copies.CopyBudget()
        self._watched: dict[bytes, Asker | None] = {}
        self._awarded_ms: dict[bytes, int] = {}
        """By running task: when this node learnt that a seller won it, in milliseconds."""
        self._settled: dict[bytes, None] = {}
        self._raced: dict[bytes, None] = {}
        """The ids of the copies and of their originals. None of these tasks gets another copy."""
        self._active_races = 0
        self.won: dict[bytes, bytes] = {}

    async def check_asker(self, ids: Iterable[bytes]) -> None:
        """Raise Problem unless the request's API token submitted all of this account's open tasks
        among `ids`. A token may hurry only its own tasks, because a copy that wins cancels its
        original.
        """
        await check_tasks(self._place, [task.id for task in self._list_own(ids)])

    def _list_own(self, ids: Iterable[bytes]) -> list[Task]:
        books = self._place.chain.state.books
        me = self._place.node.key.public
        return [task for id_ in ids if (task := books.tasks.get(id_)) and task.requester == me]

    def watch(self, ids: Iterable[bytes]) -> Hurried:
        """Start watching this account's open tasks among `ids` for slow runs. Raises Problem."""
        require_rules(self._place, SINCE.needs, "a slow task can get a second copy")
        books = self._place.chain.state.books
        tasks = self._list_own(ids)
        for task in tasks:
            if task.id in self._watched or task.id in self._raced:
                continue
            put_newest(self._watched, task.id, ASKER.get(), TRACKED_TASKS_MAX)
            if task.stage == "lease":
                self._note_awarded(task.id)
        notes = {copies.find_obstacle(books, task) for task in tasks[:1]}
        if tasks and self._forecast_ms(tasks[0]) is None:
            notes.add("second copies begin once 20 tasks of this kind have ended")
        return Hurried(len(tasks), tuple(sorted(filter(None, notes))))

    def on_executed(self, executed: BatchToStore) -> None:
        if not (self._watched or self._active_races):
            return
        for fact in executed.find(Awarded, TaskEnded):
            if isinstance(fact, TaskEnded):
                self._watched.pop(fact.task, None)
                if self._active_races and fact.outcome == "settled":
                    put_newest(self._settled, fact.task, None, TRACKED_TASKS_MAX)
            elif isinstance(fact, Awarded) and fact.task in self._watched:
                self._note_awarded(fact.task)

    def _note_awarded(self, task: bytes) -> None:
        self._allowance.note_awarded()
        self._awarded_ms[task] = self._place.estimate_agreed_ms()
        self._news.set()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            while True:
                await self._news.wait()
                self._news = trio.Event()
                while self._awarded_ms:
                    await trio.sleep(_POLL_SECONDS)
                    for id_ in list(self._awarded_ms):
                        self._start_copy_if_slow(id_, nursery)

    def _forecast_ms(self, task: Task) -> float | None:
        history = self._place.services[Forecasts].find(task.capability)
        if history:
            return history.choose_stats().run.forecast(task.input_bytes)
        return None

    def _start_copy_if_slow(self, id_: bytes, nursery: trio.Nursery) -> None:
        books = self._place.chain.state.books
        now_ms = self._place.estimate_agreed_ms()
        task = books.tasks.get(id_)
        if task is None or task.stage != "lease" or id_ not in self._watched:
            del self._awarded_ms[id_]
            return
        run_ms = now_ms - self._awarded_ms[id_]
        usual_ms = self._forecast_ms(task)
        spec = copies.plan_copy(task, run_ms, usual_ms, now_ms)
        if spec and not copies.find_obstacle(books, task) and self._allowance.take():
            logger.info(
                "task %s gets a second copy: it has run for %d ms, and nine in ten take %d at most",
                id_.hex()[:8],
                run_ms,
                usual_ms,
                extra=about("task_copied", task=id_),
            )
            put_newest(self._raced, id_, None, TRACKED_TASKS_MAX)
            nursery.start_soon(self._race, id_, spec, self._watched.pop(id_))

    async def _race(self, original: bytes, spec: TaskSpec, asker: Asker | None) -> None:
        place = self._place
        self._active_races += 1
        others = [key for key in place.committee.members if key != place.node.key.public]
        try:
            terms = exclude_avoided(place, spec.capability, spec.terms)
            terms = place.services[TaskAgreements].exclude_unlisted(spec.capability, terms)
            spec = replace(spec, terms=terms)
            with explained():
                check_terms(place.chain.state.parameters, spec.terms, spec.duration_ms, spec.budget)
            ASKER.set(asker)
            receipts = await place.receipts.gather({spec.input: spec.input_bytes}, others)
            task = place.chain.state.books.tasks.get(original)
            if task is None or task.stage != "lease":
                raise EconodeError("its run has ended meanwhile")
            ordered = await self._open_copy(original, OpenTasks((spec,), tuple(receipts)))
            ASKER.set(None)  # cancel as the owner: a token's limit must not prevent it
            nonce = ordered.request.operation.nonce
            copy = compute_task_id(place.node.network, place.id, place.node.key.public, nonce, 0)
            put_newest(self._raced, copy, None, TRACKED_TASKS_MAX)
            await self._cancel_loser(original, copy)
        except EconodeError as error:
            extra = about("task_not_copied", task=original)
            logger.warning("task %s has no second copy: %s", original.hex()[:8], error, extra=extra)
        finally:
            self._active_races -= 1

    async def _open_copy(self, original: bytes, body: OpenTasks) -> SubmittedOperation:
        place = self._place
        jobs = self._place.services[Jobs]
        if (job_entry := jobs.settling.tasks.get(original.hex())) is None:
            return await order(place, body)
        job, entry = job_entry
        async with jobs.admit(job.record.order.run):
            cost_max = sum(part.most for part in list_parts(place, body))
            if (
                job.unspent_credits is not None
                and cost_max > job.unspent_credits - job.reserved_credits
            ):
                raise EconodeError("the job's budget does not cover one")
            names = [
                meaning.named for key, meaning in job.record.meanings.items() if key == entry.named
            ]
            marks = [entry.shown.marks]
            keep = partial(jobs.settling.record, job, place, marks, is_copy=True, names=names)
            return await order(place, body, keep=keep)

    async def _cancel_loser(self, original: bytes, copy: bytes) -> None:
        tried = set[tuple[bytes, int]]()
        while True:
            original_task, copy_task = map(
                self._place.chain.state.books.tasks.get, (original, copy)
            )
            is_delivered = (
                copy_task and copy_task.checking.is_unchecked and copy_task.stage == "acceptance"
            )
            has_won = copy in self._settled or bool(is_delivered)
            if has_won:  # the original may fail before it can be cancelled
                put_newest(self.won, original, copy, TRACKED_TASKS_MAX)
                if original_task is None:
                    return
            elif copy_task is None:
                return
            loser = copies.choose_task_to_cancel(original_task, copy_task, has_copy_won=has_won)
            if loser and (loser.id, loser.round) not in tried:
                tried.add((loser.id, loser.round))
                self._place.services[Jobs].note_fee(self._place, loser.id)
                with suppress(EconodeError):  # the loser has just finished: both are paid
                    await order(self._place, CancelTask(loser.id))
            await trio.sleep(_POLL_SECONDS)

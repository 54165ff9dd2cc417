"""Submits, looks up, accepts and cancels tasks in one committee, on behalf of the HTTP API.

A pack is a task with many inputs. Each input is an item, with the id `TASK.NUMBER`.

A capability is a type of task. A job groups the tasks of one program under a budget. A result is
disputed if its task failed because the checkers could not reproduce it. A slow task may get a
second copy, which stands for it if the copy finishes first. "Problems:" lists the types of
`Problem` that a method raises.
"""

from collections.abc import Sequence
from contextlib import suppress

import trio
from msgspec.structs import replace

from crdt.tasks import TaskRow
from identity.keys import compute_peer_id
from node.agents.ranking.book import RatingBook
from node.grants.makers import check_agent_reaches, check_tasks, is_foreign_task
from node.ledger.audit.proven import ProvenItem
from node.ledger.file import explain_absence
from node.ledger.history import read_cost
from node.place import Place
from node.problem import Problem, ambiguous
from node.schemas import tasks as task_schemas
from node.schemas.refusals import explain_reason
from node.schemas.task_options import TaskState
from node.schemas.tasks import Hires, TaskBatch, TaskPage, TasksSubmitted
from node.services.orders import finish_earlier_attempt, order
from node.tasks.descriptions import describe_task, explain_no_result
from node.tasks.disputes import DisputedResult, add_votes, read_disputed_result
from node.tasks.failures import FailureInquiries
from node.tasks.follow_ups import FollowUps
from node.tasks.hires import sum_hires
from node.tasks.hurrier import Hurrier
from node.tasks.items import Items, check_number, split_id
from node.tasks.jobs.meanings import CapabilityName
from node.tasks.jobs.service import Jobs
from node.tasks.logs import read_task_log
from node.tasks.ratings import note_answer, rate_task
from node.tasks.run_times import RunTimes
from node.tasks.schemas import Dispute, PackSize, Rated, Rejections, TaskLog
from node.tasks.specs import choose_for
from node.tasks.submitter import TaskSubmitter
from node.tasks.unread import UnreadResults, fetch_output
from node.tasks.waits import Waits
from protocols.ledger.operations.tasks import AcceptWork, CancelTask
from protocols.ledger.task_model import Task

_ITEMS_PER_CHECKPOINT = 256


class TaskService:
    """Submits, looks up, accepts and cancels tasks in one committee, on behalf of the HTTP API.

    These are the task methods of `CommitteeService`. Each may raise Problem, and may be cancelled.
    """

    def __init__(self, place: Place) -> None:
        self._node = place.node
        self._place = place
        self._committee = place.id
        self._failures = place.services[FailureInquiries]
        self._jobs = place.services[Jobs]
        self._unread = place.services[UnreadResults]
        self._waits = Waits(
            place.chain, place.node.logs.directory, self._failures.get_cached_explanation
        )
        self._items = Items(place, self._fetch_output)
        self._ratings = place.services[RatingBook]
        self._follow_ups = place.services[FollowUps]

    def get_id(self) -> bytes:
        """The committee's id."""
        return self._committee

    def takes_files(self, capability: str) -> bool:
        """Whether the capability takes its input as a large file. Problem: unknown-capability."""
        return choose_for(self._place, capability, None).takes_files

    async def submit_tasks(
        self, wanted: TaskBatch, names: Sequence[CapabilityName] = ()
    ) -> TasksSubmitted:
        """Open tasks. `names` are the request's original capability names, if the caller has
        replaced them by ids.

        Problems: unknown-capability, capability-changed, not-found (a blob), too-few-verifiers,
        too-dear, insufficient-credits, must-wait; then no task was opened.
        """
        return await self._place.services[TaskSubmitter].submit(wanted, names)

    async def tasks(self, state: TaskState | None, limit: int, cursor: str | None) -> TaskPage:
        after = bytes.fromhex(cursor) if cursor else None
        await self._node.ledger.flush()
        rows = await self._node.ledger.read_tasks(
            self._committee, count_max=limit, after=after, state=state
        )
        await self._waits.load_former_names(self._place, rows)
        next_cursor = rows[-1].task.hex() if len(rows) == limit else None
        return TaskPage(
            tasks=tuple(describe_task(row, self._waits) for row in rows), next=next_cursor
        )

    async def task(self, prefix: str) -> task_schemas.Task:
        """Describe the task whose id begins with `prefix` (PREFIX_MIN or more hex digits), or the
        one input of it that a suffix `.NUMBER` names. Problems: not-found, ambiguous."""
        row, number = await self._find_item(prefix)
        await self._waits.load_former_names(self._place, [row])
        await self._failures.explain(row)
        task = await add_votes(self._place, row, describe_task(row, self._waits))
        task = replace(task, why=(await self._explain_award(row))[0])
        if task.state == "delivered":
            task = replace(task, foreign=await is_foreign_task(self._place, row.task))
        if number is None:
            return task
        return await self._items.describe(row, task, number)

    async def _explain_award(self, row: TaskRow) -> tuple[str, str]:
        if row.winner is None or (purchase := await self._ratings.find(row.task.hex())) is None:
            return "", ""
        return purchase.explain(row.winner), purchase.warning

    async def sum_hires(self, prefix: str) -> Hires | None:
        return await sum_hires(self._place, await self._find_task(prefix))

    async def read_cost(self, prefix: str) -> int | None:
        """The credits that an ended task cost its buyer; for an item, the cost of its whole
        pack."""
        row = await self._find_task(prefix)
        path = self._node.home.ledger_path
        if row.ended_ms is None:
            return None
        return await trio.to_thread.run_sync(read_cost, path, self._committee, row)

    async def list_items(self, prefix: str) -> list[task_schemas.Task]:
        """Describe each item of a pack as a task of its own. Problems: not-found, ambiguous, and
        those of fetching a result."""
        row = await self._find_task(prefix)
        check_number(row, 0)
        await self._waits.load_former_names(self._place, [row])
        await self._failures.explain(row)
        whole = describe_task(row, self._waits)
        items = []
        disputed = await read_disputed_result(self._place, row)
        confirmed = describe_task(disputed.row, self._waits) if disputed else whole
        for number in range(row.items):
            if disputed and disputed.is_confirmed(number):
                items.append(await self._items.describe(disputed.row, confirmed, number))
            else:
                items.append(await self._items.describe(row, whole, number))
            if not number % _ITEMS_PER_CHECKPOINT:
                await trio.lowlevel.checkpoint()
        return items

    async def prove_item(self, name: str) -> ProvenItem | None:
        """The Merkle path from the named item to its pack's root; None for a whole task."""
        _, number = split_id(name)
        if number is None:
            return None
        await self.result(name)  # raises if the item has no result
        row = await self._find_task(name)
        if row.output is None:  # only an accepted pack has a certified root
            raise explain_no_result(await self.task(row.task.hex()))
        return await self._items.prove(row, number)

    async def show_dispute(self, prefix: str) -> Dispute:
        """Explain why a task failed as not reproducible. Problems: not-found, ambiguous,
        no-dispute."""
        disputed = await self._find_disputed(prefix)
        claimed = None
        fact = disputed.fact
        row = disputed.row
        with suppress(Problem):  # the difference is then unknown
            claimed = await self._get_output(row, fact.item if row.items > 1 else None)
        return Dispute(
            executor=compute_peer_id(fact.executor),
            items=tuple(sorted(disputed.items)),
            others_confirmed=fact.others_confirmed,
            item=fact.item,
            difference=await disputed.find_difference(self._place, claimed),
            outvoted=(await self.task(row.task.hex())).outvoted,
        )

    async def fetch_disputed(self, prefix: str) -> bytes:
        """The seller's output for a task that is not reproducible, or for one of its items.
        Problems: no-dispute, and those of `result`."""
        disputed = await self._find_disputed(prefix)
        _, number = split_id(prefix)
        output = await self._get_output(disputed.row, number)
        if output is None:
            raise explain_no_result(await self.task(prefix))
        return output

    async def _find_disputed(self, prefix: str) -> DisputedResult:
        row = await self._find_task(prefix)
        if disputed := await read_disputed_result(self._place, row):
            return disputed
        name = row.task.hex()[:16]
        detail = f"expected a task that failed as not reproducible, but {name} is {row.state}"
        raise Problem("no-dispute", detail, remedy=f"see `econode task show {name}`", status=409)

    async def _find_item(self, prefix: str) -> tuple[TaskRow, int | None]:
        """The task's row as it applies to the item that `prefix` names, and that item's number."""
        row = await self._find_task(prefix)
        _, number = split_id(prefix)
        if number is not None and (disputed := await read_disputed_result(self._place, row)):
            return disputed.view(number), number
        return row, number

    async def list_rejections(self, prefix: str) -> Rejections:
        """List a pack's rejected inputs with the reasons. Problems: not-found, ambiguous,
        no-result."""
        row = await self._find_task(prefix)
        check_number(row, 0)
        self._check_party(row)
        if row.output is None:
            raise explain_no_result(await self.task(row.task.hex()))
        reasons = await self._items.list_rejections(row)
        return Rejections(reasons={str(number): reason for number, reason in reasons.items()})

    def choose_pack_size(self, task_ids: Sequence[bytes], left: int | None) -> PackSize:
        """The number of inputs for a job's next pack; see `RunTimes.choose_size`."""
        return self._place.services[RunTimes].choose_size(task_ids, left)

    async def task_log(self, prefix: str, agent: str | None, offset: int) -> TaskLog:
        """The next piece of a task's standard error, from its seller; see `read_task_log`."""
        return await read_task_log(self._place, await self._find_task(prefix), agent, offset)

    async def result(self, prefix: str) -> bytes:
        """The output of a task, fetched from its holders if this node lacks it. Problems:
        not-found, ambiguous, no-result (not yet, or failed)."""
        return await self._read_result(prefix, *await self._find_item(prefix))

    async def explain_result(self, prefix: str) -> tuple[bytes, str, str]:
        """`result`, why its seller has got the task, and a warning if that seller is known to be
        bad."""
        row, number = await self._find_item(prefix)
        return await self._read_result(prefix, row, number), *await self._explain_award(row)

    async def _read_result(self, prefix: str, row: TaskRow, number: int | None) -> bytes:
        output = await self._get_output(row, number)
        if output is None:
            raise explain_no_result(await self.task(prefix))
        if number is None or row.items == 1:  # one item of a pack leaves the others unread
            self._unread.note_read(self._committee, row.task)
        return output

    def _check_party(self, row: TaskRow) -> None:
        """A member stores the results of others, and does not show them."""
        verifiers = (row.verifiers[i : i + 32] for i in range(0, len(row.verifiers), 32))
        if self._node.key.public not in (row.requester, row.winner, *verifiers):
            detail = "a task's result goes only to its buyer, and to those who ran or checked it"
            remedy = f"ask its buyer, {compute_peer_id(row.requester)}, for a copy"
            raise Problem("not-a-party", detail, remedy=remedy, status=403)

    async def _get_output(self, row: TaskRow, number: int | None) -> bytes | None:
        self._check_party(row)
        if number is not None:
            return await self._items.get_output(row, number)
        return None if row.output is None else await self._fetch_output(row)

    async def _fetch_output(self, row: TaskRow) -> bytes:
        node = self._node
        assert row.output is not None
        if row.requester != node.key.public:
            return await fetch_output(node, row)
        data = await self._unread.read(self._committee, row)
        node.blobs.store.store.keep(row.output)
        return node.seals.open_own(data) or data

    async def _find_own_task(self, prefix: str) -> tuple[TaskRow, Task]:
        """Find an open task that this account may accept or cancel.

        Raises Problem if the committee would reject the operation and still charge its fee, or if
        the request's API token did not submit the task.
        """
        row = await self._find_task(prefix)
        _, item_number = split_id(prefix)
        if item_number is not None:
            raise Problem(
                "item-of-pack",
                f"{prefix} is one input of a pack, which is accepted or cancelled only as a whole",
                remedy=f"name the pack, with all its {row.items} inputs: {row.task.hex()[:16]}",
                status=409,
            )
        task = self._place.chain.state.books.tasks.get(row.task)
        if task is None:
            # Setting `where` lets clients tell this local refusal, which is free, from the same
            # refusal by the committee, which costs a fee.
            detail = f"the task has ended: it is {row.state}"
            where = f"task {row.task.hex()[:16]}"
            raise explain_reason("unknown_task", detail, where=where)
        if task.requester != self._node.key.public:
            raise explain_reason("not_requester")
        await check_tasks(self._place, [task.id])
        return row, task

    async def answer_task(self, prefix: str, paid_ppm: int, judged: int = 0) -> task_schemas.Task:
        """Accept a delivered result at `paid_ppm` of its price, and return the task. `judged` is
        as for `note_answer`. Raises Problem."""
        if await finish_earlier_attempt(self._place):
            return await self.task(prefix)
        row, task = await self._find_own_task(prefix)
        if paid_ppm and row.items > 1 and row.output and task.executor in task.works:
            await self._items.check_delivery(row, task.works[task.executor].pack)
        if task.stage == "acceptance":
            await note_answer(self._place, row, self._waits, paid_ppm, judged)
        await order(self._place, AcceptWork(row.task, row.round, paid_ppm))
        return await self.task(row.task.hex())

    async def rate_task(self, prefix: str, is_right: bool) -> Rated:
        """Rate the result of a task, or of one input of a pack. Raises Problem."""
        row, number = await self._find_item(prefix)
        await self._waits.load_former_names(self._place, [row])
        task = await self.task(prefix)
        if await self._get_output(row, number) is None:
            raise explain_no_result(task)
        return await rate_task(self._place, row, task, is_right=is_right)

    async def cancel_task(self, prefix: str) -> task_schemas.Task:
        """Cancel a task, and return it. Raises Problem."""
        if await finish_earlier_attempt(self._place):
            return await self.task(prefix)
        row, _ = await self._find_own_task(prefix)
        self._jobs.note_fee(self._place, row.task)
        self._follow_ups.note_cancelled(row.task)
        await order(self._place, CancelTask(row.task))
        return await self.task(row.task.hex())

    async def _find_task(self, prefix: str) -> TaskRow:
        """Find a task's row, or that of the task that has taken its place: a second copy that has
        won, or the order at another seller.

        The row is at least as new as the position that `status` reports. So a client that reads the
        status, then the task, and then follows the log from that position, misses nothing.
        """
        prefix, _ = split_id(prefix)
        await self._node.ledger.flush()
        rows = await self._node.ledger.find_tasks(self._committee, prefix)
        rows = rows or await self._unread.find_rows(self._committee, prefix)
        if not rows:
            state = await self._node.ledger.get_begin(self._committee)
            begin = None if state is None else state.position
            remedy = "`econode task list` shows all tasks"
            raise explain_absence(begin, "task", prefix, remedy)
        if len(rows) > 1:
            raise ambiguous("tasks", prefix)
        await check_agent_reaches(self._place, rows[0].task)
        if rows[0].state in ("cancelled", "failed") and (
            copy := self._place.services[Hurrier].won.get(rows[0].task)
        ):
            return await self._find_task(copy.hex())
        if successor := await self._follow_ups.find_successor(rows[0]):
            return await self._find_task(successor.hex())
        return rows[0]

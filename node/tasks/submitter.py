"""Opens this node's tasks in one committee, within the credits of the account and of their job."""

from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from crdt import facts
from node.network.replication.receipts import NotHeld
from node.place import Place
from node.problem import Problem
from node.schemas.tasks import TaskBatch, TasksSubmitted
from node.services import once
from node.services.orders import order
from node.tasks.files.service import replicate_files
from node.tasks.jobs.meanings import CapabilityName
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from node.tasks.pacing import (
    Promise,
    add_reserves,
    check_key_fees,
    promise_credits,
    take_affordable,
    take_reservable,
)
from node.tasks.shortlister import Shortlister
from node.tasks.shortlists import Substitution
from node.tasks.specs import list_budget_notes, list_notes, make_specs
from node.tasks.versions import find_meaning, list_capability_names, pin_versions
from protocols.ledger.operations.operation import OpenTasks, TaskSpec
from protocols.ledger.task_model import compute_task_id
from protocols.tasks.keys import compute_key_fees


class TaskSubmitter:
    """Turns requests for tasks into ordered operations."""

    def __init__(self, place: Place) -> None:
        self._node = place.node
        self._place = place
        self._jobs = place.services[Jobs]
        self._promises: list[Promise] = []
        """The credits set aside for submissions that are still in progress."""

    async def submit(
        self,
        wanted: TaskBatch,
        names: Sequence[CapabilityName] = (),
        substitution: Substitution | None = None,
    ) -> TasksSubmitted:
        """Open tasks, as `TaskService.submit_tasks` describes. With a `substitution`, the one task
        takes the place of an earlier one."""
        await once.discard_unexecuted_attempt(self._place)
        async with self._jobs.admit(wanted.run or None) as job:
            names = names or list_capability_names(self._place.id, wanted)
            if job is not None:
                wanted = pin_versions(self._place, job, wanted, names)
            shortlister = Shortlister(self._place, wanted, substitution)
            try:
                return await self._submit(wanted, job, names, shortlister)
            finally:
                shortlister.forget_unopened()

    async def _submit(
        self,
        batch: TaskBatch,
        job: TrackedJob | None,
        names: Sequence[CapabilityName],
        shortlister: Shortlister,
    ) -> TasksSubmitted:
        notes = list_notes(self._place, batch)
        specs = await make_specs(self._place, batch, narrow=shortlister.narrow)
        notes += list_budget_notes(batch, specs)
        specs = shortlister.limit(specs)
        if batch.reserve_max is not None:
            specs = take_reservable(self._place, specs, batch, batch.reserve_max)
        if not once.is_repeated():
            if job is not None:
                self._keep_versions(job, names, shortlister)
            if job is not None and job.unspent_credits is not None:
                specs = take_reservable(
                    self._place, specs, batch, job.unspent_credits, job.reserved_credits
                )
            if batch.paced and not batch.options.pool:
                specs = take_affordable(self._place, specs, self._promises)
            else:
                check_key_fees(self._place, specs, batch.options.pool, self._promises)
            limits = [] if batch.reserve_max is None else [batch.reserve_max]
            if job and job.unspent_credits is not None:
                half_of_unspent_budget = job.unspent_credits // 2
                limits.append(half_of_unspent_budget - job.reserved_credits)
            specs = add_reserves(self._place, specs, self._promises, limits, batch.options.pool)
        with promise_credits(self._place, specs, self._promises):
            is_repeated = once.is_repeated()
            submitted = await self._open_tasks(specs, batch, notes, job, names)
        if not is_repeated:
            shortlister.note_opened(submitted.tasks)
        return replace(submitted, ahead=shortlister.ahead)

    def _keep_versions(
        self, job: TrackedJob, names: Sequence[CapabilityName], shortlister: Shortlister
    ) -> None:
        """Raises Problem if a name stands for another version than in the job's earlier tasks."""
        meanings = job.record.meanings
        for named, chosen in dict(zip(names, shortlister.list_chosen(), strict=False)).items():
            meaning = find_meaning(named, chosen, meanings.get(named.key))
            self._jobs.check_meanings(job, [(named, meaning.id)])
            if meaning.group:
                meanings[named.key] = meaning

    async def _open_tasks(
        self,
        specs: Sequence[TaskSpec],
        batch: TaskBatch,
        notes: tuple[str, ...],
        job: TrackedJob | None,
        names: Sequence[CapabilityName] = (),
    ) -> TasksSubmitted:
        node = self._node
        place = self._place
        others = [key for key in place.committee.members if key != node.key.public]
        await replicate_files(place, specs)
        try:
            receipts = await place.receipts.gather(
                {spec.input: spec.input_bytes for spec in specs}, others
            )
        except NotHeld as error:
            raise Problem(
                "inputs-not-held",
                str(error),
                remedy="see `econode peers`: are enough members connected?",
                status=503,
            ) from None
        body = OpenTasks(tuple(specs), tuple(receipts), batch.options.pool)
        marks = [task.marks or b"" for task in batch.tasks]
        record_in_job = (
            partial(self._jobs.settling.record, job, place, marks, names=names) if job else None
        )
        is_repeated = once.is_repeated()
        ordered = await order(place, body, is_last=True, keep=record_in_job)
        if job and is_repeated:
            await self._jobs.settling.record_once(job, place, marks, ordered, names)
        nonce = ordered.request.operation.nonce
        ids = [
            compute_task_id(node.network, place.id, node.key.public, nonce, i).hex()
            for i in range(len(batch.tasks))
        ]
        by_id = {
            fact.task.hex(): fact for fact in ordered.facts if isinstance(fact, facts.TaskOpened)
        }
        opened = [by_id[task] for task in ids if task in by_id]
        state = place.chain.state
        fees = state.parameters.operation_fee
        if not state.books.rules.escrowed_key_fees:
            fees += sum(compute_key_fees(state, fact.terms) for fact in opened)
        return TasksSubmitted(
            tasks=tuple(fact.task.hex() for fact in opened),
            reserved=tuple(sum(move.amount for move in fact.moves) for fact in opened),
            fees=fees,
            position=ordered.position,
            notes=notes,
        )

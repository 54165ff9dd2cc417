"""Submits a batch of tasks to the committee with the shortest queue, and locates them later.

The candidates are the founding committee (`main`) and the "grown" ones, which were formed under
load.
"""

from collections.abc import Callable

import trio
from msgspec.structs import replace

from node.ledger.crossings.carrier import count_waiting as count_crossing
from node.ledger.growth.chooser import Chooser
from node.ledger.growth.grown import GrownCommittees, read_report
from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.committees import Committee
from node.schemas.tasks import TaskBatch, TasksSubmitted
from node.services import once
from node.tasks.capability_names import ChosenCapability
from node.tasks.items import split_id
from node.tasks.service import TaskService
from node.tasks.versions import list_capability_names
from protocols.genesis import MAIN_COMMITTEE
from protocols.ledger.growth import buying
from protocols.ledger.growth.consent import is_grown, sum_credits
from protocols.ledger.growth.load import count_waiting, count_workers

_ID_DIGITS = 64


class SpreadService:
    """Handles the API requests about tasks that name no committee.

    Without `[growth] buy`, or without a grown committee, it passes them unchanged to the founding
    committee. The conventions of `NodeService` apply. `at` returns a committee's task service.
    """

    def __init__(self, node: NodeContext, at: Callable[[str], TaskService]) -> None:
        self._node = node
        self._get_task_service = at
        self._grown = node.services[GrownCommittees]
        self._chooser = node.services[Chooser]
        self.choose_pack_size = self._chooser.choose_pack_size

    async def submit(self, batch: TaskBatch) -> TasksSubmitted:
        """Submit tasks from the front of the batch to the committee where they wait least.

        The response may cover only part of the batch. Raises the Problems of `submit_tasks`.
        """
        main = self._node.main
        earlier_committee = once.get_earlier_attempt_committee()
        if earlier_committee is not None and earlier_committee != main.id:
            # A retry must go to the same committee, or its tasks would be opened twice.
            capability = self._chooser.choose_capability(batch)
            return await self._submit_in(self._node.places[earlier_committee], batch, capability)
        if earlier_committee or not self._chooser.may_use_other_committees(batch):
            return await self._get_task_service(MAIN_COMMITTEE).submit_tasks(batch)
        capability, cost_max = await self._chooser.quote(batch)
        place, count = await self._chooser.choose_place(batch, capability, cost_max)
        batch = replace(batch, tasks=batch.tasks[:count])
        if place is not main:
            try:
                return await self._submit_in(place, batch, capability)
            except Problem as problem:  # any Problem means that no task was opened
                self._chooser.note_refusal(place, problem)
                if once.is_repeated():  # the idempotency key is bound to the refused operation
                    raise _must_wait_problem(
                        f"committee {place.name} refused the tasks, and opened none"
                    ) from None
        try:
            return await self._submit_in(main, batch, None)
        except Problem as problem:
            if problem.type == "insufficient-credits" and self._are_credits_returning(cost_max):
                raise _must_wait_problem(
                    "the credits for the next task have not returned to `main` yet"
                ) from None
            raise

    async def locate(self, committee: str, name: str) -> str:
        """Return the name of the committee that has the task whose id begins with `name`.

        That is `committee`, unless it is the founding committee and only a grown one has the task.
        Problem: ambiguous.
        """
        node = self._node
        grown = [place for place in node.places.values() if is_grown(place.name)]
        if committee != MAIN_COMMITTEE or not grown:
            return committee
        await node.ledger.flush()
        prefix = split_id(name)[0].lower()
        matches = []
        for place in (node.main, *grown):
            if await node.ledger.find_tasks(place.id, prefix):
                matches.append(place.name)
                if len(prefix) == _ID_DIGITS:
                    break
        if len(matches) > 1:
            detail = f"the ids of tasks in {' and '.join(matches)} begin with {prefix}"
            raise Problem("ambiguous", detail, remedy="give more digits")
        return matches[0] if matches else committee

    async def _submit_in(
        self, place: Place, batch: TaskBatch, capability: ChosenCapability | None
    ) -> TasksSubmitted:
        """Submit the tasks in `place`, with the `capability` chosen in `main`, if one is given."""
        self._grown.used_at[place.id] = trio.current_time()
        names = list_capability_names(self._node.main.id, batch)
        batch = batch if capability is None else _pin_capability(batch, capability)
        return replace(
            await self._get_task_service(place.name).submit_tasks(batch, names),
            committee=place.name,
        )

    def _are_credits_returning(self, cost_max: int) -> bool:
        """Whether this node will be able to pay `cost_max` credits for a task in `main` once its
        credits have returned from grown committees. Also True while any transfer is in transit.
        """
        node = self._node
        consent = self._grown.consent
        total = node.main.chain.state.stake.get(consent.me, "free")
        for place in self._grown.list_reachable():
            if count_crossing(place, node.main) or count_crossing(node.main, place):
                return True
            if place.name != node.config.committees.home:
                state = place.chain.state
                total += buying.compute_withdrawal(consent, state)
                total += state.stake.get(consent.me, "escrow")
        return total > cost_max + node.main.chain.state.parameters.operation_fee


def _must_wait_problem(detail: str) -> Problem:
    return Problem("must-wait", detail, remedy="try again in a moment", status=403)


def _pin_capability(batch: TaskBatch, capability: ChosenCapability) -> TaskBatch:
    """Return the batch with its capability's name replaced by the id and the verification that were
    chosen in `main`, so that another committee runs the same capability.
    """
    tasks = tuple(replace(task, capability=capability.id.hex()) for task in batch.tasks)
    return replace(
        batch, tasks=tasks, options=replace(batch.options, verification=capability.verification)
    )


def add_load(node: NodeContext, committee: Committee) -> Committee:
    """Add to a committee's description the figures that this node has about its load, such as the
    number of sellers.
    """
    id_ = bytes.fromhex(committee.id)
    if (place := node.places.get(id_)) is not None:
        state = place.chain.state
        load = {"workers": count_workers(state), "waiting": count_waiting(state)}
        return replace(committee, **load, own_credits=sum_credits(node.key.public, state))
    formed = node.main.chain.state.books.formed.get(id_)
    report = None if formed is None else read_report(node, formed)
    if report is None:
        return committee
    return replace(committee, workers=report.workers)

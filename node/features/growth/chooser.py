"""Chooses the committee in which a job's next tasks wait least, and sends credits there."""

import logging
from collections.abc import Sequence

import trio
from msgspec.structs import replace

from econode.formats.pack_format import compute_item_bytes
from node.agents.fit import find_misfit
from node.agents.supply import read_supply
from node.consensus.account import Ordered
from node.features.growth.grown import GrownCommittees
from node.features.tasks.capability_names import Chosen
from node.features.tasks.run_times import RunTimes
from node.features.tasks.schemas import PackSize
from node.features.tasks.specs import choose_for, make_specs
from node.grants.costs import Part, compute_task_most
from node.grants.purse import ASKER, reserving
from node.logger.lines import about
from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.refusals import Rejection
from node.schemas.service import TaskBatch
from protocols.economy.operations.operation import Export
from protocols.growth import buying
from protocols.growth.buying import Queue

logger = logging.getLogger("econode.growth")

_ARRIVAL_SECONDS, _LOOK_SECONDS = 10.0, 0.05
"""How long a request waits for a sum while the founding committee is busy; how often it looks."""
_AVOIDED_SECONDS = 30.0
"""A committee gets no tasks for so long after it refused some, or a sum for it was refused."""
_ROUND_TRIP_FEES = 4
"""A sum and its rest are each exported and imported."""


class Chooser:
    """Its methods raise the Problems of `submit_tasks`."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._avoided_until: dict[bytes, float] = {}
        self._sums: dict[bytes, Ordered] = {}
        """By committee, the last sum that was sent there."""

    @property
    def _grown(self) -> GrownCommittees:
        return self._node.services[GrownCommittees]

    def may_spread(self, wanted: TaskBatch) -> bool:
        # Other checkers may refuse a named fee.
        is_free = wanted.paced and not wanted.options.pool and wanted.options.check_fee is None
        is_alike = len({task.capability for task in wanted.tasks}) == 1
        return self._node.config.growth.buy and is_free and is_alike and self._grown.has_any()

    async def quote(self, wanted: TaskBatch) -> tuple[Chosen, int]:
        """The capability, and the most that the first task can cost."""
        (spec,) = await make_specs(self._node.main, replace(wanted, tasks=wanted.tasks[:1]))
        return self.choose_capability(wanted), compute_task_most(self._node.main, spec)

    def choose_pack_size(self, like: Sequence[bytes], left: int | None) -> PackSize:
        """`RunTimes.choose_size` for a job whose tasks may be in several committees."""
        main, me = self._node.main, self._node.key.public
        places = self._list_places() if self._node.config.growth.buy else []
        earlier = [x for each in (*places, main) for x in each.services[RunTimes].recall(like)]
        slots = []
        if places and earlier:
            offered = earlier[-1].opened.capability, earlier[-1].opened.terms.verification
            slots = [buying.read_queue(each.chain.state, me, *offered).slots for each in places]
        part = None if left is None else -(-left // (1 + sum(map(bool, slots))))
        size = main.services[RunTimes].fit(earlier, part)
        return replace(size, slots=size.slots + sum(slots)) if size.slots else size

    def _list_places(self) -> list[Place]:
        now = trio.current_time()
        usable = self._grown.list_usable()
        return [place for place in usable if self._avoided_until.get(place.id, now) <= now]

    def choose_capability(self, wanted: TaskBatch) -> Chosen:
        verification = wanted.options.get_verification()
        return choose_for(self._node.main, wanted.tasks[0].capability, verification)

    async def choose_place(self, wanted: TaskBatch, chosen: Chosen, most: int) -> tuple[Place, int]:
        """The committee for the first tasks, which cost up to `most` each, and their number."""
        self._note_refused_sums()
        places, consent, count = self._node.places, self._grown.consent, len(wanted.tasks)
        home, queues = self._read_queue(self._node.main, chosen), self._list_queues(wanted, chosen)
        best, _ = buying.choose_queue(consent, home, queues, count)
        if best is not home:
            await self._fill(places[best.committee], best, most, len(queues))
        states = {each.committee: places[each.committee].chain.state for each in queues}
        paid = {id_: buying.count_spendable(consent, x) // most for id_, x in states.items()}
        best, count = buying.choose_queue(
            consent, home, [x for x in queues if paid[x.committee]], count
        )
        return places[best.committee], min(count, paid.get(best.committee, count))

    def _read_queue(self, place: Place, chosen: Chosen) -> Queue:
        me = self._node.key.public
        return buying.read_queue(place.chain.state, me, chosen.id, chosen.verification)

    def _list_queues(self, wanted: TaskBatch, chosen: Chosen) -> list[Queue]:
        """The grown committees that would do the tasks within their budget, and check the results
        no less than the founding one."""
        if chosen.form is not None:  # a committee with fewer agents would seat fewer voters
            return []
        work = self._node.key.public, chosen.id, max(task.items or 0 for task in wanted.tasks)
        needs_members = buying.has_verifiers(self._node.main.chain.state, *work)
        asked = (chosen.id, work[0], wanted.options.make_terms(chosen.verification))
        queues = (
            self._read_queue(place, chosen)
            for place in self._list_places()
            if not needs_members or buying.has_verifiers(place.chain.state, *work)
            if find_misfit(place.chain.state.books, *asked) is None
            if self._fits_budget(place, wanted, chosen)
        )
        return [queue for queue in queues if queue.slots]

    def _fits_budget(self, place: Place, wanted: TaskBatch, chosen: Chosen) -> bool:
        """Whether a seller there is known to take each task for the named budget, if there is one.
        The committee would open a task that no seller takes, and let it fail."""
        if not wanted.budget:
            return True
        node, store = self._node, self._node.blobs.store.store
        inputs = ((bytes.fromhex(task.input), task.items or 1) for task in wanted.tasks)
        sizes = (compute_item_bytes(store.size(x), items) for x, items in inputs if store.has(x))
        offered = node.key.public, chosen.id, chosen.verification
        terms = wanted.options.make_terms(chosen.verification)
        supply = read_supply(place.chain.state, node.logs.directory, *offered, terms)
        asks = supply.list_asks(max(sizes, default=0), wanted.options.lease_ms)
        return bool(asks) and asks[0] <= wanted.budget

    async def _fill(self, place: Place, queue: Queue, most: int, committees: int) -> None:
        """Send a sum to a committee whose credits run low; wait for it if no task could be paid."""
        grown, main, state = self._grown, self._node.main, place.chain.state
        if grown.moving.locked() or not buying.is_low(grown.consent, state, queue, most):
            return
        async with grown.moving:
            funds = await grown.read_funds()
            if funds is None or funds.on_the_way[place.id]:
                return
            allowance = min(funds.allowance, _read_token_room(main, funds.allowance))
            amount = buying.compute_sum(
                grown.consent, main.chain.state, state, queue, most, committees, allowance
            )
            if not amount or (ordered := await self._send(place, amount)) is None:
                return
        self._sums[place.id] = ordered
        with trio.move_on_after(_ARRIVAL_SECONDS):
            while (
                ordered.rejected is None
                and main.chain.state.books.tasks
                and buying.count_spendable(grown.consent, state) < most
            ):
                await trio.sleep(_LOOK_SECONDS)

    def _note_refused_sums(self) -> None:
        """Another sum would be refused, too, for another fee."""
        for committee, ordered in list(self._sums.items()):
            if ordered.rejected is not None:
                del self._sums[committee]
                self._avoided_until[committee] = trio.current_time() + _AVOIDED_SECONDS
                logger.warning(
                    "this node %s, but that failed: %s",
                    f"sends credits to {self._node.places[committee].name} to pay for tasks there",
                    Rejection(ordered.rejected),
                    extra=about("growth_step_failed", step="sent"),
                )

    async def _send(self, place: Place, amount: int) -> Ordered | None:
        """The sum stays the owner's, so the request's token is charged only the fees of moving."""
        main = self._node.main
        fees = _ROUND_TRIP_FEES * main.chain.state.parameters.operation_fee
        async with reserving(main, [Part("fee", fees)] if fees else []) as hold:
            ordered = main.account.prepare(Export(place.id, self._node.key.public, amount))
            if ordered is None:
                return None
            with trio.CancelScope(shield=True):  # a nonce that is never sent would stop the account
                await hold(ordered)
                main.account.release(ordered)
        self._grown.steps["sent"] += 1
        self._grown.used_at[place.id] = trio.current_time()
        logger.info(
            "this node sends %d credits to %s to pay for tasks there",
            amount,
            place.name,
            extra=about("growth_sum_sent", committee=place.name, amount=amount),
        )
        return ordered

    def note_refusal(self, place: Place, problem: Problem) -> None:
        if problem.type not in ("must-wait", "limit-reached", "job-cancelled", "job-replaced"):
            self._avoided_until[place.id] = trio.current_time() + _AVOIDED_SECONDS
            logger.warning(
                "committee %s took no tasks, so they go to the founding committee: %s",
                place.name,
                problem.detail,
                extra=about("growth_tasks_refused", committee=place.name, reason=problem.type),
            )


def _read_token_room(main: Place, unlimited: int) -> int:
    """The credits that the request's token may still spend, after the fees of moving a sum."""
    asker = ASKER.get()
    if asker is None or asker.grant.limit is None:
        return unlimited
    fees = _ROUND_TRIP_FEES * main.chain.state.parameters.operation_fee
    return asker.grant.limit - asker.grant.spent - asker.grant.reserved - fees

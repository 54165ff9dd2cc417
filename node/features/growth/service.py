"""Sends a batch's tasks to the committee with the shortest queue, and finds them there again."""

import logging
from collections.abc import Callable, Sequence

import trio
from msgspec.structs import replace

from econode.pack_format import compute_item_bytes
from node.agents.fit import find_misfit
from node.agents.supply import read_supply
from node.consensus.account import Ordered
from node.features.crossings.carrier import count_waiting as count_crossing
from node.features.growth.grown import GrownCommittees, read_report
from node.features.tasks.capability_names import Chosen
from node.features.tasks.items import split_id
from node.features.tasks.run_times import RunTimes
from node.features.tasks.schemas import PackSize
from node.features.tasks.service import TaskService
from node.features.tasks.specs import choose_for, make_specs
from node.grants.costs import Part, compute_task_most
from node.grants.purse import ASKER, reserving
from node.logger.lines import about
from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.committees import Committee
from node.schemas.refusals import Rejection
from node.schemas.service import TaskBatch, TasksSubmitted
from node.services import once
from protocols.economy.operations.operation import Export
from protocols.genesis import MAIN_COMMITTEE
from protocols.growth import buying
from protocols.growth.buying import Queue
from protocols.growth.consent import count_held, is_grown
from protocols.growth.load import count_waiting, count_workers

logger = logging.getLogger("econode.growth")

_ARRIVAL_SECONDS, _LOOK_SECONDS = 10.0, 0.05
"""How long a request waits for a sum while the founding committee is busy; how often it looks."""
_AVOIDED_SECONDS = 30.0
"""A committee gets no tasks for so long after it refused some, or a sum for it was refused."""
_ROUND_TRIP_FEES = 4
"""A sum and its rest are each exported and imported."""
_ID_DIGITS = 64


class SpreadService:
    """Answers the requests about tasks that name no committee. Without `[growth] buy`, or without
    a grown committee, it passes them to the founding committee as they are.

    The conventions of `NodeService` apply. `at` gives the service of a committee.
    """

    def __init__(self, node: NodeContext, at: Callable[[str], TaskService]) -> None:
        self._node, self._at = node, at
        self._avoided_until: dict[bytes, float] = {}
        self._sums: dict[bytes, Ordered] = {}
        """By committee, the last sum that was sent there."""

    @property
    def _grown(self) -> GrownCommittees:
        return self._node.services[GrownCommittees]

    async def submit(self, wanted: TaskBatch) -> TasksSubmitted:
        """Open the first of the tasks where they wait least. Problems: as of `submit_tasks`."""
        main, begun, options = self._node.main, once.get_begun_committee(), wanted.options
        if begun is not None and begun != main.id:  # another committee would open them again
            pinned = _pin(wanted, self._choose_capability(wanted))
            return await self._open(self._node.places[begun], pinned)
        # Other verifiers may refuse a named fee.
        is_free = wanted.paced and not (options.pool or options.check_fee is not None or begun)
        is_alike = len({task.capability for task in wanted.tasks}) == 1
        if not (self._node.config.growth.buy and is_free and is_alike and self._grown.has_any()):
            return await self._at(MAIN_COMMITTEE).submit_tasks(wanted)
        (spec,) = await make_specs(main, replace(wanted, tasks=wanted.tasks[:1]))
        chosen, most = self._choose_capability(wanted), compute_task_most(main, spec)
        place, count = await self._choose(wanted, chosen, most)
        wanted = replace(wanted, tasks=wanted.tasks[:count])
        if place is not main:
            try:
                return await self._open(place, _pin(wanted, chosen))
            except Problem as problem:  # each says that nothing was opened
                self._note_refusal(place, problem)
                if once.is_repeated():  # the request's key belongs to the refused operation
                    raise _wait(
                        f"committee {place.name} refused the tasks, and opened none"
                    ) from None
        try:
            return await self._open(main, wanted)
        except Problem as problem:
            if problem.type == "insufficient-credits" and self._is_coming_back(most):
                raise _wait(
                    "the credits for the next task have not returned to `main` yet"
                ) from None
            raise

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

    async def locate(self, committee: str, name: str) -> str:
        """The committee in which to ask for a task: the named one, unless that is the founding
        committee, which does not have the task, and a grown one does. Problem: ambiguous."""
        node = self._node
        grown = [place for place in node.places.values() if is_grown(place.name)]
        if committee != MAIN_COMMITTEE or not grown:
            return committee
        await node.ledger.flush()
        prefix, found = split_id(name)[0].lower(), []
        for place in (node.main, *grown):
            if await node.ledger.find_tasks(place.id, prefix):
                found.append(place.name)
                if len(prefix) == _ID_DIGITS:
                    break
        if len(found) > 1:
            detail = f"the ids of tasks in {' and '.join(found)} begin with {prefix}"
            raise Problem("ambiguous", detail, remedy="give more digits")
        return found[0] if found else committee

    def _list_places(self) -> list[Place]:
        now = trio.current_time()
        usable = self._grown.list_usable()
        return [place for place in usable if self._avoided_until.get(place.id, now) <= now]

    def _choose_capability(self, wanted: TaskBatch) -> Chosen:
        verification = wanted.options.get_verification()
        return choose_for(self._node.main, wanted.tasks[0].capability, verification)

    async def _choose(self, wanted: TaskBatch, chosen: Chosen, most: int) -> tuple[Place, int]:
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

    async def _open(self, place: Place, wanted: TaskBatch) -> TasksSubmitted:
        self._grown.used_at[place.id] = trio.current_time()
        return replace(await self._at(place.name).submit_tasks(wanted), committee=place.name)

    def _note_refusal(self, place: Place, problem: Problem) -> None:
        if problem.type not in ("must-wait", "limit-reached"):
            self._avoided_until[place.id] = trio.current_time() + _AVOIDED_SECONDS
            logger.warning(
                "committee %s took no tasks, so they go to the founding committee: %s",
                place.name,
                problem.detail,
                extra=about("growth_tasks_refused", committee=place.name, reason=problem.type),
            )

    def _is_coming_back(self, most: int) -> bool:
        """Whether credits that will return from grown committees may pay for a task."""
        node, consent = self._node, self._grown.consent
        total = node.main.chain.state.stake.get(consent.me, "free")
        for place in self._grown.list_reachable():
            if count_crossing(place, node.main) or count_crossing(node.main, place):
                return True
            if place.name != node.config.committees.home:
                state = place.chain.state
                total += buying.compute_return(consent, state)
                total += state.stake.get(consent.me, "escrow")
        return total > most + node.main.chain.state.parameters.operation_fee


def _wait(detail: str) -> Problem:
    return Problem("must-wait", detail, remedy="try again in a moment", status=403)


def _pin(wanted: TaskBatch, chosen: Chosen) -> TaskBatch:
    """The batch with what its capability's name means in the founding committee."""
    tasks = tuple(replace(task, capability=chosen.id.hex()) for task in wanted.tasks)
    return replace(
        wanted, tasks=tasks, options=replace(wanted.options, verification=chosen.verification)
    )


def _read_token_room(main: Place, unlimited: int) -> int:
    """The credits that the request's token may still spend, after the fees of moving a sum."""
    asker = ASKER.get()
    if asker is None or asker.grant.limit is None:
        return unlimited
    fees = _ROUND_TRIP_FEES * main.chain.state.parameters.operation_fee
    return asker.grant.limit - asker.grant.spent - asker.grant.reserved - fees


def add_load(node: NodeContext, committee: Committee) -> Committee:
    """The description of a committee, with what this node knows of its load."""
    id_ = bytes.fromhex(committee.id)
    if (place := node.places.get(id_)) is not None:
        state = place.chain.state
        load = {"workers": count_workers(state), "waiting": count_waiting(state)}
        return replace(committee, **load, own_credits=count_held(node.key.public, state))
    formed = node.main.chain.state.books.formed.get(id_)
    report = None if formed is None else read_report(node, formed)
    return committee if report is None else replace(committee, workers=report.workers)

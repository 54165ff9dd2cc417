"""Chooses the committee in which a job's next tasks wait least, and sends credits there.

The candidates are the founding committee (`main`) and the "grown" ones, which were formed under
load. This node has a separate account in each. A "sum" is a transfer of credits from `main` to a
grown committee, to pay for tasks there. A `Place` is this node's state in one committee.
"""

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
"""The longest wait for sent credits while `main` has open tasks; and the polling interval."""
_AVOIDED_SECONDS = 30.0
"""How long a committee gets no tasks after it refused some, or a transfer to it was refused."""
_ROUND_TRIP_FEES = 4
"""Funding a committee costs four operation fees: an export and an import to send the credits, and
another two to return the unspent rest.
"""


class Chooser:
    """Picks a committee for each batch of tasks, and funds this node's account there.

    Its methods raise the Problems of `submit_tasks`.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._avoided_until: dict[bytes, float] = {}
        self._sums: dict[bytes, Ordered] = {}
        """By committee, the operation that last sent credits there."""

    @property
    def _grown(self) -> GrownCommittees:
        return self._node.services[GrownCommittees]

    def may_spread(self, wanted: TaskBatch) -> bool:
        # Tasks for which the buyer has set a check fee stay in `main`, because another committee's
        # checkers may refuse that fee.
        is_free = wanted.paced and not wanted.options.pool and wanted.options.check_fee is None
        is_alike = len({task.capability for task in wanted.tasks}) == 1
        return self._node.config.growth.buy and is_free and is_alike and self._grown.has_any()

    async def quote(self, wanted: TaskBatch) -> tuple[Chosen, int]:
        """Return the batch's capability, and the most that its first task can cost."""
        (spec,) = await make_specs(self._node.main, replace(wanted, tasks=wanted.tasks[:1]))
        return self.choose_capability(wanted), compute_task_most(self._node.main, spec)

    def choose_pack_size(self, like: Sequence[bytes], left: int | None) -> PackSize:
        """Choose how many inputs go into one task (a pack), for a job in several committees.

        `like` names earlier tasks whose run times guide the choice, and `left` counts the job's
        remaining inputs. `RunTimes.choose_size` makes this choice for one committee.
        """
        main = self._node.main
        me = self._node.key.public
        places = self._list_places() if self._node.config.growth.buy else []
        earlier = [x for each in (*places, main) for x in each.services[RunTimes].recall(like)]
        slots = []
        if places and earlier:
            offered = earlier[-1].opened.capability, earlier[-1].opened.terms.verification
            slots = [buying.read_queue(each.chain.state, me, *offered).slots for each in places]
        part = None if left is None else -(-left // (1 + sum(map(bool, slots))))
        size = main.services[RunTimes].fit(earlier, part)
        if size.slots:
            return replace(size, slots=size.slots + sum(slots))
        return size

    def _list_places(self) -> list[Place]:
        now = trio.current_time()
        usable = self._grown.list_usable()
        return [place for place in usable if self._avoided_until.get(place.id, now) <= now]

    def choose_capability(self, wanted: TaskBatch) -> Chosen:
        verification = wanted.options.get_verification()
        return choose_for(self._node.main, wanted.tasks[0].capability, verification)

    async def choose_place(self, wanted: TaskBatch, chosen: Chosen, most: int) -> tuple[Place, int]:
        """Choose the committee that gets the next tasks of the batch. Return it, and how many tasks
        from the front of the batch go there.

        `most` is the highest possible cost of one task.
        """
        self._note_refused_sums()
        places = self._node.places
        consent = self._grown.consent
        count = len(wanted.tasks)
        home = self._read_queue(self._node.main, chosen)
        queues = self._list_queues(wanted, chosen)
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
        """List the queues of the grown committees that can run the tasks within their budget.

        A committee that would check results less strictly than the founding one is left out.
        """
        if chosen.form is not None:  # a committee with fewer sellers would have fewer voters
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
        """Whether a seller in `place` is known to take each task for the budget, if one is set.

        Without this check, the committee would open a task that no seller takes, and let it fail.
        """
        if not wanted.budget:
            return True
        node = self._node
        store = self._node.blobs.store.store
        inputs = ((bytes.fromhex(task.input), task.items or 1) for task in wanted.tasks)
        sizes = (compute_item_bytes(store.size(x), items) for x, items in inputs if store.has(x))
        offered = node.key.public, chosen.id, chosen.verification
        terms = wanted.options.make_terms(chosen.verification)
        supply = read_supply(place.chain.state, node.logs.directory, *offered, terms)
        asks = supply.list_asks(max(sizes, default=0), wanted.options.lease_ms)
        return bool(asks) and asks[0] <= wanted.budget

    async def _fill(self, place: Place, queue: Queue, most: int, committees: int) -> None:
        """Send credits to a committee in which this node's balance is low.

        Waits for them to arrive if the balance there cannot pay for even one task.
        """
        grown = self._grown
        main = self._node.main
        state = place.chain.state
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
        """Avoid committees to which a transfer was refused: a retry would only cost another fee."""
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
        """Send `amount` credits to this node's account in `place`; None if nothing was sent.

        The credits stay the owner's, so the request's API token is charged only the transfer fees.
        """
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
    """Return the credits that the request's API token may still spend after the transfer fees, or
    `unlimited` if the token has no spending limit.
    """
    asker = ASKER.get()
    if asker is None or asker.grant.limit is None:
        return unlimited
    fees = _ROUND_TRIP_FEES * main.chain.state.parameters.operation_fee
    return asker.grant.limit - asker.grant.spent - asker.grant.reserved - fees

"""Chooses the committee in which a job's next tasks wait least, and sends credits there.

The candidates are the founding committee (`main`) and the "grown" ones, which were formed under
load. This node has a separate account in each. It transfers credits from `main` to a
grown committee, to pay for tasks there. A `Place` is this node's state in one committee.
"""

import logging
from collections.abc import Sequence

import trio
from msgspec.structs import replace

from econode.formats.pack_format import compute_item_bytes
from node.agents.fit import find_misfit
from node.agents.supply import read_supply
from node.grants.costs import CostPart, compute_task_cost_max
from node.grants.purse import ASKER, reserving
from node.ledger.growth.grown import GrownCommittees
from node.logger.lines import about
from node.pbft.account import SubmittedOperation
from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.refusals import Rejection
from node.schemas.tasks import TaskBatch
from node.tasks.capability_names import ChosenCapability
from node.tasks.run_times import RunTimes
from node.tasks.schemas import PackSize
from node.tasks.specs import choose_for, make_specs
from protocols.ledger.growth import buying
from protocols.ledger.growth.buying import Queue
from protocols.ledger.operations.operation import Export

logger = logging.getLogger("econode.growth")

_ARRIVAL_SECONDS, _POLL_SECONDS = 10.0, 0.05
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
        self._last_transfers: dict[bytes, SubmittedOperation] = {}
        """By committee, the operation that last sent credits there."""

    @property
    def _grown(self) -> GrownCommittees:
        return self._node.services[GrownCommittees]

    def may_use_other_committees(self, batch: TaskBatch) -> bool:
        # Tasks for which the buyer has set a check fee stay in `main`, because another committee's
        # checkers may refuse that fee.
        is_movable = batch.paced and not batch.options.pool and batch.options.check_fee is None
        has_one_capability = len({task.capability for task in batch.tasks}) == 1
        return (
            self._node.config.growth.buy
            and is_movable
            and has_one_capability
            and self._grown.follows_any()
        )

    async def quote(self, batch: TaskBatch) -> tuple[ChosenCapability, int]:
        """Return the batch's capability, and the most that its first task can cost."""
        first = replace(batch, tasks=batch.tasks[:1])
        (spec,) = await make_specs(self._node.main, first, has_budget=True)  # it buys nothing
        return self.choose_capability(batch), compute_task_cost_max(self._node.main, spec)

    def choose_pack_size(self, similar_tasks: Sequence[bytes], inputs_left: int | None) -> PackSize:
        """Choose how many inputs go into one task (a pack), for a job in several committees.

        `similar_tasks` names earlier tasks whose run times guide the choice, and `inputs_left`
        counts the job's remaining inputs. `RunTimes.choose_size` makes this choice for one
        committee.
        """
        main = self._node.main
        me = self._node.key.public
        places = self._list_candidates() if self._node.config.growth.buy else []
        earlier = [
            task
            for place in (*places, main)
            for task in place.services[RunTimes].list_measurements(similar_tasks)
        ]
        slots = []
        if places and earlier:
            offered = earlier[-1].opened.capability, earlier[-1].opened.terms.verification
            slots = [buying.read_queue(place.chain.state, me, *offered).slots for place in places]
        committees = 1 + sum(1 for count in slots if count)
        inputs_per_committee = (
            None if inputs_left is None else (inputs_left + committees - 1) // committees
        )
        size = main.services[RunTimes].choose_size_from(earlier, inputs_per_committee)
        if size.slots:
            return replace(size, slots=size.slots + sum(slots))
        return size

    def _list_candidates(self) -> list[Place]:
        now = trio.current_time()
        usable = self._grown.list_usable()
        return [place for place in usable if self._avoided_until.get(place.id, now) <= now]

    def choose_capability(self, batch: TaskBatch) -> ChosenCapability:
        verification = batch.options.get_verification()
        return choose_for(self._node.main, batch.tasks[0].capability, verification)

    async def choose_place(
        self, batch: TaskBatch, capability: ChosenCapability, cost_max: int
    ) -> tuple[Place, int]:
        """Choose the committee that gets the next tasks of the batch. Return it, and how many tasks
        from the front of the batch go there.

        `cost_max` is the highest possible cost of one task.
        """
        self._note_refused_transfers()
        places = self._node.places
        consent = self._grown.consent
        count = len(batch.tasks)
        main_queue = self._read_queue(self._node.main, capability)
        queues = self._list_queues(batch, capability)
        best, _ = buying.choose_queue(consent, main_queue, queues, count)
        if best is not main_queue:
            await self._top_up(places[best.committee], best, cost_max, len(queues))
        states = {queue.committee: places[queue.committee].chain.state for queue in queues}
        affordable = {
            id_: buying.count_spendable(consent, state) // cost_max for id_, state in states.items()
        }
        best, count = buying.choose_queue(
            consent, main_queue, [queue for queue in queues if affordable[queue.committee]], count
        )
        return places[best.committee], min(count, affordable.get(best.committee, count))

    def _read_queue(self, place: Place, capability: ChosenCapability) -> Queue:
        me = self._node.key.public
        return buying.read_queue(place.chain.state, me, capability.id, capability.verification)

    def _list_queues(self, batch: TaskBatch, capability: ChosenCapability) -> list[Queue]:
        """List the queues of the grown committees that can run the tasks within their budget.

        A committee that would check results less strictly than the founding one is left out.
        """
        if capability.form is not None:  # a committee with fewer sellers would have fewer voters
            return []
        me = self._node.key.public
        items_max = max(task.items or 0 for task in batch.tasks)
        needs_checkers = buying.has_verifiers(
            self._node.main.chain.state, me, capability.id, items_max
        )
        terms = batch.options.make_terms(capability.verification)
        queues = (
            self._read_queue(place, capability)
            for place in self._list_candidates()
            if not needs_checkers
            or buying.has_verifiers(place.chain.state, me, capability.id, items_max)
            if find_misfit(place.chain.state.books, capability.id, me, terms) is None
            if self._fits_budget(place, batch, capability)
        )
        return [queue for queue in queues if queue.slots]

    def _fits_budget(self, place: Place, batch: TaskBatch, capability: ChosenCapability) -> bool:
        """Whether a seller in `place` is known to take each task for the budget, if one is set.

        Without this check, the committee would open a task that no seller takes, and let it fail.
        """
        if not batch.budget:
            return True
        node = self._node
        store = self._node.blobs.store.store
        inputs = ((bytes.fromhex(task.input), task.items or 1) for task in batch.tasks)
        sizes = (
            compute_item_bytes(store.size(digest), items)
            for digest, items in inputs
            if store.has(digest)
        )
        offered = node.key.public, capability.id, capability.verification
        terms = batch.options.make_terms(capability.verification)
        supply = read_supply(place.chain.state, node.logs.directory, *offered, terms)
        asks = supply.list_asks(max(sizes, default=0), batch.options.lease_ms)
        return bool(asks) and asks[0] <= batch.budget

    async def _top_up(self, place: Place, queue: Queue, cost_max: int, committees: int) -> None:
        """Send credits to a committee in which this node's balance is low.

        Waits for them to arrive if the balance there cannot pay for even one task.
        """
        grown = self._grown
        main = self._node.main
        state = place.chain.state
        if grown.transfer_lock.locked():
            return
        if not buying.needs_top_up(grown.consent, state, queue, cost_max):
            return
        async with grown.transfer_lock:
            funds = await grown.read_funds()
            if funds is None or funds.in_transit[place.id]:
                return
            allowance = min(funds.allowance, _read_token_allowance(main, funds.allowance))
            amount = buying.compute_lump_sum(
                grown.consent, main.chain.state, state, queue, cost_max, committees, allowance
            )
            if not amount or (transfer := await self._send_credits(place, amount)) is None:
                return
        self._last_transfers[place.id] = transfer
        with trio.move_on_after(_ARRIVAL_SECONDS):
            while (
                transfer.rejected is None
                and main.chain.state.books.tasks
                and buying.count_spendable(grown.consent, state) < cost_max
            ):
                await trio.sleep(_POLL_SECONDS)

    def _note_refused_transfers(self) -> None:
        """Avoid committees to which a transfer was refused: a retry would only cost another fee."""
        for committee, transfer in list(self._last_transfers.items()):
            if transfer.rejected is not None:
                del self._last_transfers[committee]
                self._avoided_until[committee] = trio.current_time() + _AVOIDED_SECONDS
                logger.warning(
                    "this node %s, but that failed: %s",
                    f"sends credits to {self._node.places[committee].name} to pay for tasks there",
                    Rejection(transfer.rejected),
                    extra=about("growth_step_failed", step="sent"),
                )

    async def _send_credits(self, place: Place, amount: int) -> SubmittedOperation | None:
        """Send `amount` credits to this node's account in `place`; None if nothing was sent.

        The credits stay the owner's, so the request's API token is charged only the transfer fees.
        """
        main = self._node.main
        fees = _ROUND_TRIP_FEES * main.chain.state.parameters.operation_fee
        async with reserving(main, [CostPart("fee", fees)] if fees else []) as hold:
            transfer = main.account.prepare(Export(place.id, self._node.key.public, amount))
            if transfer is None:
                return None
            with trio.CancelScope(shield=True):  # a nonce that is never sent would stop the account
                await hold(transfer)
                main.account.release(transfer)
        self._grown.step_counts["sent"] += 1
        self._grown.used_at[place.id] = trio.current_time()
        logger.info(
            "this node sends %d credits to %s to pay for tasks there",
            amount,
            place.name,
            extra=about("growth_sum_sent", committee=place.name, amount=amount),
        )
        return transfer

    def note_refusal(self, place: Place, problem: Problem) -> None:
        if problem.type not in ("must-wait", "limit-reached", "job-cancelled", "job-replaced"):
            self._avoided_until[place.id] = trio.current_time() + _AVOIDED_SECONDS
            logger.warning(
                "committee %s took no tasks, so they go to the founding committee: %s",
                place.name,
                problem.detail,
                extra=about("growth_tasks_refused", committee=place.name, reason=problem.type),
            )


def _read_token_allowance(main: Place, unlimited: int) -> int:
    """Return the credits that the request's API token may still spend after the transfer fees, or
    `unlimited` if the token has no spending limit.
    """
    asker = ASKER.get()
    if asker is None or asker.grant.limit is None:
        return unlimited
    fees = _ROUND_TRIP_FEES * main.chain.state.parameters.operation_fee
    return asker.grant.limit - asker.grant.spent - asker.grant.reserved - fees

"""Pays for tasks in one committee with credits from another.

Such a payment is a "funding". It is a saga, a series of steps that are committed one by one:
credits leave `source`, arrive in `target`, pay for the tasks there, and the rest goes back. Each
step submits an operation of this node's account, or waits for other nodes. The node stores each
signed operation before sending it, and then its outcome, so that it resumes after a restart and
submits nothing twice. docs/adr/0017 has the reasons.
"""

import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager

import trio
from msgspec.structs import replace

from crdt.facts import Exported, Fact, Rejected, TaskEnded, TaskOpened, decode_fact
from identity.errors import EconodeError, InvalidBytes
from node.grants.costs import CostPart, compute_task_cost_max, list_parts
from node.grants.purse import reserving
from node.ledger import funding_notes
from node.ledger.crossings.border_state import is_shut
from node.ledger.crossings.schemas import Stage
from node.ledger.funding_notes import ENDED, FundingNote
from node.ledger.projections import compute_deltas
from node.ledger.troubles import is_fatal
from node.logger.lines import about
from node.network.replication.receipts import NotHeld
from node.pbft.account import SubmittedOperation
from node.pbft.driver import read_clock_ms
from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.refusals import Rejection
from node.services import once
from protocols.ledger.operations.operation import AnyBody, Export, OpenTasks, TaskSpec
from protocols.ledger.requests import parse_request
from protocols.ledger.task_model import compute_task_id
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.funding")

OPEN_MAX = 64
"""The most fundings that one node has in progress at once."""
FACTS_PAGE = 500
RECEIPT_TRIES_MAX = 5
RECEIPT_PAUSE_SECONDS = 2.0
PREPARE_PAUSE_SECONDS = 0.2
"""The pause between two attempts to sign, while too many operations are pending."""


class _StepFailed(EconodeError):
    """A step failed while paying for tasks with credits from another committee. The message gives
    the reason."""


class Funder:
    """A background service that pays for tasks in one committee with credits from another: it
    transfers the credits, submits the tasks, and sends back what is left."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._open: dict[bytes, FundingNote] = {}
        self._pending_operations: dict[bytes, SubmittedOperation] = {}
        """For each funding, by its id, the signed operation whose outcome is not known yet."""
        self._changed = trio.Event()
        self._started: set[bytes] = set()
        self._steps: dict[Stage, Callable[[FundingNote], Awaitable[FundingNote]]] = {
            "leaving": self._export_credits,
            "crossing": self._await_import,
            "opening": self._begin_tasks,
            "working": self._await_tasks,
            "returning": self._return_unspent,
            "homeward": self._await_return,
        }

    # --- events from the consensus driver -----------------------------------------------------

    def on_executed(self, executed: BatchToStore) -> None:
        if self._open:
            self._wake()

    def on_transferred(self, transferred: Transferred) -> None:
        self._wake()

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: the `Carrier` service delivers the transfers."""

    def _wake(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    # --- calls from other services ------------------------------------------------------------

    def is_busy(self, committee: bytes) -> bool:
        """True while credits in `committee` belong to a funding that is under way."""
        return any(committee == funding.target for funding in self._open.values())

    async def begin(self, source: Place, target: Place, tasks: Sequence[TaskSpec]) -> FundingNote:
        """Start a funding, and return once its first operation is stored. Raises Problem."""
        if len(self._open) >= OPEN_MAX:
            raise Problem(
                "too-many-fundings",
                f"{OPEN_MAX} submissions of tasks that are paid from another committee's ledger"
                " (--funded-by) are in progress, which is the limit",
                remedy="wait until one has ended",
                status=409,
            )
        amount = compute_amount(target, tasks)
        body = Export(target.id, self._node.key.public, amount)
        parts = [
            CostPart("funding", part.most) if part.kind == "sum" else part
            for part in list_parts(source, body)
        ]
        async with reserving(source, parts) as hold:
            operation = source.account.prepare(body)
            if operation is None:
                detail = (
                    "the tasks cannot be paid for now: too many operations of this account are in"
                    " progress"
                )
                raise Problem("too-many-operations", detail, status=409)
            funding = FundingNote(
                id=operation.request.digest,
                source=source.id,
                target=target.id,
                tasks=tuple(tasks),
                amount=amount,
                created_ms=read_clock_ms(),
                stage="leaving",
                statement=operation.request.data,
                signed_at=source.chain.get_position(),
            )
            self._pin_inputs(funding)
            with self._send_after_storing(funding, source, operation):
                await hold(operation)
                await once.note(source, operation)
                await self._store(funding)
        return funding

    @contextmanager
    def _send_after_storing(
        self, funding: FundingNote, place: Place, operation: SubmittedOperation
    ) -> Iterator[None]:
        """Send the operation after the `with` block that stores it, even if the block fails.

        The operation has taken a nonce, and a nonce that is never sent would block the account's
        later operations. If storing failed, the funding continues from its state in memory. Only
        after a fatal ledger error is nothing sent, since the node exits and would not know of the
        operation after its restart.
        """
        is_exiting = False
        try:
            with trio.CancelScope(shield=True):
                yield
        except Exception as error:  # raised again; it only decides whether to send
            is_exiting = is_fatal(error)
            raise
        finally:
            if not is_exiting:
                self._open[funding.id] = funding
                self._pending_operations[funding.id] = operation
                place.account.release(operation)
                self._wake()

    # --- running ------------------------------------------------------------------------------

    async def load(self) -> None:
        """Resume unfinished fundings, before any other operation is signed. Raises LedgerError."""
        records = await self._node.ledger.read_fundings(only_open=True, count_max=OPEN_MAX)
        fundings = []
        for data in records:
            try:
                fundings.append(funding_notes.decode(data))
            except InvalidBytes as error:
                logger.error(
                    "the stored progress of a payment for tasks from another committee is damaged:"
                    " %s",
                    error,
                    extra=about("funding_note_damaged"),
                )
        for funding in sorted(fundings, key=self._get_nonce):
            self._open[funding.id] = funding
            self._pin_inputs(funding)
            place = self._find_submitting_place(funding)
            if funding.statement and place is not None:
                operation = place.account.resume(funding.statement)
                if operation is not None:
                    self._pending_operations[funding.id] = operation

    async def run(self) -> None:
        """Advance all open fundings until cancelled. Raises LedgerError.

        A funding that raises an error sets an alarm and is restarted, while the others go on.
        """
        self._started.clear()
        async with trio.open_nursery() as nursery:
            while True:
                changed = self._changed
                for id_ in [id_ for id_ in self._open if id_ not in self._started]:
                    self._started.add(id_)
                    nursery.start_soon(self._node.ledger.troubles.supervise, self._run, id_)
                await changed.wait()

    async def _run(self, id_: bytes) -> None:
        if (funding := self._open.get(id_)) is None:  # restarted after an error, but already ended
            self._started.discard(id_)
            return
        sides = {funding.source, funding.target}
        await self._wait_for(lambda: sides <= self._node.places.keys())
        while funding.stage not in ENDED:
            try:
                funding = await self._steps[funding.stage](funding)
            except _StepFailed as failed:
                funding = replace(funding, stage="failed", reason=str(failed))
            await self._store(funding)
            logger.info(
                "task funding %s: %s %s",
                id_.hex()[:8],
                funding.stage,
                funding.reason,
                extra=about("funding_stage", funding=id_, stage=funding.stage),
            )
        self._started.discard(id_)

    async def _store(self, funding: FundingNote) -> None:
        is_open = funding.stage not in ENDED
        self._node.ledger.put_funding(funding.id, is_open, funding_notes.encode(funding))
        await self._node.ledger.flush()
        if is_open:
            self._open[funding.id] = funding
        else:
            self._open.pop(funding.id, None)
            self._unpin_inputs(funding)

    # --- steps: each returns the funding in its next stage ------------------------------------

    async def _export_credits(self, funding: FundingNote) -> FundingNote:
        source, target = self._get_places(funding)
        body = Export(target.id, self._node.key.public, funding.amount)
        try:
            fact, position = await self._submit_once(funding, source, body)
        except Rejection as rejection:
            raise _StepFailed(
                f"committee {source.name} refused to send the credits for the tasks to the"
                f" committee that runs them: {rejection.reason}"
            ) from None
        assert isinstance(fact, Exported)
        return replace(
            funding,
            stage="crossing",
            statement=b"",
            sent_number=fact.number,
            exported_position=position,
        )

    async def _await_import(self, funding: FundingNote) -> FundingNote:
        source, target = self._get_places(funding)
        await self._wait_arrival(source, target, funding.sent_number)
        return replace(funding, stage="opening")

    async def _begin_tasks(self, funding: FundingNote) -> FundingNote:
        """Open the tasks in the target committee. If that fails, go on to return the credits."""
        _, target = self._get_places(funding)
        try:
            receipts = () if funding.statement else await self._gather_receipts(funding, target)
            body = OpenTasks(funding.tasks, receipts)
            fact, position = await self._submit_once(funding, target, body)
        except Rejection as rejection:
            cost = target.chain.state.parameters.operation_fee
            return self._plan_return(funding, -cost, f"the tasks were refused: {rejection.reason}")
        except NotHeld as error:
            return self._plan_return(funding, 0, str(error))
        assert isinstance(fact, TaskOpened)
        ids = self._compute_task_ids(funding, target)
        return replace(
            funding, stage="working", statement=b"", opened=ids, opened_position=position
        )

    async def _await_tasks(self, funding: FundingNote) -> FundingNote:
        _, target = self._get_places(funding)
        state = target.chain.state
        await self._wait_for(
            lambda: (
                target.chain.get_position() >= funding.opened_position
                and not any(state.get_task(task) for task in funding.opened)
            )
        )
        return self._plan_return(funding, await self._compute_balance_change(funding, target), "")

    def _plan_return(self, funding: FundingNote, change: int, reason: str) -> FundingNote:
        """Move to the stage that returns unspent credits.

        `change` is the net effect of the tasks on the account's balance: negative if they cost
        credits.
        """
        _, target = self._get_places(funding)
        fee = target.chain.state.parameters.operation_fee
        unspent = max(0, funding.amount + change - fee)
        return replace(funding, stage="returning", statement=b"", returned=unspent, reason=reason)

    async def _return_unspent(self, funding: FundingNote) -> FundingNote:
        source, target = self._get_places(funding)
        state = target.chain.state
        me = self._node.key.public
        amount = funding.returned
        if not funding.statement:
            await self._wait_for(lambda: not is_shut(target, source))
            free = state.stake.get(me, "free") - state.parameters.operation_fee
            amount = max(0, min(amount, free))
        if not amount:
            return replace(funding, stage=_get_final_stage(funding), returned=0)
        funding = replace(funding, returned=amount)
        try:
            fact, position = await self._submit_once(funding, target, Export(source.id, me, amount))
        except Rejection as rejection:
            raise _StepFailed(
                f"committee {target.name} refused to send the tasks' unspent credits back to the"
                f" committee that they came from: {rejection.reason}"
            ) from None
        assert isinstance(fact, Exported)
        return replace(
            funding,
            stage="homeward",
            statement=b"",
            returned=fact.amount,
            back_number=fact.number,
            returned_position=position,
        )

    async def _await_return(self, funding: FundingNote) -> FundingNote:
        source, target = self._get_places(funding)
        await self._wait_arrival(target, source, funding.back_number)
        return replace(funding, stage=_get_final_stage(funding))

    # --- helpers of the steps -----------------------------------------------------------------

    async def _submit_once(
        self, funding: FundingNote, place: Place, body: AnyBody
    ) -> tuple[Fact, int]:
        """Submit or resume this stage's operation; return its ledger event and log position.

        Raises Rejection or _StepFailed.
        """
        while True:
            operation = self._pending_operations.get(funding.id)
            if operation is None and not funding.statement:
                operation = await _sign_with_retries(place, body)
                funding = replace(
                    self._open[funding.id],
                    statement=operation.request.data,
                    signed_at=place.chain.get_position(),
                    returned=funding.returned,
                )
                with self._send_after_storing(funding, place, operation):
                    await self._store(funding)
            if operation is not None:
                try:
                    await operation.wait()
                except Rejection:
                    del self._pending_operations[funding.id]
                    raise
                except EconodeError:
                    pass  # another operation took its nonce, or it ran without our seeing it
                del self._pending_operations[funding.id]
            else:
                await self._wait_nonce_used(funding, place)
            await self._wait_for(lambda: not place.seat.catch_up.is_behind())
            await place.flush()
            outcome = await self._find_outcome(funding, place)
            if outcome is not None:
                return outcome
            funding = replace(funding, statement=b"")

    async def _wait_nonce_used(self, funding: FundingNote, place: Place) -> None:
        """Wait until no other pending operation of this node uses the same nonce as the funding's
        stored operation.

        After a restart, the stored operation cannot be resumed if another feature has already
        resumed a later nonce. Peers that received it earlier may still commit it, so its outcome is
        open until the nonce is used up.
        """
        nonce = self._get_nonce(funding)
        await self._wait_for(
            lambda: all(pending.nonce != nonce for pending in place.account.get_pending())
        )

    async def _find_outcome(self, funding: FundingNote, place: Place) -> tuple[Fact, int] | None:
        """Find the stored operation's event and position in the log; None if it never took effect.

        Raises Rejection if it was refused, _StepFailed if this node lacks that part of the log.
        """
        ledger = self._node.ledger
        me = self._node.key.public
        request, _ = parse_request(funding.statement, place.committee)
        ids = self._compute_task_ids(funding, place)
        after: tuple[int, int] | None = (funding.signed_at, 0)
        while after is not None:
            rows = await ledger.read_facts(place.id, count_max=FACTS_PAGE, after=after, account=me)
            for row in rows:
                fact = decode_fact(row.data)
                if isinstance(fact, Rejected) and fact.operation == request.digest:
                    raise Rejection(fact)
                if isinstance(fact, Exported) and fact.operation == request.digest:
                    return fact, row.position
                if (
                    isinstance(request.operation.body, OpenTasks)
                    and isinstance(fact, TaskOpened)
                    and fact.task == ids[0]
                    and fact.input == funding.tasks[0].input
                ):
                    return fact, row.position
            after = (rows[-1].position, rows[-1].item) if len(rows) == FACTS_PAGE else None
        gaps = await ledger.read_gaps(place.id)
        if any(end > funding.signed_at for _, end in gaps):
            raise _StepFailed(
                "this node cannot tell how the payment for the tasks ended, because it skipped"
                f" that part of the log of committee {place.name} while catching up: see the log"
                " of another node, and `econode stake show`"
            )
        return None

    def _compute_task_ids(self, funding: FundingNote, place: Place) -> tuple[bytes, ...]:
        """The ids that the tasks get if the stored operation is the one that opens them."""
        stored = self._open[funding.id]
        request, _ = parse_request(stored.statement, place.committee)
        nonce = request.operation.nonce
        network = self._node.network
        me = self._node.key.public
        return tuple(
            compute_task_id(network, place.id, me, nonce, index)
            for index in range(len(funding.tasks))
        )

    async def _compute_balance_change(self, funding: FundingNote, target: Place) -> int:
        """Return how much the ended tasks changed this node's balance, free and held credits
        together. The result is negative if they cost credits.

        If this node's ledger lacks a task's events, that task is assumed to have cost its maximum.
        """
        ledger = self._node.ledger
        me = self._node.key.public
        await target.flush()
        total = 0
        for spec, task in zip(funding.tasks, funding.opened, strict=True):
            rows = await ledger.read_facts(target.id, count_max=FACTS_PAGE, task=task)
            facts = [decode_fact(row.data) for row in rows]
            if facts and isinstance(facts[0], TaskOpened) and isinstance(facts[-1], TaskEnded):
                deltas = compute_deltas(facts)
                total += sum(amount for (account, _), amount in deltas.items() if account == me)
            else:
                total -= compute_task_cost_max(target, spec)
        return total

    async def _gather_receipts(self, funding: FundingNote, target: Place) -> tuple[bytes, ...]:
        """Collect signed receipts in which members confirm that they store the tasks' inputs.

        Raises NotHeld after RECEIPT_TRIES_MAX tries.
        """
        inputs = {spec.input: spec.input_bytes for spec in funding.tasks}
        others = [key for key in target.committee.members if key != self._node.key.public]
        for _ in range(RECEIPT_TRIES_MAX - 1):
            try:
                return tuple(await target.receipts.gather(inputs, others))
            except NotHeld:
                await trio.sleep(RECEIPT_PAUSE_SECONDS)
        return tuple(await target.receipts.gather(inputs, others))

    async def _wait_arrival(self, source: Place, target: Place, number: int) -> None:
        """Wait until transfer `number` has arrived. Raises _StepFailed if the bridge freezes."""

        def is_over() -> bool:
            border = target.chain.state.get_border(source.id)
            return border is not None and (border.imported >= number or border.frozen)

        await self._wait_for(is_over)
        border = target.chain.state.get_border(source.id)
        if border is not None and border.imported < number:
            raise _StepFailed(
                f"committee {target.name} has frozen all transfers from the sending committee: the"
                " credits stay in transit, and neither side can spend them"
            )

    async def _wait_for(self, is_done: Callable[[], bool]) -> None:
        while not is_done():
            with trio.move_on_after(1.0):  # also poll, for changes that raise no event
                await self._changed.wait()

    # --- small helpers ------------------------------------------------------------------------

    def _get_places(self, funding: FundingNote) -> tuple[Place, Place]:
        return self._node.places[funding.source], self._node.places[funding.target]

    def _find_submitting_place(self, funding: FundingNote) -> Place | None:
        """This node's state in the committee to which the current stage submits its operation."""
        id_ = funding.source if funding.stage == "leaving" else funding.target
        return self._node.places.get(id_)

    def _get_nonce(self, funding: FundingNote) -> int:
        place = self._find_submitting_place(funding)
        if place is None or not funding.statement:
            return 0
        request, _ = parse_request(funding.statement, place.committee)
        return request.operation.nonce

    def _pin_inputs(self, funding: FundingNote) -> None:
        """Keep the tasks' inputs in the blob store until the funding ends."""
        store = self._node.blobs.store.store
        for digest in {spec.input for spec in funding.tasks}:
            if store.has(digest):
                store.pin(digest)

    def _unpin_inputs(self, funding: FundingNote) -> None:
        store = self._node.blobs.store.store
        for digest in {spec.input for spec in funding.tasks}:
            if store.has(digest):
                store.unpin(digest)


async def _sign_with_retries(place: Place, body: AnyBody) -> SubmittedOperation:
    while (operation := place.account.prepare(body)) is None:
        await trio.sleep(PREPARE_PAUSE_SECONDS)
    return operation


def _get_final_stage(funding: FundingNote) -> Stage:
    return "failed" if funding.reason else "done"


def compute_amount(target: Place, tasks: Sequence[TaskSpec]) -> int:
    """Return the credits to send to `target`: the most that the tasks can cost, plus one fee for
    opening them and one for sending the unspent credits back.
    """
    fees = 2 * target.chain.state.parameters.operation_fee
    return sum(compute_task_cost_max(target, spec) for spec in tasks) + fees

"""Submits the tasks of a graph (a job of dependent tasks) to the committee.

It builds their inputs, stores those on committee members, and pays for each task exactly once. An
`At` identifies one input: its step's name and its index. An input is "taken" while it is being
submitted. A pack is one task with many inputs, and a `TaskAllowance` says how many tasks a step may
submit now, with how many inputs each.
"""

import contextlib
import hashlib
from collections.abc import Callable, Iterable, Sequence
from itertools import groupby

import trio
from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import TaskTerms, Verification
from econode.formats.file_list import FILES_MAX
from econode.formats.fuel import RATES
from econode.formats.pack_format import PACK_BYTES_MAX, PACK_ITEMS_MIN, encode_items
from econode.tasks.scheduler import NO_SELLER_REFUSALS, TaskAllowance
from identity.errors import EconodeError
from node.agents.supply import read_supply
from node.extras.graphs.pace import find_room
from node.extras.graphs.run import GraphRun
from node.grants import purse
from node.grants.book import GrantBook
from node.grants.costs import compute_task_cost_max
from node.grants.purse import ASKER, Asker
from node.ledger.graph_notes import StepCapability
from node.ledger.growth.chooser import Chooser
from node.network.replication.blob_store import BlobError, StoreFull
from node.network.replication.receipts import NotHeld
from node.pbft.account import SubmittedOperation
from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.refusals import Rejection, explain_refusal
from node.schemas.task_options import TaskOptions
from node.schemas.tasks import TaskBatch, TaskRequest
from node.services import once
from node.services.once import Begun
from node.tasks.files.service import replicate_files
from node.tasks.jobs.service import Jobs
from node.tasks.pacing import add_reserves
from node.tasks.specs import make_specs
from protocols.extras.graphs.graph import GraphError, Step
from protocols.extras.graphs.inputs import Place as At
from protocols.extras.graphs.walk import FEES, Opening
from protocols.ledger.checking import WAYS
from protocols.ledger.operations.operation import BLOB_BYTES_MAX, ITEMS_MAX, OpenTasks, TaskSpec
from protocols.ledger.requests import parse_request
from protocols.ledger.task_model import compute_task_id
from protocols.ledger.task_terms import compute_escrow
from protocols.tasks.keys import sum_key_fees
from protocols.tasks.quotes import (
    RequestedTerms,
    SellerSupply,
    TaskQuote,
    make_affordable_quote,
    make_quote,
)

PAUSE_SECONDS = 2.0
"""The pause before another attempt to open tasks that could not be opened."""
ACCEPT_MS = 60_000
"""How long the buyer has to accept a result that no checker verifies.

This node accepts at once; if it is offline, the seller is paid when this time is up.
"""


class TaskOpener:
    """Submits to the committee those tasks of a graph (a job of dependent tasks) that are ready to
    run.

    `wake` is called after each change.
    """

    def __init__(self, node: NodeContext, grants: GrantBook, wake: Callable[[], None]) -> None:
        self._node = node
        self._grants = grants
        self._wake = wake

    def take_operations(self, run: GraphRun, place: Place) -> list[tuple[list[At], TaskAllowance]]:
        """Take the inputs that can be submitted now, and group them into operations. Each operation
        opens either one pack, or several one-input tasks of the same step.
        """
        rooms = {name: find_room(run, place, name) for name in run.state.progress.items}
        taken = self.take(run, place, {name: x.tasks * x.items for name, x in rooms.items()})
        found = []
        for name, group in groupby(taken, key=lambda at: at[0]):
            places = list(group)
            room = rooms[name]
            singles = [at for at in places if run.walk.get(at).is_alone]
            for part in _cut([at for at in places if not run.walk.get(at).is_alone], room.items):
                if len(part) < PACK_ITEMS_MIN:
                    singles += part
                else:
                    found.append((part, room))
            found += [(part, TaskAllowance(1, 1, room.run_us)) for part in _cut(singles, ITEMS_MAX)]
        return found

    def take(self, run: GraphRun, place: Place, room: dict[str, int] | None = None) -> list[At]:
        """Mark as taken, and return, the ready inputs that the free credits can pay for.

        `room` limits how many inputs of each step are taken; see `GraphWalk.take`.
        """
        if trio.current_time() < run.paused_until:
            return []
        state = place.chain.state
        me = self._node.key.public
        free = state.stake.get(me, "free") - sum_key_fees(state, me)
        free -= sum(item.held for _, item in run.walk.list_items() if item.state == "taken")
        costs = {name: self._estimate(run, place, name) for name in run.order.works}
        run.walk.widen(costs, state.parameters.operation_fee)
        taken = run.walk.take(costs, state.parameters.operation_fee, free, room)
        if run.walk.lacking > free:
            run.wait(f"the next task needs {run.walk.lacking} free credits in {place.name}")
            run.supplies.clear()  # prices may fall meanwhile
        return taken

    def _estimate(self, run: GraphRun, place: Place, name: str) -> int:
        """Estimate the credits that the committee will hold in escrow for the step's next task. The
        estimate is never below the cost found for the step's earlier tasks.
        """
        work = run.order.works[name]
        state = place.chain.state
        step = run.order.job.graph.step[name]
        if name not in run.supplies:
            asked = (self._node.key.public, work.capability, work.verification)
            terms = make_wanted(step, work, 1).terms
            run.supplies[name] = read_supply(state, self._node.logs.directory, *asked, terms)
        wanted = make_wanted(step, work, 1)
        quote = make_affordable_quote(state, self._node.key.public, run.supplies[name], wanted)
        return max(compute_cost(place, step, work.verification, quote), run.costs.get(name, 0))

    async def open(
        self, run: GraphRun, place: Place, pack: Sequence[At], room: TaskAllowance | None = None
    ) -> None:
        """Submit the taken inputs `pack` in one operation, and record the outcome.

        If `room` allows several items per task, all inputs go into one task.
        """
        taken = list(pack)
        is_pack = room is not None and room.items > 1
        try:
            grant = run.order.grant
            asker = None if grant is None else Asker(self._grants, self._grants.get(grant))
            ASKER.set(asker)  # a context variable: it affects only this trio task
            made = await self._make_inputs(run, taken, PACK_BYTES_MAX if is_pack else None)
            run.walk.put_back(taken[len(made) :])
            del taken[len(made) :]
            await self._open(
                run, place, taken, made, len(made) if is_pack else 1, room.run_us if room else 0
            )
        except GraphError as error:
            run.walk.put_back(taken)
            run.walk.stop(f"{error.where}: {error.detail}".removeprefix(": "))
        except (Problem, NotHeld, StoreFull, BlobError) as error:
            run.walk.put_back(taken)
            run.paused_until = trio.current_time() + PAUSE_SECONDS
            run.wait(str(error))
        self._wake()

    async def _open(
        self,
        run: GraphRun,
        place: Place,
        taken: list[At],
        made: Sequence[bytes],
        items: int,
        run_us: int,
    ) -> None:
        """Open tasks for the inputs whose bytes are in `made`. If `items` is 1, each input gets its
        own task; otherwise all go into one pack. If this raises, nothing has been signed.
        """
        inputs = await self._put_all([encode_items(made)] if items > 1 else made)
        digests = [digest for digest, _ in inputs]
        if items > 1:
            digests = [hashlib.sha256(data).digest() for data in made]
        opening: Opening | None = None
        try:
            place, specs = await self._make_specs(run, place, _cut(taken, items), inputs, run_us)
            run.walk.put_back(taken[len(specs) * items :])
            del taken[len(specs) * items :]
            if not specs:
                return
            await replicate_files(place, specs)
            others = [key for key in place.committee.members if key != self._node.key.public]
            receipts = await place.receipts.gather(dict(inputs[: len(specs)]), others)
            if run.walk.state != "running":
                run.walk.put_back(taken)
                return

            async def keep(ordered: SubmittedOperation) -> None:
                nonlocal opening
                fee = place.chain.state.parameters.operation_fee
                position = place.chain.get_position()
                counts = (items,) if items > 1 else ()
                there = b"" if place.id == run.order.committee else place.id
                opening = Opening(ordered.request.data, position, fee, tuple(taken), counts, there)
                run.walk.sign(opening, digests[: len(taken)])
                run.keep()
                await self._node.ledger.flush()
                if run.job is not None:
                    await place.services[Jobs].settling.record(run.job, place, (), ordered)

            ordered = await purse.submit(place, OpenTasks(tuple(specs), tuple(receipts)), keep)
            assert opening is not None
            await self._learn(run, place, opening, ordered)
        finally:
            self._unpin(digest for digest, _ in inputs)

    async def _make_specs(
        self,
        run: GraphRun,
        place: Place,
        tasks: Sequence[Sequence[At]],
        inputs: Sequence[tuple[bytes, int]],
        run_us: int,
    ) -> tuple[Place, list[TaskSpec]]:
        """Choose a committee for the first of `tasks`; return it, with the priced specifications of
        the tasks that go there.

        The list is empty if a task needs more credits than were reserved for it; the next estimate
        then uses the higher cost. Raises GraphError, or Problem for a temporary failure.
        """
        name = tasks[0][0][0]
        items = len(tasks[0])
        chooser = place.services[Chooser]
        step = run.order.job.graph.step[name]
        work = run.order.works[name]
        stated = items if items > 1 else UNSET, run_us or UNSET
        requests = [TaskRequest(work.capability.hex(), x.hex(), *stated) for x, _ in inputs]
        count = next((n for n, each in enumerate(tasks) if each[0][0] != name), len(tasks))
        terms = step.budget, step.seconds and step.seconds * 1_000, make_options(step, work)
        batch = TaskBatch(tuple(requests[:count]), *terms, paced=True)
        own_fees = FEES * place.chain.state.parameters.operation_fee
        try:
            if (
                step.anywhere
                and place is self._node.main
                and chooser.may_use_other_committees(batch)
            ):
                place, count = await chooser.choose_place(batch, *await chooser.quote(batch))
            batch = replace(batch, tasks=batch.tasks[:count])
            specs = await make_specs(place, batch, run.order.job.graph.budget is not None)
        except Problem as problem:
            if place.id != run.order.committee:
                chooser.note_refusal(place, problem)
            elif problem.type not in NO_SELLER_REFUSALS and problem.status != 503:
                raise GraphError(f"{problem.detail}; {problem.remedy}", f"step.{name}") from None
            raise
        run.supplies.pop(name, None)
        fees = FEES * place.chain.state.parameters.operation_fee
        most = max(compute_task_cost_max(place, spec) for spec in specs)
        if most + fees > sum(run.walk.get(at).held for at in tasks[0]):
            run.costs[name] = -(-(most + max(0, fees - own_fees)) // items)
            return place, []
        limits = run.walk.list_spare()
        extended = add_reserves(place, specs, limits=limits)
        for places, spec, larger in zip(tasks, specs, extended, strict=False):
            run.walk.reserve(
                places[0], compute_task_cost_max(place, larger) - compute_task_cost_max(place, spec)
            )
        return place, extended

    async def recall(self, run: GraphRun, place: Place, opening: Opening, begun: Begun) -> None:
        """Find out the outcome of an operation whose execution this node did not see."""
        try:
            ordered = await once.recall(place, begun)
        except Problem:  # we lack that part of the log; the tasks may still be known, if opened
            self._note_opened(run, place, opening)
            return
        if ordered is None:
            run.walk.lose(opening)
            self._wake()
        else:
            await self._learn(run, place, opening, ordered)

    async def _learn(
        self, run: GraphRun, place: Place, opening: Opening, ordered: SubmittedOperation
    ) -> None:
        try:
            await ordered.wait()
        except Rejection as refused:
            problem = explain_refusal(refused)
            if opening.committee:
                place.services[Chooser].note_refusal(place, problem)
            if opening.committee or problem.type in ("insufficient-credits", "too-many-tasks"):
                run.walk.defer(opening)
                run.paused_until = trio.current_time() + PAUSE_SECONDS
                run.wait(problem.detail)
            else:
                run.walk.refuse(opening, problem.detail)
            run.keep()
            self._wake()
        except EconodeError:  # another operation took its nonce, or it was executed unseen
            begun = Begun(place.id, opening.position, opening.statement)
            await self.recall(run, place, opening, begun)
        else:
            self._note_opened(run, place, opening)

    def _note_opened(self, run: GraphRun, place: Place, opening: Opening) -> None:
        nonce = parse_request(opening.statement, place.committee)[0].operation.nonce
        network = self._node.network
        me = self._node.key.public
        tasks = [
            compute_task_id(network, place.id, me, nonce, index)
            for index in range(len(opening.list_tasks()))
        ]
        run.walk.open(opening, tasks, place.chain.get_position())
        run.waiting = ""
        run.keep()
        self._wake()

    async def _make_inputs(
        self, run: GraphRun, taken: Sequence[At], bytes_max: int | None
    ) -> list[bytes]:
        """Build the bytes of the inputs in `taken`, in order, until their total size would exceed
        `bytes_max`. The first input is always built. Raises GraphError and BlobError.
        """
        contents = dict[bytes, bytes]()
        made = list[bytes]()
        size = 0
        most = FILES_MAX if run.order.job.graph.step[taken[0][0]].as_files else None
        for at in taken:
            await trio.lowlevel.checkpoint()
            whole = run.inputs.find_whole(at)
            needed = run.inputs.list_blobs(at) if whole is None else {whole}
            known = {digest: contents[digest] for digest in needed & contents.keys()}
            contents = known | await run.read(needed - known.keys())
            data = contents[whole] if whole else run.inputs.make(at, contents)
            if len(data) > BLOB_BYTES_MAX:
                detail = f"the input has {len(data)} bytes, but the limit is {BLOB_BYTES_MAX}"
                raise GraphError(detail, f"step.{at[0]}")
            size += len(data)
            if made and bytes_max is not None and (size > bytes_max or len(made) == most):
                break
            made.append(data)
        return made

    async def _put_all(self, inputs: Sequence[bytes]) -> list[tuple[bytes, int]]:
        """Store and pin the inputs concurrently, since each write waits for the disk. Returns the
        digest and size of each input. Raises BlobError and StoreFull.
        """
        found: dict[int, bytes] = {}
        failures: list[EconodeError] = []

        async def put(index: int) -> None:
            try:
                found[index] = await self._node.blobs.store.put(inputs[index], pin=True)
            except (BlobError, StoreFull) as error:
                failures.append(error)

        async with trio.open_nursery() as nursery:
            for index in range(len(inputs)):
                nursery.start_soon(put, index)
        if failures:
            self._unpin(found.values())
            raise failures[0]
        return [(found[index], len(data)) for index, data in enumerate(inputs)]

    def _unpin(self, digests: Iterable[bytes]) -> None:
        for digest in digests:
            with contextlib.suppress(BlobError):
                self._node.blobs.store.store.unpin(digest)


def _cut(places: Sequence[At], size: int) -> list[list[At]]:
    return [list(places[start : start + size]) for start in range(0, len(places), size)]


def make_wanted(step: Step, work: StepCapability, input_bytes: int) -> RequestedTerms:
    """The terms that a step requests for a task whose input has `input_bytes`."""
    duration_ms = None if step.seconds is None else step.seconds * 1_000
    return RequestedTerms(
        input_bytes,
        make_options(step, work).make_terms(work.verification),
        step.budget,
        duration_ms,
    )


def compute_cost(
    place: Place, step: Step, verification: Verification, quote: TaskQuote | None = None
) -> int:
    """The most that one task of the step can cost now, without fees.

    It depends on the committee's size, since more members mean more checkers. Without a `quote`,
    sellers' prices are not considered.
    """
    state = place.chain.state
    work = StepCapability(b"", verification)
    quote = quote or make_quote(state, SellerSupply(()), make_wanted(step, work, 0))
    return compute_escrow(state.parameters, place.committee.n, quote.budget, quote.terms)


def make_options(step: Step, work: StepCapability) -> TaskOptions:
    return TaskOptions(
        verification=work.verification,
        accept_ms=ACCEPT_MS if WAYS[work.verification].is_unchecked else 0,
        lease_ms=1_000 * RATES[step.name_work()].compute_lease_s(step.fuel) if step.script else 0,
        needs=step.needs,
        avoid=step.avoid,
        checks=step.checks,
        tolerance=work.tolerance,
    )


def make_terms(step: Step, verification: Verification) -> TaskTerms:
    """The terms of a step's tasks. Raises Problem for invalid needs or avoided accounts."""
    return make_wanted(step, StepCapability(b"", verification), 0).terms

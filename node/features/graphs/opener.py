"""Submits the tasks of a graph (a job of dependent tasks) to the committee. It builds their inputs,
stores those on committee members, and pays for each task exactly once."""

import contextlib
import hashlib
from collections.abc import Callable, Iterable, Sequence
from itertools import groupby

import trio
from msgspec.structs import replace

from crdt.facts import TaskTerms, Verification
from econode.fuel import RATES
from econode.pack_format import PACK_BYTES_MAX, PACK_ITEMS_MIN, compute_item_bytes, encode_items
from identity.errors import EconodeError
from node.agents.supply import gather_supply, quote_task, read_supply
from node.consensus.account import Ordered
from node.features.graphs.pace import find_pace
from node.features.graphs.run import Run
from node.grants import purse
from node.grants.book import GrantBook
from node.grants.purse import ASKER, Asker
from node.ledger.graph_notes import Work
from node.place import NodeContext, Place
from node.problem import Problem
from node.replication.blob_store import BlobError, StoreFull
from node.replication.receipts import NotHeld
from node.schemas.needs import read_avoided, read_needs
from node.schemas.refusals import Rejection, explain_refusal
from node.services import once
from node.services.once import Begun
from node.text.tolerances import encode_tolerance
from protocols.agents.keys import sum_key_fees
from protocols.agents.quotes import Quote, Supply, Wanted, cut_budget, make_quote, multiply_quote
from protocols.economy.model import compute_task_id
from protocols.economy.operations.operation import BLOB_BYTES_MAX, ITEMS_MAX, OpenTasks, TaskSpec
from protocols.economy.task_terms import compute_escrow
from protocols.graphs.graph import GraphError, Step
from protocols.graphs.inputs import Place as At
from protocols.graphs.walk import FEES, Opening
from protocols.requests import parse_request

PAUSE_SECONDS = 2.0
"""Between two attempts to open tasks that could not be opened."""
ACCEPT_MS = 60_000
"""The node answers at once for results that nobody checks. If it is away, silence pays by then."""


class TaskOpener:
    """Submits to the committee those tasks of a graph (a job of dependent tasks) that are ready to
    run.

    `wake` is called after each change.
    """

    def __init__(self, node: NodeContext, grants: GrantBook, wake: Callable[[], None]) -> None:
        self._node, self._grants, self._wake = node, grants, wake

    def take_operations(self, run: Run, place: Place) -> list[tuple[list[At], bool]]:
        """The inputs that can be submitted now, grouped by operation; True marks a pack."""
        paces = {name: find_pace(run, place, name) for name in run.state.progress.items}
        taken = self.take(run, place, {name: pace.inputs for name, pace in paces.items()})
        singles = [at for at in taken if run.walk.get(at).is_alone]
        others = (at for at in taken if not run.walk.get(at).is_alone)
        packs = []
        for name, places in groupby(others, key=lambda at: at[0]):
            for part in _cut(list(places), paces[name].items):
                if len(part) < PACK_ITEMS_MIN:
                    singles += part
                else:
                    packs.append((part, True))
        return [*packs, *((part, False) for part in _cut(singles, ITEMS_MAX))]

    def take(self, run: Run, place: Place, room: dict[str, int] | None = None) -> list[At]:
        """The places that credits allow to be opened now; for `room` see `Walk.take`."""
        if trio.current_time() < run.paused_until:
            return []
        state, me = place.chain.state, self._node.key.public
        free = state.stake.get(me, "free") - sum_key_fees(state, me)
        free -= sum(item.held for _, item in run.walk.list_items() if item.state == "taken")
        costs = {name: self._estimate(run, place, name) for name in run.order.works}
        run.walk.widen(costs, state.parameters.operation_fee)
        taken = run.walk.take(costs, state.parameters.operation_fee, free, room)
        if run.walk.lacking > free:
            run.wait(f"the next task needs {run.walk.lacking} free credits in {place.name}")
            run.supplies.clear()  # prices may fall meanwhile
        return taken

    def _estimate(self, run: Run, place: Place, name: str) -> int:
        """The escrow of the step's next task, if its input is no larger than those before."""
        work, state = run.order.works[name], place.chain.state
        step = run.order.job.graph.step[name]
        if name not in run.supplies:
            asked = (self._node.key.public, work.capability, work.verification)
            terms = _make_work_terms(step, work)
            run.supplies[name] = read_supply(state, self._node.logs.directory, *asked, terms)
        wanted = make_wanted(step, work, run.sizes.get(name, 1))
        quote = cut_budget(state, self._node.key.public, run.supplies[name], wanted)
        return compute_cost(place, step, work.verification, quote)

    async def open(
        self, run: Run, place: Place, pack: Sequence[At], *, is_pack: bool = False
    ) -> None:
        """Open what was taken by one operation, and learn what became of it. With `is_pack` all
        inputs go into one task."""
        taken = list(pack)
        try:
            grant = run.order.grant
            asker = None if grant is None else Asker(self._grants, self._grants.get(grant))
            ASKER.set(asker)  # of this task alone
            made = await self._make_inputs(run, taken, PACK_BYTES_MAX if is_pack else None)
            run.walk.put_back(taken[len(made) :])
            del taken[len(made) :]
            await self._open(run, place, taken, made, len(made) if is_pack else 1)
        except GraphError as error:
            run.walk.put_back(taken)
            run.walk.stop(f"{error.where}: {error.detail}".removeprefix(": "))
        except (Problem, NotHeld, StoreFull, BlobError) as error:
            run.walk.put_back(taken)
            run.paused_until = trio.current_time() + PAUSE_SECONDS
            run.wait(str(error))
        self._wake()

    async def _open(
        self, run: Run, place: Place, taken: Sequence[At], made: Sequence[bytes], items: int
    ) -> None:
        """Open tasks for the inputs `made`: one for each, or one pack of all `items`. Whatever it
        raises was raised before anything was signed."""
        inputs = await self._put_all([encode_items(made)] if items > 1 else made)
        digests = [digest for digest, _ in inputs]
        if items > 1:
            digests = [hashlib.sha256(data).digest() for data in made]
        others = [key for key in place.committee.members if key != self._node.key.public]
        opening: Opening | None = None
        try:
            specs = await self._make_specs(run, place, _cut(taken, items), inputs)
            if specs is None:
                run.walk.put_back(taken)
                return
            receipts = await place.receipts.gather(dict(inputs), others)
            if run.walk.state != "running":
                run.walk.put_back(taken)
                return

            async def keep(ordered: Ordered) -> None:
                nonlocal opening
                fee = place.chain.state.parameters.operation_fee
                position = place.chain.get_position()
                counts = (items,) if items > 1 else ()
                opening = Opening(ordered.request.data, position, fee, tuple(taken), counts)
                run.walk.sign(opening, digests)
                run.keep()
                await self._node.ledger.flush()

            ordered = await purse.submit(place, OpenTasks(tuple(specs), tuple(receipts)), keep)
            assert opening is not None
            await self._learn(run, place, opening, ordered)
        finally:
            self._unpin(digest for digest, _ in inputs)

    async def _make_specs(
        self,
        run: Run,
        place: Place,
        tasks: Sequence[Sequence[At]],
        inputs: Sequence[tuple[bytes, int]],
    ) -> list[TaskSpec] | None:
        """The tasks at today's prices. None if one needs more credits than were held for it: the
        next estimate knows better. Raises GraphError."""
        for name in {places[0][0] for places in tasks}:
            work = run.order.works[name]
            named = _make_work_terms(run.order.job.graph.step[name], work)
            run.supplies[name] = await gather_supply(
                place, work.capability, work.verification, named
            )
        rules, specs, is_held = place.chain.state.parameters, [], True

        def count_needed(quote: Quote) -> int:
            escrow = compute_escrow(rules, place.committee.n, quote.budget, quote.terms)
            return escrow + FEES * rules.operation_fee

        for places, (digest, size) in zip(tasks, inputs, strict=True):
            name, item_bytes = places[0][0], compute_item_bytes(size, len(places))
            work, held = run.order.works[name], [run.walk.get(at).held for at in places]
            run.sizes[name] = max(item_bytes, run.sizes.get(name, 0))
            wanted = make_wanted(run.order.job.graph.step[name], work, item_bytes)
            try:
                quote = quote_task(place, run.supplies[name], wanted)
            except Problem as problem:
                raise GraphError(f"{problem.detail}; {problem.remedy}", f"step.{name}") from None
            is_held &= count_needed(quote) <= min(held)
            if is_held and len(places) > 1:
                quote = multiply_quote(quote, len(places))
                if count_needed(quote) > sum(held):  # by rounding, where operations cost no fee
                    run.walk.unpack(places)
                    return None
            terms = (quote.budget, quote.duration_ms, quote.terms)
            specs.append(TaskSpec(work.capability, digest, size, *terms))
        return specs if is_held else None

    async def recall(self, run: Run, place: Place, opening: Opening, begun: Begun) -> None:
        """Learn what became of an operation that the node did not see executed."""
        try:
            ordered = await once.recall(place, begun)
        except Problem:  # the log is not held there: a task that was opened may be known still
            self._note_opened(run, place, opening)
            return
        if ordered is None:
            run.walk.lose(opening)
            self._wake()
        else:
            await self._learn(run, place, opening, ordered)

    async def _learn(self, run: Run, place: Place, opening: Opening, ordered: Ordered) -> None:
        try:
            await ordered.wait()
        except Rejection as refused:
            problem = explain_refusal(refused)
            if problem.type in ("insufficient-credits", "too-many-tasks"):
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

    def _note_opened(self, run: Run, place: Place, opening: Opening) -> None:
        nonce = parse_request(opening.statement, place.committee)[0].operation.nonce
        network, me = self._node.network, self._node.key.public
        tasks = [
            compute_task_id(network, place.id, me, nonce, index)
            for index in range(len(opening.list_tasks()))
        ]
        run.walk.open(opening, tasks, place.chain.get_position())
        run.waiting = ""
        run.keep()
        self._wake()

    async def _make_inputs(
        self, run: Run, taken: Sequence[At], bytes_max: int | None
    ) -> list[bytes]:
        """The inputs of the first places, at least one, that fit into `bytes_max` together. Raises
        GraphError and BlobError."""
        contents, made, size = dict[bytes, bytes](), list[bytes](), 0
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
            if made and bytes_max is not None and size > bytes_max:
                break
            made.append(data)
        return made

    async def _put_all(self, inputs: Sequence[bytes]) -> list[tuple[bytes, int]]:
        """Store and pin the inputs, all at once: each waits for the disk. Returns the digest and
        size of each. Raises BlobError and StoreFull."""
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


def make_wanted(step: Step, work: Work, input_bytes: int) -> Wanted:
    """The terms that a step names for a task with such an input."""
    duration_ms = None if step.seconds is None else step.seconds * 1_000
    return Wanted(input_bytes, _make_work_terms(step, work), step.budget, duration_ms)


def compute_cost(
    place: Place, step: Step, verification: Verification, quote: Quote | None = None
) -> int:
    """What one task of the step can cost now at most, without fees: more members check more.
    Without a `quote` no seller's prices are known."""
    state, work = place.chain.state, Work(b"", verification)
    quote = quote or make_quote(state, Supply(()), make_wanted(step, work, 0))
    return compute_escrow(state.parameters, place.committee.n, quote.budget, quote.terms)


def _make_work_terms(step: Step, work: Work) -> TaskTerms:
    """`make_terms`, with the tolerance that the step's capability declares."""
    terms = make_terms(step, work.verification)
    if work.tolerance is None:
        return terms
    return replace(terms, checks="all_within_tolerance", tolerance=encode_tolerance(work.tolerance))


def make_terms(step: Step, verification: Verification) -> TaskTerms:
    """The terms of a step's tasks. Raises Problem for invalid needs or avoided accounts."""
    lease_ms = 1_000 * RATES[step.name_work()].compute_lease_s(step.fuel) if step.script else 0
    accept_ms = ACCEPT_MS if verification == "accepted" else 0
    return TaskTerms(
        verification=verification,
        accept_ms=accept_ms,
        lease_ms=lease_ms,
        needs=read_needs(step.needs),
        avoid=read_avoided(step.avoid),
    )

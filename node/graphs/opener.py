"""Opens tasks of graphs: makes their inputs, has members hold them, and pays once."""

import contextlib
from collections.abc import Callable, Iterable, Sequence

import trio

from crdt.facts import TaskTerms, Verification
from econode.fuel import RATES
from identity.errors import EconodeError
from node.agents import once
from node.agents.once import Begun
from node.answers.refusals import Rejection, explain_refusal
from node.consensus.account import Ordered
from node.grants import purse
from node.grants.book import GrantBook
from node.grants.purse import ASKER, Asker
from node.graphs.run import Run
from node.ledger.graph_notes import Work
from node.place import Means, Place
from node.problem import Problem
from node.replication.blob_store import BlobError, StoreFull
from node.replication.receipts import NotHeld
from protocols.economy.model import compute_task_id
from protocols.economy.operations.operation import BLOB_BYTES_MAX, OpenTasks, TaskSpec
from protocols.economy.task_terms import compute_escrow
from protocols.graphs.graph import GraphError, Step
from protocols.graphs.inputs import Place as At
from protocols.graphs.walk import Opening
from protocols.requests import parse_request

PAUSE_SECONDS = 2.0
"""Between two attempts to open tasks that could not be opened."""
ACCEPT_MS = 60_000
"""The node answers at once for results that nobody checks. If it is away, silence pays by then."""


class TaskOpener:
    """`wake` is called when something has changed."""

    def __init__(self, node: Means, grants: GrantBook, wake: Callable[[], None]) -> None:
        self._node, self._grants, self._wake = node, grants, wake

    def take(self, run: Run, place: Place) -> list[At]:
        """What can be opened now, for `open`."""
        if trio.current_time() < run.paused_until:
            return []
        state = place.chain.state
        free = state.stake.get(self._node.key.public, "free")
        free -= sum(item.held for _, item in run.walk.list_items() if item.state == "taken")
        steps = run.order.job.graph.step
        costs = {
            name: compute_cost(place, steps[name], work.verification)
            for name, work in run.order.works.items()
        }
        taken = run.walk.take(costs, state.parameters.operation_fee, free)
        if run.walk.lacking > free:
            run.wait(f"the next task needs {run.walk.lacking} free credits in {place.name}")
        return taken

    async def open(self, run: Run, place: Place, pack: Sequence[At]) -> None:
        """Open what was taken, and learn what became of it."""
        try:
            grant = run.order.grant
            asker = None if grant is None else Asker(self._grants, self._grants.get(grant))
            ASKER.set(asker)  # of this task alone
            await self._open(run, place, pack)
        except GraphError as error:
            run.walk.put_back(pack)
            run.walk.stop(f"{error.where}: {error.detail}".removeprefix(": "))
        except (Problem, NotHeld, StoreFull, BlobError) as error:
            run.walk.put_back(pack)
            run.paused_until = trio.current_time() + PAUSE_SECONDS
            run.wait(str(error))
        self._wake()

    async def _open(self, run: Run, place: Place, pack: Sequence[At]) -> None:
        """Whatever it raises was raised before anything was signed."""
        inputs = await self._make_inputs(run, pack)
        others = [key for key in place.committee.members if key != self._node.key.public]
        opening: Opening | None = None
        try:
            receipts = await place.receipts.gather(dict(inputs), others)
            if run.walk.state != "running":
                run.walk.put_back(pack)
                return
            specs = [
                _make_spec(run.order.works[name], run.order.job.graph.step[name], *given)
                for (name, _), given in zip(pack, inputs, strict=True)
            ]

            async def keep(ordered: Ordered) -> None:
                nonlocal opening
                fee = place.chain.state.parameters.operation_fee
                position = place.chain.get_position()
                opening = Opening(ordered.request.data, position, fee, tuple(pack))
                run.walk.sign(opening, [digest for digest, _ in inputs])
                run.keep()
                await self._node.ledger.flush()

            ordered = await purse.submit(place, OpenTasks(tuple(specs), tuple(receipts)), keep)
            assert opening is not None
            await self._learn(run, place, opening, ordered)
        finally:
            self._unpin(digest for digest, _ in inputs)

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
            run.walk.refuse(opening, explain_refusal(refused).detail)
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
            for index in range(len(opening.places))
        ]
        run.walk.open(opening, tasks, place.chain.get_position())
        run.waiting = ""
        run.keep()
        self._wake()

    async def _make_inputs(self, run: Run, pack: Sequence[At]) -> list[tuple[bytes, int]]:
        """Digest and size of each input, which is in the store, and pinned. Raises GraphError,
        BlobError and StoreFull."""
        contents, made = dict[bytes, bytes](), list[bytes]()
        for at in pack:
            whole = run.inputs.find_whole(at)
            needed = run.inputs.list_blobs(at) if whole is None else {whole}
            known = {digest: contents[digest] for digest in needed & contents.keys()}
            contents = known | await run.read(needed - known.keys())
            data = contents[whole] if whole else run.inputs.make(at, contents)
            if len(data) > BLOB_BYTES_MAX:
                detail = f"the input has {len(data)} bytes, at most {BLOB_BYTES_MAX}"
                raise GraphError(detail, f"step.{at[0]}")
            made.append(data)
        return await self._put_all(made)

    async def _put_all(self, inputs: Sequence[bytes]) -> list[tuple[bytes, int]]:
        """All at once: each waits for the disk."""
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


def _make_spec(work: Work, step: Step, digest: bytes, size: int) -> TaskSpec:
    terms = make_terms(step, work.verification)
    return TaskSpec(work.capability, digest, size, step.budget, step.seconds * 1_000, terms)


def compute_cost(place: Place, step: Step, verification: Verification) -> int:
    """What one task of the step can cost now at most, without fees: more members check more."""
    rules, members = place.chain.state.parameters, place.committee.n
    return compute_escrow(rules, members, step.budget, make_terms(step, verification))


def make_terms(step: Step, verification: Verification) -> TaskTerms:
    """The terms of a step's tasks."""
    lease_ms = 1_000 * RATES[step.name_work()].compute_lease_s(step.fuel) if step.script else 0
    accept_ms = ACCEPT_MS if verification == "accepted" else 0
    return TaskTerms(verification=verification, accept_ms=accept_ms, lease_ms=lease_ms)

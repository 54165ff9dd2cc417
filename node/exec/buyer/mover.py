"""Moves a single detached job to a partner that is idle, for as long as it waits in a queue.

Its command has left a `FallbackOrder` order for each agreed partner, and the files in the depot.

Invariants:
- A `JobMove` is stored before its withdrawal is sent, and bought only after the seller has
confirmed
  the withdrawal. So the job never runs at both.
- A purchase that may have reached its seller is repeated only there, under the same id.
"""

import secrets
from contextlib import suppress
from math import inf

import msgspec
import trio
from msgspec.structs import replace

from econode.exec import transfer
from econode.exec.formats import messages
from econode.exec.formats.messages import OFFSET_PAST_LOG_END, PRODUCT, Order, Poll, Progress
from econode.exec.formats.queue_messages import Withdraw, Withdrawn
from econode.exec.formats.revisions import REVISION
from econode.exec.formats.states import RunState
from econode.exec.place import award
from econode.exec.place.auction import assess_bid
from econode.exec.place.vetting import find_obstacle
from econode.exec.run.remote_command import encode_purchase
from econode.schemas.commands import CommandBid
from econode.schemas.jobs import JobCommand
from econode.schemas.starts import FallbackOrder
from identity.errors import InvalidBytes
from node.calls.buyer import Buyer
from node.exec.buyer.asked_seller import AskedSeller
from node.exec.buyer.bids import Bids
from node.exec.buyer.chains import Chains
from node.exec.buyer.depot import Depot
from node.exec.buyer.purchases import CommandPurchases
from node.exec.http.uploaded_commands import CommandOrders
from node.exec.queue.store import RunStore
from node.functions.purchases import PackPurchase
from node.grants.book import GrantBook
from node.grants.purse import ASKER, Asker
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from protocols.exec.placing import MOVES_MAX

_ROUND_SECONDS = 3.0
_REST_SECONDS = 60.0
_DEMAND = award.CommandDemand(cores=1)


class JobMove(msgspec.Struct):
    """The job leaves `source`, to become the `run` at `seller`."""

    source: JobCommand
    seller: str
    run: bytes
    is_withdrawn: bool = False
    may_be_bought: bool = False


class Standby(msgspec.Struct, eq=False):
    job: bytes
    spares: dict[str, FallbackOrder]
    moves: int = 0
    move: JobMove | None = None


class Mover:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._jobs = node.services[Jobs]
        self._store = node.services[RunStore]
        self._depot = node.services[Depot]
        self._purchases = node.services[CommandPurchases]
        self._standbys: dict[bytes, Standby] = {}
        self._busy: dict[Standby, str] = {}
        """The jobs that a task is moving, each with its new seller."""
        self._rests_until: dict[tuple[bytes, str], float] = {}
        self._depot.claims.append(self._list_manifests)

    async def load(self) -> None:
        for _, id_, standby in await self._store.read_all("standby", Standby):
            self._standbys[id_] = standby
            if job := self._jobs.find(id_):
                job.is_moving = standby.move is not None

    def _list_manifests(self) -> list[bytes]:
        spares = (spare for each in self._standbys.values() for spare in each.spares.values())
        return [recipe for spare in spares for recipe in _list_recipes(spare)]

    async def accept(self, job: TrackedJob, spares: tuple[FallbackOrder, ...]) -> None:
        """Only a job's first spares count. Raises Problem."""
        try:
            is_own = all(_read_order(spare).job == job.record.id for spare in spares)
        except InvalidBytes as error:
            raise Problem("invalid-request", str(error), where="spares") from None
        if not (is_own and job.record.command and job.record.is_detached):
            raise Problem("invalid-request", "expected the orders of this single detached job")
        if job.record.id not in self._standbys:
            standby = Standby(job.record.id, {spare.seller: spare for spare in spares})
            self._standbys[job.record.id] = standby
            with suppress(OSError):  # the store's warning reports it
                await self._save(standby)  # the machine may be switched off next

    async def run(self) -> None:
        self._busy.clear()
        async with trio.open_nursery() as nursery:
            while True:
                await await_beat(_ROUND_SECONDS)
                if not (waiting := self._list_waiting()):
                    continue
                bids = {}
                with suppress(Problem):  # the committee or the line is away
                    bids = {x.peer: x for x in (await self._node.services[Bids].collect()).bids}
                for standby, job in waiting:
                    if seller := self._choose_seller(standby, job, bids):
                        self._busy[standby] = seller
                        nursery.start_soon(self._move, standby, job, bids.get(seller))

    def _list_waiting(self) -> list[tuple[Standby, TrackedJob]]:
        """The jobs that may still move, the oldest first. The others lose their snapshots."""
        waiting = []
        for standby in list(self._standbys.values()):
            job = self._jobs.find(standby.job)
            if standby in self._busy:
                continue
            if job is None or not self._may_move(standby, job):
                del self._standbys[standby.job]
                self._store.put(("standby", b"", standby.job), None)
                self._depot.tidy_soon()
                if job is not None:
                    job.is_moving = False
            elif standby.move or job.run_state is RunState.QUEUED:
                waiting.append((standby, job))
        now = trio.current_time()
        self._rests_until = {key: at for key, at in self._rests_until.items() if at > now}
        return waiting

    def _may_move(self, standby: Standby, job: TrackedJob) -> bool:
        if job.record.is_cancelled or job.record.report.closed:
            return False
        if standby.move is not None:
            return True
        has_begun = job.run_state is not None and not job.awaits_start
        is_linked = self._node.services[Chains].is_linked(standby.job)
        return standby.moves < MOVES_MAX and not (has_begun or is_linked)

    def _choose_seller(
        self, standby: Standby, job: TrackedJob, bids: dict[str, CommandBid]
    ) -> str | None:
        if (move := standby.move) and move.may_be_bought:
            return move.seller
        assert job.record.command is not None
        current = bids.get(job.record.command.seller)
        waited_s = (read_clock_ms() - job.record.created_ms) / 1_000
        for peer, bid in sorted(bids.items(), key=lambda pair: pair[1].wait_s):
            spare = standby.spares.get(peer)
            if spare is None or find_obstacle(bid, spare.cores, spare.memory_bytes):
                continue
            if bid.reader == "removed" or (bid.too_dear and job.record.order.budget is None):
                continue
            if self._rests_until.get((standby.job, peer), -inf) > trio.current_time():
                continue
            if move is not None:  # it has left its queue, so any seller is better than none
                return peer
            is_free = bid.free_cores >= (spare.cores or 1) and peer not in self._busy.values()
            if current is None or current is bid or not is_free:
                continue
            # It starts there at once and cannot come back, so any advantage is worth the move.
            here = assess_bid(current, spare.cores)._replace(wait_s=max(current.wait_s, waited_s))
            scores = [award.compute_score(x, _DEMAND) for x in (assess_bid(bid, spare.cores), here)]
            if not bid.wait_s and scores[0] <= scores[1]:
                return peer
        return None

    async def _move(self, standby: Standby, job: TrackedJob, bid: CommandBid | None) -> None:
        peer = self._busy[standby]
        try:
            if job.record.grant is not None:  # the token's limit and cache hold for the new run
                book = self._node.services[GrantBook]
                ASKER.set(Asker(book, book.get(job.record.grant)))
            if not (standby.move and standby.move.may_be_bought):
                await self._plan(standby, job, peer)
            if await self._withdraw(standby, job):
                await self._buy(standby, job, bid)
        except (Problem, OSError, InvalidBytes) as error:
            self._rests_until[standby.job, peer] = trio.current_time() + _REST_SECONDS
            if standby.move and standby.move.is_withdrawn:
                job.queue_reason = f"it has left its queue, and cannot reach {peer} yet: {error}"
        finally:
            del self._busy[standby]

    async def _plan(self, standby: Standby, job: TrackedJob, peer: str) -> None:
        """Send the files first, so that the job is in no queue for only a moment."""
        seller = AskedSeller(self._purchases, job, peer)
        for recipe in _list_recipes(standby.spares[peer]):
            entries = await trio.to_thread.run_sync(self._depot.store.read_manifest, recipe)
            await trio.to_thread.run_sync(
                transfer.upload, seller, entries, lambda _: self._depot, None
            )
        assert job.record.command is not None
        if standby.move is None and self._node.services[Chains].is_linked(standby.job):
            raise Problem("job-begun", "another job follows it at its seller")
        move = standby.move = standby.move or JobMove(job.record.command, "", b"")
        move.seller = peer
        move.run = secrets.token_bytes(16)
        job.is_moving = True

    async def _save(self, standby: Standby) -> None:
        self._store.put(("standby", b"", standby.job), standby)
        await self._store.flush()

    async def _withdraw(self, standby: Standby, job: TrackedJob) -> bool:
        move = standby.move
        assert move is not None
        await self._save(standby)
        if not move.is_withdrawn:
            source = AskedSeller(self._purchases, job, move.source.seller)
            request = Withdraw((bytes.fromhex(move.source.run),))
            move.is_withdrawn = bool((await source.request(request, Withdrawn)).runs)
            if not move.is_withdrawn:  # its turn has come first
                standby.move = None
                job.is_moving = False
            await self._save(standby)
        return move.is_withdrawn

    async def _buy(self, standby: Standby, job: TrackedJob, bid: CommandBid | None) -> None:
        move = standby.move
        assert move is not None
        seller = AskedSeller(self._purchases, job, move.seller)
        if self._node.services[Buyer].runs.find(move.run) is None:
            if bid is None or bid.obstacle:
                raise seller.make_problem(bid.obstacle if bid else "it does not bid")
            spare = standby.spares[move.seller]
            # An earlier release may have stored the order, but this node is its buyer now.
            order = replace(_read_order(spare), rate=round(1_000 * bid.rate), revision=REVISION)
            budget = job.record.order.budget
            data, limit_ms = encode_purchase(
                order, spare.cores or bid.cores, spare.memory_bytes, budget
            )
            attempt = job.record.order.run
            purchase = PackPurchase(
                attempt, PRODUCT, seller.key, data, 0, move.run, limit_ms, is_kept=True
            )
            is_first_try = not move.may_be_bought
            move.may_be_bought = True
            await self._save(standby)
            try:
                await self._node.services[CommandOrders].buy_detached(purchase, seller)
            except Problem as problem:
                if problem.type not in ("seller-failed", "seller-away", "too-dear"):
                    self._purchases.give_up(job, problem)  # as by its budget, at any seller
                elif (is_first_try and purchase.bought is None) or not await _has_run(seller, move):
                    move.may_be_bought = False
                    await self._save(standby)
                else:
                    self._purchases.give_up(job, problem)
                raise
        standby.move = None
        standby.moves += 1
        job.is_moving = False
        job.record.notes = (
            f"it has moved from the queue of {move.source.seller}",
            *job.record.notes,
        )
        self._jobs.save(job)
        await self._jobs.flush()
        await self._save(standby)
        await self._purchases.cover(standby.job.hex())


async def _has_run(seller: AskedSeller, move: JobMove) -> bool:
    """Whether a seller has taken the job, rather than refused it. Raises Problem."""
    return (await seller.request(Poll(move.run, OFFSET_PAST_LOG_END), Progress)).is_known


def _read_order(spare: FallbackOrder) -> Order:
    order: Order = messages.decode(spare.order, Order)
    return order


def _list_recipes(spare: FallbackOrder) -> list[bytes]:
    order = _read_order(spare)
    return [*order.manifests, order.included]

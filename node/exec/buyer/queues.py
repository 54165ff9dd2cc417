"""Shows this machine's queue and those of its sellers, and follows this account's jobs in them."""

from collections import defaultdict
from math import inf

import trio
from msgspec.structs import replace

from econode.exec.formats import messages
from econode.exec.formats.messages import PRODUCT, TERM_SECONDS, Refusal
from econode.exec.formats.queue_messages import ListQueue, QueueEntry, QueueListing, RatePoint
from econode.exec.formats.states import RunState
from econode.schemas.commands import MachinePrice, MachineQueue, QueuedJob, Queues
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.calls.buyer import Buyer
from node.calls.market import replace_unprintable
from node.exec.buyer.bids import Bids
from node.exec.channel import Channel
from node.exec.queue.pricing import Pricing
from node.exec.queue.selling import HostedSales
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.membership.names.service import Naming
from node.place import NodeContext
from node.problem import Problem, not_found
from node.tasks.jobs.service import Jobs, may_see_command
from protocols.exec.series import PRICES_KEPT_MS

_REPLY_SECONDS = 3.0
_STAY_CONNECTED_SECONDS = 60.0
"""The dashboard asks again and again, and should not need new connections each time."""
_RUNS_PER_SECOND = 100
"""A buyer with many commands asks less often, so that about so many are listed in a second."""
_BY_ACTIVITY = (RunState.RUNNING, RunState.PREPARING, RunState.FROZEN, RunState.QUEUED)


class QueueViews:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._sales = node.services[HostedSales]
        self._disconnects_at = inf

    async def ask(
        self, seller: bytes, is_own_only: bool, wants_prices: bool = False
    ) -> QueueListing | str:
        """A seller's queue, or the reason why it is unknown."""
        request = messages.encode(ListQueue(is_own_only, wants_prices))
        try:
            with trio.fail_after(_REPLY_SECONDS):
                data = await self._node.services[Channel].ask(seller, bytes(32), request)
            response: QueueListing | Refusal = messages.decode(data, QueueListing | Refusal)
        except trio.TooSlowError, Problem:
            return "it cannot be reached"
        except InvalidBytes:
            return "its answer cannot be read"
        if isinstance(response, Refusal):
            return "it does not serve this account"
        return response

    # --- for the local API ------------------------------------------------------------------------

    async def list_queues(self, is_local: bool, wants_prices: bool = False) -> Queues:
        """This machine's queue, and unless `is_local` those of the sellers."""
        listings: dict[bytes, QueueListing | str] = {}

        async def fetch(seller: bytes) -> None:
            listings[seller] = await self.ask(seller, is_own_only=False, wants_prices=wants_prices)

        sellers = []
        if not is_local:
            offering = self._node.services[Bids].list_sellers()
            sellers = list(dict.fromkeys([*self._list_jobs_by_seller(), *offering]))
            self._node.dial("queues", dict.fromkeys(sellers))
            self._disconnects_at = trio.current_time() + _STAY_CONNECTED_SECONDS
        async with trio.open_nursery() as nursery:
            for seller in sellers:
                nursery.start_soon(fetch, seller)
        others = tuple(self._describe(seller, listings[seller]) for seller in sellers)
        return Queues(self._describe_own(wants_prices), others)

    def drain(self) -> MachineQueue:
        self._sales.drain()
        return self._describe_own()

    def cancel(self, prefix: str) -> MachineQueue:
        """Stop a guest's job on this machine. Raises Problem."""
        unfinished = self._sales.list_unfinished()
        sales = [sale for sale in unfinished if sale.record.job.hex().startswith(prefix)]
        if not sales:
            raise not_found("job", prefix, "see `econode job list` and `econode queue`")
        if len({sale.record.job for sale in sales}) > 1:
            detail = f"the ids of several jobs begin with {prefix}"
            raise Problem(
                "ambiguous", detail, remedy="give more digits; see `econode queue --json`"
            )
        for sale in sales:
            sale.stop("the machine's owner has cancelled it", TERM_SECONDS)
        return self._describe_own()

    def _describe_own(self, wants_prices: bool = False) -> MachineQueue:
        is_owner = may_see_command(None)
        me = self._node.key.public
        listing = self._sales.list_queue(None if is_owner else me)
        if wants_prices:
            listing = replace(listing, prices=self._node.services[Pricing].list_prices())
        queue = self._describe(me, listing)
        stopping = [
            (compute_peer_id(sale.call.buyer), sale.record.job.hex())
            for sale in self._sales.list_unfinished()
            if sale.is_stopping
        ]

        def mark(job: QueuedJob) -> QueuedJob:  # some tokens get only the start of a job's id
            ids = (id_ for buyer, id_ in stopping if buyer == job.buyer)
            return replace(job, stopping=any(id_.startswith(job.job) for id_ in ids))

        return replace(queue, jobs=tuple(map(mark, queue.jobs)))

    def _describe(self, machine: bytes, listing: QueueListing | str) -> MachineQueue:
        names = self._node.services[Naming].list_shown()
        peer = compute_peer_id(machine)
        if isinstance(listing, str):
            return MachineQueue(peer, names.get(peer), obstacle=listing)
        by_job = defaultdict[tuple[bytes, bytes], list[QueueEntry]](list)
        for entry in sorted(listing.entries, key=lambda entry: -entry.age_ms):
            by_job[entry.buyer, entry.job].append(self._redact_for_token(entry))
        jobs = tuple(_describe_job(entries, names) for entries in by_job.values())
        return MachineQueue(
            peer,
            names.get(peer),
            "",
            listing.cores,
            listing.free_cores,
            jobs,
            listing.omitted,
            _describe_prices(listing.prices),
        )

    def _redact_for_token(self, entry: QueueEntry) -> QueueEntry:
        """A seller sends this account's command lines, but not every token here may see them."""
        is_own = entry.buyer == self._node.key.public
        job = self._node.services[Jobs].find(entry.job) if is_own else None
        return entry if may_see_command(job) else replace(entry, command="")

    # --- this account's jobs ----------------------------------------------------------------------

    async def run(self) -> None:
        """Keep the state of each unfinished job up to date."""
        while True:
            await await_beat(1.0)
            if trio.current_time() > self._disconnects_at:
                self._node.dial("queues", {})
                self._disconnects_at = inf
            by_seller = self._list_jobs_by_seller()
            entries = defaultdict[bytes, list[QueueEntry]](list)
            async with trio.open_nursery() as nursery:
                for seller, jobs in by_seller.items():
                    nursery.start_soon(self._gather, seller, jobs, entries)
            for id_, found in entries.items():
                if job := self._node.services[Jobs].find(id_):
                    foremost = _find_foremost(found)
                    job.run_state = foremost.state
                    if job.awaits_start:
                        job.record.queued_until_ms = read_clock_ms()
                    job.queue_reason = replace_unprintable(foremost.reason)
            if by_seller:
                await trio.sleep(sum(map(len, by_seller.values())) / _RUNS_PER_SECOND)

    async def _gather(
        self, seller: bytes, jobs: set[bytes], entries: defaultdict[bytes, list[QueueEntry]]
    ) -> None:
        if not isinstance(listing := await self.ask(seller, is_own_only=True), str):
            for entry in listing.entries:
                if entry.job in jobs and entry.state in _BY_ACTIVITY:
                    entries[entry.job].append(entry)

    def _list_jobs_by_seller(self) -> dict[bytes, set[bytes]]:
        by_seller = defaultdict[bytes, set[bytes]](set)
        for run in self._node.services[Buyer].suppliers.runs.records.values():
            if run.capability == PRODUCT and not run.has_ended:
                by_seller[run.seller].add(run.job)
        return by_seller


def _describe_prices(points: tuple[RatePoint, ...]) -> tuple[MachinePrice, ...]:
    now_ms = read_clock_ms()
    return tuple(
        MachinePrice(now_ms - point.age_ms, point.rate / 1_000, point.load_percent / 100)
        for point in points
        if point.age_ms <= PRICES_KEPT_MS
    )


def _find_foremost(entries: list[QueueEntry]) -> QueueEntry:
    """The entry by which to describe a job of several."""
    active = (entry for state in _BY_ACTIVITY for entry in entries if entry.state is state)
    return next(active, entries[0])


def _describe_job(entries: list[QueueEntry], names: dict[str, str]) -> QueuedJob:
    entry = _find_foremost(entries)
    buyer = compute_peer_id(entry.buyer)
    return QueuedJob(
        job=entry.job.hex(),
        buyer=buyer,
        name=names.get(buyer),
        command=replace_unprintable(entry.command) or None,
        state=entry.state.value,
        waits=replace_unprintable(entry.reason),
        age_ms=entries[0].age_ms,
        cores=entry.cores,
        borrows=entry.borrows,
        memory_bytes=entry.memory_bytes,
        gpus=entry.gpus,
        urgent=entry.is_urgent,
        waiting=sum(each.tally.waiting for each in entries),
        started=sum(each.tally.started for each in entries),
    )

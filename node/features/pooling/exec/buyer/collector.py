"""Collects the results of detached runs into the depot, so that a seller's absence loses none."""

import logging
from collections import defaultdict
from collections.abc import Callable, Iterable
from math import inf

import trio
from msgspec.structs import replace

from econode.exec import transfer
from econode.folders.chunking import batch_keys, cut_bytes
from econode.formats.commands import manifest
from econode.formats.commands.manifest import Entry, Kind, count_bytes, make_key, split_keys
from econode.formats.commands.messages import Collect, Collected, Poll, Progress
from identity.keys import compute_peer_id
from node.features.pooling.exec.buyer.asked_seller import AskedSeller
from node.features.pooling.exec.buyer.depot import CollectedRun, Depot
from node.features.pooling.exec.buyer.purchases import CommandPurchases
from node.features.pooling.exec.buyer.sweeps import Sweeps
from node.features.tasks.jobs.service import Jobs
from node.features.tasks.jobs.store import Job
from node.logger.lines import about
from node.machine.beat import await_beat
from node.place import NodeContext
from node.problem import Problem

logger = logging.getLogger("econode.runs")

_RETRY_SECONDS = 15.0
_FULL_SECONDS = 600.0
_LOG_PARTS_MAX = 10_000
_RUNS_AT_ONCE = 4


class Collector:
    """`awaited` are functions that list the jobs whose results must stay even once fetched."""

    def __init__(self, node: NodeContext) -> None:
        self._jobs = node.services[Jobs]
        self._sweeps = node.services[Sweeps]
        self._depot = node.services[Depot]
        self._purchases = node.services[CommandPurchases]
        self.awaited: list[Callable[[], Iterable[bytes]]] = []
        self._next_try_at: dict[tuple[bytes, bytes], float] = {}
        """By job and seller. It is infinite while a task collects there."""
        self._threads = defaultdict[str, trio.CapacityLimiter](
            lambda: trio.CapacityLimiter(_RUNS_AT_ONCE)
        )
        """By seller, so that a slow one uses up no other's threads."""

    async def run(self) -> None:
        self._next_try_at.clear()
        async with trio.open_nursery() as nursery:
            while True:
                await await_beat(1.0)
                wanted = {job for list_jobs in self.awaited for job in list_jobs()}
                for sweep in self._sweeps.list_unfetched():
                    if job := self._jobs.find(sweep.job):
                        wanted.add(sweep.job)
                        self._begin_collecting(nursery, job)
                for id_ in self._depot.collected.keys() - wanted:
                    # A follower that has begun is fetched only after its predecessors.
                    if (job := self._jobs.find(id_)) is None or job.record.is_fetched:
                        await self._depot.release(id_)
                tries = self._next_try_at.items()
                self._next_try_at = {key: at for key, at in tries if at > trio.current_time()}

    def _begin_collecting(self, nursery: trio.Nursery, job: Job) -> None:
        sweep = self._sweeps.find(job.record.id)
        assert sweep is not None
        if len(self._depot.collected.get(sweep.job, ())) >= len(sweep.endings):
            return
        by_seller = defaultdict[bytes, list[int]](list)
        for index, ending in sweep.endings.items():
            by_seller[sweep.arrays[ending.array].seller].append(index)
        for seller, inputs in by_seller.items():
            if (sweep.job, seller) not in self._next_try_at:
                self._next_try_at[sweep.job, seller] = inf
                runs = list(map(sweep.compute_run_id, inputs))
                nursery.start_soon(self._collect_part, job, seller, runs)

    async def _collect_part(self, job: Job, seller: bytes, runs: list[bytes]) -> None:
        pause_s = 0.0
        try:
            await self.collect(job, compute_peer_id(seller), runs, skips_forgotten=True)
        except Problem:  # the seller is away, and keeps the results
            pause_s = _RETRY_SECONDS
        except OSError as error:
            pause_s = _FULL_SECONDS
            logger.info(
                "the results of job %s stay at their seller: %s",
                job.record.id.hex()[:12],
                error.strerror,
                extra=about("results_not_collected", seller=compute_peer_id(seller)),
            )
        self._next_try_at[job.record.id, seller] = trio.current_time() + pause_s

    async def collect(
        self, job: Job, peer: str, runs: Iterable[bytes], skips_forgotten: bool = False
    ) -> None:
        """Store these ended runs, unless they are stored. Raises Problem or OSError."""
        id_ = job.record.id
        seller = AskedSeller(self._purchases, job, peer)
        missing = [
            run for run in reversed(list(runs)) if run not in self._depot.collected.get(id_, ())
        ]
        errors: list[Problem | OSError] = []

        async def work() -> None:
            while missing and not errors:
                run = missing.pop()
                try:
                    with self._depot.store.suspend_eviction():
                        record = await trio.to_thread.run_sync(
                            self._download, seller, run, limiter=self._threads[peer]
                        )
                        self._depot.note_collected(id_, run, record)
                except Problem as problem:
                    if not (skips_forgotten and problem.type == "not-found"):
                        errors.append(problem)
                    else:
                        forgotten.append(problem)
                except OSError as error:
                    errors.append(error)

        forgotten: list[Problem] = []
        async with trio.open_nursery() as nursery:
            for _ in range(_RUNS_AT_ONCE):
                nursery.start_soon(work)
        for error in (*errors, *forgotten):
            raise error

    def _download(self, seller: AskedSeller, run: bytes) -> CollectedRun:
        """Everything from the seller is hostile: each size is checked before its download."""
        depot = self._depot
        parts: list[Entry] = []
        offset = 0
        while True:
            progress = seller.ask(Poll(run, offset, wants_chunks=True), Progress)
            if not progress.is_known:
                raise Problem("not-found", f"{seller.peer} no longer has the results")
            depot.require_room(len(progress.log))
            recipe, chunks = cut_bytes(progress.log)
            depot.store.put(chunks)
            parts += [Entry(b"%05d" % len(parts), Kind.FILE, recipe)] if recipe else []
            offset += len(progress.log)
            if (outcome := progress.outcome) is not None:
                break
            if not progress.log or len(parts) >= _LOG_PARTS_MAX:
                raise seller.make_problem(progress.phase or "it has not sent the run's end")
        if outcome.changes is None:
            outcome = replace(outcome, changes=seller.ask(Collect(run), Collected).changes)
        enclosed = {make_key(chunk): chunk for chunk in progress.chunks}
        for recipe in filter(None, (outcome.changes, outcome.leftovers.files)):
            entries = transfer.download_manifest(seller, recipe, enclosed)
            self._download_chunks(
                seller, [*split_keys(recipe), *manifest.list_keys(entries)], enclosed
            )
            depot.store.note_use(recipe)
        return CollectedRun(outcome, depot.put_manifest(parts))

    def _download_chunks(
        self, seller: AskedSeller, keys: list[bytes], enclosed: dict[bytes, bytes]
    ) -> None:
        # Skipping a stored chunk would tell the seller that this node has it.
        self._depot.require_room(count_bytes(b"".join(keys)))
        for batch in batch_keys(keys):
            chunks = transfer.download(seller, None, batch, enclosed)
            self._depot.store.put(dict(zip(batch, chunks, strict=True)))

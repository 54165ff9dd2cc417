"""Collects the results that no client has fetched into the depot, and decides how long they stay.

A seller may be away, and deletes results after two weeks. Those in the depot stay until they are
read, and so does their job's record.
"""

import logging
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from math import inf
from typing import NamedTuple

import trio
from msgspec.structs import replace

from econode.exec import transfer
from econode.exec.folders.chunking import batch_keys, cut_bytes
from econode.exec.formats import manifest
from econode.exec.formats.manifest import (
    EntryKind,
    ManifestEntry,
    count_bytes,
    make_key,
    split_keys,
)
from econode.exec.formats.messages import Collect, Collected, Poll, Progress
from econode.text.peer_names import format_peer_name
from identity.keys import compute_peer_id
from node.calls.kept_results import STORED_RETENTION_MS
from node.exec.buyer.asked_seller import AskedSeller
from node.exec.buyer.depot import DEPOT_BYTES_MAX, CollectedRun, Depot
from node.exec.buyer.purchases import CommandPurchases
from node.exec.buyer.sweeps import Sweeps
from node.exec.queue.store import RunStore
from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob

logger = logging.getLogger("econode.runs")

_RETRY_SECONDS = 15.0
_FULL_SECONDS = 600.0
_FORGOTTEN_SECONDS = 86_400.0
"""A seller that has denied a run is still asked again, since its owner may repair its queue."""
_LOG_PARTS_MAX = 10_000
_RUNS_AT_ONCE = 4
_CLIENT_SECONDS = 5.0
"""A client that has asked a seller within this time is probably fetching the results itself."""
_SILENT_MS = 3_600_000
"""How long a seller may fail to deliver before `status` reports it."""
_SAFE_AT_SELLER_MS = STORED_RETENTION_MS // 2
_READ_KEPT_MS = 7 * 86_400_000
_READ_BYTES_MAX = DEPOT_BYTES_MAX // 8
"""Results that were read stay for a further look, but only while the depot is smaller than this."""
_JOBS_NAMED = 3


class _Failure(NamedTuple):
    """Why a job's results are still only at a seller, and from when on `status` says so."""

    cause: str
    remedy: str
    shown_from_ms: int


class ResultCollector:
    """`awaited` are functions that list the jobs whose results must stay even once fetched."""

    def __init__(self, node: NodeContext) -> None:
        self._jobs = node.services[Jobs]
        self._sweeps = node.services[Sweeps]
        self._depot = node.services[Depot]
        self._records = node.services[RunStore]
        self._purchases = node.services[CommandPurchases]
        self.awaited: list[Callable[[], Iterable[bytes]]] = []
        self._next_try_at: dict[tuple[bytes, str], float] = {}
        """By job and seller. It is infinite while a task collects there."""
        self._failures: dict[tuple[bytes, str], _Failure] = {}
        self._threads = defaultdict[str, trio.CapacityLimiter](
            lambda: trio.CapacityLimiter(_RUNS_AT_ONCE)
        )
        """By seller, so that a slow one uses up no other's threads."""
        self._jobs.keepers.append(self._holds_unread)
        self._purchases.on_forgotten.append(self._drop_project)

    async def run(self) -> None:
        self._next_try_at.clear()
        async with trio.open_nursery() as nursery:
            while True:
                await await_beat(1.0)
                unfetched = {job.record.id: job for job in self._list_unfetched()}
                for job in unfetched.values():
                    self._begin_collecting(nursery, job)
                awaited = {job for list_jobs in self.awaited for job in list_jobs()}
                await self._release_read(self._depot.collected.keys() - unfetched - awaited)
                tries = self._next_try_at.items()
                self._next_try_at = {key: at for key, at in tries if at > trio.current_time()}
                self._failures = {x: y for x, y in self._failures.items() if x[0] in unfetched}

    # --- what is kept -----------------------------------------------------------------------------

    def _list_unfetched(self) -> Iterator[TrackedJob]:
        for sweep in self._sweeps.list_unfetched():
            if job := self._jobs.find(sweep.job):
                yield job
        for job in self._jobs.list_newest():
            record = job.record
            if record.command and record.report.closed and not record.is_fetched:
                has_run = any(usage.run_ms for usage in record.machines.values())
                if has_run or record.command.exit_code is not None:
                    yield job

    def _holds_unread(self, job: TrackedJob) -> bool:
        """Whether the depot has results that would be out of reach without the job's record."""
        record = job.record
        if record.is_fetched or _is_given_up(job):
            return False
        if self._records.is_unreadable:
            return bool(record.command or record.is_detached)
        runs = self._depot.collected.get(record.id, {}).values()
        return any(run.has_files or not record.is_output_read for run in runs)

    async def _release_read(self, ids: set[bytes]) -> None:
        if not ids or self._jobs.is_unreadable:
            return
        is_crowded = True
        with suppress(OSError):  # a file of the store has just gone
            is_crowded = self._depot.store.count_bytes() > _READ_BYTES_MAX
        for id_ in ids:
            # A follower that has begun is fetched only after its predecessors.
            job = self._jobs.find(id_)
            if job is None or (job.record.is_fetched and (is_crowded or _is_long_read(job))):
                await self._depot.release(id_)

    async def _drop_project(self, peer: str, path: bytes) -> None:
        """Drop the copies of the results that the owner has had a seller delete."""
        for job in filter(None, map(self._jobs.find, list(self._depot.collected))):
            command = job.record.command
            sweep = self._sweeps.find(job.record.id)
            is_single = command and command.folder == path.decode(errors="replace")
            if is_single or (sweep and sweep.folder == path):
                await self._depot.release(job.record.id, self._list_ended(job).get(peer, ()))

    def may_be_only_here(self, job: TrackedJob) -> bool:
        """Whether a job's results are collected, and so old that its seller may soon drop them."""
        is_old = read_clock_ms() > job.record.changed_ms + _SAFE_AT_SELLER_MS
        return is_old and job.record.id in self._depot.collected

    def list_warnings(self) -> Iterator[str]:
        now_ms = read_clock_ms()
        by_failure = defaultdict[tuple[str, str], dict[str, None]](dict)
        for (id_, _), failure in self._failures.items():
            if (job := self._jobs.find(id_)) is None or _is_given_up(job):
                continue
            if failure.shown_from_ms <= now_ms < job.record.changed_ms + STORED_RETENTION_MS:
                by_failure[failure.cause, failure.remedy][id_.hex()[:12]] = None
        for (cause, remedy), jobs in by_failure.items():
            first, *others = jobs
            more = len(jobs) - _JOBS_NAMED
            names = ", ".join([first, *others][:_JOBS_NAMED]) + f" and {more} more" * (more > 0)
            yield (
                f"the results of {'jobs' if others else 'job'} {names} are not on this machine,"
                f" and a partner keeps them for only {STORED_RETENTION_MS // 86_400_000} days"
                f" after their end: {cause}; {remedy}: econode job fetch {first}"
            )

    # --- collecting -------------------------------------------------------------------------------

    def _list_ended(self, job: TrackedJob) -> dict[str, list[bytes]]:
        """The ended runs of a sweep or of a single command, by seller."""
        if command := job.record.command:
            return {command.seller: [bytes.fromhex(command.run)]}
        by_array = defaultdict[int, list[bytes]](list)
        by_seller = defaultdict[str, list[bytes]](list)
        if sweep := self._sweeps.find(job.record.id):
            for index, ending in sweep.endings.items():
                by_array[ending.array].append(sweep.compute_run_id(index))
            for number, runs in by_array.items():
                by_seller[compute_peer_id(sweep.arrays[number].seller)] += runs
        return by_seller

    def _begin_collecting(self, nursery: trio.Nursery, job: TrackedJob) -> None:
        id_ = job.record.id
        sweep = self._sweeps.find(id_)
        if len(self._depot.collected.get(id_, ())) >= (len(sweep.endings) if sweep else 1):
            return
        if sweep is None and _is_being_read(job):
            return
        for peer, runs in self._list_ended(job).items():
            if (id_, peer) not in self._next_try_at:
                self._next_try_at[id_, peer] = inf
                nursery.start_soon(self._collect_part, job, peer, runs)

    async def _collect_part(self, job: TrackedJob, peer: str, runs: list[bytes]) -> None:
        key = job.record.id, peer
        pause_s = 0.0
        try:
            await self.collect(job, peer, runs, is_unhurried=True)
        except Problem as problem:
            if problem.type == "not-found":
                # A sweep's other inputs may still end there.
                pause_s = _FORGOTTEN_SECONDS if job.record.report.closed else _RETRY_SECONDS
                self._failures.pop(key, None)
            else:
                pause_s = self._note_sellers_failure(job, peer, problem)
        except OSError as error:
            pause_s = _FULL_SECONDS
            self._failures[key] = _Failure(str(error.strerror), "fetch them now", 0)
            logger.info(
                "the results of job %s stay at their seller: %s",
                job.record.id.hex()[:12],
                error.strerror,
                extra=about("results_not_collected", seller=peer),
            )
        self._next_try_at[key] = trio.current_time() + pause_s

    def _note_sellers_failure(self, job: TrackedJob, peer: str, problem: Problem) -> float:
        """Returns the seconds until the next try, which grow with the failure's age."""
        key = job.record.id, peer
        earlier = self._failures.get(key)
        shown_from_ms = job.record.changed_ms + _SILENT_MS
        shown_from_ms = min(shown_from_ms, earlier.shown_from_ms) if earlier else shown_from_ms
        if problem.type == "seller-away":
            cause = f"{format_peer_name(peer, None)} cannot be reached"
            remedy = "ask its owner to start its node, and run"
        else:
            cause = problem.detail
            remedy = "ask its owner to look at `econode status`, and run"
        self._failures[key] = _Failure(cause, remedy, shown_from_ms)
        age_s = (read_clock_ms() - job.record.changed_ms) / 1_000
        return min(max(_RETRY_SECONDS, age_s / 100), _FULL_SECONDS)

    async def collect(
        self, job: TrackedJob, peer: str, runs: Iterable[bytes], is_unhurried: bool = False
    ) -> None:
        """Store these ended runs, unless they are stored. Raises Problem or OSError.

        A collection that `is_unhurried` goes on after a run that the seller has forgotten. That of
        a single command also gives way to a client's fetch.
        """
        id_ = job.record.id
        gives_way = is_unhurried and job.record.command is not None
        pause = partial(trio.from_thread.run, _give_way, job) if gives_way else lambda: None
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
                            self._download, seller, run, pause, limiter=self._threads[peer]
                        )
                        self._depot.note_collected(id_, run, record)
                except Problem as problem:
                    if not (is_unhurried and problem.type == "not-found"):
                        errors.append(problem)
                    else:
                        forgotten.append(problem)
                except OSError as error:
                    errors.append(error)

        forgotten: list[Problem] = []
        async with trio.open_nursery() as nursery:
            for _ in range(_RUNS_AT_ONCE):
                nursery.start_soon(work)
        if id_ in self._depot.collected:
            await trio.to_thread.run_sync(self._depot.store.sync)  # it may become the only copy
        for error in (*errors, *forgotten):
            raise error
        self._failures.pop((id_, peer), None)

    def _download(self, seller: AskedSeller, run: bytes, pause: Callable[[], None]) -> CollectedRun:
        """Everything from the seller is hostile: each size is checked before its download."""
        depot = self._depot
        parts: list[ManifestEntry] = []
        offset = 0
        while True:
            pause()
            progress = seller.ask(Poll(run, offset, wants_chunks=True), Progress)
            if not progress.is_known:
                raise Problem("not-found", f"{seller.peer} no longer has the results")
            depot.require_room(len(progress.log))
            recipe, chunks = cut_bytes(progress.log)
            depot.store.put(chunks)
            parts += [ManifestEntry(b"%05d" % len(parts), EntryKind.FILE, recipe)] if recipe else []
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
                seller, [*split_keys(recipe), *manifest.list_keys(entries)], enclosed, pause
            )
            depot.store.note_use(recipe)
        return CollectedRun(outcome, depot.put_manifest(parts))

    def _download_chunks(
        self,
        seller: AskedSeller,
        keys: list[bytes],
        enclosed: dict[bytes, bytes],
        pause: Callable[[], None],
    ) -> None:
        # Skipping a stored chunk would tell the seller that this node has it.
        self._depot.require_room(count_bytes(b"".join(keys)))
        for batch in batch_keys(keys):
            pause()
            chunks = transfer.download(seller, None, batch, enclosed)
            self._depot.store.put(dict(zip(batch, chunks, strict=True)))


def _is_given_up(job: TrackedJob) -> bool:
    """Whether a job was cancelled before any command of it could end by itself."""
    record = job.record
    has_result = record.command.exit_code is not None if record.command else record.report.done
    return record.is_cancelled and not has_result


def _is_long_read(job: TrackedJob) -> bool:
    return read_clock_ms() > job.record.changed_ms + _READ_KEPT_MS


def _is_being_read(job: TrackedJob) -> bool:
    return bool(job.client_requests) or trio.current_time() < job.answered_s + _CLIENT_SECONDS


async def _give_way(job: TrackedJob) -> None:
    """Leave the line to a client that fetches the same results. Raises Problem once it has them."""
    while _is_being_read(job) and not job.record.is_fetched:
        await await_beat(1.0)
    if job.record.is_fetched:
        raise Problem("cancelled", "the results have been fetched")

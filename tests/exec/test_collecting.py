"""The buyer's node keeps unread results. All of it is real, but the seller and the clock."""

import os
from collections import defaultdict
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
import trio
import trio.testing
from msgspec.structs import replace

from econode.exec.folders.chunking import cut_bytes
from econode.exec.formats import messages
from econode.exec.formats.manifest import EntryKind, ManifestEntry, encode_manifest, split_keys
from econode.exec.formats.messages import (
    LOG_HEAD,
    STDOUT,
    Chunks,
    Done,
    Fetched,
    Forget,
    Get,
    Outcome,
    Poll,
    Progress,
)
from econode.schemas.jobs import JobCommand, JobOrder
from identity.keys import PrivateKey, compute_peer_id
from node.exec.buyer import collector, depot
from node.exec.buyer.purchases import CommandPurchases
from node.exec.buyer.sweeps import Sweeps
from node.exec.channel import Channel
from node.exec.http.outputs import CommandResults
from node.exec.queue.store import RunStore
from node.problem import Problem
from node.tasks.jobs import service

SELLER, RUN, DAY_MS = PrivateKey(bytes(32)).public, bytes(16), 86_400_000
LOG = b"".join(LOG_HEAD.pack(STDOUT, 1_000) + b"%999d\n" % line for line in range(200))


class Seller:
    """A seller that holds one ended run, until the test sets `is_gone`."""

    def __init__(self):
        self.is_gone = self.is_away = False
        self.requests = []
        self.content, self.chunks = cut_bytes(os.urandom(1_000))
        entries = [ManifestEntry(b"answer.csv", EntryKind.FILE, self.content)]
        self.changes, manifest = cut_bytes(encode_manifest(entries))
        self.chunks |= manifest

    async def ask(self, _seller, _job, data):
        if self.is_away:
            raise Problem("seller-away", "the seller cannot be reached")
        self.requests.append(request := messages.decode(data, messages.Request))
        response = Done()
        if isinstance(request, Poll):
            outcome = Outcome(0, changes=self.changes)
            response = Progress(True, "", LOG[request.offset :], outcome)
            response = Progress(False) if self.is_gone else response
        elif isinstance(request, Get):
            response = Chunks([self.chunks[key] for key in split_keys(request.recipe)])
        return messages.encode(response)


class Buyer:
    def __init__(self, folder, monkeypatch):
        self.now_ms, self.seller = 1_800_000_000_000, Seller()
        for module in (service, collector):
            monkeypatch.setattr(module, "read_clock_ms", lambda: self.now_ms)
        monkeypatch.setattr(depot, "_RESERVE_BYTES", 0)
        services = defaultdict(MagicMock, {Channel: self.seller, RunStore: RunStore(folder)})
        services[Sweeps] = SimpleNamespace(list_unfetched=list, find=lambda _: None)
        node = MagicMock(services=services, avoided=(), home=SimpleNamespace(path=folder))
        kinds = (
            service.Jobs,
            depot.Depot,
            CommandPurchases,
            collector.ResultCollector,
            CommandResults,
        )
        for kind in kinds:
            services[kind] = kind(node)
        self.jobs, self.depot, self.purchases, self.collector, self.http = map(services.get, kinds)

    def begin(self):
        """A new job also makes the node forget old ones."""
        id_ = os.urandom(32)
        return self.jobs.begin(id_, None, JobOrder(id_.hex()[:32], "work", "exec", total=1))

    def end_command(self, is_detached=True):
        record = (job := self.begin()).record
        record.command = JobCommand(compute_peer_id(SELLER), RUN.hex(), "/p", exit_code=0)
        record.report = replace(record.report, done=1, closed=True)
        record.is_detached = is_detached
        return job

    async def ask(self, job, request):
        response = await self.purchases.forward_request(SELLER, job, messages.encode(request))
        return messages.decode(response, messages.Response)

    def has(self, job):
        return job.record.id in self.depot.collected

    def list_warnings(self):
        return list(self.collector.list_warnings())


async def until(holds):
    """The clock moves only here, since it must not jump while a thread works."""
    while not holds():
        trio.lowlevel.current_clock().jump(0.5)
        await trio.testing.wait_all_tasks_blocked(0.002)


async def pass_seconds(seconds):
    end = trio.current_time() + seconds
    await until(lambda: trio.current_time() >= end)


@pytest.fixture
async def buyer(tmp_path, monkeypatch, nursery):
    buyer = Buyer(tmp_path, monkeypatch)
    nursery.start_soon(buyer.collector.run)
    yield buyer
    buyer.depot.store.close()


@pytest.mark.parametrize("is_detached", [True, False])
async def test_an_unread_result_outlasts_its_seller_and_the_age_of_jobs(
    buyer, is_detached, mock_clock
):
    job, plain = buyer.end_command(is_detached), buyer.begin()
    await until(lambda: buyer.has(job))
    buyer.seller.is_gone = True
    buyer.now_ms += 300 * DAY_MS
    buyer.begin()
    await pass_seconds(3)
    assert [buyer.jobs.find(x.record.id) for x in (job, plain)] == [job, None]
    prefix = job.record.id.hex()
    assert (await buyer.ask(job, Poll(RUN, 0))).log == LOG
    tail = (await buyer.purchases.read_log(prefix)).text.split()
    assert (tail[-1], len(tail) < 100) == ("199", True)
    assert (await buyer.http.read_output(prefix, 0, waits=False)).exit_code == 0
    archive = b"".join([piece async for piece in await buyer.http.read_archive(prefix, None)])
    assert buyer.seller.chunks[buyer.seller.content] in archive

    await buyer.ask(job, Fetched(RUN))
    await pass_seconds(3)
    assert buyer.has(job)  # its log may be wanted next
    buyer.now_ms += 8 * DAY_MS
    await until(lambda: not buyer.has(job))


async def test_a_job_without_files_is_kept_only_until_its_output_is_read(buyer, mock_clock):
    buyer.seller.changes = b""
    read, unread = buyer.end_command(), buyer.end_command()
    await until(lambda: buyer.has(read) and buyer.has(unread))
    await buyer.ask(read, Poll(RUN, 0))
    await buyer.ask(unread, Poll(RUN, messages.OFFSET_PAST_LOG_END))
    buyer.now_ms += 31 * DAY_MS
    buyer.begin()
    await until(lambda: not buyer.has(read))
    assert buyer.has(unread)


async def test_what_a_client_is_fetching_does_not_come_twice(buyer, mock_clock):
    job = buyer.end_command(is_detached=False)
    for _ in range(5):
        await buyer.ask(job, Get(buyer.seller.content))
        await pass_seconds(3)
    await buyer.ask(job, Fetched(RUN))
    await pass_seconds(20)
    assert [type(request) for request in buyer.seller.requests] == [Get] * 5 + [Fetched]


async def test_status_names_a_result_that_has_no_room_until_it_is_fetched(
    buyer, monkeypatch, mock_clock
):
    monkeypatch.setattr(depot, "DEPOT_BYTES_MAX", 10)
    job = buyer.end_command()
    await until(buyer.list_warnings)
    (warning,) = buyer.list_warnings()
    assert warning.endswith(f"fetch them now: econode job fetch {job.record.id.hex()[:12]}")
    await buyer.ask(job, Fetched(RUN))
    await until(lambda: not buyer.list_warnings())


async def test_status_names_a_seller_that_stays_away_until_it_has_delivered(buyer, mock_clock):
    buyer.seller.is_away = True
    job = buyer.end_command()
    await pass_seconds(40)
    assert buyer.list_warnings() == []
    buyer.now_ms += 2 * 3_600_000
    await until(buyer.list_warnings)
    assert "cannot be reached" in buyer.list_warnings()[0]
    buyer.seller.is_away = False
    await until(lambda: buyer.has(job) and not buyer.list_warnings())


async def test_forgetting_a_project_drops_its_copy_and_no_other(buyer, mock_clock):
    job = buyer.end_command()
    await until(lambda: buyer.has(job))
    for request in (Forget(b"/other"), Forget(b"/p", is_cache_only=True)):
        await buyer.ask(buyer.begin(), request)
    assert buyer.has(job)
    await buyer.ask(buyer.begin(), Forget(b"/p"))
    assert not buyer.has(job)

"""Sweeps without nodes: moves under crashes, the work list, consent, and the project's history."""

import random
import time
from collections import Counter
from contextlib import closing, suppress
from types import SimpleNamespace

import msgspec
import pytest
import trio
from trio.testing import MockClock

from econode.exec.packing import ProjectPacker
from econode.exec.resuming import Item
from econode.folders import history as history_module
from econode.folders.baseline import note_unfetched
from econode.folders.consent import Consent
from econode.folders.history import History
from econode.folders.project import Project
from econode.folders.scope import Extra, ExtraKind
from econode.folders.shipment import pack
from econode.formats.commands import messages
from econode.formats.commands.messages import Done, Lacking, Offer, Poll, Progress, Refusal
from econode.formats.commands.queue_messages import (
    Add,
    QueueEntry,
    QueueListing,
    Tally,
    Withdraw,
    Withdrawn,
)
from econode.formats.commands.states import RunState
from econode.schemas.commands import SweepInput
from node.features.pooling.exec.commands.work_list import HOME, WorkList
from node.features.pooling.exec.sweeps import Shepherd
from node.problem import Problem
from protocols.runs.sweeps import Array, SweepRecord, deal

JOB = bytes(32)
COUNT = 30


class Seller:
    """Runs one command at a time, which ends in a tick with the probability `speed`."""

    def __init__(self, speed, has_files=True, room=1_000):
        self.speed, self.has_files, self.room = speed, has_files, room
        self.known, self.withdrawn, self.waiting, self.starts = set(), set(), {}, []
        self.busy, self.is_open = 0, True

    def tick(self, dice):
        self.busy &= dice.random() > self.speed
        if self.waiting and not self.busy:
            self.starts.append(self.waiting.pop(next(iter(self.waiting))))
            self.busy = 1

    def serve(self, request):
        match request:
            case Add():
                new = {x.run: int(x.argv[0]) for x in request.members if x.run not in self.known}
                if request.members and (len(self.known) >= self.room or not self.is_open):
                    return Refusal("it is full")
                self.known |= new.keys()
                self.waiting |= new
                self.is_open &= not request.is_last
                return Done()
            case Withdraw():
                for run in self.waiting.keys() & request.runs:
                    del self.waiting[run]
                    self.withdrawn.add(run)
                return Withdrawn(tuple(self.withdrawn.intersection(request.runs)))
            case Offer():
                return Lacking(True, bytes([not self.has_files]))
            case Poll():
                return Progress(request.run in self.known)
        tally = Tally(len(self.waiting), self.busy, len(self.starts) - self.busy)
        rest = {"command": "", "reason": "", "age_ms": 0, "cores": 1, "memory_bytes": 0, "gpus": 0}
        entry = QueueEntry(
            buyer=JOB, job=JOB, state=RunState.QUEUED, borrows=False, tally=tally, **rest
        )
        return QueueListing(1, 1 - self.busy, (entry,))


class World:
    """The buyer's store and channel. Any write may be its last, and any message may be lost."""

    def __init__(self, seed, sellers):
        self.dice, self.sellers = random.Random(seed), sellers
        arrays = [Array(name, bytes(16), (b"",)) for name in sellers]
        self.sweep = SweepRecord(JOB, b"", COUNT, 1, 4, arrays, pinned={COUNT - 1})
        self.sweep.assign(arrays[0], list(range(COUNT)))
        self.disk = msgspec.msgpack.encode(self.sweep)

    def put(self, key, sweep):
        self.sweep = sweep

    async def flush(self):
        if self.dice.random() < 0.2:
            raise OSError
        self.disk = msgspec.msgpack.encode(self.sweep)

    async def read(self, key):
        inputs = [SweepInput((b"%d" % index,), (), b"", "", True) for index in range(COUNT)]
        return msgspec.msgpack.encode(inputs)

    async def ask(self, name, job, data):
        self.sellers[name].tick(self.dice)
        if self.dice.random() > 0.1:
            response = self.sellers[name].serve(messages.decode(data, messages.Request))
            if self.dice.random() > 0.2:
                return messages.encode(response)
        raise Problem("seller-away", "")

    async def run(self):
        with trio.fail_after(5_000):
            while True:
                shepherd = Shepherd(msgspec.msgpack.decode(self.disk, type=SweepRecord), self, self)
                with suppress(OSError):
                    while any(x.is_open or x.waiting for x in self.sellers.values()):
                        await trio.sleep(1)
                        await shepherd.step()
                    return


@pytest.mark.parametrize("seed", range(10))
def test_each_input_starts_once_despite_crashes_and_lost_messages(seed):
    slow, fast, bare = Seller(0.05), Seller(0.7), Seller(1, has_files=False)
    sellers = {b"slow": slow, b"full": Seller(1, room=3), b"fast": fast, b"bare": bare}
    trio.run(World(seed, sellers).run, clock=MockClock(autojump_threshold=0))
    assert sorted(x for seller in sellers.values() for x in seller.starts) == list(range(COUNT))
    assert fast.starts
    assert COUNT - 1 in slow.starts
    assert not bare.starts


def test_inputs_are_dealt_by_weight_as_far_as_there_is_room():
    sellers = deal(52, {"a": 32, "b": 8, "c": 64}, {"a": 99, "b": 99, "c": 2})
    assert Counter(sellers) == {"a": 40, "b": 10, "c": 2}


def test_a_withdrawn_input_waits_for_its_heir_until_that_leaves():
    first, second = items = Item(1, "a"), Item(2, "b")
    work = WorkList(items)
    for machine in (HOME, "busy"):
        work.join(machine)
    work.hand_over(work.take("busy"), HOME)
    assert work.take("busy") is second
    work.leave(HOME)
    assert work.take("busy") is first


def test_an_unfetched_job_outlasts_the_history_of_others(tmp_path, monkeypatch):
    with closing(History(str(tmp_path))) as history:
        for topic in ("job aaaa", "job aaaa results", "job bbbb"):
            history.put(topic, {b"": b""})
        note_unfetched(history, "aaaa")
    later = SimpleNamespace(time=lambda: time.time() + 380 * 86_400)
    monkeypatch.setattr(history_module, "time", later)
    with closing(History(str(tmp_path))) as history:
        assert history.list_topics("job *") == ["job aaaa", "job aaaa results", "job unfetched"]


def test_a_late_seller_joins_only_if_all_files_may_go_there(tmp_path):
    (folder := tmp_path / "project").mkdir()
    consent = Consent(bytes(folder))
    hidden = Extra(ExtraKind.HIDDEN, bytes(folder / ".data"))
    consent.record(["agreed", "new"], [hidden], is_agreed=True)
    with closing(Project(str(folder))) as project:
        project.history.put("sellers", {b"agreed": b"", b"less": b""})
        shipment = pack(project, consent.make_scope([hidden]), None)
        packer = SimpleNamespace(shipment=shipment, _consent=consent, environments={})
        joining = [x for x in ("agreed", "new", "less") if ProjectPacker.may_join(packer, x)]
        assert joining == ["agreed"]

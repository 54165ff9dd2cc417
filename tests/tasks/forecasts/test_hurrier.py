"""A node pays for no second copy in vain, and hands out the result of one that it paid for."""

from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
import trio

from crdt.facts import TaskOpened, TaskTerms
from devnet.sim.market.crowd import HonestMarket
from econode import work
from econode.client.transport import finish
from node.tasks import hurrier
from node.tasks.agreements import TaskAgreements
from node.tasks.jobs.service import Jobs
from node.tasks.service import TaskService
from protocols.ledger.operations.operation import OpenTasks, Operation
from protocols.step import BatchToStore
from tests.client.responses import UNASSIGNED


class Market(HonestMarket):
    """One task is running. Only the runs of the tasks in `done` end."""

    def __init__(self):
        super().__init__()
        self.done, self.orders, self.ids, self.on_upload = set(), [], [], lambda: None
        state = self.state
        self.place = SimpleNamespace(
            id=state.committee.id,
            committee=state.committee,
            chain=self,
            receipts=self,
            node=SimpleNamespace(
                key=SimpleNamespace(public=self.buyer), network=state.committee.network
            ),
            estimate_agreed_ms=lambda: state.time_ms + round(1_000 * trio.current_time()),
        )
        self.place.node.home = SimpleNamespace(path=Path())
        self.place.node.avoided = frozenset()
        agreements = SimpleNamespace(exclude_unlisted=lambda capability, terms: terms)
        self.place.services = {Jobs: Jobs(self.place.node), TaskAgreements: agreements}
        self.hurrier, self.on_facts = hurrier.Hurrier(self.place), self.note
        self.open(1, terms=TaskTerms(check_fee=1))
        self.finish()
        self.first = state.books.tasks[self.ids[0]]

    def note(self, facts):
        self.ids += [fact.task for fact in facts if isinstance(fact, TaskOpened)]
        self.hurrier.on_executed(BatchToStore(*[None] * 8, facts))

    def has_run(self, key, task):
        return task in self.done

    def end_run(self, number):
        self.done.add(self.ids[number])
        self.finish()

    async def gather(self, *_):
        self.on_upload()
        return self.make_openings(1)[0][1].receipts

    async def order(self, _, body):
        operation = Operation(self.state.next_nonce(self.buyer), body)
        self.orders.append(type(body))
        self.run([(self.buyer, body)])
        self.finish()
        return SimpleNamespace(request=SimpleNamespace(operation=operation))

    @asynccontextmanager
    async def hurrying(self):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.hurrier.run)
            self.hurrier.watch([self.first.id])
            while self.hurrier._awarded_ms:
                await trio.sleep(1)
            yield
            nursery.cancel_scope.cancel()


@pytest.fixture
def market(monkeypatch):
    market = Market()
    monkeypatch.setattr(hurrier, "order", market.order)
    monkeypatch.setattr(hurrier.Hurrier, "_forecast_ms", lambda *_: 1_000)
    monkeypatch.setattr(hurrier.copies.CopyBudget, "take", lambda _: True)
    return market


async def test_asking_again_makes_no_third_copy(market, autojump_clock):
    async with market.hurrying():
        market.hurrier.watch(market.ids)
        await trio.sleep(2)
    assert market.orders == [OpenTasks]


async def test_a_run_that_ends_during_the_upload_gets_no_copy(market, autojump_clock):
    market.on_upload = lambda: market.end_run(0)
    async with market.hurrying():
        assert (market.done, market.orders) == ({market.first.id}, [])


async def test_no_fee_is_paid_for_a_copy_whose_deadline_is_too_near(market, autojump_clock):
    market.first.deadline_ms = market.state.time_ms + 3_000
    async with market.hurrying():
        assert market.orders == []


async def test_a_paid_copy_stands_for_a_task_that_failed_uncancelled(market, autojump_clock):
    async with market.hurrying():
        market.end_run(1)
        market.first.overdue = True
        await trio.sleep(1)
    states = dict(zip(market.ids, ("failed", "settled"), strict=True))

    async def find_tasks(_, name):
        return [SimpleNamespace(task=bytes.fromhex(name), state=states[bytes.fromhex(name)])]

    place = market.place
    place.node.ledger = SimpleNamespace(flush=trio.lowlevel.checkpoint, find_tasks=find_tasks)
    place.services = {hurrier.Hurrier: market.hurrier}
    service = object.__new__(TaskService)
    service._node, service._place, service._committee = place.node, place, place.id
    service._follow_ups = SimpleNamespace(find_successor=AsyncMock(return_value=b""))
    assert (await service._find_task(market.first.id.hex())).state == "settled"


class Node:
    """The first task's result is refused, so it fails. Its copy has been delivered."""

    def __init__(self):
        self.paid = {}

    async def ask_json(self, _, path, params=None, body=None):
        if path == "/v1/status":
            return {"position": 1}
        if path.endswith("/answer"):
            return self.paid.update({path.split("/")[3]: body["paid_ppm"]})
        return {"id": "copy", "state": "delivered", "verification": "accepted", **UNASSIGNED}

    async def follow(self, *_, **__):
        yield "", {"id": "first", "fact": {"kind": "output_held", "deadline_ms": 1}}
        yield "", {"id": "first", "fact": {"kind": "task_ended", "outcome": "failed"}}
        yield "", {"id": "copy", "fact": {"kind": "task_ended", "outcome": "settled"}}

    async def send(self, _, path, *__):
        return SimpleNamespace(content=path.split("/")[3].encode(), headers={})


def test_a_client_judges_the_copy_of_a_failed_task():
    node = Node()
    assert finish(work.wait_behind(node, "first", lambda x: x == b"copy", 0)) == b"copy"
    assert node.paid == {"first": 0, "copy": 1_000_000}

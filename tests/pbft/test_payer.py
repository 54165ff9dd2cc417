"""Transfers that wait together share an operation."""

from dataclasses import replace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from crdt.facts import Rejected
from node.pbft.payer import TransferBatcher
from node.schemas.refusals import Rejection
from protocols.ledger.operations.operation import Transfer
from protocols.ledger.operations.payments import PAYMENTS_MAX
from protocols.pbft import submitter
from tests.pbft.test_account import Bench

TO = b"t" * 32


class Rig(Bench):
    def __init__(self, nursery):
        super().__init__()
        self.nursery, self.payer, self.ended = nursery, TransferBatcher(self.account), {}
        nursery.start_soon(self.payer.run)

    async def pay(self, *amounts, keep=None):
        """Gives the scope that cancels them."""
        scope = trio.CancelScope()

        async def pay_one(amount):
            self.ended[amount] = await self.payer.pay(Transfer(TO, amount), keep)

        async def pay_each():
            with scope:
                async with trio.open_nursery() as nursery:
                    for amount in amounts:
                        nursery.start_soon(pay_one, amount)
            self.ended["cancelled"] = scope.cancelled_caught

        self.nursery.start_soon(pay_each)
        await wait_all_tasks_blocked()
        return scope

    async def order(self, refused=None):
        """Execute what was sent, but for the transfer `refused`; the amounts of each operation."""
        self.queue.run()
        requests = list(self.seat.core.pool.requests())
        executed = self.execute(*requests)
        if refused is not None:
            why = {"reason": "unknown_account", "detail": f"{refused} unknown_account"}
            fact = Rejected(operation=requests[0].digest, account=self.client.public, **why)
            executed = replace(executed, facts=(fact,))
        self.account.on_executed(executed)
        self.seat.core.pool.on_executed(requests, 0)
        await wait_all_tasks_blocked()
        bodies = (request.operation.body for request in requests)
        return [sorted(x.amount for x in getattr(body, "payments", [body])) for body in bodies]


@pytest.fixture
async def rig(nursery):
    return Rig(nursery)


async def test_the_next_operation_fills_while_one_is_under_way(rig):
    for amounts in ([1], [2], [3, 4]):
        await rig.pay(*amounts)
    assert await rig.order() == [[1]]
    assert rig.ended[1].request.operation.body == Transfer(TO, 1)
    assert 2 not in rig.ended
    assert await rig.order() == [[2, 3, 4]]
    assert rig.ended[2] is rig.ended[4]
    assert rig.ended[2].position == 2


async def test_those_before_a_refused_one_are_paid_and_those_behind_it_go_again(rig):
    for amount in range(1, 6):
        await rig.pay(amount)
    await rig.order()
    assert await rig.order(refused=1) == [[2, 3, 4, 5]]
    await rig.ended[2].wait()
    with pytest.raises(Rejection, match="unknown_account"):
        await rig.ended[3].wait()
    assert 4 not in rig.ended
    assert await rig.order() == [[4, 5]]
    await rig.ended[5].wait()


async def test_more_than_fit_take_several_operations(rig):
    await rig.pay(*range(1, PAYMENTS_MAX + 3))
    (first,), (second,) = await rig.order(), await rig.order()
    assert (len(first), len(second)) == (PAYMENTS_MAX, 2)
    assert sorted(first + second) == list(range(1, PAYMENTS_MAX + 3))


async def test_who_gives_up_before_the_signing_pays_nothing(rig):
    await rig.pay(1)
    (await rig.pay(2)).cancel()
    await rig.pay(3)
    assert [await rig.order(), await rig.order()] == [[[1]], [[3]]]
    await rig.pay(4)
    (await rig.pay(5)).cancel()
    await wait_all_tasks_blocked()
    assert [await rig.order(), await rig.order()] == [[[4]], []]


async def test_nothing_is_sent_and_nobody_leaves_before_all_is_kept(rig):
    kept, is_synced = [], trio.Event()

    async def keep(ordered, index):
        await is_synced.wait()
        kept.append(index)

    (await rig.pay(1, 2, keep=keep)).cancel()
    await wait_all_tasks_blocked()
    assert (rig.queue.inputs, rig.ended) == ([], {})
    is_synced.set()
    await wait_all_tasks_blocked()
    assert (sorted(kept), rig.ended) == ([0, 1], {"cancelled": True})
    assert await rig.order() == [[1, 2]]


async def test_it_waits_while_the_account_has_too_much_under_way(rig, monkeypatch):
    monkeypatch.setattr(submitter, "IN_FLIGHT_MAX", 1)
    rig.submit()
    await rig.pay(2)
    await rig.pay(3)
    assert [await rig.order(), await rig.order()] == [[[1]], [[2, 3]]]

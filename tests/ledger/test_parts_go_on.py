"""Features after a failure: each goes on by itself, and nothing is signed twice."""

from types import SimpleNamespace as Fake

import pytest
import trio
from msgspec.structs import replace

from node.agents.samples import Samples
from node.agents.trials import Trials
from node.extras.auctions.collector import GoodsCollector
from node.extras.graphs.walker import Walker
from node.ledger.crossings.funding import Funder
from node.ledger.funding_notes import FundingNote
from node.ledger.rows import LedgerError, LedgerFull
from node.ledger.troubles import Troubles
from node.pbft.account import SubmittedOperation


class Account:
    def __init__(self):
        self.signed, self.sent = [], []

    def prepare(self, body):
        self.signed.append(SubmittedOperation(Fake(data=b"statement")))
        return self.signed[-1]

    def release(self, ordered):
        self.sent.append(ordered)


def make_funder(errors, *ids):
    """Its first writes raise `errors`. A funding is done with its first operation."""

    def put_funding(*_):
        if errors:
            raise errors.pop()

    async def find_outcome(funding, place):
        return ("fact", 1) if all(each.position for each in account.sent) else None

    async def leave(funding):
        await funder._submit_once(funding, place, None)
        return replace(funding, stage="done")

    account, flush = Account(), trio.lowlevel.checkpoint
    chain, seat = Fake(get_position=lambda: 1), Fake(catch_up=Fake(is_behind=lambda: False))
    place = Fake(account=account, chain=chain, seat=seat, flush=flush)
    ledger = Fake(put_funding=put_funding, flush=flush, troubles=Troubles())
    funder = Funder(Fake(ledger=ledger, places={b"a": place}, blobs=Fake(store=Fake(store=None))))
    funder._find_outcome, funder._steps["leaving"] = find_outcome, leave
    terms = {"source": b"a", "target": b"a", "tasks": (), "amount": 1, "created_ms": 0}
    for id_ in ids:
        funder._open[id_] = FundingNote(
            id=id_, stage="leaving", statement=b"", signed_at=0, **terms
        )
    return funder, account, ledger.troubles


@pytest.mark.parametrize(("error", "sent"), [(LedgerFull, 1), (KeyError, 1), (LedgerError, 0)])
async def test_a_note_that_fails_leaves_no_nonce_held_while_the_node_lives(error, sent):
    funder, account, _ = make_funder([error("seeded")], b"1")
    with pytest.raises(error):
        await funder._run(b"1")
    assert (len(account.signed), len(account.sent)) == (1, sent)


async def test_a_funding_that_fails_goes_on_with_the_operation_it_signed(autojump_clock):
    funder, account, troubles = make_funder([KeyError("seeded")], b"1", b"2")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(funder.run)
        await trio.sleep(60)
        for each in account.sent:
            each.settle(1, (), None)
        await trio.sleep(60)
        nursery.cancel_scope.cancel()
    assert (len(account.signed), funder.is_busy(b"a")) == (2, False)
    assert "seeded" in troubles.list_alarms()[0]


async def test_a_funding_whose_nonce_a_filler_holds_is_not_signed_again(autojump_clock):
    """After a restart, a feature that resumes a later nonce fills the earlier ones."""
    funder, account, _ = make_funder([], b"1")
    funder._open[b"1"] = replace(funder._open[b"1"], statement=b"signed before the restart")
    pending = [Fake(nonce=7)]

    async def find_outcome(funding, place):
        return None if pending else ("fact", 1)

    account.get_pending, funder._get_nonce = lambda: pending, lambda funding: 7
    funder._find_outcome = find_outcome
    async with trio.open_nursery() as nursery:
        nursery.start_soon(funder.run)
        await trio.sleep(60)
        pending.clear()  # peers have ordered the funding's own operation
        await trio.sleep(60)
        nursery.cancel_scope.cancel()
    assert (account.signed, funder.is_busy(b"a")) == ([], False)


async def test_a_graph_that_fails_is_resumed_and_stops_no_other(autojump_clock):
    troubles, seen = Troubles(), {b"bad": [], b"good": []}
    walker = Walker(Fake(ledger=Fake(troubles=troubles)), None)

    async def walk(run):
        told = seen[run.order.id]
        told.append(set(run.ending))
        run.ending.add("a task")
        if run.order.id == b"bad" and len(told) == 2:
            raise LedgerFull("seeded")
        await trio.sleep_forever()

    for id_, told in seen.items():
        steps = Fake(resume=lambda told=told: told.append("resumed"))
        walker._runs[id_] = Fake(order=Fake(id=id_), walk=steps, ending=set(), wait=lambda _: None)
    walker._walk = walk
    with trio.move_on_after(60):
        await walker.run()
    assert seen == {b"bad": ["resumed", set()] * 2, b"good": ["resumed", set()]}
    assert "seeded" in troubles.list_alarms()[0]


@pytest.mark.parametrize("kind", [GoodsCollector, Samples, Trials])
async def test_work_that_a_failure_ended_is_begun_again(autojump_clock, kind):
    async def work(*_):
        begun.append(trio.current_time())
        if len(begun) == 1:
            raise KeyError("seeded")
        await trio.sleep_forever()

    begun = []
    catch_up = Fake(has_heard=lambda: True, is_behind=lambda: False)
    node = Fake(
        main=Fake(
            refresh_market=lambda _: trio.lowlevel.checkpoint(), seat=Fake(catch_up=catch_up)
        ),
        executor=Fake(health=Fake(can_run=lambda _: True, on_change=[])),
        config=Fake(agent=Fake(enabled=False)),
    )
    part = (
        kind(node)
        if kind is GoodsCollector
        else kind(node, Fake(rerun_entries={b"a": "item"}, loans={}))
    )
    part._collect = part._decide = part._run = work
    part._list_due, part._pending_inputs = lambda: {(b"a", b"b")}, {b"a": "sample"}
    part._publish = part._compare = lambda _: None
    with trio.move_on_after(120):
        await Troubles().supervise(part.run)
    assert len(begun) == 2

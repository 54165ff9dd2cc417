"""A member stores a buyer's input, and another account tries to get at it by its public digest."""

import pytest
import trio

from crdt.facts import Delivered, TaskTerms, WorkRevealed
from node.network.replication import blobs, recipients
from node.network.replication.blobs import BlobUnavailable
from node.services.files import Files
from node.services.task_privacy import TaskRecorder
from protocols.ledger.operations.operation import OpenTasks, TaskSpec
from tests.ledger.recovery.group import open_group, until
from tests.ledger.recovery.side_files import add_silent_seller

pytestmark = [pytest.mark.trio, pytest.mark.timeout(600)]
LETTER, SCAN = b"dear doctor", b"a scan" * 90_000


@pytest.fixture(autouse=True)
def _refuses_at_once(monkeypatch):
    monkeypatch.setattr(blobs, "REFUSE_AFTER_MS", 0)


async def put_file(owner):
    async def pieces():
        yield SCAN

    return await owner.node.services[Files].put(pieces(), len(SCAN), sealed=False)


async def make_order(buyer, member, letter=LETTER, files=()):
    digest = await buyer.node.blobs.store.put(letter)
    await buyer.node.services[Files].spread(buyer.place, files)
    receipts = await buyer.place.receipts.gather({digest: len(letter)}, [member.key.public])
    terms = TaskTerms(verification="accepted", **({"files": tuple(files)} if files else {}))
    return OpenTasks((TaskSpec(bytes(32), digest, len(letter), 5, 3_600_000, terms),), (*receipts,))


def list_buyers(member):
    return [task.requester for task in member.place.chain.state.books.tasks.values()]


async def open_task(buyer, member, order):
    """A ledger's state has a task before it is stored, and before listeners hear of it."""
    await buyer.place.account.submit(order)
    recorders = [each.place.services[TaskRecorder] for each in (buyer, member)]
    await until(lambda: all(recorder._parties for recorder in recorders), "the task")


async def test_only_who_has_an_input_gets_it_or_names_it_in_a_task(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob, cy = group.founder, await group.add("bob"), await group.add("cy")
        await add_silent_seller(ann)
        file = await put_file(bob)
        await open_task(bob, ann, order := await make_order(bob, ann, files=[file]))
        digest = order.tasks[0].input

        await ann.stop()  # as after an upgrade, the book comes from the ledger
        (ann.home.path / recipients.FILE).unlink()
        await ann.start()
        await ann.pay(cy, 1)
        await group.level()
        with pytest.raises(BlobUnavailable, match="no holder"):
            await cy.node.blobs.fetch(digest, len(LETTER), [ann.key.public])
        serves = ann.node.services[Files].transfers._may_serve
        assert (serves(file, bob.key.public), serves(file, cy.key.public)) == (True, False)

        screens, verdicts = ann.place.seat.core.screens, []
        may_order = ann.place.services[TaskRecorder]._may_order

        def watch(request, peer):
            if request.operation.body == order:
                verdicts.append(may_order(request, peer))
            return True

        screens.insert(0, watch)
        await cy.place.account.submit(order)  # with Bob's receipts, which the ledger shows
        await until(lambda: len(verdicts) > 1, "a repeated order")
        assert not any(verdicts)

        await cy.node.blobs.store.put(LETTER)  # an honest second buyer has the same input
        await make_order(cy, ann, files=[await put_file(cy)])
        await until(lambda: list_buyers(ann) == [bob.key.public, cy.key.public], "Cy's task")


async def test_two_who_send_one_input_at_once_both_become_its_recipients(tmp_path):
    async with open_group(tmp_path) as group:
        ann, buyers = group.founder, [await group.add("bob"), await group.add("cy")]
        async with trio.open_nursery() as nursery:
            for buyer in buyers:
                nursery.start_soon(make_order, buyer, ann, SCAN)
        digest = await ann.node.blobs.store.put(SCAN)
        assert all(ann.node.blobs.recipients.has(digest, x.key.public) for x in buyers)


async def test_naming_anothers_input_as_a_result_or_delivery_earns_no_right(tmp_path):
    async with open_group(tmp_path) as group:
        ann, bob, cy = group.founder, await group.add("bob"), await group.add("cy")
        await add_silent_seller(ann)
        await open_task(bob, ann, order := await make_order(bob, ann))
        await group.level()
        digest, own, thief = order.tasks[0].input, b"o" * 32, cy.key.public
        for holder in (ann, bob):
            record = holder.place.services[TaskRecorder]._record
            for blob in (digest, own):
                record(WorkRevealed(task=own, round=1, party=thief, output=blob, output_bytes=1))
                record(Delivered(auction=own, winner=thief, party=thief, blob=blob, note=""))
            book = holder.node.blobs.recipients
            assert (book.may_get(digest, thief), book.may_get(own, thief)) == (False, True)

"""How many receipts a submission gathers, and that it gets its own."""

import hashlib
from functools import partial

import pytest
import trio

from identity import envelope, schema
from identity.envelope import Context
from identity.keys import PrivateKey
from node.network.replication.receipts import NotHeld, Receipts
from protocols.ledger.operations.operation import RECEIPT_KIND, StorageReceipt
from protocols.ledger.operations.receipts import check_receipt
from protocols.messages import GiveReceipt, WantReceipt
from protocols.pbft.committee import Committee

MEMBERS = [PrivateKey(bytes([n]) * 32) for n in range(1, 5)]
ME, *OTHERS = MEMBERS
COMMITTEE = Committee(bytes(32), bytes(16), 0, tuple(sorted(key.public for key in MEMBERS)))


class Held:
    """Blobs that every member takes at once."""

    async def push(self, digest, size, peers, enough, seconds):
        await trio.lowlevel.checkpoint()
        return set(peers)


def give(peer, want):
    key = next(key for key in OTHERS if key.public == peer)
    context = Context(COMMITTEE.network, COMMITTEE.id, 0, RECEIPT_KIND)
    statement = envelope.sign(key, context, schema.encode(StorageReceipt(want.blobs)))
    return GiveReceipt(committee=COMMITTEE.id, receipt=statement.data)


@pytest.mark.parametrize(("apart_s", "spare"), [(0.1, 1), (5, 0)])
async def test_a_spare_receipt_is_awaited_for_a_moment(autojump_clock, nursery, apart_s, spare):
    others = [key.public for key in OTHERS]

    async def answer(peer, want):
        await trio.sleep(apart_s * others.index(peer))
        receipts.handle(peer, give(peer, want))

    receipts = Receipts(lambda: COMMITTEE, ME, Held(), partial(nursery.start_soon, answer))
    assert len(await receipts.gather({bytes(32): 1}, others)) == COMMITTEE.f + 1 + spare


async def test_two_questions_at_once_get_their_own_answers(autojump_clock):
    asked: list[tuple[bytes, WantReceipt]] = []
    receipts = Receipts(
        lambda: COMMITTEE, ME, Held(), lambda peer, want: asked.append((peer, want))
    )
    others = [key.public for key in OTHERS]
    blobs = [hashlib.sha256(b"%d" % n).digest() for n in range(2)]
    found = {}

    async def gather(blob):
        found[blob] = await receipts.gather({blob: 1}, others)

    async def answer():
        while True:
            await trio.sleep(1)  # when whoever asks has asked
            for peer, want in asked:
                receipts.handle(peer, give(peer, want))
            asked.clear()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer)
        async with trio.open_nursery() as gathering:
            for blob in blobs:
                gathering.start_soon(gather, blob)
        nursery.cancel_scope.cancel()
    for blob in blobs:
        signers = {check_receipt(COMMITTEE, data)[0] for data in found[blob]}
        assert len(signers) > COMMITTEE.f
        assert all(blob in check_receipt(COMMITTEE, data)[1].blobs for data in found[blob])


async def test_a_member_that_answers_often_is_one_holder(autojump_clock, nursery):
    others, blobs = [key.public for key in OTHERS], {bytes(32): 1}

    async def answer(peer, want):
        for more in ((), (b"1" * 32,), (bytes(32),)) if peer == others[0] else ():
            wider = WantReceipt(committee=COMMITTEE.id, blobs=want.blobs + more)
            receipts.handle(peer, give(peer, wider))

    outsider = PrivateKey(bytes(32))
    receipts = Receipts(lambda: COMMITTEE, outsider, Held(), partial(nursery.start_soon, answer))
    with pytest.raises(NotHeld):
        await receipts.gather(blobs, others)

"""What an account tells the owner of an operation."""

import pytest
import trio
import trio.testing

from crdt import log
from identity import envelope
from identity.errors import EconodeError
from node.pbft.account import BROADCAST_DELAY_SECONDS, Account, SubmittedOperation
from node.pbft.journal import Journal
from protocols.ledger.operations.operation import (
    BidCommitment,
    CommitBids,
    Transfer,
    decode_operation,
)
from protocols.messages import Submit
from protocols.pbft import submitter
from protocols.pbft.pool import VerifiedOperation
from protocols.pbft.submitter import RESEND_MS, Submitter
from protocols.step import BatchToStore, Send, Step
from tests.pbft.world import World


class Queue:
    """The driver's `post`: keeps the inputs until a test runs them."""

    def __init__(self) -> None:
        self.inputs = []

    def post(self, item) -> bool:
        self.inputs.append(item)
        return True

    def run(self) -> list[Step]:
        inputs, self.inputs = self.inputs, []
        return [item(1_000_000) for item in inputs]


class Bench:
    def __init__(self) -> None:
        world = World(4)
        self.queue, self.seat = Queue(), world.nodes[0].seat
        self.committee, self.client = world.committee, world.client
        submitter = Submitter(world.committee, world.client, 1)
        self.account = Account(self.queue, self.seat, submitter)

    def submit(self) -> SubmittedOperation:
        ordered = self.account.try_submit(Transfer(to=self.committee.members[0], amount=1))
        assert ordered is not None
        return ordered

    def execute(self, *requests: VerifiedOperation) -> BatchToStore:
        application = self.seat.core.application
        position = application.get_position() + 1
        application.execute(position, 0, bytes(32), requests)
        entry = log.append(self.committee.id, position, bytes(32), 0, [])
        return BatchToStore(
            committee=self.committee.id,
            position=position,
            digest=bytes(32),
            time_ms=0,
            operations=tuple(r.data for r in requests),
            operation_digests=tuple(r.digest for r in requests),
            proof=(),
            entry=entry,
            facts=(),
        )


async def test_two_batches_in_one_step_are_told_one_after_the_other():
    bench = Bench()
    ordered = [bench.submit(), bench.submit()]
    executed = [bench.execute(item.request) for item in ordered]
    for batch in executed:
        bench.account.on_executed(batch)
    for item, batch in zip(ordered, executed, strict=True):
        await item.wait()
        assert item.position == batch.position
    assert len(bench.account) == 0


async def test_an_operation_that_lost_its_nonce_is_told_so():
    bench, other = Bench(), Bench()
    ordered, rival = bench.submit(), Submitter(other.committee, other.client, 1)
    winner = rival.sign(Transfer(to=other.committee.members[1], amount=2))
    assert winner is not None
    bench.account.on_executed(bench.execute(winner))
    with pytest.raises(EconodeError, match="same nonce"):
        await ordered.wait()


async def test_a_nonce_is_not_signed_again_while_its_batch_is_on_the_way_to_the_account():
    """A node that catches up executes many batches at once, and reports them one by one."""
    bench, before = Bench(), Bench()
    earlier = Submitter(before.committee, before.client, 1)
    fetched = bench.execute(earlier.sign(Transfer(to=before.committee.members[1], amount=2)))
    ordered = bench.submit()
    bench.account.on_executed(fetched)
    bench.account.on_executed(bench.execute(ordered.request))
    await ordered.wait()
    assert ordered.request.operation.nonce == 2


async def test_what_is_submitted_together_goes_out_in_one_message():
    bench = Bench()
    for _ in range(5):
        bench.submit()
    (step,) = bench.queue.run()
    submits = [send.message for send in step.sends if hasattr(send.message, "operations")]
    assert [len(submit.operations) for submit in submits if not hasattr(submit, "clock")] == [5]
    bench.submit()
    assert len(bench.queue.run()) == 1


def list_sent(steps: list[Step]) -> list[int]:
    """Nonces of the operations that went out, in order."""
    submits = [send.message for step in steps for send in step.sends]
    data = next((m.operations for m in submits if hasattr(m, "operations")), ())
    return [decode_operation(envelope.parse(d, size_max=1 << 16).payload).nonce for d in data]


async def test_what_is_prepared_is_sent_when_it_is_released():
    bench = Bench()
    ordered = bench.account.prepare(Transfer(to=bench.committee.members[0], amount=1))
    assert ordered is not None
    assert not bench.queue.run()
    for now_ms in (1_000_000, 1_000_000 + RESEND_MS):
        # as its `run` does, twice RESEND_MS: nothing goes out
        assert not list_sent([bench.account._resend(now_ms)])
    bench.account.release(ordered)
    assert list_sent(bench.queue.run()) == [1]


async def test_only_what_went_out_before_counts_as_a_repeat():
    bench = Bench()

    def resend(round_):
        return [s.is_repeat for s in bench.account._resend(round_ * RESEND_MS).sends]

    bench.submit()
    assert [send.is_repeat for step in bench.queue.run() for send in step.sends] == [False]
    assert [resend(1), resend(2)] == [[], [True]]
    bench.submit()
    assert [resend(3), resend(4)] == [[False], [True]]


async def test_a_prepared_operation_goes_on_after_a_restart():
    """Two that were signed before it are lost, and with them their nonces."""
    before = Bench()
    for _ in range(2):
        before.submit()
    kept = before.account.prepare(Transfer(to=before.committee.members[0], amount=9))
    assert kept is not None
    bench = Bench()
    ordered = bench.account.resume(kept.request.data)
    assert ordered is not None
    assert list_sent(bench.queue.run()) == [1, 2, 3]
    assert bench.submit().request.operation.nonce == 4
    batch = bench.execute(*(o.request for o in bench.account._pending.values()))
    bench.account.on_executed(batch)
    await ordered.wait()
    assert ordered.position == batch.position


async def test_a_prepared_operation_whose_nonce_is_used_is_not_taken_up():
    before = Bench()
    kept = before.account.prepare(Transfer(to=before.committee.members[0], amount=9))
    assert kept is not None
    bench = Bench()
    bench.account.on_executed(bench.execute(bench.submit().request))
    bench.queue.run()
    assert bench.account.resume(kept.request.data) is None
    assert not bench.queue.run()
    assert bench.submit().request.operation.nonce == 2


async def test_whoever_waits_for_room_is_heard_however_many_wait(monkeypatch):
    """300 transfers at once, far more than may be under way: each is executed."""
    monkeypatch.setattr(submitter, "IN_FLIGHT_MAX", 8)
    bench, settled = Bench(), []

    async def pay(number):
        ordered = await bench.account.submit(Transfer(bench.committee.members[0], number))
        await ordered.wait()
        settled.append(number)

    with trio.fail_after(30):
        async with trio.open_nursery() as nursery:
            for number in range(1, 301):
                nursery.start_soon(pay, number)
            await trio.testing.wait_all_tasks_blocked()
            while requests := [each.request for each in bench.account._pending.values()]:
                assert len(requests) <= 8
                bench.account.on_executed(bench.execute(*requests))
                await trio.testing.wait_all_tasks_blocked()
            assert sorted(settled) == list(range(1, 301))
            nursery.cancel_scope.cancel()
    assert len(bench.account) == 0


async def test_what_nobody_orders_for_want_of_credits_is_refused(monkeypatch):
    bench = Bench()
    ordered = [bench.submit(), bench.submit()]
    bench.account._give_up_unfunded()
    with monkeypatch.context() as patch:
        application = bench.seat.core.application
        patch.setattr(application, "admit", lambda *_: "not_funded")
        bench.account._give_up_unfunded()
        assert len(bench.account) == 2  # it may be paid any moment
        bench.account._give_up_unfunded()
    for each in ordered:
        with pytest.raises(EconodeError, match="no credits for the fee"):
            await each.wait()
    again = bench.submit()
    assert again.request.operation.nonce == 1
    bench.account.on_executed(bench.execute(again.request))
    await again.wait()


async def test_callers_that_come_together_share_a_message_though_the_driver_is_awake(nursery):
    bench, steps = Bench(), []
    for _ in range(20):
        nursery.start_soon(bench.account.submit, Transfer(bench.committee.members[0], 1))
    while len(bench.account) < 20:
        await trio.lowlevel.checkpoint()
        steps += bench.queue.run()
    assert 1 <= len(steps) <= 2


def test_what_is_submitted_at_one_moment_shares_a_message():
    def submit(*operations, committee=b"1" * 16):
        return Send(None, Submit(committee=committee, operations=operations))

    long, foreign = submit(bytes(submitter.JOINED_BYTES_MAX)), submit(b"d", committee=b"2" * 16)
    sends = [submit(b"a"), submit(b"b", b"c"), foreign, submit(b"e"), long]
    assert submitter.join_submits(sends) == [submit(b"a", b"b", b"c"), *sends[2:]]


BID = CommitBids((BidCommitment(bytes(32), 1, None),))


class Backup(Bench):
    """The account of a backup whose last operation took `took_s`."""

    async def start(self, nursery, took_s=0.0):
        self.seat = self.account._seat = World(4).nodes[1].seat
        self.primary = self.committee.get_primary(0)
        assert self.primary != self.seat.core.me
        nursery.start_soon(self.account._broadcast_when_due)
        ordered = self.submit()
        self.queue.run()
        ordered.submitted_at -= took_s
        self.account.on_executed(self.execute(ordered.request))
        return self

    def list_sends(self):
        """Receiver and nonces of each message that goes out now."""
        sends = [send for step in self.queue.run() for send in step.sends]
        return [(send.to, list_sent([Step(sends=[send])])) for send in sends]


@pytest.mark.parametrize("is_ordered", [True, False])
async def test_all_members_get_a_bid_that_the_primary_does_not_order(
    nursery, autojump_clock, is_ordered
):
    bench = await Backup().start(nursery)
    ordered = bench.account.try_submit(BID)
    assert bench.list_sends() == [(bench.primary, [2])]
    await trio.sleep(0.9 * BROADCAST_DELAY_SECONDS)
    assert bench.list_sends() == []
    if is_ordered:
        bench.account.on_executed(bench.execute(ordered.request))
    await trio.sleep(0.2 * BROADCAST_DELAY_SECONDS)
    assert bench.list_sends() == ([] if is_ordered else [(None, [2])])
    bench.account.try_submit(BID)
    assert bench.list_sends() == [(bench.primary if is_ordered else None, [3])]


async def test_later_bids_do_not_put_off_an_earlier_one(nursery, autojump_clock):
    bench = await Backup().start(nursery)
    for _ in range(2):
        bench.account.try_submit(BID)
        bench.list_sends()
        await trio.sleep(0.6 * BROADCAST_DELAY_SECONDS)
    assert bench.list_sends() == [(None, [2, 3])]


async def test_another_operation_leaves_no_gap_in_the_nonces(nursery, autojump_clock):
    bench = await Backup().start(nursery)
    bench.account.try_submit(BID)
    bench.list_sends()
    bench.submit()
    assert bench.list_sends() == [(None, [2, 3])]


@pytest.mark.parametrize("trouble", ["slow", "lost", "changing"])
async def test_a_bid_goes_to_all_at_once_if_the_primary_is_in_doubt(
    nursery, autojump_clock, trouble
):
    bench = await Backup().start(nursery, 2 * BROADCAST_DELAY_SECONDS * (trouble == "slow"))
    bench.seat.on_link(bench.primary, trouble != "lost", 0)
    bench.seat.core.views.is_active = trouble != "changing"
    bench.account.try_submit(BID)
    assert bench.list_sends() == [(None, [2])]


def restart(bench, path):
    next_nonce = bench.seat.core.application.get_next_nonce(bench.client.public)
    submitter = Submitter(bench.committee, bench.client, next_nonce)
    bench.account = Account(bench.queue, bench.seat, submitter)
    bench.account.open_journal(Journal(path))
    return [operation.nonce for operation in bench.account.get_pending()]


async def test_a_restarted_account_gives_no_sent_nonce_to_another_operation(tmp_path):
    bench, path = Bench(), tmp_path / "journal"
    restart(bench, path)
    first, second = bench.submit().request, bench.submit().request
    bench.queue.run()
    bench.account.on_executed(bench.execute(first))
    assert restart(bench, path) == [2]
    assert bench.submit().request == second, "a service repeats itself"
    third = (await bench.account.submit(second.operation.body)).request
    assert third.operation.nonce == 3, "the owner pays once more"
    bench.queue.run()
    assert restart(bench, path) == [2, 3]
    bench.account.on_executed(bench.execute(second, third))
    assert not path.exists()


@pytest.mark.parametrize("tail", [b"", b"0" * 21, bytes(21), b"\xff"])
async def test_a_damaged_operation_is_not_taken_up(tmp_path, tail):
    bench, path = Bench(), tmp_path / "journal"
    restart(bench, path)
    bench.submit()
    bench.submit()
    bench.queue.run()
    path.write_bytes(path.read_bytes()[:-21] + tail)
    assert restart(bench, path) == [1]


async def test_an_unusable_journal_is_reported_and_stops_nothing(tmp_path, caplog):
    bench = Bench()
    restart(bench, tmp_path)
    bench.submit()
    assert bench.queue.run()[0].sends
    assert caplog.text.count("cannot be stored") == 1

"""The rules of direct packs that need no node: bills by time, turns, and a job's machines."""

from collections import Counter
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st
from trio.testing import wait_all_tasks_blocked

from econode.formats.direct_packs import FRAME, FrameParser, PackHead, encode_input
from identity.errors import InvalidBytes
from node.functions.turns import WorkerTurns
from node.machine.turn import PackTurns
from node.tasks.jobs.machines import SPANS_MAX, MachineUsage
from protocols.calls.buying import check_bill
from protocols.calls.messages import Bill
from protocols.calls.rates import Rates
from protocols.calls.timed import TimeMeter

RATES = Rates(0, 1, 100)


@given(st.integers(1, 60_000), st.integers(0, 90_000), st.sampled_from([0.992, 1, 1.008]))
def test_an_honest_bill_is_accepted_although_the_clocks_drift(allowance_ms, run_ms, drift):
    now = Counter()
    data = encode_input(PackHead(allowance_ms, 0, 1), [b"call"])
    ours = TimeMeter(data, lambda: now["ms"])
    theirs = TimeMeter(data, lambda: int(now["ms"] * drift))
    now["ms"] = run_ms
    bill = Bill(0, 0, *theirs.limit(0, int(run_ms * drift)))
    assert check_bill(bill, RATES, ours) <= RATES.compute_price(0, allowance_ms)


@pytest.mark.parametrize(("billed", "is_signed"), [(1_010, True), (1_012, False)])
def test_a_bill_above_the_buyers_clock_is_not_signed(billed, is_signed):
    times = iter([0, 1_000, 1_000])
    meter = TimeMeter(encode_input(PackHead(5_000, 0, 1), [b""]), lambda: next(times))
    bill = Bill(0, 0, 0, billed)
    if is_signed:
        assert check_bill(bill, RATES, meter) == 100 * billed
    else:
        with pytest.raises(InvalidBytes, match="billed"):
            check_bill(bill, RATES, meter)


async def test_the_buyer_with_the_fewest_packs_is_next_and_the_other_is_asked_to_yield(nursery):
    turns, order = WorkerTurns(2), []
    first, second, third, lone = (PackTurns(1) for _ in range(4))

    async def enter(buyer, turn):
        await turns.enter(buyer, turn)
        order.append(turn)

    for turn in (first, second, third):
        nursery.start_soon(enter, b"map", turn)
        await wait_all_tasks_blocked()
    assert (order, first.must_end.is_set()) == ([first, second], False)
    nursery.start_soon(enter, b"lone", lone)
    await wait_all_tasks_blocked()
    assert (first.must_end.is_set(), second.must_end.is_set()) == (True, True)
    turns.leave(second)
    await wait_all_tasks_blocked()
    assert (order[2:], lone.must_end.is_set()) == ([lone], False)
    turns.leave(lone)
    await wait_all_tasks_blocked()
    assert order[3:] == [third]


@given(st.lists(st.binary(max_size=40), max_size=6), st.integers(1, 30), st.integers(1, 50))
def test_frames_come_whole_however_their_stream_is_cut(bodies, size, large):
    stream, frames = b"".join(FRAME.pack(b"r", 7, len(x)) + x for x in bodies), FrameParser()
    parts = [stream[at : at + size] for at in range(0, len(stream), size)]
    with patch("econode.formats.direct_packs._LARGE_BODY_BYTES", large):
        found = [frame for part in parts for frame in frames.feed(part)]
    assert (found, frames.is_partial) == ([(b"r", 7, each) for each in bodies], False)


@given(st.lists(st.tuples(st.integers(0, 5_000), st.integers(0, 5_000)), max_size=80))
def test_a_machines_spans_stay_few_and_cover_all_its_work(pauses_and_runs):
    use, now_ms, busy = MachineUsage(), 0, []
    for pause_ms, run_ms in pauses_and_runs:
        now_ms += pause_ms
        busy.append((now_ms - run_ms, now_ms))
        use.note_busy(*busy[-1])
    times = [each for span in use.spans for each in span]
    assert (times, len(use.spans) <= SPANS_MAX) == (sorted(times), True)
    assert all(any(a <= began and ended <= b for a, b in use.spans) for began, ended in busy)

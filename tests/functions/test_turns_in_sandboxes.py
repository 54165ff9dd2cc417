"""A pack's turn in a real sandbox: what its stopwatch counts, and how it ends early."""

import time
from dataclasses import replace

import pytest
import trio

from node.machine.turn import OVERRUN, PackTurns
from tests.functions.native.seller import SPEC, needs_landlock, read_result, selling

pytestmark = [needs_landlock, pytest.mark.networks]


def nap(seconds):
    time.sleep(seconds)  # simulated work
    return seconds


async def run_turn(seller, turn, seconds, fetch=None):
    context = replace(seller.make_context(), turn=turn)
    context = replace(context, fetch=fetch or context.fetch)
    items = seller.make_items(nap, [(each,) for each in seconds])
    return (await seller.executor.execute_turn(SPEC.id, items, context)).results


async def test_a_turn_ends_early_for_another_buyer_and_at_its_allowance(tmp_path):
    async def fetch(file):
        unbilled.append(first.used_s)
        await trio.sleep(0.01)  # simulated work
        return seller.find(file)

    async with selling(tmp_path) as seller:
        first, unbilled = PackTurns(60), []
        await run_turn(seller, first, [0], fetch)
        assert (set(unbilled), first.used_s > 0) == ({0}, True)

        (asked := PackTurns(60)).must_end.set()
        # Uncut, the turn would begin the third call before its half second is over.
        assert len(await run_turn(seller, asked, [0.15, 0.15, 0])) < 3
        assert read_result((await run_turn(seller, PackTurns(60), [0.001]))[0]) == 0.001

        *done, late = await run_turn(seller, short := PackTurns(0.5), [3_600])
        assert (done, late.reason, short.is_over) == ([], OVERRUN, True)

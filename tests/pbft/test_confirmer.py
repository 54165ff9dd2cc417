"""Which heads a member signs, and that it signs none before its ledger holds it."""

from types import SimpleNamespace

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from crdt.facts import AuctionEnded, BidCommitted, Exported, Paid
from node.pbft.confirmer import (
    QUIET_SECONDS,
    SHARING_BATCHES,
    Confirmer,
    choose_quiet_s,
    is_due,
)
from protocols.pbft.catch_up import STATUS_STUCK_MS
from protocols.step import BatchToStore
from tests.crdt.samples import KINDS, make_facts

ONE, OTHER = b"1" * 16, b"2" * 16


def check_due(position, *kinds, end=None):
    facts = [make_facts(kind)[1] for kind in kinds]
    core = SimpleNamespace(end=end, checkpoints=SimpleNamespace(interval=10))
    return is_due(SimpleNamespace(position=position, facts=facts), core)


class Rig:
    """A confirmer whose ledger syncs by `flush`."""

    def __init__(self, nursery, flush=trio.lowlevel.checkpoint):
        self.told = []
        ledger = SimpleNamespace(flush=flush)
        self.confirmer = Confirmer(ledger, lambda *told: self.told.append(told))
        nursery.start_soon(self.confirmer.run)

    def note(self, position, committee=ONE):
        self.confirmer.note(committee, position, is_due=position % SHARING_BATCHES == 0)


def test_what_is_signed_at_once():
    assert [at for at in range(1, 21) if check_due(at, Paid)] == [10, 16, 20]
    assert check_due(3, Paid, end=3)
    assert {kind for kind in KINDS if check_due(3, kind)} == {AuctionEnded, Exported}


@pytest.mark.parametrize("sync_s", [0.0, 0.004, 0.03])
async def test_members_with_different_disks_sign_the_same_heads(nursery, autojump_clock, sync_s):
    rig = Rig(nursery, lambda: trio.sleep(sync_s))
    for position in range(1, 52):
        rig.note(position)
        await trio.sleep(0.005)
    await trio.sleep(QUIET_SECONDS + 2 * sync_s)
    assert rig.told == [(ONE, 16), (ONE, 32), (ONE, 48), (ONE, 51)]


async def test_nothing_is_told_that_came_after_the_sync_began(nursery, autojump_clock):
    rig = Rig(nursery, lambda: trio.sleep(1.0))
    rig.note(16)
    await wait_all_tasks_blocked()
    rig.note(32)
    await trio.sleep(0.9)
    assert rig.told == []
    await trio.sleep(0.2)
    assert rig.told == [(ONE, 16)]
    await trio.sleep(1.0)
    assert rig.told == [(ONE, 16), (ONE, 32)]


async def test_a_busy_committee_does_not_hold_up_a_quiet_one(nursery, autojump_clock):
    rig = Rig(nursery)
    rig.note(5, OTHER)
    for position in range(1, 4):
        rig.note(position)
        await trio.sleep(QUIET_SECONDS / 2)
    assert rig.told == [(OTHER, 5)]


async def test_the_steps_of_a_task_share_the_head_of_the_last(nursery, autojump_clock):
    def choose(*kinds):
        facts = tuple(make_facts(kind)[1] for kind in kinds)
        return choose_quiet_s(BatchToStore(ONE, 1, b"", 0, (), (), (), None, facts))

    assert choose() == choose(Paid) == QUIET_SECONDS
    rig = Rig(nursery)
    for position in range(1, 7):
        rig.confirmer.note(ONE, position, is_due=False, quiet_s=choose(Paid, BidCommitted))
        await trio.sleep(2 * QUIET_SECONDS)
    await trio.sleep(STATUS_STUCK_MS / 1000 - 2 * QUIET_SECONDS)  # members would ask for it then
    assert rig.told == [(ONE, 6)]

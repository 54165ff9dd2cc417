"""A partner keeps publishing after an old snapshot, a failed write, a freeze, or a copy."""

import shutil
import sqlite3

import pytest
import trio

from crdt import log
from crdt.heads import ForkProof, sign_head
from crdt.items import Data
from node.ledger import ledger
from tests.ledger.recovery.group import Owner, open_group, until
from tests.ledger.recovery.test_founder_on_nodes import publish, read

pytestmark = [pytest.mark.trio, pytest.mark.timeout(600)]


@pytest.mark.full
@pytest.mark.parametrize("is_light", [False, True])
@pytest.mark.parametrize("is_founder_on", [False, True])
@pytest.mark.parametrize("forgotten", [1, 5])
async def test_an_old_snapshot_silences_nobody(tmp_path, is_light, is_founder_on, forgotten):
    async with open_group(tmp_path) as group:
        ann = group.founder
        bob = await group.add("bob", is_light=is_light)
        await publish(bob, b"first", ann)
        await bob.stop()
        snapshot = shutil.copytree(bob.home.path, tmp_path / "snapshot")
        await bob.start()
        for number in range(forgotten):
            await publish(bob, b"forgotten %d" % number, ann)
        await bob.stop()
        if not is_founder_on:
            await ann.stop()
        shutil.rmtree(bob.home.path)
        snapshot.rename(bob.home.path)
        await bob.start()
        await publish(bob, b"second")
        if not is_founder_on:
            await ann.start()
        await until(lambda: read(ann, bob) == b"second", "the value after the snapshot")
        await publish(bob, b"third", ann)
        assert not bob.node.logs.list_alarms()


async def test_a_log_that_was_stored_as_frozen_recovers(tmp_path):
    async with open_group(tmp_path) as group:
        ann = group.founder
        bob = await group.add("bob")
        await publish(bob, b"cut off", ann)
        author = bob.key.public
        headers = [log.append(author, 0, bytes(32), n, []).header for n in range(2)]
        proofs = [sign_head(bob.key, bob.node.network, each) for each in headers]
        fork = ForkProof.make(author, 0, *proofs)
        for each in (ann, bob):
            each.node.ledger.put_fork(author, 0, fork.encode())
        await group.stop()
        await ann.start()
        assert read(ann, bob) is None
        await bob.start()
        await until(lambda: read(ann, bob) == b"cut off", "the new log")
        await group.stop()
        for each in (ann, bob):
            await each.start()
            assert read(each, bob) == b"cut off"
            assert not each.node.logs.directory.is_frozen(author)
            assert each.node.logs.replica.list_former_forks() == [fork]


@pytest.mark.full
async def test_a_full_disk_forks_nothing(tmp_path, monkeypatch):
    def fail(*_):
        raise sqlite3.OperationalError("database or disk is full")

    async def write_on_full_disk():
        async with trio.open_nursery() as nursery:
            await nursery.start(bob._run)
            await publish(bob, b"first", ann)
            writer = bob.node.ledger._writer
            run = ledger.run_in_thread
            monkeypatch.setattr(
                ledger,
                "run_in_thread",
                lambda db, *rest: fail() if db is writer else run(db, *rest),
            )
            bob.node.logs.append([Data("test", "value", b"never stored")])

    async with open_group(tmp_path) as group:
        ann = group.founder
        bob = await group.add("bob")
        await bob.stop()
        with pytest.raises(ExceptionGroup) as failure:
            await write_on_full_disk()
        assert failure.group_contains(ledger.LedgerError)
        await bob.start()
        assert read(ann, bob) == b"first"
        await publish(bob, b"second", ann)
        assert ann.node.logs.replica.get_generation(bob.key.public) == 0


@pytest.mark.full
async def test_both_copies_of_a_home_name_the_cause(tmp_path):
    async with open_group(tmp_path) as group:
        bob = await group.add("bob")
        await bob.stop()
        copy = Owner(group, "copy", bob.key, "/ip4/127.0.0.1/tcp/0")
        group.partners.append(copy)
        shutil.copytree(bob.home.path, copy.home.path, dirs_exist_ok=True)
        await bob.start()
        await copy.start()
        await until(lambda: all("a copy of this home" in x.alarms for x in (bob, copy)), "alarms")
        assert bob.node.logs.is_copy_running()

"""A reader that fails ends no node: projections are marked stale, told, and built again."""

import contextlib
import sqlite3
from types import SimpleNamespace

import pytest
import trio

from crdt.facts import TaskOpened
from node.ledger import rows as ledger_rows
from node.ledger.audit.prune import find_target, prune
from node.ledger.audit.verify import verify_ledger
from node.ledger.ledger import Ledger
from node.ledger.troubles import Troubles
from node.pbft.driver import Driver
from protocols.step import Certified
from tests.ledger.network import Network
from tests.ledger.test_states import make_fresh

PROJECTIONS = {"tasks", "auctions", "balances", "record_accounts"}


@contextlib.asynccontextmanager
async def opened(path, network):
    async with Ledger.open(path, network.id) as ledger:
        yield ledger


def fill(path, network, *, snapshots=False):
    """What the ledger says is wrong after it took everything in."""

    async def run():
        async with opened(path, network) as ledger:
            ledger.append(network.make_genesis_batch())
            for _ in range(3):
                ledger.append(network.make_batch(2))
            if snapshots:
                await ledger.keep_state(network.make_snapshot())
                ledger.append(batch := network.make_batch(1))
                certificate = network.certify(batch.entry)
                ledger.put_certificate(batch.committee, batch.position, certificate)
            for batch in network.make_task_batches():
                ledger.append(batch)
                await ledger.flush()
            ledger.append(network.make_batch(1))
            await ledger.flush()
            return ledger.troubles.list_alarms()

    return trio.run(run)


def mend(path, network):
    """The alarms before and after projections are built again."""

    async def run():
        async with opened(path, network) as ledger:
            before = ledger.troubles.list_alarms()
            await ledger.mend_projections(lambda: make_fresh(network))
            after = ledger.troubles.list_alarms()
            ledger.append(network.make_batch(2))
            return before, after

    return trio.run(run)


def find_wrong(path, network):
    """The tables in which an offline check finds anything."""
    return {finding.table for finding in verify_ledger(path, network.genesis).findings}


def stumble(monkeypatch):
    """Whoever files facts fails on a new task."""
    list_accounts = ledger_rows.list_accounts

    def fail(fact):
        if isinstance(fact, TaskOpened):
            raise TypeError("'int' object is not iterable")
        return list_accounts(fact)

    monkeypatch.setattr(ledger_rows, "list_accounts", fail)


def overflow(monkeypatch):
    """A row holds what SQLite does not take."""
    found = {(bytes(32), "burned"): 1 << 64}
    monkeypatch.setattr(ledger_rows, "compute_deltas", lambda facts: found)


@pytest.mark.parametrize("fault", [stumble, overflow])
def test_projections_that_failed_are_built_again(tmp_path, monkeypatch, fault):
    path, network = tmp_path / "l", Network()
    with monkeypatch.context() as patch:
        fault(patch)
        (alarm,) = fill(path, network)
        assert "the node goes on" in alarm
        before, after = mend(path, network)
        assert len(before) == 1
        assert len(after) == 2  # it failed again, and says so
    assert find_wrong(path, network)
    assert find_wrong(path, network) <= PROJECTIONS
    before, after = mend(path, network)
    assert (len(before), after) == (1, [])
    assert find_wrong(path, network) == set()


def test_they_are_built_again_behind_a_state(tmp_path):
    path, network = tmp_path / "l", Network()
    assert fill(path, network, snapshots=True) == []

    async def run():
        async with opened(path, network) as ledger:
            target = await find_target(ledger, network.committee.id, before=5, until_ms=None)
            assert target is not None
            await prune(ledger, target)

    trio.run(run)
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute(
            "CREATE TABLE stale (committee BLOB NOT NULL PRIMARY KEY, position INTEGER NOT NULL, "
            "reason TEXT NOT NULL) STRICT, WITHOUT ROWID"
        )
        connection.execute("INSERT INTO stale VALUES (?, 4, 'x')", (network.committee.id,))
        connection.execute("UPDATE balances SET amount = 1")
        connection.execute("DELETE FROM tasks")
    assert find_wrong(path, network) == {"balances", "tasks"}
    assert mend(path, network)[1] == []
    assert find_wrong(path, network) == set()


def test_a_listener_that_fails_is_told_of_and_ends_nothing():
    heard = []
    bad = SimpleNamespace(on_certified=lambda event: event.nothing)
    good = SimpleNamespace(on_certified=heard.append)
    troubles = Troubles()
    inert = SimpleNamespace(troubles=troubles)
    driver = Driver(inert, inert, inert, SimpleNamespace(is_member=inert, sharing=None))
    event = Certified(b"c" * 16, 7, None)
    for listener in (bad, good):
        driver.add_listener(event.committee, listener)
    driver.notify_listeners(event)
    driver.notify_listeners(event)
    assert heard == [event, event]
    (alarm,) = troubles.list_alarms()
    assert "position 7" in alarm

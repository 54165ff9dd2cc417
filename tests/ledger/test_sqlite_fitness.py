"""A node refuses to start where SQLite cannot keep what it must not lose."""

import sqlite3
from pathlib import Path

import pytest

from node.ledger.ledger import Ledger, LedgerError
from node.ledger.opening import SCHEMA
from node.machine import sqlite_fitness
from node.pbft.vote_log import VoteLog, VoteLogError
from tests.ledger.network import MEMBERS, Network


async def refuse_ledger(path, match):
    with pytest.raises(LedgerError, match=match):
        async with Ledger.open(path, Network().id):
            pass


def open_votes(path):
    VoteLog(path, Network().id, MEMBERS[0].public).close()


@pytest.fixture
def no_shared_memory(monkeypatch):
    """Files are opened as on a network share: without shared memory, which WAL needs."""
    connect = sqlite3.connect

    def connect_there(path, **options):
        if not str(path).startswith("file:"):
            path, options["uri"] = f"{Path(path).absolute().as_uri()}?vfs=unix-dotfile", True
        return connect(path, **options)

    monkeypatch.setattr(sqlite3, "connect", connect_there)


async def test_a_file_system_without_wal_is_refused(no_shared_memory, tmp_path):
    match = r"ledger\.sqlite3: .*'delete'.* local disk"
    await refuse_ledger(tmp_path / "ledger.sqlite3", match)
    with pytest.raises(VoteLogError, match=r"votes\.sqlite3: .*'delete'.* local disk"):
        open_votes(tmp_path / "votes.sqlite3")


async def test_an_old_library_is_refused_before_anything_is_written(monkeypatch, tmp_path):
    monkeypatch.setattr(sqlite_fitness, "VERSION_MIN", (99, 1, 0))
    await refuse_ledger(tmp_path / "ledger.sqlite3", r"needs 99\.1\.0 or newer")
    with pytest.raises(VoteLogError, match=r"needs 99\.1\.0 or newer"):
        open_votes(tmp_path / "votes.sqlite3")
    assert list(tmp_path.iterdir()) == []


def test_the_schema_needs_no_newer_library():
    """STRICT is the newest thing in it; what came later is looked for by name."""
    schema = SCHEMA.read_text()
    assert "STRICT" in schema
    assert not any(word in schema for word in ("->", "jsonb", "RIGHT JOIN", "IS DISTINCT FROM"))

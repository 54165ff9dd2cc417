"""Loads a peer's log from a ledger into a replica."""

from collections.abc import AsyncGenerator
from contextlib import aclosing

from crdt.items import read_begin
from crdt.replica import EntryWithProof, MergeEffect, Replica
from node.ledger.ledger import Ledger

READ_ENTRIES = 256

_ADVANCE_LOG_START = (
    "INSERT INTO log_starts VALUES (?, ?) "
    "ON CONFLICT (author) DO UPDATE SET position = max(position, excluded.position)"
)
_DELETE_ENTRIES = "DELETE FROM log_entries WHERE author = ? AND position < ?"


async def replay_log(
    ledger: Ledger, author: bytes, replica: Replica
) -> AsyncGenerator[MergeEffect]:
    """Merge the stored log of `author` into `replica`, yielding changes. Raises ReplicaFull."""
    next_position = 0
    compacted_start = None
    async with aclosing(_read_entries(ledger, author)) as entries:
        async for proven in entries:
            if proven.entry.header.position == next_position:
                yield replica.merge(proven)
                next_position += 1
            if read_begin(proven.entry) is not None:
                compacted_start = proven
    if compacted_start is None or compacted_start.entry.header.position < next_position:
        return
    yield replica.merge_begin(compacted_start)  # continue where the author's compacted log begins
    async with aclosing(_read_entries(ledger, author)) as entries:
        async for proven in entries:
            yield replica.merge(proven)


async def _read_entries(ledger: Ledger, author: bytes) -> AsyncGenerator[EntryWithProof]:
    start = 0
    while rows := await ledger.read_log(author, start, count_max=READ_ENTRIES):
        for entry, proof in rows:
            yield EntryWithProof(entry, proof)
        last_entry, _ = rows[-1]
        start = last_entry.header.position + 1


async def drop_rows(ledger: Ledger, author: bytes, start: int) -> None:
    """Delete the entries before `start`, which their author discarded, a few at a time."""
    while rows := await ledger.read_log(author, 0, count_max=READ_ENTRIES):
        entries = [entry for entry, _ in rows]
        if entries[0].header.position >= start:
            return
        end = min(start, entries[-1].header.position + 1)
        await ledger.change(
            [(_ADVANCE_LOG_START, [(author, start)]), (_DELETE_ENTRIES, [(author, end)])]
        )
        await ledger.flush()

"""Stores the signed logs of a space: this node's new entries, and those that peers send.

A space is a shared set of notes. Each author has one or more hash-linked logs in it, whose entries
add notes or mark them as forgotten or useful. A fork is two different entries at one position.

The space's roster lists who may write. A log's head is its length and the digest of its last entry;
peers compare heads to find the entries that one of them lacks.
"""

import secrets
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from node.memory import fold
from node.memory.tables import LocalSpace, NoteTables
from node.problem import Problem
from protocols.memory import entries
from protocols.memory.entries import NO_PREVIOUS, Add, Forget, Item, SignedEntry, SpaceEntry
from protocols.memory.messages import LogHead
from protocols.memory.notes import compute_id
from protocols.memory.roster import LOGS_MAX, Cut

IDS_MAX = 4_000_000
"""The most note ids that one account's logs in a space may name, those of forgotten notes
included."""
SPARE_LOGS = 16
"""Once an account has only this many of its LOGS_MAX logs left, its node continues its latest log
after a restart, and begins a new one only if that is impossible.
"""
_IDS_PER_ENTRY = 4_096


class LogRow(NamedTuple):
    """A row of the table `logs`."""

    number: int
    id: bytes
    length: int
    writes: int
    """Entries at positions below this are valid, according to the roster."""
    is_forked: bool


_SELECT_LOGS = "SELECT number, id, length, writes, fork IS NOT NULL FROM logs WHERE space = ?"


def find_log(tables: NoteTables, space: LocalSpace, id_: bytes) -> LogRow | None:
    rows = tables.all(f"{_SELECT_LOGS} AND id = ?", space.number, id_)
    return LogRow(*rows[0]) if rows else None


def list_log_lengths(tables: NoteTables, space: LocalSpace, author: bytes) -> list[Cut]:
    """The length of each of an account's logs on this node."""
    rows = tables.all(f"{_SELECT_LOGS} AND author = ? ORDER BY id", space.number, author)
    return [Cut(log.id, log.length) for log in map(LogRow._make, rows)]


def list_with_bodies(tables: NoteTables, space: LocalSpace) -> list[LogRow]:
    """The valid part of each log of which this node holds a body that counts."""
    has_body = "EXISTS (SELECT 1 FROM notes WHERE log = number AND is_held AND is_counted)"
    rows = tables.all(f"{_SELECT_LOGS} AND {has_body}", space.number)
    return [log._replace(length=min(log.length, log.writes)) for log in map(LogRow._make, rows)]


def list_heads(tables: NoteTables, space: LocalSpace) -> list[LogHead]:
    rows = tables.all(
        "SELECT id, min(length, writes), coalesce(digest, ?), fork IS NOT NULL AND length < writes"
        " FROM logs l LEFT JOIN entries e ON log = number AND position = min(length, writes) - 1"
        " WHERE space = ?",
        NO_PREVIOUS,
        space.number,
    )
    return [head for head in map(LogHead._make, rows) if head.length or head.is_forked]


def _get_digest(tables: NoteTables, log: LogRow, position: int) -> bytes:
    select = "SELECT digest FROM entries WHERE log = ? AND position = ?"
    if position < 0:
        return NO_PREVIOUS
    return bytes(tables.one(select, log.number, position))


def list_at_limit(tables: NoteTables, space: LocalSpace) -> list[bytes]:
    """The accounts that have reached LOGS_MAX logs or IDS_MAX note ids in the space. This node
    accepts no further log, or no further entry, from them.
    """
    select = "SELECT author FROM logs WHERE space = ? GROUP BY author"
    limits = (LOGS_MAX, IDS_MAX)
    authors = tables.column(
        f"{select} HAVING count(*) >= ? OR sum(ids) >= ?", space.number, *limits
    )
    return [author for author in authors if author in space.members]


def list_lacking(
    tables: NoteTables,
    space: LocalSpace,
    peer_heads: Mapping[bytes, LogHead],
    at_limit: Collection[bytes],
) -> Iterator[bytes]:
    """Yield the entries to send to a peer whose log heads are `peer_heads`: those that it lacks,
    and those that show it a fork. Entries of the authors in `at_limit` come last, because the peer
    has reached its limit for these authors and may refuse them.
    """
    authors = dict(tables.all("SELECT id, author FROM logs WHERE space = ?", space.number))
    heads = list_heads(tables, space)
    heads.sort(key=lambda head: (authors[head.log] in at_limit, head.log not in peer_heads))
    select = "SELECT data FROM entries WHERE log = ? AND position = ?"
    for own_head in heads:
        peer_head = peer_heads.get(own_head.log) or LogHead(own_head.log, 0, NO_PREVIOUS, False)
        if peer_head == own_head:
            continue
        log = find_log(tables, space, own_head.log)
        assert log is not None
        if (
            peer_head.length <= own_head.length
            and _get_digest(tables, log, peer_head.length - 1) != peer_head.digest
        ):
            if peer_head.length:
                yield tables.one(select, log.number, peer_head.length - 1)
        elif not peer_head.is_forked or peer_head.length > own_head.length:
            for position in range(peer_head.length, own_head.length):
                yield tables.one(select, log.number, position)
            if own_head.is_forked:
                (proof,) = tables.all("SELECT fork, rival FROM logs WHERE number = ?", log.number)
                yield from proof


def accept_entry(tables: NoteTables, space: LocalSpace, signed: SignedEntry) -> bool:
    """Store an entry if the roster allows it and it continues its log. A different entry for a
    known position is a fork, and ends the log before that position.

    Returns whether anything changed. The caller applies the quotas.
    """
    member = space.members.get(signed.author)
    position = signed.entry.position
    if member is None:
        return False
    valid_writes, _ = member.count_valid(signed.log)
    if position >= valid_writes:
        return False
    log_count, id_count = _count_logs_and_ids(tables, space, signed.author)
    log = find_log(tables, space, signed.log)
    if log is None:
        if position or log_count >= LOGS_MAX:
            return False
        log = _open_log(tables, space, signed.author, signed.entry.nonce)
    if position < log.length:
        if _get_digest(tables, log, position) == signed.digest:
            return False
        _end_at_fork(tables, space, log, signed)
        return True
    if position > log.length or log.is_forked or id_count >= IDS_MAX:
        return False
    if signed.entry.previous != _get_digest(tables, log, position - 1):
        return False
    _append(tables, space, log, signed)
    return True


def _count_logs_and_ids(tables: NoteTables, space: LocalSpace, author: bytes) -> tuple[int, int]:
    sums = "SELECT count(*), coalesce(sum(ids), 0) FROM logs WHERE space = ? AND author = ?"
    ((log_count, id_count),) = tables.all(sums, space.number, author)
    return log_count, id_count


def _open_log(tables: NoteTables, space: LocalSpace, author: bytes, nonce: bytes) -> LogRow:
    id_ = entries.compute_log_id(space.id, author, nonce)
    tables.all(
        "INSERT OR IGNORE INTO logs (space, id, author, nonce, writes, edits) VALUES (?,?,?,?,?,?)",
        space.number,
        id_,
        author,
        nonce,
        *space.members[author].count_valid(id_),
    )
    log = find_log(tables, space, id_)
    assert log is not None
    return log


def _end_at_fork(tables: NoteTables, space: LocalSpace, log: LogRow, rival: SignedEntry) -> None:
    tables.all(
        "UPDATE logs SET length = ?2, rival = ?3, is_changed = 1,"
        " fork = (SELECT data FROM entries WHERE log = ?1 AND position = ?2) WHERE number = ?1",
        log.number,
        rival.entry.position,
        rival.data,
    )
    tables.all(
        "DELETE FROM entries WHERE log = ? AND position >= ?", log.number, rival.entry.position
    )
    fold.recompute_entries(tables, space, log.number, rival.entry.position, log.length)


def _append(tables: NoteTables, space: LocalSpace, log: LogRow, signed: SignedEntry) -> None:
    position = signed.entry.position
    entry_key = (log.number, signed.entry.position)
    added: dict[bytes, Add] = {}
    marks: list[tuple[bytes, str]] = []
    for item in signed.entry.items:
        if isinstance(item, Add):
            added.setdefault(compute_id(log.id, item.digest), item)
        else:
            marks.append((item.id, "forget" if isinstance(item, Forget) else "useful"))
    if space.is_private:  # nobody asks for earlier entries
        tables.all("DELETE FROM entries WHERE log = ?", log.number)
    tables.all("INSERT INTO entries VALUES (?, ?, ?, ?)", *entry_key, signed.digest, signed.data)
    tables.db.executemany(
        "INSERT OR IGNORE INTO notes (space, log, position, id, size) VALUES (?, ?, ?, ?, ?)",
        [(space.number, *entry_key, id_, item.size) for id_, item in added.items()],
    )
    # If the log has listed a body before, the repeat is ignored, including the notes that it claims
    # to replace.
    new_rows = dict(
        tables.all("SELECT id, row FROM notes WHERE log = ? AND position = ?", *entry_key)
    )
    replaced = [(target, id_) for id_ in new_rows for target in added[id_].replaces]
    marks += [(target, "replace") for target, _ in replaced]
    for table, rows in (("marks", marks), ("successors", replaced)):
        insert = f"INSERT OR IGNORE INTO {table} VALUES (?, ?, ?, ?, ?)"
        tables.db.executemany(insert, [(space.number, *values, *entry_key) for values in rows])
    id_count = sum(map(entries.count_ids, signed.entry.items))
    tables.all(
        "UPDATE logs SET length = ?, ids = ids + ?, notes = notes + ?, bytes = bytes + ?,"
        " is_changed = 1 WHERE number = ?",
        position + 1,
        id_count,
        len(new_rows),
        sum(added[id_].size for id_ in new_rows),
        log.number,
    )
    select = "SELECT row FROM notes WHERE space = ? AND id = ?"
    marked = [row for target in dict(marks) for row in tables.column(select, space.number, target)]
    fold.settle(tables, space, [*new_rows.values(), *marked])


def open_own_log(tables: NoteTables, space: LocalSpace, now_ms: int) -> LogRow:
    """Open or begin the log to which this process appends its writes in a space. Raises Problem.

    Each run of the node begins a new log. The database may be a restored copy that lacks entries
    which this node has signed, and continuing their log would fork it. Only an account that is
    running out of logs continues the last one that was begun in this database.
    """
    me = tables.key.public
    count, id_count = _count_logs_and_ids(tables, space, me)
    if space.nonce is None and (space.is_private or count >= LOGS_MAX - SPARE_LOGS):
        last = "SELECT max(nonce) FROM logs WHERE space = ? AND author = ? AND (is_own OR ?)"
        space.nonce = tables.one(last, space.number, me, space.is_private)
    log = None if space.nonce is None else _open_log(tables, space, me, space.nonce)
    is_usable = log is not None and not log.is_forked
    if (id_count >= IDS_MAX and not space.is_private) or (count >= LOGS_MAX and not is_usable):
        raise Problem(
            "log-full",
            f"this account has used up its {LOGS_MAX} logs or {IDS_MAX} items in {space.name}",
            remedy="continue in a new space: `econode memory export`, then `import`",
            status=409,
        )
    if log is not None and is_usable:
        return log
    space.nonce = now_ms.to_bytes(6) + secrets.token_bytes(10)
    log = _open_log(tables, space, me, space.nonce)
    tables.all("UPDATE logs SET is_own = 1 WHERE number = ?", log.number)
    return log


def write_items(
    tables: NoteTables, space: LocalSpace, log: LogRow, items: Sequence[Item]
) -> LogRow:
    """Sign and store items in the log from `open_own_log`. Returns the updated log."""
    assert space.nonce is not None
    for batch in _split_into_batches(items):
        previous = _get_digest(tables, log, log.length - 1)
        entry = SpaceEntry(space.nonce, log.length, previous, tuple(batch))
        _append(tables, space, log, entries.sign_entry(tables.key, space.id, entry))
        log = log._replace(length=log.length + 1)
    return log


def _split_into_batches(items: Sequence[Item]) -> Iterator[list[Item]]:
    batch: list[Item] = []
    id_count = 0
    for item in items:
        batch.append(item)
        id_count += entries.count_ids(item)
        if len(batch) == entries.ITEMS_MAX or id_count >= _IDS_PER_ENTRY:
            yield batch
            batch = []
            id_count = 0
    if batch:
        yield batch

"""Ledger queries that serve batches to peers that catch up.

Each needs few SQL statements, since every statement is a round trip to a thread.
"""

from crdt.facts import EpochBegan, decode_fact
from node.ledger.reader import LedgerReader
from node.ledger.rows import decode_list
from protocols.messages import CommittedBatch

_EPOCH_BEGAN_RECORDS = (
    "records r INDEXED BY records_by_kind WHERE r.committee = ?1 AND kind = 'epoch_began'"
)
_SELECT_BATCHES = f"""
    SELECT position, time_ms, operations, proof, c.data
    FROM (
        SELECT committee, position, sum(size) OVER (ORDER BY position) AS total
        FROM (
            SELECT committee, position, length(operations) + length(proof) AS size FROM batches
            WHERE committee = ?1 AND position BETWEEN ?2 AND
                (SELECT min(?3, coalesce(min(position), ?3)) FROM {_EPOCH_BEGAN_RECORDS}
                 AND position >= ?2)
        )
    )
    CROSS JOIN batches USING (committee, position)
    LEFT JOIN certificates c USING (committee, position)
    WHERE total <= ?4 OR position = ?2 ORDER BY position
"""
_COUNT_EPOCH_ENDS = f"""
    SELECT count(*) FROM (
        SELECT position FROM epoch_ends WHERE committee = ?1 UNION SELECT position
        FROM {_EPOCH_BEGAN_RECORDS} AND EXISTS
            (SELECT 1 FROM certificates c WHERE c.committee = ?1 AND c.position = r.position)
    )
"""


async def read_committed(
    ledger: LedgerReader, committee: bytes, start: int, *, count_max: int, bytes_max: int
) -> list[CommittedBatch]:
    """Consecutive batches from position `start` on, up to a gap or the end of their epoch.

    The first batch is returned even if it exceeds `bytes_max`. Only the last certified batch
    carries its certificate. Raises LedgerError.
    """
    stored = await ledger._fetch(
        _SELECT_BATCHES, committee, start, start + count_max - 1, bytes_max
    )
    consecutive = [row for index, row in enumerate(stored) if row[0] == start + index]
    last_certified = max(
        (position for position, *_, certificate in consecutive if certificate), default=None
    )
    return [
        CommittedBatch(
            position,
            time_ms,
            decode_list(operations),
            decode_list(proof),
            certificate if position == last_certified else b"",
        )
        for position, time_ms, operations, proof, certificate in consecutive
    ]


async def read_previous_hash(ledger: LedgerReader, committee: bytes, position: int) -> bytes:
    """The hash that the entry at `position` links to; empty if that entry is not held. Raises
    LedgerError."""
    query = "SELECT previous FROM entries WHERE committee = ? AND position = ?"
    rows = await ledger._fetch(query, committee, position)
    return bytes(rows[0][0]) if rows else b""


async def read_digests(
    ledger: LedgerReader, committee: bytes, start: int, count: int
) -> list[tuple[int, bytes, bytes]]:
    """The position, digest and previous entry's hash of each stored batch in the `count` positions
    from `start` on. Raises LedgerError.
    """
    query = (
        "SELECT position, digest, previous FROM batches JOIN entries USING (committee, position) "
        "WHERE committee = ? AND position >= ? AND position < ?"
    )
    return list(await ledger._fetch(query, committee, start, start + count))


async def count_ends(ledger: LedgerReader, committee: bytes) -> int:
    """The number of epoch ends (membership changes) held with certificates. Raises LedgerError."""
    ((count,),) = await ledger._fetch(_COUNT_EPOCH_ENDS, committee)
    return int(count)


async def find_beginning(ledger: LedgerReader, committee: bytes, epoch: int) -> int:
    """The log position at which `epoch`, or an earlier epoch, began; -1 if no such entry is stored.
    Raises LedgerError.
    """
    query = (
        "SELECT position,"
        f" data FROM {_EPOCH_BEGAN_RECORDS} ORDER BY position DESC LIMIT 1 OFFSET ?2"
    )
    rows = await ledger._fetch(query, committee, 0)
    if not rows:
        return -1
    _, data = rows[0]
    newest = decode_fact(data)
    if not isinstance(newest, EpochBegan):
        return -1
    epochs_back = max(0, newest.epoch - epoch)
    rows = await ledger._fetch(query, committee, epochs_back)
    if not rows:
        return -1
    position, _ = rows[0]
    return int(position)

"""Reads the proofs of a committee's membership changes ("epoch ends") from the ledger.

Together they prove the current members from the genesis. Each
(`protocols.ledger.proofs.light.EpochEnd`) is a log entry's header, its `epoch_began` fact with the
Merkle path, and the previous members' certificate: some hundred bytes a member. While the ledger
holds the entry, the proof is built from it. Pruning and snapshot downloads store it permanently in
the table `epoch_ends`.
"""

import logging
import sqlite3
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from itertools import count

from identity import schema
from identity.errors import InvalidBytes
from identity.schema import U63_MAX
from node.ledger.reader import LedgerReader
from node.ledger.rows import LedgerError
from node.ledger.served import count_ends, find_beginning
from node.logger.lines import about
from protocols.ledger.proofs import light
from protocols.ledger.proofs.light import EpochEnd, ProvenEntry, ProvenFact
from protocols.messages import EPOCH_END_BYTES_MAX
from protocols.pbft.application import Application
from protocols.pbft.committee import Committee
from protocols.pbft.followed import EndSeeker

logger = logging.getLogger("econode.ledger")

ENDS_BYTES_MAX = 256 * 1024 * 1024
"""The most bytes that are read of one committee's epoch ends. This suffices for thousands of epochs
of the largest committee.
"""


def decode_end(data: bytes) -> EpochEnd:
    """Decode the `data` of a row of `epoch_ends`. Raises LedgerError."""
    try:
        return schema.decode(data, EpochEnd, size_max=EPOCH_END_BYTES_MAX)
    except InvalidBytes as error:
        raise LedgerError(
            f"the ledger's record of a change of membership is damaged: {error}"
        ) from None


async def read_ends(
    ledger: LedgerReader, committee: bytes, epoch: int, *, bytes_max: int, count_max: int
) -> list[EpochEnd]:
    """The ends of `epoch` and later epochs, up to the first missing one. Raises LedgerError.

    The result stays within `bytes_max` and `count_max`.
    """
    ends: list[EpochEnd] = []
    size = 0
    after = await find_beginning(ledger, committee, epoch)
    for next_epoch in count(epoch):
        end = await _read_end(ledger, committee, next_epoch, after)
        if end is None:
            break
        size += len(schema.encode(end))
        if size > bytes_max or len(ends) == count_max:
            break
        ends.append(end)
        after = end.entry.header.position
    return ends


async def _read_end(
    ledger: LedgerReader, committee: bytes, epoch: int, after: int
) -> EpochEnd | None:
    """The end of `epoch`, which lies after position `after`; None if it is not stored."""
    data = await ledger.get_epoch_end(committee, epoch)
    if data is not None:
        return decode_end(data)
    async with aclosing(_prove_ends(ledger, committee, after, U63_MAX)) as ends:
        async for end in ends:
            if light.read_ended(end) >= epoch:
                return end if light.read_ended(end) == epoch else None
    return None


async def seek_ends(
    ledger: LedgerReader, make_chain: Callable[[], Application], present: Committee
) -> EndSeeker | None:
    """An `EndSeeker` that asks members for the missing ends; None if none is missing.

    `make_chain` gives a chain at its genesis. Raises EconodeError for a damaged ledger.
    """
    if await count_ends(ledger, present.id) >= present.epoch:
        return None
    ends = await read_ends(ledger, present.id, 0, bytes_max=ENDS_BYTES_MAX, count_max=present.epoch)
    if len(ends) == present.epoch:
        return None
    committee = make_chain().get_committee()
    for end in ends:
        committee = light.follow_end(committee, end)
    lacks_only_last = committee.epoch == present.epoch - 1
    if lacks_only_last and await ledger.read_entry_time(present.id, present.start) is not None:
        return EndSeeker(committee)  # this node stopped before the entry got its certificate
    logger.warning(
        "the ledger lacks the proof of the change of membership that ended epoch %d: an older"
        " version pruned it. This node asks the other members for it; until one supplies it,"
        " `econode ledger verify` and new nodes cannot verify the current members from the genesis"
        " file alone",
        committee.epoch,
        extra=about("epoch_end_missing", epoch=committee.epoch),
    )
    return EndSeeker(committee)


async def read_kept(ledger: LedgerReader, committee: bytes) -> list[EpochEnd]:
    """The ends stored in the table `epoch_ends`, ascending. Raises LedgerError."""
    return list(map(decode_end, await ledger.read_epoch_ends(committee)))


async def collect_ends(ledger: LedgerReader, committee: bytes, last: int) -> list[EpochEnd]:
    """Build the epoch ends from the stored log entries up to position `last`."""
    return [end async for end in _prove_ends(ledger, committee, -1, last)]


async def _prove_ends(
    ledger: LedgerReader, committee: bytes, after: int, last: int
) -> AsyncGenerator[EpochEnd]:
    """Yield an epoch end for each certified `epoch_began` fact that is stored after position
    `after` and up to `last`.
    """
    while True:
        rows = await ledger.read_facts(
            committee, kind="epoch_began", count_max=1, after=(after, U63_MAX)
        )
        if not rows or rows[0].position > last:
            return
        after = rows[0].position
        for proof in await ledger.prove_facts(committee, after, [rows[0].item]) or ():
            if proof.certificate is not None:
                fact = ProvenFact(proof.data, proof.item, proof.path)
                yield EpochEnd(ProvenEntry(proof.header, proof.count, (fact,)), proof.certificate)


def list_ends(connection: sqlite3.Connection, committee: bytes) -> list[EpochEnd]:
    """The ends in the table `epoch_ends`, ascending; [] without the table. Raises LedgerError."""
    if not has_ends(connection):
        return []
    rows = connection.execute(
        "SELECT data FROM epoch_ends WHERE committee = ? ORDER BY epoch", (committee,)
    )
    return [decode_end(data) for (data,) in rows]


def has_ends(connection: sqlite3.Connection) -> bool:
    sql = "SELECT 1 FROM sqlite_schema WHERE name = 'epoch_ends'"
    return connection.execute(sql).fetchone() is not None

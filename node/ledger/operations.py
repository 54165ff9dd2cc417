"""Finds where an account's operation was executed, in the node's own copy of the log."""

import hashlib

from node.ledger.ledger import Ledger

FACTS_PAGE = 500


async def find_operation(
    ledger: Ledger, committee: bytes, account: bytes, digest: bytes, since: int
) -> int | None:
    """The log position after `since` at which the operation was executed, or None.

    Only entries that name the account are searched, since the operation paid a fee. After None,
    `has_gap` tells whether the operation may be in a missing part of the log.
    """
    after: tuple[int, int] | None = (since, 0)
    while after is not None:
        rows = await ledger.read_facts(
            committee, count_max=FACTS_PAGE, after=after, account=account
        )
        for position in sorted({row.position for row in rows}):
            batches = await ledger.read_batches(committee, position, count_max=1, bytes_max=1)
            operations = (operation for batch in batches for operation in batch.operations)
            if any(hashlib.sha256(operation).digest() == digest for operation in operations):
                return position
        after = (rows[-1].position, rows[-1].item) if len(rows) == FACTS_PAGE else None
    return None


async def has_gap(ledger: Ledger, committee: bytes, since: int) -> bool:
    """Whether the ledger lacks a part of the log after position `since`."""
    return any(end > since for _, end in await ledger.read_gaps(committee))

"""Pruning: deletes the old rows of a committee's log, up to a snapshot that a quorum certified.

The result looks like a ledger that caught up from a downloaded snapshot: position 0, a gap, the
snapshot with its certificate, and all later rows (docs/adr/0013-state-transfer.md). So
`ledger verify` proves the rest from the snapshot on, and every reader knows the gap. Votes, the
present state, the proofs of each epoch's members, peers' logs, fork proofs and evidence are never
deleted.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from crdt import auctions
from crdt.facts import Exported, decode_fact
from crdt.tasks import ENDED_STATES
from identity.schema import U63_MAX
from node.ledger.audit.verify import make_chain
from node.ledger.epoch_ends import collect_ends
from node.ledger.ledger import Ledger
from node.ledger.replay import replay
from node.ledger.states import Statements, StoredState, build_ends
from protocols.genesis import Founding, Genesis
from protocols.ledger.chain import Chain
from protocols.ledger.members.committees import derive_founding
from protocols.ledger.state import EconomyState
from protocols.pbft.committee import Committee

PRUNE_POSITIONS = 500
"""The positions deleted in one transaction, so that no vote waits long for the writer."""
EXPORTS_READ = 256
_KEEP_FORMATIONS = (
    "INSERT OR IGNORE INTO formations SELECT committee, position, item, data FROM records "
    "INDEXED BY records_by_kind "
    "WHERE committee = ? AND kind = 'committee_formed' AND position <= ?"
)
_SELECT_ACCOUNTS = (
    "WITH RECURSIVE found (id) AS (SELECT min(account) FROM record_accounts WHERE committee = ?1 "
    "UNION ALL SELECT (SELECT min(account) FROM record_accounts WHERE committee = ?1 "
    "AND account > id) FROM found WHERE id IS NOT NULL) SELECT id FROM found"
)
"""Lists the accounts by skipping through the index, without reading the rows that stay."""
_AUCTION_ENDING = ("auction_cancelled", "auction_ended", "delivery_ended")
"""The kinds of facts that can end an auction. An auction may have several of them, and ends with
its last (`crdt.auctions.fold_auction`).
"""
_LOG_TABLES = ("records", "entries", "batches")
_LIGHT_DELETE_TRIGGER = (
    "DROP TRIGGER {0}_delete",
    (
        "CREATE TRIGGER {0}_delete BEFORE DELETE ON {0} WHEN NOT EXISTS "
        "(SELECT 1 FROM excerpt_gaps WHERE OLD.position BETWEEN first AND last) "
        "BEGIN SELECT RAISE(ABORT, '{0} is append-only'); END"
    ),
)
"""Statements that replace a table's delete trigger in a light node's ledger. The usual trigger
allows deletions only below a certified snapshot, which a light node never has. This one allows them
within a recorded gap of the log.
"""

__all__ = [
    "PRUNE_POSITIONS",
    "Pruned",
    "find_hindrance",
    "find_target",
    "open_chains",
    "prune",
    "prune_excerpts",
]


@dataclass(frozen=True, slots=True)
class Pruned:
    """The outcome of pruning: positions 1 to `position` are gone, `batches` batches in all."""

    committee: bytes
    position: int
    batches: int


async def open_chains(ledger: Ledger, path: Path, genesis: Genesis) -> dict[bytes, Chain]:
    """The state machine (chain) of every committee in the ledger, each replayed to the end of its
    log. Raises EconodeError.
    """
    stored = set(await ledger.read_committees())
    todo: list[tuple[Founding, Committee]] = [(genesis, genesis.make_committee())]
    chains: dict[bytes, Chain] = {}
    while todo:
        founding, committee = todo.pop()
        if committee.id not in stored or committee.id in chains:
            continue
        chain = make_chain(founding, committee)
        await replay(ledger, path, chain)
        chains[committee.id] = chain
        for position, formed in chain.list_formed():
            parts = (chain.get_committee(), position, formed)
            todo.append(derive_founding(*parts, chain.state.books.founding_parameters))
    return chains


async def find_target(
    ledger: Ledger, committee: bytes, *, before: int | None, until_ms: int | None
) -> StoredState | None:
    """The newest snapshot to prune up to; None if there is none, or nothing to delete.

    It is at or below position `before`, and no newer than the agreed time `until_ms`.
    """
    for state in await ledger.read_snapshots(committee):
        position = state.position
        if before is not None and position > before:
            continue
        if until_ms is not None and not await _is_at_or_before(
            ledger, committee, position, until_ms
        ):
            continue
        if await ledger.find_certificate(committee, position + 1) is None:
            continue  # a later certificate must remain, to prove the log's head
        if await ledger.count_batches(committee, 1, position):
            return state
        return None
    return None


async def _is_at_or_before(ledger: Ledger, committee: bytes, position: int, until_ms: int) -> bool:
    """Whether `position` is no newer than `until_ms`. In a gap, the next entry's time counts."""
    time_ms = await ledger.read_entry_time(committee, position)
    if time_ms is None:
        time_ms = await ledger.read_entry_time(committee, position + 1)
    return time_ms is not None and time_ms <= until_ms


async def find_hindrance(
    ledger: Ledger, states: Mapping[bytes, EconomyState], committee: bytes, position: int
) -> str:
    """Why the rows up to `position` must stay; empty if they may be deleted.

    They stay while they prove a transfer that another committee has yet to import. `states` holds
    the states of all committees that this node knows.
    """
    for target, state in states.items():
        incoming = state.get_border(committee)
        if incoming is None or incoming.frozen:
            continue  # it accepts no transfers from this committee
        outgoing = states[committee].get_border(target)
        if outgoing is not None and outgoing.exported > incoming.imported:
            last = await _find_last_export(ledger, committee, target, position)
            if last > incoming.imported:
                return f"transfers to committee {target.hex()[:12]} wait to be carried from there"
    return ""


async def _find_last_export(ledger: Ledger, committee: bytes, target: bytes, position: int) -> int:
    """The number of the last transfer to `target` that is held up to `position`, 0 for none."""
    after = (position, U63_MAX)
    while rows := await ledger.read_facts(
        committee, kind="exported", count_max=EXPORTS_READ, newest_first=True, after=after
    ):
        for row in rows:
            fact = decode_fact(row.data)
            if isinstance(fact, Exported) and fact.committee == target:
                return fact.number
        after = (rows[-1].position, rows[-1].item)
    return 0


async def prune(ledger: Ledger, target: StoredState) -> Pruned:
    """Delete all rows up to the snapshot `target`, except the genesis. Raises LedgerError.

    The ledger is valid after each transaction: a crash leaves a smaller gap.
    """
    committee, position = target.committee, target.position
    batches = await ledger.count_batches(committee, 1, position)
    first = [
        build_ends(committee, await collect_ends(ledger, committee, position)),
        (_KEEP_FORMATIONS, [(committee, position)]),
    ]
    if target.kind == "own":
        record_hash = await ledger.read_record_hash(committee, position)
        first += _build_begin(committee, position, record_hash)
    high, left = position, batches
    while high > 0:
        # Delete from the newest down, so that the remaining old rows still start at the genesis.
        low = max(0, high - PRUNE_POSITIONS)
        left -= await ledger.count_batches(committee, low + 1, high)
        if not left:
            low = 0  # the rest was pruned before: finish in this transaction
        await ledger.change([*first, *_build_slice(committee, low, high, position)])
        first, high = [], low
    await ledger.flush()
    return Pruned(committee, position, batches)


async def prune_excerpts(ledger: Ledger, committee: bytes, until_ms: int) -> None:
    """Forget a light node's entries and ended tasks up to the agreed time `until_ms`."""
    position = await ledger.find_entry_until(committee, until_ms)
    if position is None:
        return
    await ledger.change(
        [
            *((sql.format(table), [()]) for table in _LOG_TABLES for sql in _LIGHT_DELETE_TRIGGER),
            ("DELETE FROM excerpt_gaps WHERE last <= ?", [(position,)]),
            ("INSERT INTO excerpt_gaps VALUES (1, ?)", [(position,)]),
            *_build_slice(committee, 0, position, position),
        ]
    )


def _build_begin(committee: bytes, position: int, record_hash: bytes) -> Statements:
    """Make the log, and the chain of records, continue after the state at `position`."""
    return [
        (
            "INSERT OR REPLACE INTO chain_starts VALUES (?, ?, ?)",
            [(committee, position, record_hash)],
        ),
        (
            "UPDATE snapshots SET kind = 'begin' WHERE committee = ? AND position = ?",
            [(committee, position)],
        ),
    ]


def _build_slice(committee: bytes, low: int, high: int, position: int) -> Statements:
    """Statements that delete positions in (`low`, `high`], except the snapshot at `position`."""
    where = "committee = ?1 AND position > ?2 AND position <= ?3"
    ended_task_states = ", ".join(f"'{state}'" for state in ENDED_STATES)
    bounds = (committee, low, high)
    delete_tasks = (
        f"DELETE FROM tasks WHERE committee = ?1 AND state IN ({ended_task_states}) AND task IN "
        f"(SELECT task FROM records WHERE {where} AND kind = 'task_ended')"
    )
    auction_states = ", ".join(f"'{state}'" for state in auctions.ENDED_STATES)
    ending_kinds = ", ".join(f"'{kind}'" for kind in _AUCTION_ENDING)
    delete_auctions = (
        f"DELETE FROM auctions WHERE committee = ?1 AND state IN ({auction_states}) AND auction IN "
        f"(SELECT task FROM records WHERE {where} AND kind IN ({ending_kinds})) "
        "AND NOT EXISTS (SELECT 1 FROM records r WHERE r.committee = ?1 "
        f"AND r.task = auctions.auction AND r.position > ?3 AND r.kind IN ({ending_kinds}))"
    )
    where_except_snapshot = f"{where} AND position <> ?4"
    return [
        (delete_tasks, [bounds]),
        (delete_auctions, [bounds]),
        (
            f"DELETE FROM record_accounts WHERE {where} AND account IN ({_SELECT_ACCOUNTS})",
            [bounds],
        ),
        *((f"DELETE FROM {table} WHERE {where}", [bounds]) for table in _LOG_TABLES),
        *(
            (f"DELETE FROM {table} WHERE {where_except_snapshot}", [(*bounds, position)])
            for table in ("certificates", "chunks", "snapshots", "chain_starts")
        ),
    ]

"""Runs each simulated batch through the code that processes executed batches in a real node.

That code turns the batch's facts (log records) into ledger rows, views, anomaly reports, log lines
and events. Every operation reaches every node, so code that fails on one would stop all nodes at
once. The ledger's rows go into the real database schema in memory, and must agree with the
committee's state.
"""

import logging
import sqlite3
import weakref
from collections.abc import Callable, Coroutine, Iterator
from contextlib import closing
from functools import lru_cache
from types import SimpleNamespace
from typing import Any, cast

from crdt import log
from crdt.auctions import AuctionRow, fold_auction, get_auction
from crdt.document import LedgerDocument
from crdt.explain import ScoreExplainer
from crdt.facts import AuctionBegan, AuctionEnded, DeliveryEnded, Fact, decode_fact, encode_fact
from devnet.sim.rows import compare_rows
from node.api.feeds import LEDGER_TOPICS, LedgerSource, StreamStart
from node.extras.auctions.descriptions import Known, describe, describe_summary
from node.ledger.opening import SCHEMA, write_rows
from node.ledger.rows import CHAIN_START, CommitteeTip, LedgerError, Rows, get_kind
from node.logger.lines import JsonLines
from node.monitoring import fact_lines
from node.monitoring.metrics import PlaceMeter
from node.monitoring.overview.tally import CreditTally
from node.network.replication.blob_pins import BlobPinner
from node.pbft.driver import to_batch
from node.schemas.facts import describe_fact
from node.schemas.log import LogEntry, LogPage
from node.tasks.descriptions import describe_task
from node.tasks.waits import Waits
from protocols.auction.screening import Screening
from protocols.extras.anomalies.watch import AnomalyWatch, count_owned
from protocols.genesis import MAIN_COMMITTEE
from protocols.ledger.auctions.rows import make_auction_row
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.rows import make_task_row
from protocols.pbft.committee import Committee
from protocols.step import BatchToStore
from protocols.tasks.forecast.history import TaskStatistics

LOOK_POSITIONS = 32
"""Anomaly reports are made, and rows are rendered as text, at every multiple of this log
position."""

JSON_LINES = JsonLines("node")
LIVED_WITH = "whatever is ordered can be lived with"
"""The name of the invariant that no node fails on processing an ordered batch."""
Read = Callable[[BatchToStore], object]


class Aftermath:
    """Feeds a committee's batches, from the genesis on, to each of a node's readers of the log."""

    def __init__(self, committee: Committee, state: EconomyState, me: bytes) -> None:
        """`me` is the node's account; `state` is the state right after the genesis."""
        self._committee = committee.id
        self._state = state
        self._db = _open_ledger()
        weakref.finalize(self, self._db.close)
        self._tip = CommitteeTip(-1, log.GENESIS_PREVIOUS, CHAIN_START)
        self._watch = AnomalyWatch()
        self._screening = Screening()
        self._explanation = ScoreExplainer(me, None)
        self._document = LedgerDocument(client_id=1)
        self._tally = CreditTally(me)
        self._readers = {
            "the log": _read_again,
            "the ledger": self._write,
            "views": self._show,
            "anomalies": self._judge,
            "explanations": self._explain,
            "the overview": self._count,
            "events": self._tell,
            "auctions": self._tell_auctions,
            **_make_listeners(state, me),
        }
        self._auctions: dict[bytes, tuple[AuctionRow, list[Fact]]] = {}
        self._has_failed = False
        facts = state.genesis_facts()
        entry = make_entry(committee.id, 0, log.GENESIS_PREVIOUS, state.time_ms, facts)
        self.head = entry.header.hash()
        """The hash of the genesis entry's header."""
        genesis = BatchToStore(
            committee.id,
            0,
            committee.network,
            state.time_ms,
            operations=(),
            operation_digests=(),
            proof=(),
            entry=entry,
            facts=facts,
        )
        self.problems = list(self.follow(genesis, state))
        """The problems that were found in processing the genesis."""

    def follow(self, executed: BatchToStore, state: EconomyState) -> Iterator[str]:
        """Process a batch, and yield the problems found. `state` may already include later batches.

        After the first batch with a problem, later ones are skipped: their problems would say
        nothing new.
        """
        if self._has_failed:
            return
        self._state = state
        for problem in self._follow(executed):
            self._has_failed = True
            yield problem

    def _follow(self, executed: BatchToStore) -> Iterator[str]:
        for name, read in self._readers.items():
            try:
                read(executed)
            except Exception as error:  # a real node would fail here too
                yield f"{name}: {type(error).__name__}: {error}"
                return
        if executed.position == self._state.position:
            yield from compare_rows(self._db, self._committee, self._state)

    # --- readers of the log that keep state ---------------------------------------------------

    def _write(self, executed: BatchToStore) -> None:
        rows = Rows()
        rows.add_batch(to_batch(executed), self._tip)
        write_rows(self._db, rows)
        for _, reason in rows.stale.values():
            raise LedgerError(f"projections are stale: {reason}")

    def _count(self, executed: BatchToStore) -> None:
        for fact in executed.facts:
            self._tally.add(fact, executed.time_ms)

    def _show(self, executed: BatchToStore) -> None:
        self._document.apply_facts(executed.facts, executed.entry.header.time_ms)
        if executed.position % LOOK_POSITIONS:
            return
        waits = Waits(cast(Any, self))
        for row in map(make_task_row, self._state.books.tasks.values()):
            describe_task(row, waits)
        for auction in map(make_auction_row, self._state.books.auctions.values()):
            describe_summary(auction)

    @property
    def state(self) -> EconomyState:
        return self._state

    def get_position(self) -> int:
        return self._state.position

    def _judge(self, executed: BatchToStore) -> None:
        for fact in executed.facts:
            self._watch.apply(fact, executed.entry.header.time_ms)
            self._screening.apply(fact, executed.entry.header.time_ms)
        if executed.position % LOOK_POSITIONS == 0:
            balances = self._state.stake.balances()
            self._watch.list_anomalies(count_owned((*k, amount) for k, amount in balances.items()))
            self._screening.list_evidence()

    def _explain(self, executed: BatchToStore) -> None:
        for item, fact in enumerate(executed.facts):
            self._explanation.apply(executed.position, item, fact)

    def _tell(self, executed: BatchToStore) -> None:
        """Render the log entry as the API and its event streams do."""
        header = executed.entry.header
        entry = LogEntry(
            position=executed.position,
            time_ms=header.time_ms,
            hash=header.hash().hex(),
            certified=False,
            facts=tuple(map(describe_fact, executed.facts)),
        )

        async def wait_facts(start: int, limit: int) -> LogPage:
            return LogPage(entries=(entry,), next=executed.position + 1)

        service = cast(Any, SimpleNamespace(wait_facts=wait_facts))
        run_at_once(LedgerSource(service, LEDGER_TOPICS, StreamStart(executed.position)).read())

    def _tell_auctions(self, executed: BatchToStore) -> None:
        """Render an auction with all its bids and awards, when it ends and when each delivery
        ends."""
        for fact in executed.facts:
            id_ = get_auction(fact)
            if id_ is None:
                continue
            row, facts = self._auctions.get(id_, (None, []))
            row = fold_auction(row, fact, executed.entry.header.time_ms)
            if row is None:
                continue
            self._auctions[id_] = (row, facts)
            facts.append(fact)
            began = facts[0]
            if isinstance(fact, AuctionEnded | DeliveryEnded) and isinstance(began, AuctionBegan):
                describe(Known(row, began.terms, facts, self._state.get_auction(id_)))


def make_entry(
    committee: bytes, position: int, previous: bytes, time_ms: int, facts: tuple[Fact, ...]
) -> log.Entry:
    return log.append(committee, position, previous, time_ms, [encode_fact(f) for f in facts])


def run_at_once(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Run a coroutine without an event loop. Raises RuntimeError if it has to wait."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise RuntimeError("it waits for something")


def _read_again(executed: BatchToStore) -> None:
    """Check that decoding the log entry gives the facts (the log's records) that were encoded."""
    for fact, data in zip(executed.facts, executed.entry.items, strict=True):
        if decode_fact(data) != fact:
            raise ValueError(f"{get_kind(fact)} is read as something else")


def _make_listeners(state: EconomyState, me: bytes) -> dict[str, Read]:
    """A node's listeners for executed batches, by name, wired to stubs that store nothing."""
    store = cast(Any, SimpleNamespace(pin=lambda digest: None, unpin=lambda digest: None))
    history = TaskStatistics(me)
    return {
        "forecasts": lambda executed: history.apply(executed.facts, executed.time_ms),
        "telemetry": PlaceMeter().on_executed,
        "log lines": _write_lines,
        "the keeper": BlobPinner(state, store).on_executed,
    }


def _write_lines(executed: BatchToStore) -> None:
    """Format a node's log messages about the batch, at every level, and discard them."""
    for _, line in fact_lines.list_lines(executed, MAIN_COMMITTEE, logging.DEBUG):
        JSON_LINES.format(logging.makeLogRecord(line))


def _open_ledger() -> sqlite3.Connection:
    """An empty ledger in memory."""
    connection = sqlite3.connect(":memory:", isolation_level=None, check_same_thread=False)
    connection.deserialize(_make_empty())
    return connection


@lru_cache(maxsize=1)
def _make_empty() -> bytes:
    """The bytes of an empty ledger database. Copying them is faster than creating the tables."""
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as connection:
        connection.executescript(SCHEMA.read_text())
        return connection.serialize()

"""Builds the views (balances, reputation, tasks, peers' cards and data) as a Yjs document.

Most nodes are never asked, so nothing is computed ("folded") in advance: a request brings the
document up to the ledger's newest entry and the directory's present state, and gives a snapshot
that Yjs clients apply. A watcher gets the snapshot first, then the changes. Nodes with equal logs
show equal content.

A document begins with the newest certified state, so that its beginning does not take longer the
longer the log is. A Yjs document also keeps a trace of everything that was deleted: after many
facts a new one replaces it, starting with the state at that time. Each document has a client id of
its own, higher than those before it, or clients that hold an earlier one would ignore its updates.
"""

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from itertools import count
from typing import Protocol, cast

import trio
from pycrdt import Subscription

from crdt.directory import DataAddress, Directory, Touched
from crdt.document import TASKS_MAX, LedgerDocument
from crdt.facts import Bucket, decode_fact
from identity.errors import InvalidBytes, InvalidSchema
from node.ledger.ledger import Ledger, LedgerError
from node.ledger.states import read_checkpoint
from protocols.ledger.chain import Chain

FACTS_MAX = 50_000
"""After this many facts the document is replaced, if there is a newer snapshot to start from."""
READ_BATCHES = 64
READ_BYTES = 8 * 1024 * 1024
TOUCHED_MAX = 10_000
"""The most changes in peers' logs that are tracked individually. After more changes than this, all
peers' logs are scanned again.
"""
WATCH_BYTES_MAX = 4 * 1024 * 1024
"""The most bytes of updates queued for one watcher. A slower watcher gets a new snapshot."""


class PeerLogs(Protocol):
    """The part of `node.network.replication.peer_logs.Logs` that the views use."""

    @property
    def directory(self) -> Directory: ...

    def add_listener(self, callback: Callable[[Touched], None]) -> None: ...

    def remove_listener(self, callback: Callable[[Touched], None]) -> None: ...


class Views:
    """The document of one committee."""

    def __init__(self, make_chain: Callable[[], Chain], ledger: Ledger, logs: PeerLogs) -> None:
        """`make_chain` gives the committee's chain at its genesis."""
        self._make_chain = make_chain
        self._committee = make_chain().get_committee().id
        self._ledger = ledger
        self._peers = _PeerLogCopier(logs, self.announce)
        self._document = LedgerDocument(choose_client_id())
        self._next_position = self._start = 0
        """The next log position to apply, and the position at which this document began."""
        self._fact_count = 0
        self._lock = trio.Lock()
        self._changed = trio.Event()
        self._watches: list[ViewWatch] = []
        self._subscription: Subscription | None = None

    async def read(self) -> tuple[int, bytes]:
        """(position, snapshot): the views after the entry at `position` as a Yjs v1 update.

        Cancelling keeps the progress made so far.
        """
        async with self._lock:
            await self._update_document()
            return self._next_position - 1, self._document.snapshot()

    @contextmanager
    def watch(self) -> Iterator[ViewWatch]:
        """Updates of the document, until the end of the block."""
        watch = ViewWatch(self)
        if not self._watches:
            self._subscription = self._document.observe(self._broadcast_update)
        self._watches.append(watch)
        try:
            yield watch
        finally:
            self._watches.remove(watch)
            if not self._watches and self._subscription is not None:
                self._document.unobserve(self._subscription)
                self._subscription = None

    def announce(self) -> None:
        """Wake the watchers, because the ledger or a peer's log may have changed."""
        self._changed.set()

    async def wait_updates(self, watch: ViewWatch) -> int:
        """Update the document until `watch` has updates; returns the position they lead to."""
        while True:
            if self._changed.is_set():
                self._changed = trio.Event()
            changed = self._changed
            await self._ledger.flush()
            async with self._lock:
                await self._update_document()
                if watch.has_updates():
                    return self._next_position - 1
            await changed.wait()

    def _broadcast_update(self, update: bytes) -> None:
        for watch in self._watches:
            watch.put(update)

    async def _update_document(self) -> None:
        if self._next_position == 0 or self._fact_count > FACTS_MAX:
            await self._restart_from_snapshot()
        await self._apply_new_entries()
        self._peers.copy_into(self._document)

    async def _restart_from_snapshot(self) -> None:
        """Replace the document by one that starts at the newest snapshot, if that is newer."""
        snapshots = await self._ledger.read_snapshots(self._committee)
        if not snapshots or snapshots[0].position < self._start:
            return
        position = snapshots[0].position
        chain = await self._load_snapshot(position)
        balances = await self._ledger.read_balances(self._committee, with_zero=True)
        recent_tasks = await self._ledger.read_tasks_opened(self._committee, position, TASKS_MAX)
        document = LedgerDocument(choose_client_id())
        amounts = dict.fromkeys(cast("Iterable[tuple[bytes, Bucket]]", balances), 0)
        amounts.update(
            {(account, bucket): amount for account, bucket, amount in chain.list_balances()}
        )
        tasks = {
            row.task: row for row in sorted(chain.list_tasks(), key=lambda task: task.opened_ms)
        }
        for row in recent_tasks:
            tasks[row.task] = tasks.pop(row.task, row)  # move it last; the snapshot's row wins
        reputation = chain.state.reputation
        # Scores are shown only after the committee has computed them for the first time.
        scores = reputation.scores() if reputation.number else ()
        document.restore(
            [(*key, amount) for key, amount in amounts.items()], scores, tasks.values()
        )
        self._replace(document, position + 1)

    def _replace(self, document: LedgerDocument, start: int) -> None:
        """Switch to a new document without awaiting, so that others never see a mix of both."""
        if self._subscription is not None:
            self._document.unobserve(self._subscription)
            self._subscription = document.observe(self._broadcast_update)
        for watch in self._watches:
            watch.lose()
        self._document = document
        self._next_position = start
        self._start = start
        self._fact_count = 0
        self._peers.request_rescan()

    async def _apply_new_entries(self) -> None:
        while True:
            batches = await self._ledger.read_batches(
                self._committee, self._next_position, count_max=READ_BATCHES, bytes_max=READ_BYTES
            )
            if not batches:
                begin = await self._ledger.get_begin(self._committee)
                if begin is None or begin.position < self._next_position:
                    return
                await self._skip_to(begin.position)
            for batch in batches:
                if batch.position != self._next_position:
                    await self._skip_to(batch.position - 1)
                facts = [decode_fact(item) for item in batch.entry.items]
                self._document.apply_facts(facts, batch.entry.header.time_ms)
                self._fact_count += len(facts)
                self._next_position = batch.position + 1

    async def _skip_to(self, position: int) -> None:
        """Skip a gap in the log: load the snapshot at `position` into the document."""
        chain = await self._load_snapshot(position)
        self._document.restore(
            chain.list_balances(), chain.state.reputation.scores(), chain.list_tasks()
        )
        self._next_position = position + 1

    async def _load_snapshot(self, position: int) -> Chain:
        """Load the stored snapshot at `position` into a new chain. Raises LedgerError."""
        state = await self._ledger.get_snapshot(self._committee, position)
        chunks = await self._ledger.read_chunks(self._committee, position)
        chain = self._make_chain()
        try:
            if state is None:
                raise InvalidSchema("the snapshot is missing from the ledger")
            head = read_checkpoint(state.certificate).head
            await trio.to_thread.run_sync(chain.load_state, state.join(chunks), position, head)
        except InvalidBytes as error:
            raise LedgerError(
                f"the ledger's snapshot of the state at {position} is damaged: {error}"
            ) from None
        return chain


def choose_client_id() -> int:
    """A Yjs client id higher than all earlier ones, of this process and of earlier processes."""
    return next(_get_client_ids())


@cache
def _get_client_ids() -> Iterator[int]:
    """The counter of ids, created at first use because processes may be forked from one."""
    return count(int(time.time()))


class ViewWatch:
    """The queue of document updates for one watcher.

    The first update is a whole snapshot, and so is the next one after the watcher fell too far
    behind. Applying an update twice changes nothing.
    """

    def __init__(self, views: Views) -> None:
        self._views = views
        self._updates: deque[bytes] = deque()
        self._size = 0
        self._has_snapshot = False

    async def next(self) -> tuple[int, tuple[bytes, ...]]:
        """Wait for updates, and return a log position with the Yjs v1 updates that bring the
        watcher to that position. A cancelled call loses no updates.
        """
        if not self._has_snapshot:
            position, snapshot = await self._views.read()
            self._clear()
            self._has_snapshot = True
            return position, (snapshot,)
        position = await self._views.wait_updates(self)
        if not self._has_snapshot:
            return await self.next()
        updates = tuple(self._updates)
        self._clear()
        return position, updates

    def put(self, update: bytes) -> None:
        self._updates.append(update)
        self._size += len(update)
        if self._size > WATCH_BYTES_MAX:
            self.lose()

    def lose(self) -> None:
        """Drop the queued updates, so that the next update is a whole snapshot."""
        self._clear()
        self._has_snapshot = False

    def has_updates(self) -> bool:
        return bool(self._updates) or not self._has_snapshot

    def _clear(self) -> None:
        self._updates.clear()
        self._size = 0


class _PeerLogCopier:
    """Copies the cards and data of peers' logs into a document.

    The first call copies all authors in ascending order; later calls copy only changes.
    """

    def __init__(self, logs: PeerLogs, announce: Callable[[], None]) -> None:
        self._logs = logs
        self._announce = announce
        self._changed_cards: dict[bytes, None] = {}
        self._data: dict[tuple[bytes, DataAddress], None] = {}
        self._is_listening = False
        self._needs_rescan = True

    def copy_into(self, document: LedgerDocument) -> None:
        if not self._is_listening:
            self._logs.add_listener(self._on_log_changed)
            self._is_listening = True
        directory = self._logs.directory
        if self._needs_rescan:
            self._needs_rescan = False
            authors = directory.get_authors()
            self._changed_cards = dict.fromkeys(authors)
            in_document = [(author, DataAddress(*place)) for author, *place in document.list_data()]
            in_directory = [
                (author, place) for author in authors for place in directory.list_data(author)
            ]
            self._data = dict.fromkeys([*in_directory, *in_document])
        for author in self._changed_cards:
            offer = directory.get_offer(author)
            is_shown = offer is not None and not directory.is_frozen(author)
            document.apply_card(author, offer.card if offer and is_shown else None)
        for author, place in self._data:
            register = directory.get_data(author, *place)
            document.apply_data(author, *place, None if register is None else register.value)
        self._changed_cards = {}
        self._data = {}

    def request_rescan(self) -> None:
        """Make the next `copy_into` rescan all authors."""
        self._changed_cards = {}
        self._data = {}
        self._needs_rescan = True

    def _on_log_changed(self, touched: Touched) -> None:
        if touched.card:
            self._changed_cards[touched.author] = None
        for place in sorted(touched.data):
            self._data[(touched.author, place)] = None
        if len(self._changed_cards) + len(self._data) > TOUCHED_MAX:
            self.request_rescan()
        if touched.card or touched.data:
            self._announce()

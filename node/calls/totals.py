"""Keeps the latest signed total of each of this node's tabs, as buyer and as seller, in a file.

A tab is a buyer's escrow for one seller. After each call the buyer signs a statement of the total
used so far, which the seller can claim from the committee. A tab runs for a term; it then lapses,
and the seller has a grace period for its last claim.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

import trio

from identity.errors import InvalidBytes
from node.feature import HistoryCut
from node.machine.beat import await_beat
from node.place import NodeContext
from protocols.calls.tabs import Cover, TabTerms, read_cover, verify_total
from protocols.ledger.operations.tabs import STATEMENT_BYTES_MAX
from protocols.ledger.tabs.rules import GRACE_MS

NAME = "call-totals"
TABS_MAX = 65_536
"""The most slots in the file, one for each tab. This is more tabs than a committee can hold."""
_LENGTH_BYTES = 2
SLOT_BYTES = _LENGTH_BYTES + STATEMENT_BYTES_MAX
FILE_BYTES_MAX = TABS_MAX * SLOT_BYTES
_SYNC_SECONDS = 1.0


class TotalFile:
    """A file with one slot for each tab: two bytes of length, and a signed statement.

    A damaged slot is detected by its signature. A write survives a crash of the process at once,
    and a crash of the machine after `sync`. Methods raise OSError.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._is_dirty = False

    def read(self) -> dict[int, bytes]:
        """The statements by their slots."""
        try:
            with self.path.open("rb") as file:
                data = file.read(FILE_BYTES_MAX)
        except FileNotFoundError:
            return {}
        slots = (data[start : start + SLOT_BYTES] for start in range(0, len(data), SLOT_BYTES))
        statements = (
            slot[_LENGTH_BYTES : _LENGTH_BYTES + int.from_bytes(slot[:_LENGTH_BYTES])]
            for slot in slots
        )
        return {number: statement for number, statement in enumerate(statements) if statement}

    def write(self, slot: int, statement: bytes) -> None:
        data = (len(statement).to_bytes(_LENGTH_BYTES) + statement).ljust(SLOT_BYTES, b"\0")
        descriptor = self._open()
        try:
            os.pwrite(descriptor, data, slot * SLOT_BYTES)
        finally:
            os.close(descriptor)
        self._is_dirty = True

    async def sync(self) -> None:
        if self._is_dirty:
            descriptor = self._open()
            self._is_dirty = False
            try:
                await trio.to_thread.run_sync(os.fsync, descriptor)
            finally:
                os.close(descriptor)

    def _open(self) -> int:
        return os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)


class _StoredTotal(NamedTuple):
    slot: int
    tab: int
    statement: bytes


class Totals:
    """The latest signed total of each of this node's tabs, all of which are in the network's first
    committee. `storage_error` describes a failure to read or write the file; no calls are sold
    while it is set.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._file = TotalFile(node.home.path / NAME)
        self._by_pair: dict[tuple[bytes, bytes], _StoredTotal] = {}
        self._unwritten: dict[int, bytes] = {}
        self.is_loaded = False
        self._damaged_count = 0
        self.storage_error = ""

    async def load(self) -> None:
        try:
            stored = self._file.read()
        except OSError as error:
            self.storage_error = (
                f"{self._file.path} cannot be read: {error.strerror}; mend it and restart"
            )
            return
        self.is_loaded = True
        for slot, statement in stored.items():
            try:
                buyer, total = verify_total(statement, self._node.network, self._node.main_id)
            except InvalidBytes:
                self._damaged_count += 1
            else:
                self._by_pair[buyer, total.seller] = _StoredTotal(slot, total.tab, statement)

    async def run(self) -> None:
        while True:
            await await_beat(_SYNC_SECONDS)
            if self._unwritten:
                self.storage_error = ""
                for slot, statement in list(self._unwritten.items()):
                    self._write(slot, statement)
            with suppress(OSError):  # the next write fails, too, and raises the alarm
                await self._file.sync()

    async def rewind(self, cut: HistoryCut) -> None:
        """Drop the totals of lost tabs, which would supersede the tabs of the other history."""
        for pair, stored in list(self._by_pair.items()):
            if cut.is_main and cut.is_exact and stored.tab > self.read_cover(*pair).tab:
                del self._by_pair[pair]
                self._write(stored.slot, b"")
        with suppress(OSError):  # as in `run`
            await self._file.sync()

    def list_alarms(self) -> list[str]:
        return [f"no calls are sold: {self.storage_error}"] if self.storage_error else []

    def list_warnings(self) -> list[str]:
        warning = (
            f"{self._damaged_count} totals in {self._file.path} are damaged; peers send them again"
        )
        return [warning] if self._damaged_count else []

    def read_cover(self, buyer: bytes, seller: bytes) -> Cover:
        return read_cover(self._node.main.chain.state.books, buyer, seller)

    def has_term_ended(self, buyer: bytes, seller: bytes, by_ms: int = 0) -> bool:
        """Whether the tab's term ended at least `by_ms` ago. The present time is estimated from
        this node's clock, because its copy of the committee's log may be behind.
        """
        ends_ms = self.read_cover(buyer, seller).ends_ms
        return ends_ms is not None and self._node.main.estimate_agreed_ms() >= ends_ms + by_ms

    def find_usable_until_ms(self, buyer: bytes, seller: bytes) -> int | None:
        """The time at which the seller stops taking calls under the tab, unless the committee's log
        shows earlier that the tab has lapsed. None for a tab without a term.

        It is half a grace period after the term's end, which leaves the other half for the seller's
        last claim.
        """
        ends_ms = self.read_cover(buyer, seller).ends_ms
        return None if ends_ms is None else ends_ms + GRACE_MS // 2

    def is_expired(self, buyer: bytes, seller: bytes) -> bool:
        """Whether the seller must refuse new sessions under a tab.

        It must once the committee's log shows that the tab has lapsed, since its last claim may
        have been sent, and at the latest half a grace period after the term's end. If this node's
        log is behind or was restored, it may not show the lapse yet, so the tab expires as soon as
        its term ends.
        """
        main = self._node.main
        if (tab := main.chain.state.books.tabs.get(buyer, seller)) and tab.closes_ms:
            return True
        is_stale = main.seat.catch_up.is_behind() or main.seat.core.memory.is_restored
        return self.has_term_ended(buyer, seller, 0 if is_stale else GRACE_MS // 2)

    def make_terms(self, buyer: bytes, seller: bytes, tab: int) -> TabTerms:
        return TabTerms(self._node.network, self._node.main_id, buyer, seller, tab)

    def list_open(self) -> Iterator[tuple[TabTerms, bytes]]:
        """Yield the tabs that are open in the log, each with its latest signed total."""
        for pair, stored in self._by_pair.items():
            if self.read_cover(*pair).tab == stored.tab:
                yield self.make_terms(*pair, stored.tab), stored.statement

    def is_superseded(self, terms: TabTerms) -> bool:
        """Whether the file holds a total for a later tab between the same buyer and seller. That
        happens after a restore from a backup, while the committee's log here still shows an earlier
        tab.
        """
        stored = self._by_pair.get((terms.buyer, terms.seller))
        return stored is not None and stored.tab > terms.tab > 0

    def get(self, terms: TabTerms) -> bytes | None:
        stored = self._by_pair.get((terms.buyer, terms.seller))
        if stored is not None and stored.tab == terms.tab:
            return stored.statement
        return None

    def put(self, terms: TabTerms, statement: bytes) -> None:
        pair = (terms.buyer, terms.seller)
        if self.is_loaded and not self.is_superseded(terms):
            slot = self._by_pair[pair].slot if pair in self._by_pair else self._allocate_slot()
            self._by_pair[pair] = _StoredTotal(slot, terms.tab, statement)
            self._write(slot, statement)

    def _allocate_slot(self) -> int:
        if len(self._by_pair) >= TABS_MAX:
            closed_pair = next(pair for pair in self._by_pair if not self.read_cover(*pair).tab)
            return self._by_pair.pop(closed_pair).slot
        taken = {stored.slot for stored in self._by_pair.values()}
        return next(slot for slot in count() if slot not in taken)

    def _write(self, slot: int, statement: bytes) -> None:
        self._unwritten.pop(slot, None)
        try:
            self._file.write(slot, statement)
        except OSError as error:
            self._unwritten[slot] = statement
            self.storage_error = f"{self._file.path} cannot be written: {error.strerror}"

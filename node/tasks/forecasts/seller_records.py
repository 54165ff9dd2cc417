"""Keeps, across jobs and restarts, how many checks each seller has passed for this node.

The pool's `check_rate.py` turns a record into a rate of checks. A seller is outvoted, or "loses a
vote", when the majority in a check gets another result. That resets its count and the counts of the
accounts that it invited. `outvoted.py` stores the outvoted sellers, and `inviters.py` finds each
seller's inviters.
"""

from typing import Annotated, NamedTuple

import msgspec
import trio
from msgspec.structs import replace

from identity.errors import InvalidKey
from identity.keys import compute_peer_id, parse_peer_id
from identity.schema import U63, Key
from node.machine.beat import find_beat
from node.machine.clock import read_clock_ms
from node.machine.json_files import read_json, write_json
from node.place import NodeContext
from node.problem import Problem
from node.tasks.forecasts.inviters import Inviters, trace_inviters
from node.tasks.forecasts.outvoted import OutvotedSellers
from protocols.bounded import put_newest
from protocols.tasks.shunning import SHUN_MS

FILE_NAME = "seller-records.json"
RECORDS_MAX = 1024
FILE_BYTES_MAX = 1 << 19
_SAVE_SECONDS = 30.0
_EFFECT_OF_DAMAGE = "all sellers are checked like new ones"


class HonestyRecord(NamedTuple):
    """What this node knows about a seller's honesty.

    `passed` counts the results that passed a check since the seller was last doubted, or it or one
    of its inviters was outvoted. `is_suspect`: the seller or an inviter was outvoted, and the owner
    has not forgiven that. `is_avoided`: the seller itself was outvoted within the last week.
    """

    passed: int
    is_suspect: bool
    is_avoided: bool


class _Entry(msgspec.Struct, frozen=True, omit_defaults=True):
    """A seller's stored count of passed checks.

    When the seller or an inviter is outvoted, `passed` is not reset at once, but when the entry is
    next read. That way the reset also applies if the seller's inviters are found only later.
    """

    passed: U63 = 0
    counted_after_ms: U63 = 0
    """The time of the last lost vote for which `passed` was reset; a later one resets it again."""
    forgiven_ms: U63 = 0
    """Lost votes of inviters up to this time do not count against the seller."""
    blamed: Key | None = None
    """The outvoted account, the seller or one of its inviters, that makes the seller a suspect. It
    is stored because the ledger's record of the invitation may be pruned.
    """


class _File(msgspec.Struct, frozen=True):
    sellers: Annotated[dict[str, _Entry], msgspec.Meta(max_length=RECORDS_MAX)]


class SellerRecords:
    """The node's lasting record of each seller. Call its methods from the node's event loop."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._outvoted = node.services[OutvotedSellers]
        self._path = node.home.path / FILE_NAME
        self._entries: dict[bytes, _Entry] = {}
        self._inviters: dict[bytes, Inviters] = {}
        self._untraced: dict[bytes, None] = {}
        self._wake = trio.Event()
        self._save_lock = trio.Lock()
        self._has_unsaved_changes = False
        self._file_error = ""

    def read(self, seller: bytes) -> HonestyRecord:
        """Return the seller's record, without I/O.

        The first call for a seller starts a background search for its inviters. Until that search
        ends, the record may not reflect that an inviter was outvoted.
        """
        if seller not in self._inviters:
            put_newest(self._untraced, seller, None, RECORDS_MAX)
            self._wake.set()
        entry = self._compute_current_entry(seller)
        outvoted_ms = self._outvoted.get_time_ms(seller)
        is_avoided = outvoted_ms is not None and read_clock_ms() < outvoted_ms + SHUN_MS
        return HonestyRecord(entry.passed, entry.blamed is not None, is_avoided)

    def note_passed(self, seller: bytes, count: int) -> None:
        """Count `count` results of the seller that passed a check."""
        entry = self._compute_current_entry(seller)
        self._put(seller, replace(entry, passed=entry.passed + max(count, 0)))

    def note_doubted(self, seller: bytes) -> None:
        """Reset the seller's count, after results differed and no majority could decide."""
        self._put(seller, replace(self._compute_current_entry(seller), passed=0))
        self._wake.set()  # Saved at once: a crash must not restore the seller's good record.

    def note_outvoted(self, seller: bytes) -> None:
        """Record that the seller was outvoted: reset its count, and avoid it, in spot-checked tasks
        too. The seller and all accounts that it invited become suspects.
        """
        self._outvoted.add(seller, read_clock_ms())
        self.note_doubted(seller)

    async def forgive(self, seller: bytes) -> None:
        """Stop avoiding and suspecting the seller. Its own lost vote no longer counts against the
        accounts that it invited. Raises LedgerError.
        """
        await self._trace_inviters(seller)
        entry = self._compute_current_entry(seller)
        self._outvoted.remove(seller)
        if entry.blamed is not None:
            self._put(seller, replace(entry, forgiven_ms=entry.counted_after_ms, blamed=None))
            await self._save()

    async def read_all(self) -> dict[bytes, tuple[HonestyRecord, bytes | None]]:
        """Return each known seller's record, with the account that makes the seller a suspect.
        Raises LedgerError."""
        sellers = dict.fromkeys([*self._entries, *self._outvoted.list_sellers()])
        for seller in sellers:
            await self._trace_inviters(seller)
        return {
            seller: (self.read(seller), self._compute_current_entry(seller).blamed)
            for seller in sellers
        }

    async def load(self) -> None:
        try:
            file = read_json(self._path, _File, FILE_BYTES_MAX, _EFFECT_OF_DAMAGE)
            stored = file.sellers if file else {}
            self._entries = {parse_peer_id(peer): entry for peer, entry in stored.items()}
        except (Problem, InvalidKey) as error:
            self._file_error = (
                f"{FILE_NAME} is damaged, so {_EFFECT_OF_DAMAGE}; it will be written again: {error}"
            )

    async def run(self) -> None:
        while True:
            while self._untraced:
                seller, _ = self._untraced.popitem()
                await self._trace_inviters(seller)
            await self._save()
            with trio.move_on_at(find_beat(_SAVE_SECONDS)):
                await self._wake.wait()
            self._wake = trio.Event()

    async def leave(self) -> None:
        await self._save()

    def list_warnings(self) -> list[str]:
        return [self._file_error] if self._file_error else []

    def _compute_current_entry(self, seller: bytes) -> _Entry:
        """The seller's entry, updated for the votes that the seller or its inviters have lost."""
        entry = self._entries.get(seller, _Entry())
        inviters = self._inviters.get(seller, Inviters())
        # If the chain of inviters is too long to follow, its unseen part may contain an outvoted
        # account. So treat the last known inviter as outvoted at time 1 ms: that makes the seller a
        # suspect, and any real lost vote takes precedence.
        lost_votes = [(1, inviters.accounts[-1])] if inviters.is_truncated else []
        for account in filter(None, (*inviters.accounts, entry.blamed)):
            if (at_ms := self._outvoted.get_time_ms(account)) is not None:
                lost_votes.append((at_ms, account))
        lost_votes = [
            (lost_ms, loser) for lost_ms, loser in lost_votes if lost_ms > entry.forgiven_ms
        ]
        if (at_ms := self._outvoted.get_time_ms(seller)) is not None:
            lost_votes.append((at_ms, seller))
        at_ms, blamed = max(lost_votes, default=(0, None))
        if at_ms > entry.counted_after_ms:
            return replace(entry, passed=0, counted_after_ms=at_ms, blamed=blamed)
        return replace(entry, blamed=blamed)

    def _put(self, seller: bytes, entry: _Entry) -> None:
        put_newest(self._entries, seller, entry, RECORDS_MAX)
        self._has_unsaved_changes = True

    async def _trace_inviters(self, seller: bytes) -> None:
        """Look up the seller's inviters, unless they are known. A light node finds none, because
        its ledger does not hold payments between other accounts.
        """
        if seller in self._inviters:
            return
        node = self._node
        inviters = Inviters()
        if not node.config.network.light:
            inviters = await trace_inviters(node.ledger, node.main_id, seller, node.key.public)
        put_newest(self._inviters, seller, inviters, 2 * RECORDS_MAX)

    async def _save(self) -> None:
        async with self._save_lock:
            if not self._has_unsaved_changes:
                return
            entries = dict(self._entries)
            try:
                await trio.to_thread.run_sync(self._write, entries)
            except Problem as problem:
                self._file_error = f"{problem.detail}; {problem.remedy}"
            else:
                self._has_unsaved_changes = entries != self._entries
                self._file_error = ""

    def _write(self, entries: dict[bytes, _Entry]) -> None:
        write_json(
            self._path, _File({compute_peer_id(key): entry for key, entry in entries.items()})
        )

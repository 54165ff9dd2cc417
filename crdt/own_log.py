"""The author's side of a peer's log: signs entries, withholds them until they are stored, and
begins a new log after a fork.

A fork is two entries for one position. An honest author signs them only if it has forgotten the
first: it sent an entry that never reached its disk, or its disk went back to an earlier state.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence

from msgspec.structs import replace

from crdt import log
from crdt.directory import Directory, Touched
from crdt.exchange import AntiEntropyMessage, CarriedEntry, LogEntries
from crdt.heads import sign_head
from crdt.items import Begin, LogItem, encode_item
from crdt.replica import (
    BEGIN_POSITION_MAX,
    GENERATION_POSITIONS,
    ITEM_OVERHEAD,
    EntryWithProof,
    MergeEffect,
    Replica,
    ReplicaFull,
    find_generation,
    is_reserved,
)
from crdt.upkeep import AGAIN_BYTES_MAX
from identity.keys import PrivateKey

RENEWALS_MAX = 3
"""The most new logs that one process begins within RENEWAL_WINDOW_MS. An accident needs one or two,
but two running copies of the author would go on for ever.
"""
RENEWAL_WINDOW_MS = 86_400_000
_ITEMS_PER_ENTRY = 256
_NO_PREVIOUS = b"\xff" * 32
"""The link of a restarted log's first entry. Only position 0 may link to zeros."""


class LogEnded(ReplicaFull):
    """An entry was not written, because the log is frozen or out of positions."""


class OwnLog:
    """Writes the log of `key` into a replica.

    `on_change` gets each change that this causes. It must queue the change for the disk, and pass
    it to `fold`, as it does with the changes that peers cause.
    """

    def __init__(
        self,
        network: bytes,
        key: PrivateKey,
        replica: Replica,
        directory: Directory,
        on_change: Callable[[MergeEffect], None],
    ) -> None:
        self._network = network
        self._key = key
        self._me = key.public
        self._replica = replica
        self._directory = directory
        self._on_change = on_change
        self.unstored: deque[EntryWithProof] = deque()
        """The signed entries that may not be on disk yet, oldest first."""
        self._folded_count = 0
        self._items_before_fork: list[LogItem] | None = None
        """The card and data as this author knew them before a fork cut entries off."""
        self._renewed_ms: deque[int] = deque(maxlen=RENEWALS_MAX)

    @property
    def has_ended(self) -> bool:
        """Whether the log is frozen or out of positions, so that only `renew` can continue it."""
        is_frozen = self._replica.get_fork(self._me) is not None
        return is_frozen or is_reserved(self._replica.get_count(self._me))

    def fold(self, change: MergeEffect) -> Iterator[Touched]:
        """Apply a change of any author's log to the directory, yielding the effects."""
        count = self._replica.get_count(self._me)
        if not self.has_ended:
            self._items_before_fork = None
        elif count < self._folded_count:
            self._items_before_fork = self._list_current_items()
        self._folded_count = count
        return self._directory.follow(self._replica, change)

    def lacks_entries(self, remote_length: int) -> bool:
        """Whether to fetch, before writing, from a peer whose copy has `remote_length` entries."""
        if self._items_before_fork is not None:
            return find_generation(remote_length) > self._replica.get_generation(self._me)
        return remote_length > self._replica.get_count(self._me)

    def append(self, items: Sequence[bytes], now_ms: int) -> int:
        """Sign the next entry, and return its position. Raises ReplicaFull."""
        if self.has_ended:
            raise LogEnded("the log has ended, and a new one has not begun yet")
        position = self._replica.get_count(self._me)
        entry = log.append(self._me, position, self._replica.get_head(self._me), now_ms, items)
        self._sign_and_merge(entry, self._replica.merge)
        return position

    def restart(self, position: int, now_ms: int) -> None:
        """Begin the log at a later position, and repeat its card and data. Raises ReplicaFull."""
        if position > BEGIN_POSITION_MAX:
            raise ReplicaFull("the log has used up its positions; this node needs a new key")
        items = [Begin(position), *self._list_current_items()]
        first, *others = _split_into_entries([encode_item(item) for item in items])
        entry = log.append(self._me, position, _NO_PREVIOUS, now_ms, first)
        self._sign_and_merge(entry, self._replica.merge_begin)
        for entry_items in others:
            self.append(entry_items, now_ms)

    def may_renew(self, monotonic_ms: int) -> bool:
        """Whether another renewal is within RENEWALS_MAX. `monotonic_ms` is a monotonic time."""
        return (
            len(self._renewed_ms) < RENEWALS_MAX
            or monotonic_ms >= self._renewed_ms[0] + RENEWAL_WINDOW_MS
        )

    def renew(self, now_ms: int, monotonic_ms: int) -> None:
        """Restart the log in its next generation. Raises ReplicaFull."""
        self.restart((self._replica.get_generation(self._me) + 1) * GENERATION_POSITIONS, now_ms)
        self._renewed_ms.append(monotonic_ms)

    def mark_stored(self, position: int) -> list[LogEntries]:
        """Note that the entries up to `position` are on disk, and return their announcements."""
        messages = []
        while self.unstored and self.unstored[0].entry.header.position <= position:
            proven = self.unstored.popleft()
            carried = CarriedEntry(proven.entry, proven.proof)
            messages.append(LogEntries(self._me, proven.entry.header.position + 1, (carried,)))
        return messages

    def without_unstored(self, message: AntiEntropyMessage) -> AntiEntropyMessage:
        """An outgoing message without the signatures of entries that are not on disk yet."""
        if not (self.unstored and isinstance(message, LogEntries) and message.author == self._me):
            return message
        first_unstored = self.unstored[0].entry.header.position
        if message.begin is not None and message.begin.entry.header.position >= first_unstored:
            return LogEntries(self._me, message.count, ())
        stored = tuple(
            carried for carried in message.entries if carried.entry.header.position < first_unstored
        )
        return replace(message, entries=stored, fork=None)

    def _list_current_items(self) -> list[LogItem]:
        if self._items_before_fork is not None:
            return self._items_before_fork
        return [item for _, item in self._directory.list_said(self._me)]

    def _sign_and_merge(
        self, entry: log.Entry, merge: Callable[[EntryWithProof], MergeEffect]
    ) -> None:
        proven = EntryWithProof(entry, sign_head(self._key, self._network, entry.header))
        change = merge(proven)
        self.unstored.append(proven)
        self._on_change(change)
        if change.fork is not None:  # a forgotten entry was waiting at this position
            raise LogEnded("this node had signed another entry for this position of its log")


def _split_into_entries(items: Sequence[bytes]) -> list[list[bytes]]:
    """The items in order, in as few entries as their bound allows."""
    entries: list[list[bytes]] = [[]]
    size = 0
    for item in items:
        size += len(item) + ITEM_OVERHEAD
        if entries[-1] and (size > AGAIN_BYTES_MAX or len(entries[-1]) == _ITEMS_PER_ENTRY):
            entries.append([])
            size = len(item) + ITEM_OVERHEAD
        entries[-1].append(item)
    return entries

"""The directory: the current state of what each peer publishes in its own log.

A peer publishes a card (its offer as a seller, called `agent` here) and application
data. The state of each author is computed from its own log alone, in order. If an
author turns out to have forked its log (signed two entries for one position), its entries from the
fork on no longer count, and the caller must pass the remaining ones to `freeze`. Its card is then
no longer found; its data stays as of the entry before the fork, until it begins a new log.

Application data has one value (a register) for each author, namespace and key, and the author's
latest write wins. No conflicts arise: one author's writes are ordered by its log, and different
authors' values are kept apart.

Items before the position where an author's log begins (`crdt.items.Begin`) no longer count.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from crdt import log
from crdt.heads import is_peer
from crdt.items import AnyItem, Card, Data, LogItem, decode_item, read_begin
from crdt.replica import MergeEffect, Replica
from identity.errors import InvalidBytes

DATA_KEYS_MAX = 1_000
"""The most keys of one author. Data for further keys is ignored."""
DATA_KEYS_NAMESPACE_MAX = 500
"""The most keys that one author may have in one namespace."""
DATA_BYTES_MAX = 8 * 1024 * 1024
"""The most bytes in all values of one author. A value that would exceed the limit is ignored."""


class DataAddress(NamedTuple):
    """The address of a value in its author's data."""

    namespace: str
    key: str


@dataclass(frozen=True, slots=True)
class Register:
    """A value and the entry of its author's log that set it; the time is the author's claim."""

    value: bytes
    position: int
    time_ms: int


@dataclass(frozen=True, slots=True)
class PublishedCard:
    """A seller's card, and the position of the log entry that holds it."""

    agent: bytes
    card: Card
    position: int


@dataclass(frozen=True, slots=True)
class CommitteeStanding:
    """A seller's standing in a committee: its reputation score, its bond (staked credits), and
    whether it is banned for a proven lie.
    """

    score_ppm: int
    bonded: int
    is_banned: bool = False


@dataclass(frozen=True, slots=True)
class Query:
    """A search for sellers. Bounds are inclusive; banned sellers never match."""

    id: bytes | None = None
    name: str | None = None
    score_min: int = 0
    bond_min: int = 0
    price_max: int | None = None

    def matches(self, card: Card, standing: CommitteeStanding) -> bool:
        if standing.is_banned:
            return False
        if standing.score_ppm < self.score_min or standing.bonded < self.bond_min:
            return False
        if self.price_max is not None and card.price_hint > self.price_max:
            return False
        if self.id is None and self.name is None:
            return True
        return any(
            self.id in (None, offered.id) and self.name in (None, offered.name)
            for offered in card.capabilities
        )


@dataclass(frozen=True, slots=True)
class Touched:
    """The parts of an author's card and data that may have changed, after an entry was applied or
    the author's log was frozen at a fork.
    """

    author: bytes
    card: bool = False
    data: frozenset[DataAddress] = frozenset()


@dataclass(slots=True)
class _AuthorState:
    count: int = 0
    is_frozen: bool = False
    offer: PublishedCard | None = None
    data: dict[str, dict[str, Register]] = field(default_factory=dict)
    data_key_count: int = 0
    data_bytes: int = 0

    def list_places(self) -> Iterator[DataAddress]:
        for namespace, registers in self.data.items():
            yield from (DataAddress(namespace, key) for key in registers)


class Directory:
    """The cards and data of all peers, computed from their logs' entries."""

    def __init__(self) -> None:
        self._authors: dict[bytes, _AuthorState] = {}

    def follow(self, replica: Replica, change: MergeEffect) -> Iterator[Touched]:
        """Apply the latest change of `replica` step by step, yielding the effect of each."""
        if change.begun is not None:
            author = change.begun.entry.header.author
            touched = self.begin(author, replica.get_start(author))
            self._authors[author].is_frozen = replica.get_fork(author) is not None
            yield touched
        for proven in change.entries:
            yield self.apply(proven.entry)
        if change.fork is not None:
            author = change.fork.author
            touched = self.freeze(author, replica.iterate(author))
            self.begin(author, replica.get_start(author))  # its first entry may be yet to come
            yield touched

    def apply(self, entry: log.Entry) -> Touched:
        """Apply the next entry of an author's log, and return what it may have changed. Entries of
        a committee's log, and entries that were applied before, are skipped.

        Raises ValueError if an earlier entry of the log has not been applied.
        """
        header = entry.header
        if not is_peer(header.author):
            return Touched(header.author)
        author = self._authors.setdefault(header.author, _AuthorState())
        if header.position < author.count:
            return Touched(header.author)
        if header.position != author.count:
            raise ValueError(f"entry {header.position} comes after {author.count} entries")
        author.count += 1
        card_changed = False
        places = set()
        for data in entry.items:
            try:
                item = decode_item(data)
            except InvalidBytes:  # an unknown or invalid item is skipped
                continue
            _apply_item(author, item, header)
            card_changed = card_changed or isinstance(item, Card)
            if isinstance(item, Data):
                places.add(DataAddress(item.namespace, item.key))
        begin = read_begin(entry)
        if begin is not None:
            card_dropped, dropped = _forget(author, begin)
            card_changed = card_changed or card_dropped
            places = places | dropped
        return Touched(header.author, card_changed, frozenset(places))

    def begin(self, author: bytes, position: int) -> Touched:
        """Record that `author` has discarded its log before `position`, and forget the card and
        the data from that part.
        """
        state = self._authors.setdefault(author, _AuthorState())
        card_changed, places = _forget(state, position)
        state.count = max(state.count, position)
        return Touched(author, card_changed, frozenset(places))

    def freeze(self, author: bytes, entries: Iterable[log.Entry]) -> Touched:
        """Recompute the state of an `author` that forked its log, from the remaining `entries`."""
        former = self._authors.pop(author, None)
        places = set(former.list_places()) if former else set()
        for index, entry in enumerate(entries):
            if index == 0:
                self.begin(author, entry.header.position)
            self.apply(entry)
        frozen = self._authors.setdefault(author, _AuthorState())
        frozen.is_frozen = True
        return Touched(author, True, frozenset(places.union(frozen.list_places())))

    def get_authors(self) -> list[bytes]:
        return sorted(self._authors)

    def is_frozen(self, author: bytes) -> bool:
        state = self._authors.get(author)
        return state is not None and state.is_frozen

    def get_offer(self, agent: bytes) -> PublishedCard | None:
        """The seller's newest card, even if it has expired or its log is frozen."""
        author = self._authors.get(agent)
        return author.offer if author else None

    def get_card(self, agent: bytes) -> Card | None:
        offer = self.get_offer(agent)
        return offer.card if offer else None

    def is_good(self, offer: PublishedCard, now_ms: int) -> bool:
        """Whether the offer is valid: it has not expired, and its seller's log is not frozen."""
        return offer.card.expires_ms > now_ms and not self.is_frozen(offer.agent)

    def find(
        self, now_ms: int, query: Query, get_standing: Callable[[bytes], CommitteeStanding]
    ) -> list[tuple[PublishedCard, CommitteeStanding]]:
        """The sellers whose card is valid at `now_ms` and matches `query`.

        The best score comes first, then the lowest price hint.
        """
        matches = []
        for agent, author in self._authors.items():
            offer = author.offer
            if offer is not None and self.is_good(offer, now_ms):
                standing = get_standing(agent)
                if query.matches(offer.card, standing):
                    matches.append((offer, standing))
        return sorted(matches, key=lambda pair: _rank_offer(*pair))

    def get_data(self, author: bytes, namespace: str, key: str) -> Register | None:
        state = self._authors.get(author)
        return state.data.get(namespace, {}).get(key) if state else None

    def list_data(self, author: bytes) -> Mapping[DataAddress, Register]:
        """The author's data by (namespace, key), ascending."""
        state = self._authors.get(author)
        places = sorted(state.list_places()) if state else []
        return {place: state.data[place.namespace][place.key] for place in places if state}

    def list_namespace(self, author: bytes, namespace: str) -> Mapping[str, Register]:
        """The author's data in one namespace by key, ascending."""
        state = self._authors.get(author)
        if state:
            return dict(sorted(state.data.get(namespace, {}).items()))
        return {}

    def count_data_bytes(self, author: bytes) -> int:
        """Bytes of the author's values."""
        state = self._authors.get(author)
        return state.data_bytes if state else 0

    def list_said(self, author: bytes) -> list[tuple[int, LogItem]]:
        """The author's current card and data as log items, each with the position of the entry that
        wrote it, sorted by that position.
        """
        state = self._authors.get(author) or _AuthorState()
        items: list[tuple[int, LogItem]] = [
            (register.position, Data(namespace, key, register.value))
            for namespace, keys in state.data.items()
            for key, register in keys.items()
        ]
        if state.offer is not None:
            items.append((state.offer.position, state.offer.card))
        return sorted(items, key=lambda pair: pair[0])

    def has_room(self, author: bytes, place: DataAddress, size: int) -> bool:
        """Whether a value of `size` bytes at `place` is within the author's limits."""
        return _is_within_limits(self._authors.get(author) or _AuthorState(), place, size)


def _rank_offer(offer: PublishedCard, standing: CommitteeStanding) -> tuple[int, int, bytes]:
    return -standing.score_ppm, offer.card.price_hint, offer.agent


def _is_within_limits(author: _AuthorState, place: DataAddress, size: int) -> bool:
    keys = author.data.get(place.namespace, {})
    former = keys.get(place.key)
    if former is None:
        is_full = len(keys) >= DATA_KEYS_NAMESPACE_MAX or author.data_key_count >= DATA_KEYS_MAX
        return not is_full and author.data_bytes + size <= DATA_BYTES_MAX
    return author.data_bytes - len(former.value) + size <= DATA_BYTES_MAX


def _apply_item(author: _AuthorState, item: AnyItem, header: log.Header) -> None:
    match item:
        case Card():
            author.offer = PublishedCard(header.author, item, header.position)
        case Data(value=None):
            _remove_value(author, DataAddress(item.namespace, item.key))
        case Data(value=bytes(value)):
            place = DataAddress(item.namespace, item.key)
            if _is_within_limits(author, place, len(value)):
                _remove_value(author, place)
                register = Register(value, header.position, header.time_ms)
                author.data.setdefault(place.namespace, {})[place.key] = register
                author.data_key_count += 1
                author.data_bytes += len(value)


def _forget(author: _AuthorState, position: int) -> tuple[bool, set[DataAddress]]:
    """Drop the items before `position`. Returns whether the card was dropped, and which values."""
    card_dropped = author.offer is not None and author.offer.position < position
    if card_dropped:
        author.offer = None
    places = {
        DataAddress(namespace, key)
        for namespace, keys in author.data.items()
        for key, register in keys.items()
        if register.position < position
    }
    for place in places:
        _remove_value(author, place)
    return card_dropped, places


def _remove_value(author: _AuthorState, place: DataAddress) -> None:
    keys = author.data.get(place.namespace, {})
    register = keys.pop(place.key, None)
    if register is not None:
        author.data_key_count -= 1
        author.data_bytes -= len(register.value)
        if not keys:
            del author.data[place.namespace]

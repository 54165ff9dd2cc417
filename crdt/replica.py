"""A replica: one peer's copy of many authors' logs, which merges with other copies by union.

Each author writes one hash-linked log. A head is the hash of the entry at a position, and is proven
by the author's signature. Two different proven heads at one position are a fork proof. The root is
a fingerprint of all logs, by which peers compare their replicas (anti-entropy).

Of an author's log, the longest chain of held entries from position 0 counts. It is cut at the
lowest position that has a fork proof, and the author is frozen there. The chain and the
cut depend only on the set of entries held, and not on their order of arrival, so replicas that hold
the same entries have equal roots. Formally the state of an author is (chain, freeze position), and
the join of two states takes the lower freeze position and the longer chain below it: a semilattice
(Shapiro et al., "Conflict-free replicated data types", 2011).

Orphans, entries whose ancestors are missing, wait in a bounded buffer; what does not fit is
dropped, like a message that was lost, and anti-entropy fetches it again.

A peer discards the older part of its log by an entry that begins with `crdt.items.Begin`. Replicas
that hold that entry drop the discarded part, and replicas that are behind it start at the new
beginning. The rest of the chain has the same positions and hashes in both.

Positions are divided into generations, and all the above holds within one. Only an author's latest
generation counts: the highest in which a `Begin` or a fork proof is known. So the author of a
frozen log can begin a new one, and the join stays a semilattice, ordered by generation first.
"""

import hashlib
from bisect import bisect_left
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from crdt import log
from crdt.heads import ForkProof, Prover, check_fork, get_head, is_peer
from crdt.items import read_begin
from crdt.ranges import Ranges
from identity import cbor
from identity.errors import EconodeError, InvalidSchema

AUTHORS_MAX = 10_000
ITEM_OVERHEAD = 32
ENTRY_OVERHEAD = 256
ENTRY_BYTES_MAX = 512 * 1024
LOG_ENTRIES_MAX = 100_000
LOG_BYTES_MAX = 64 * 1024 * 1024
"""The limit for one author's log, so that no single author fills the replica."""
REPLICA_BYTES_MAX = 512 * 1024 * 1024
PREFERRED_BYTES_MAX = 64 * 1024 * 1024
"""Extra capacity beyond REPLICA_BYTES_MAX, for the logs of preferred authors."""
LOG_BYTES_RESERVED = 16 * 1024
"""Each author may store this much even in a full replica: enough for its offer and addresses."""
ORPHANS_AUTHOR_MAX = 256
ORPHANS_BYTES_AUTHOR_MAX = 2 * 1024 * 1024
ORPHANS_MAX = 10_000
ORPHANS_BYTES_MAX = 32 * 1024 * 1024
BEGIN_POSITION_MAX = 1 << 48
"""A `Begin` in an entry beyond this position is refused, so that a log's length always fits into
the integer fields of messages.
"""
FORK_WEIGHT = 1 << 32
"""The weight that a fork proof adds to a replica (see `get_weight`). It exceeds the weight of any
entries that the fork cuts off, so the total still grows.
"""
FORK_WEIGHT_POSITIONS = 1 << 30
"""Only this many positions of a generation affect a log's weight."""
GENERATION_POSITIONS = 1 << 32
_GENERATION_WEIGHT = 2 * FORK_WEIGHT
_WEIGHED_GENERATIONS = 1 << 12
"""Later generations add no weight, so that the sum over all authors fits into a message."""


def find_generation(count: int, fork_position: int | None = None) -> int:
    """The generation of a position, or of a log with this length and fork."""
    return max(count, fork_position or 0) // GENERATION_POSITIONS


def is_reserved(position: int) -> bool:
    """Whether `position` is a generation's last. It stays empty, so no chain reaches the next."""
    return (position + 1) % GENERATION_POSITIONS == 0


class ReplicaFull(EconodeError):
    """A bound of the replica is reached; the entry was not taken."""


@dataclass(frozen=True, slots=True)
class EntryWithProof:
    """An entry and the proof of its head."""

    entry: log.Entry
    proof: bytes

    def count_bytes(self) -> int:
        items = self.entry.items
        return len(self.proof) + sum(map(len, items)) + ITEM_OVERHEAD * len(items) + ENTRY_OVERHEAD


@dataclass(frozen=True, slots=True)
class MergeEffect:
    """The effect of a merge.

    `entries` were appended to a log, in this order. `fork` is set if a fork proof has frozen a log;
    any state computed from that log must then be computed again from `Replica.iterate`. `begun` is
    set if the replica skipped ahead to a log's new beginning before it appended `entries`; the
    log's earlier entries are gone.
    """

    entries: tuple[EntryWithProof, ...] = ()
    fork: ForkProof | None = None
    begun: EntryWithProof | None = None


@dataclass(slots=True)
class _AuthorLog:
    """The held part of one author's log.

    `chain[i]` is the entry at position `start + i`. `cumulative_bytes[i]` is a running total of the
    entries' bytes up to that one, and `size_before` is that total before `chain[0]`. `begin` is the
    entry that says where the log begins, if there is one. `orphans` has at most one entry per
    position.
    """

    start: int = 0
    begin: EntryWithProof | None = None
    begin_bytes: int = 0
    """The size of `begin` while it is held apart, because the chain has not reached its position
    yet; else 0.
    """
    chain: list[EntryWithProof] = field(default_factory=list)
    hashes: list[bytes] = field(default_factory=list)
    cumulative_bytes: list[int] = field(default_factory=list)
    size_before: int = 0
    fork: ForkProof | None = None
    former_fork: ForkProof | None = None
    """The latest known fork of an earlier generation. It is evidence only, and stays local."""
    orphans: dict[int, tuple[bytes, EntryWithProof]] = field(default_factory=dict)
    orphan_bytes: int = 0

    @property
    def count(self) -> int:
        """The position of the next entry."""
        return self.start + len(self.chain)

    @property
    def generation(self) -> int:
        return find_generation(self.start, self.fork.position if self.fork else None)

    def ignores(self, position: int) -> bool:
        """Whether an entry at `position` can never count, or has been discarded."""
        generation = find_generation(position)
        if generation < self.generation or position < self.start or is_reserved(position):
            return True
        is_past_fork = self.fork is not None and position >= self.fork.position
        return is_past_fork and generation == self.generation

    @property
    def chain_bytes(self) -> int:
        return self.count_bytes(self.count) + self.begin_bytes

    def count_bytes(self, position: int) -> int:
        """Bytes of the entries before `position`."""
        index = position - self.start
        return self.cumulative_bytes[index - 1] - self.size_before if index > 0 else 0

    def get_hash(self, position: int) -> bytes | None:
        """The hash of the proven head known at `position`."""
        if self.start <= position < self.count:
            return self.hashes[position - self.start]
        orphan = self.orphans.get(position)
        return orphan[0] if orphan else None

    def get_proof(self, position: int) -> bytes:
        if position < self.count:
            return self.chain[position - self.start].proof
        _, orphan = self.orphans[position]
        return orphan.proof

    def is_next(self, header: log.Header) -> bool:
        """Whether the entry extends the chain.

        The first entry after a discarded part is accepted without its predecessor's hash.
        """
        if header.position != self.count:
            return False
        if self.start and not self.chain:
            return True
        return header.previous == (self.hashes[-1] if self.hashes else log.GENESIS_PREVIOUS)

    def find_begin(self, entry: log.Entry) -> int:
        """The position at which the log will begin once `entry` is appended. It differs from
        `start` only if the entry starts with a `Begin` item.
        """
        begin = read_begin(entry) if is_peer(entry.header.author) else None
        return self.start if begin is None else max(self.start, begin)

    def add(self, proven: EntryWithProof, digest: bytes) -> None:
        size = proven.count_bytes()
        self.chain.append(proven)
        self.hashes.append(digest)
        self.cumulative_bytes.append(
            (self.cumulative_bytes[-1] if self.cumulative_bytes else self.size_before) + size
        )

    def truncate(self, position: int) -> None:
        """Drop the entries from `position` on."""
        index = position - self.start
        del self.chain[index:], self.hashes[index:], self.cumulative_bytes[index:]

    def discard_before(self, position: int) -> None:
        """Drop the entries before `position`."""
        index = min(position, self.count) - self.start
        if index > 0:
            self.size_before = self.cumulative_bytes[index - 1]
        del self.chain[:index], self.hashes[:index], self.cumulative_bytes[:index]
        self.start = position

    def clear(self) -> None:
        """Drop the chain, and forget where it began."""
        self.discard_before(self.count)
        self.start = 0
        self.begin = None
        self.begin_bytes = 0

    def compute_weight(self) -> int:
        """The log's share of the replica's weight. Every change raises it: a fork at a lower
        position adds more weight than the entries that it cuts off had.
        """
        weight = min(self.generation, _WEIGHED_GENERATIONS) * _GENERATION_WEIGHT
        weight += min(self.count % GENERATION_POSITIONS, FORK_WEIGHT_POSITIONS)
        if self.fork is not None:
            offset = self.fork.position % GENERATION_POSITIONS
            weight += FORK_WEIGHT - 2 * min(offset, FORK_WEIGHT_POSITIONS)
        return weight

    def digest(self, author_id: bytes) -> bytes:
        tip = self.hashes[-1] if self.hashes else log.GENESIS_PREVIOUS
        fork = self.fork.position if self.fork else None
        return hashlib.sha256(cbor.encode([author_id, fork, self.count, tip])).digest()


class Replica:
    """All logs that one peer holds.

    No method that merges takes time in proportion to the whole replica: the cost depends on the
    size of the argument and on one author's orphans. `get_root` and `get_ranges` take time for each
    author that has changed.
    """

    def __init__(self, prover: Prover) -> None:
        self._prover = prover
        self._authors: dict[bytes, _AuthorLog] = {}
        self._bytes = 0
        self._orphan_count = 0
        self._orphan_bytes = 0
        self._weight = 0
        self._ranges = Ranges()
        self._changed_authors: set[bytes] = set()
        self.preferred: Collection[bytes] = frozenset()
        """Authors whose logs are accepted even when other authors have filled the replica."""

    def merge(self, proven: EntryWithProof) -> MergeEffect:
        """Merge one entry, and return what has changed. Raises InvalidBytes for an entry that no
        honest author wrote, and ReplicaFull if a limit is reached; the replica is then unchanged.
        """
        header = proven.entry.header
        author = self._authors.get(header.author) or _AuthorLog()
        if author.ignores(header.position):
            return MergeEffect()
        head = get_head(header)
        known = author.get_hash(header.position)
        if known == head.hash:
            return MergeEffect()
        self._check_entry(proven, head)
        if find_generation(header.position) > author.generation:
            # Any entry but a `Begin` is dropped, and is fetched again after that.
            if header.position <= BEGIN_POSITION_MAX:
                return self.merge_begin(proven)
            return MergeEffect()
        if known is not None:
            proof = author.get_proof(header.position)
            return self._freeze(
                author, ForkProof.make(header.author, header.position, proof, proven.proof)
            )
        return self._insert(author, proven, head.hash)

    def merge_begin(self, proven: EntryWithProof) -> MergeEffect:
        """Skip ahead to where the `proven` entry says that its log begins, if the held part ends
        earlier.

        Raises InvalidBytes or ReplicaFull, as `merge` does.
        """
        header = proven.entry.header
        author = self._authors.get(header.author) or _AuthorLog()
        begin = author.find_begin(proven.entry)
        if begin <= author.count or author.ignores(header.position):
            return MergeEffect()
        if header.position > BEGIN_POSITION_MAX:
            raise InvalidSchema(f"no log has {BEGIN_POSITION_MAX} entries")
        if find_generation(begin) != find_generation(header.position):
            return MergeEffect()
        head = get_head(header)
        self._check_entry(proven, head)
        size = proven.count_bytes()
        if not self._has_capacity(header.author, author, size, begin):
            raise ReplicaFull("the logs are full")
        self._admit(header.author, author)
        with self._updating_totals(header.author, author):
            if find_generation(begin) > author.generation:
                self._end_generation(author)
            author.discard_before(begin)
            author.begin = proven
            author.begin_bytes = size
        for position in [buffered for buffered in author.orphans if buffered < begin]:
            self._drop_orphan(author, position)
        if author.get_hash(header.position) is None:
            if author.is_next(header):  # must not depend on space among the orphans
                self._append_to_chain(author, proven, head.hash)
                return MergeEffect((proven, *self._link_orphans(author)), begun=proven)
            self._buffer_orphan(author, proven, head.hash)
        return MergeEffect(tuple(self._link_orphans(author)), begun=proven)

    def merge_fork(self, data: bytes, wanted: bytes | None = None) -> MergeEffect:
        """Merge an encoded fork proof, which must be about the author `wanted` if that is given.

        Raises InvalidBytes or ReplicaFull.
        """
        fork = check_fork(data, self._prover)
        if wanted not in (None, fork.author):
            raise InvalidSchema("a fork of another author's log")
        author = self._authors.get(fork.author) or _AuthorLog()
        generation = find_generation(fork.position)
        if generation < author.generation:
            former = author.former_fork
            if former is None or find_generation(former.position) < generation:
                author.former_fork = fork
            return MergeEffect()
        is_past_fork = author.fork is not None and author.fork.position <= fork.position
        if is_past_fork and generation == author.generation:
            return MergeEffect()
        self._admit(fork.author, author)
        return self._freeze(author, fork)

    def get_root(self) -> bytes:
        """The fingerprint of all logs' heads. Replicas with equal entries have equal roots."""
        return self.get_ranges().fingerprint("")

    def get_ranges(self) -> Ranges:
        """The tree of fingerprints over ranges of authors, brought up to date. The caller must not
        change it.
        """
        for author_id in self._changed_authors:
            self._ranges.put(author_id, self._authors[author_id].digest(author_id))
        self._changed_authors.clear()
        return self._ranges

    def describe_shortage(self) -> str:
        """Describe which limit of the replica is reached; empty if none."""
        if len(self._authors) >= AUTHORS_MAX:
            return f"logs of {AUTHORS_MAX} peers are here, and of no more but those we deal with"
        if self._bytes + ENTRY_BYTES_MAX > REPLICA_BYTES_MAX:
            return (
                f"peers' logs fill their {REPLICA_BYTES_MAX >> 20} MiB: of most peers only the "
                "card is taken until others shorten their logs, or upgrade Econode to do so"
            )
        return ""

    def get_weight(self) -> int:
        """The replica's weight: a number that grows with every change. Peers compare their weights
        to decide which of them holds less, and so should ask the other for entries.
        """
        return self._weight

    def get_authors(self) -> list[bytes]:
        """Every author with an entry or a fork proof, ascending."""
        return sorted(
            author_id for author_id, author in self._authors.items() if author.chain or author.fork
        )

    def get_count(self, author: bytes) -> int:
        """The position of the author's next entry: the length of its log, discarded entries
        included."""
        author_log = self._authors.get(author)
        return author_log.count if author_log else 0

    def get_start(self, author: bytes) -> int:
        """The position of the first entry that is here: its author discarded those before."""
        author_log = self._authors.get(author)
        return author_log.start if author_log else 0

    def get_begin(self, author: bytes) -> EntryWithProof | None:
        """The author's entry that says where its log begins; None where that is position 0."""
        author_log = self._authors.get(author)
        return author_log.begin if author_log else None

    def is_whole(self, author: bytes) -> bool:
        """Whether all current items of the log are held.

        False after `merge_begin`, until the chain reaches the entry that declared the beginning.
        """
        author_log = self._authors.get(author)
        return author_log is None or not author_log.begin_bytes

    def find_start(self, author: bytes, entries_max: int, bytes_max: int) -> int:
        """The lowest position from which the rest of the author's log has at most `entries_max`
        entries and `bytes_max` bytes.
        """
        author_log = self._authors.get(author) or _AuthorLog()
        ends = [author_log.size_before, *author_log.cumulative_bytes]
        index = bisect_left(ends, ends[-1] - bytes_max)
        return max(author_log.start + index, author_log.count - entries_max)

    def get_bytes(self, author: bytes) -> int:
        """How many bytes of the author's log are here, of the LOG_BYTES_MAX it may have."""
        author_log = self._authors.get(author)
        return author_log.chain_bytes if author_log else 0

    def get_hash(self, author: bytes, position: int) -> bytes | None:
        """The hash of the author's entry at `position`, or None."""
        author_log = self._authors.get(author)
        if author_log is None or not author_log.start <= position < author_log.count:
            return None
        return author_log.hashes[position - author_log.start]

    def get_head(self, author: bytes) -> bytes:
        """The hash that the author's next entry links to."""
        author_log = self._authors.get(author)
        if author_log and author_log.hashes:
            return author_log.hashes[-1]
        return log.GENESIS_PREVIOUS

    def get_fork(self, author: bytes) -> ForkProof | None:
        author_log = self._authors.get(author)
        return author_log.fork if author_log else None

    def get_forks(self) -> list[ForkProof]:
        return [author.fork for _, author in sorted(self._authors.items()) if author.fork]

    def list_former_forks(self) -> list[ForkProof]:
        """For each author, the latest known fork in a generation that no longer counts."""
        return [
            author.former_fork for _, author in sorted(self._authors.items()) if author.former_fork
        ]

    def get_generation(self, author: bytes) -> int:
        author_log = self._authors.get(author)
        return author_log.generation if author_log else 0

    def heads(self) -> dict[bytes, tuple[int, bytes]]:
        """Count of entries and head hash of each author that has entries, ascending."""
        return {
            author_id: (author.count, author.hashes[-1])
            for author_id, author in sorted(self._authors.items())
            if author.chain
        }

    def entries_since(
        self, author: bytes, position: int, *, count_max: int, bytes_max: int
    ) -> list[EntryWithProof]:
        """The author's entries from `position` on, at most `count_max` entries and `bytes_max`
        bytes. The first entry is returned even if it alone exceeds `bytes_max`.
        """
        author_log = self._authors.get(author)
        if author_log is None:
            return []
        entries: list[EntryWithProof] = []
        size = 0
        for index in range(max(position - author_log.start, 0), len(author_log.chain)):
            size += author_log.chain[index].count_bytes()
            if len(entries) >= count_max or (entries and size > bytes_max):
                break
            entries.append(author_log.chain[index])
        return entries

    def iterate(self, author: bytes) -> Iterator[log.Entry]:
        """The author's entries in order, up to where it is frozen."""
        author_log = self._authors.get(author)
        return (proven.entry for proven in (author_log.chain if author_log else ()))

    def _check_entry(self, proven: EntryWithProof, head: log.Head) -> None:
        header = proven.entry.header
        items = proven.entry.items
        if len(header.author) not in (16, 32) or len(items) > log.ITEMS_MAX:
            raise InvalidSchema(
                "an author has 16 or 32 bytes and an entry a bounded number of items"
            )
        if proven.count_bytes() > ENTRY_BYTES_MAX:
            raise InvalidSchema(f"an entry of more than {ENTRY_BYTES_MAX} bytes")
        if (header.position == 0) != (header.previous == log.GENESIS_PREVIOUS):
            raise InvalidSchema("the first entry, and no other, links to nothing")
        if log.compute_root(items) != header.root:
            raise InvalidSchema("the items are not those under the root")
        self._prover.check(head, proven.proof)

    def _admit(self, author_id: bytes, author: _AuthorLog) -> None:
        if author_id not in self._authors:
            if len(self._authors) >= AUTHORS_MAX and author_id not in self.preferred:
                raise ReplicaFull(f"{AUTHORS_MAX} authors are here")
            self._authors[author_id] = author

    def _insert(self, author: _AuthorLog, proven: EntryWithProof, digest: bytes) -> MergeEffect:
        header = proven.entry.header
        if not author.is_next(header):
            self._buffer_orphan(author, proven, digest)
            return MergeEffect()
        if not self._has_capacity_for(author, proven):
            raise ReplicaFull("the logs are full")
        self._admit(header.author, author)
        self._append_to_chain(author, proven, digest)
        return MergeEffect((proven, *self._link_orphans(author)))

    def _link_orphans(self, author: _AuthorLog) -> Iterator[EntryWithProof]:
        """Append the buffered entries that now extend the chain, as far as the limits allow."""
        while (orphan := author.orphans.get(author.count)) is not None:
            digest, proven = orphan
            if not author.is_next(proven.entry.header):
                return
            self._drop_orphan(author, author.count)
            if not self._has_capacity_for(author, proven):
                return
            self._append_to_chain(author, proven, digest)
            yield proven

    def _has_capacity_for(self, author: _AuthorLog, proven: EntryWithProof) -> bool:
        begin = author.find_begin(proven.entry)
        return self._has_capacity(proven.entry.header.author, author, proven.count_bytes(), begin)

    def _has_capacity(self, author_id: bytes, author: _AuthorLog, size: int, begin: int) -> bool:
        """Whether an entry of `size` bytes fits, once the entries before `begin` are discarded.

        An entry that discards more than it adds always fits, so a full log can be shortened.
        """
        freed = author.count_bytes(min(begin, author.count))
        added = size - freed
        if freed and added <= 0:
            return True
        log_bytes = author.chain_bytes + added
        if author.count - begin >= LOG_ENTRIES_MAX or log_bytes > LOG_BYTES_MAX:
            return False
        bytes_max = REPLICA_BYTES_MAX + (PREFERRED_BYTES_MAX if author_id in self.preferred else 0)
        return log_bytes <= LOG_BYTES_RESERVED or self._bytes + added <= bytes_max

    @contextmanager
    def _updating_totals(self, author_id: bytes, author: _AuthorLog) -> Iterator[None]:
        """Update the replica's total weight and size around a change to `author`'s chain."""
        weight = author.compute_weight()
        size = author.chain_bytes
        yield
        self._weight += author.compute_weight() - weight
        self._bytes += author.chain_bytes - size
        self._changed_authors.add(author_id)

    def _append_to_chain(self, author: _AuthorLog, proven: EntryWithProof, digest: bytes) -> None:
        with self._updating_totals(proven.entry.header.author, author):
            begin = author.find_begin(proven.entry)
            author.add(proven, digest)
            if begin > author.start:
                author.discard_before(begin)
                author.begin = proven
                author.begin_bytes = 0
            elif author.begin is not None and author.begin.entry == proven.entry:
                author.begin_bytes = 0

    def _buffer_orphan(self, author: _AuthorLog, proven: EntryWithProof, digest: bytes) -> None:
        """Buffer an entry that cannot join the chain yet. If full, drop the one farthest ahead."""
        header = proven.entry.header
        size = proven.count_bytes()
        while author.orphans and (
            len(author.orphans) >= ORPHANS_AUTHOR_MAX
            or author.orphan_bytes + size > ORPHANS_BYTES_AUTHOR_MAX
        ):
            farthest = max(author.orphans)
            if farthest < header.position:
                return
            self._drop_orphan(author, farthest)
        if self._orphan_count >= ORPHANS_MAX or self._orphan_bytes + size > ORPHANS_BYTES_MAX:
            return
        self._admit(header.author, author)
        author.orphans[header.position] = (digest, proven)
        author.orphan_bytes += size
        self._orphan_count += 1
        self._orphan_bytes += size

    def _drop_orphan(self, author: _AuthorLog, position: int) -> None:
        _, orphan = author.orphans.pop(position)
        size = orphan.count_bytes()
        author.orphan_bytes -= size
        self._orphan_count -= 1
        self._orphan_bytes -= size

    def _end_generation(self, author: _AuthorLog) -> None:
        """Drop the author's entries and lift its freeze, because a later generation has begun."""
        author.former_fork = author.fork or author.former_fork
        author.fork = None
        author.clear()
        for position in list(author.orphans):
            self._drop_orphan(author, position)

    def _freeze(self, author: _AuthorLog, fork: ForkProof) -> MergeEffect:
        with self._updating_totals(fork.author, author):
            if find_generation(fork.position) > author.generation:
                self._end_generation(author)
            begin = author.begin
            author.fork = fork
            if begin is not None and begin.entry.header.position >= fork.position:
                # The fork invalidates the entry that discarded the log's older part, so that part
                # counts again. Start over at position 0, and fetch it from peers that still hold
                # it.
                author.clear()
            elif fork.position < author.count:
                author.truncate(fork.position)
        for position in [buffered for buffered in author.orphans if buffered >= fork.position]:
            self._drop_orphan(author, position)
        return MergeEffect(fork=fork)

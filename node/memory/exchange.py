"""Replicates each space (a shared set of notes) between its members.

A space consists of signed logs, whose entries list notes by digest, and of the notes' bodies. A
node announces its state. A peer that sees a change pulls the entries that it lacks, and then their
bodies, so it never fetches a body that was forgotten. The roster lists a space's members; followers
are other readers of a public space.

This module reads no clock and no socket: its caller passes in the time and the messages, and sends
the messages that are returned.

A pull is a series of requests to one peer. A space's version is a counter that a node raises at
every change. A row is a note's number in the database.
"""

import hashlib
import json
import math
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field

from identity import schema
from identity.errors import InvalidBytes, InvalidSchema
from node.memory import fold, logs
from node.memory.tables import IN_LIST, MISSING, LocalSpace, NoteTables
from protocols.bounded import put_newest
from protocols.memory import messages as m
from protocols.memory.entries import verify_entry
from protocols.memory.notes import Note, compute_id, decode_body
from protocols.memory.roster import MEMBER_ROLES, MEMBERS_MAX, WRITING_ROLES, decode_roster

FOLLOWERS_MAX = 64
"""The most accounts outside a public space's roster to which this node announces changes."""
ANNOUNCE_SECONDS = 5.0
STALLED_SECONDS = 1.0
"""If no pull has brought anything for this long, another peer is asked as well."""
PULL_SECONDS_MAX = 10.0
"""A pull ends after this long without an answer. It also delays other pulls for at most this
long."""
RETRY_SECONDS = 30.0
"""The interval at which a peer is asked again for bodies that are still missing here, even though
it has announced no change.
"""
BATCH_BYTES = 256 * 1024
"""Once a message has reached this size, no further entry or body is read and added to it."""

_NO_VERSION = -1

Outgoing = list[tuple[bytes, m.SpaceMessage]]
Cite = Callable[[Note], fold.Citation | None]


@dataclass(slots=True)
class _Pull:
    version: int
    """The peer's version of the space when the pull began."""
    began_at: float
    asked_at: float
    progressed_at: float
    rows: list[int] | None = None
    """The rows of the notes whose bodies were requested; None while entries are requested."""

    def is_progressing(self, now: float) -> bool:
        return now - self.progressed_at < STALLED_SECONDS and now - self.began_at < PULL_SECONDS_MAX


@dataclass(slots=True)
class _SyncState:
    """The replication state of one space with its peers. It is reset when the roster changes."""

    roster: bytes
    news: dict[bytes, m.SpaceHave] = field(default_factory=dict)
    completed_pulls: dict[bytes, tuple[int, float]] = field(default_factory=dict)
    """By peer: its version of the space when the last completed pull began, and the time after
    which to pull again even if that version has not changed.
    """
    active_pulls: dict[bytes, _Pull] = field(default_factory=dict)
    skipped_rows: dict[bytes, tuple[int, float]] = field(default_factory=dict)
    """By peer: the last row of a full batch of bodies that the peer could not supply, and the time
    until which requests to that peer skip all rows up to that one. Without this, bodies that their
    author withholds would be requested again before every new body.
    """
    followers: dict[bytes, None] = field(default_factory=dict)
    announced: dict[bytes, tuple[int, float]] = field(default_factory=dict)
    """By peer: the version last announced to it, and when it was last contacted."""
    confirmations: dict[bytes, m.SpaceHeld] = field(default_factory=dict)
    cached_heads: tuple[int, bytes] = (_NO_VERSION, b"")

    def get_skipped_rows(self, peer: bytes, now: float) -> tuple[int, float]:
        """The peer's entry in `skipped_rows`, or a fresh one if that entry has expired."""
        row, until = self.skipped_rows.get(peer, (0, now))
        return (row, until) if now < until else (0, now + RETRY_SECONDS)


class NoteExchange:
    """Replicates all spaces in the database `tables`. `cite` checks a note's attached proof that a
    task was run.
    """

    def __init__(self, tables: NoteTables, cite: Cite) -> None:
        self._tables = tables
        self._check_citation = cite
        self._me = tables.key.public
        self._sync_states: dict[int, _SyncState] = {}
        self.received_bodies = 0
        """The number of bodies received since the start."""

    def tick(self, now: float, reachable: Collection[bytes]) -> Outgoing:
        """Return the announcements and requests that are due. Call this about once a second, and
        after each write."""
        spaces = [space for space in self._tables.spaces.values() if space.is_replicated]
        self._sync_states = {space.number: self._get_sync_state(space) for space in spaces}
        outgoing: Outgoing = []
        for space in spaces:
            if not space.is_current and space.recorded is not None:
                outgoing += self._request_roster(space, now, reachable)
            outgoing += self._advance(space, now, reachable)
        return outgoing

    def handle(
        self, peer: bytes, message: m.SpaceMessage, now: float, reachable: Collection[bytes]
    ) -> Outgoing:
        """Handle a peer's message, and return the messages to send. A peer without access gets no
        answer, whether or not this node holds the space. Raises InvalidBytes."""
        space = self._tables.spaces.get(message.space)
        if space is None or not space.is_replicated:
            return []
        answer: m.SpaceMessage | None = None
        if not space.is_current:
            if isinstance(message, m.SpaceHave) and message.roster == space.recorded:
                answer = m.SpaceWantRoster(space.id, message.roster)
            elif isinstance(message, m.SpaceRoster):
                self._accept_roster(space, message.data)
        elif isinstance(message, m.SpaceWantRoster):
            is_known = peer in space.members or space.may_read(peer)
            if is_known and message.digest == space.digest and space.roster is not None:
                answer = m.SpaceRoster(space.id, schema.encode(space.roster))
                # Announce again: without the roster, the peer has ignored announcements.
                self._get_sync_state(space).announced.pop(peer, None)
        elif space.may_read(peer):
            answer = self._answer(space, peer, message, now)
        return ([(peer, answer)] if answer else []) + self._advance(space, now, reachable)

    def list_followers(self, space: LocalSpace) -> list[bytes]:
        """The space's followers. Another thread may call this."""
        sync = self._sync_states.get(space.number)
        return list(sync.followers) if sync else []

    def has_caught_up(self, space: LocalSpace, reachable: Collection[bytes]) -> bool:
        """Whether this node has caught up with a connected writer of the space, or there are no
        other writers.

        If not, a writer may have marked a note as useful without this node knowing. The node must
        then not erase notes merely because they are older than the space's default lifetime.
        """
        writers = {peer for peer in space.members if space.get_role(peer) in WRITING_ROLES} - {
            self._me
        }
        if not space.is_current or not writers:
            return space.is_current
        pulled = writers & self._get_sync_state(space).completed_pulls.keys()
        return self._can_store_entries() and any(peer in reachable for peer in pulled)

    def count_copies(
        self, space: LocalSpace, log: logs.LogRow, reachable: Collection[bytes]
    ) -> tuple[int, Outgoing]:
        """Count the other members that have confirmed that they hold all entries of `log`.
        Also returns messages that ask the remaining reachable members to confirm.
        """
        confirmations = self._get_sync_state(space).confirmations
        holders = {
            peer
            for peer, confirmation in confirmations.items()
            if confirmation.log == log.id and confirmation.length >= log.length
        }
        request = m.SpaceAskHeld(space.id, log.id, log.length)
        others = (
            peer for peer in self._list_members(space) if peer in reachable and peer not in holders
        )
        return len(holders), [(peer, request) for peer in others]

    def _get_sync_state(self, space: LocalSpace) -> _SyncState:
        sync = self._sync_states.get(space.number)
        if sync is None or sync.roster != space.digest:
            sync = self._sync_states[space.number] = _SyncState(space.digest)
        return sync

    def _list_members(self, space: LocalSpace) -> list[bytes]:
        return [
            peer
            for peer in space.members
            if peer != self._me and space.get_role(peer) in MEMBER_ROLES
        ]

    def _request_roster(
        self, space: LocalSpace, now: float, reachable: Collection[bytes]
    ) -> Outgoing:
        assert space.recorded is not None
        select = "SELECT data FROM proposals WHERE space = ? AND digest = ?"
        if (proposed := self._tables.one(select, space.number, space.recorded)) is not None:
            self._accept_roster(space, proposed)
            return []
        announced = self._get_sync_state(space).announced
        outgoing = []
        for peer in dict.fromkeys([space.keeper, *self._list_members(space)]):
            version, sent_at = announced.get(peer, (0, now))
            if peer in reachable and (
                version != _NO_VERSION or now - sent_at >= STALLED_SECONDS / 2
            ):
                announced[peer] = (_NO_VERSION, now)
                outgoing.append((peer, m.SpaceWantRoster(space.id, space.recorded)))
        return list(outgoing)

    def _accept_roster(self, space: LocalSpace, data: bytes) -> None:
        if hashlib.sha256(data).digest() == space.recorded:
            if decode_roster(data).space != space.id:
                raise InvalidSchema("the roster of another space")
            fold.adopt_roster(self._tables, space, data)

    def _answer(
        self, space: LocalSpace, peer: bytes, message: m.SpaceMessage, now: float
    ) -> m.SpaceMessage | None:
        sync = self._get_sync_state(space)
        pull = sync.active_pulls.get(peer)
        match message:
            case m.SpaceHave() if peer not in space.members:
                put_newest(sync.followers, peer, None, FOLLOWERS_MAX)
            case m.SpaceHave() if message.roster == space.digest:
                sync.news[peer] = message
            case m.SpaceWantEntries():
                return self._serve_entries(space, message)
            case m.SpaceWantBodies():
                return self._serve_bodies(space, message.ids)
            case m.SpaceEntries() if pull and pull.rows is None:
                entries, _ = _cut_batch(message.entries)
                has_progressed = self._store_entries(space, entries)
                if has_progressed:
                    pull.progressed_at = now
                wants_entries = has_progressed and message.has_more
                bodies_after = None if wants_entries else 0
                return self._make_next_request(space, peer, now, bodies_after)
            case m.SpaceBodies() if pull and pull.rows:
                bodies, _ = _cut_batch(message.bodies)
                rows = pull.rows[: len(bodies)] or pull.rows
                if self._store_bodies(space, dict(zip(rows, bodies, strict=False))):
                    pull.progressed_at = now
                elif len(rows) == m.BATCH_MAX and not any(bodies):
                    _, skip_until = sync.get_skipped_rows(peer, now)
                    sync.skipped_rows[peer] = (rows[-1], skip_until)
                return self._make_next_request(space, peer, now, rows[-1])
            case m.SpaceAskHeld() if self._has_whole_log(space, message.log, message.length):
                return m.SpaceHeld(space.id, message.log, message.length)
            case m.SpaceHeld() if peer in space.members:
                sync.confirmations[peer] = message
        return None

    def _advance(self, space: LocalSpace, now: float, reachable: Collection[bytes]) -> Outgoing:
        """Announce this node's changes to its peers. Unless a pull is making progress, also begin
        one from a peer that has announced changes. Returns the messages to send.
        """
        if not space.is_current or not space.may_read(self._me):
            return []
        sync = self._get_sync_state(space)
        outgoing = self._announce(space, sync, now, reachable)
        sync.completed_pulls = {
            peer: last for peer, last in sync.completed_pulls.items() if peer in reachable
        }
        for peer, pull in list(sync.active_pulls.items()):
            if peer not in reachable or now - pull.asked_at > PULL_SECONDS_MAX:
                del sync.active_pulls[peer]
        for peer, announcement in list(sync.news.items()):
            if any(pull.is_progressing(now) for pull in sync.active_pulls.values()):
                break
            if peer in sync.active_pulls or peer not in reachable:
                continue
            del sync.news[peer]
            version, retry_at = sync.completed_pulls.get(peer, (_NO_VERSION, now))
            if version != announcement.version or now >= retry_at:
                sync.active_pulls[peer] = _Pull(announcement.version, now, now, now)
                has_same_heads = (
                    announcement.heads == hashlib.sha256(self._pack_heads(space)).digest()
                )
                bodies_after = 0 if has_same_heads else None  # None: request entries first
                if request := self._make_next_request(space, peer, now, bodies_after):
                    outgoing.append((peer, request))
        return outgoing

    def _announce(
        self, space: LocalSpace, sync: _SyncState, now: float, reachable: Collection[bytes]
    ) -> Outgoing:
        peers = [
            peer for peer in (*self._list_members(space), *sync.followers) if peer in reachable
        ]
        sync.announced = {
            peer: sync.announced.get(peer, (_NO_VERSION, now))
            for peer in peers[: MEMBERS_MAX + FOLLOWERS_MAX]
        }
        due = [
            peer
            for peer, (version, sent_at) in sync.announced.items()
            if version != space.version or now - sent_at >= ANNOUNCE_SECONDS
        ]
        if not due:
            return []
        sync.announced |= dict.fromkeys(due, (space.version, now))
        heads = hashlib.sha256(self._pack_heads(space)).digest()
        return [(peer, m.SpaceHave(space.id, space.digest, heads, space.version)) for peer in due]

    def _pack_heads(self, space: LocalSpace) -> bytes:
        sync = self._get_sync_state(space)
        version, packed = sync.cached_heads
        if version != space.version:
            packed = m.pack_heads(logs.list_heads(self._tables, space))
            sync.cached_heads = (space.version, packed)
        return packed

    def _make_next_request(
        self, space: LocalSpace, peer: bytes, now: float, after: int | None
    ) -> m.SpaceMessage | None:
        """A pull's next request: for entries if `after` is None, otherwise for the missing bodies
        after that row. Returns None, and ends the pull, if there is nothing to ask for."""
        sync = self._get_sync_state(space)
        tables = self._tables
        pull = sync.active_pulls[peer]
        pull.asked_at = now
        if after is None:
            at_limit = tuple(logs.list_at_limit(tables, space))
            return m.SpaceWantEntries(space.id, self._pack_heads(space), at_limit)
        missing = tables.all(
            f"SELECT row, id FROM notes INDEXED BY notes_missing WHERE space = ? AND {MISSING}"
            " AND row > ? ORDER BY row LIMIT ?",
            space.number,
            max(after, sync.get_skipped_rows(peer, now)[0]),
            m.BATCH_MAX,
        )
        is_full = tables.is_full()
        if missing and not is_full:
            pull.rows = [row for row, _ in missing]
            return m.SpaceWantBodies(space.id, tuple(id_ for _, id_ in missing))
        is_complete = not is_full and not tables.one(
            f"SELECT 1 FROM notes INDEXED BY notes_missing WHERE space = ? AND {MISSING} LIMIT 1",
            space.number,
        )
        sync.completed_pulls[peer] = (
            pull.version,
            math.inf if is_complete else now + RETRY_SECONDS,
        )
        del sync.active_pulls[peer]
        return None

    def _serve_entries(self, space: LocalSpace, request: m.SpaceWantEntries) -> m.SpaceEntries:
        heads = m.unpack_heads(request.heads)
        at_limit = set(request.at_limit)
        lacking = logs.list_lacking(self._tables, space, heads, at_limit)
        return m.SpaceEntries(space.id, *_cut_batch(lacking))

    def _serve_bodies(self, space: LocalSpace, ids: tuple[bytes, ...]) -> m.SpaceBodies:
        select = "SELECT data FROM notes JOIN bodies USING (row) WHERE space = ? AND id = ?"
        bodies = (
            self._tables.one(f"{select} AND is_counted", space.number, id_) or b"" for id_ in ids
        )
        return m.SpaceBodies(space.id, _cut_batch(bodies)[0])

    def _can_store_entries(self) -> bool:
        """Whether the database has space for more log entries. Entries are accepted up to a quarter
        above the owner's storage limit, because they may say which notes to forget, and so free
        space.
        """
        return self._tables.count_bytes() <= self._tables.bytes_max * 5 // 4

    def _store_entries(self, space: LocalSpace, statements: tuple[bytes, ...]) -> bool:
        tables = self._tables
        if not statements or not self._can_store_entries():
            return False
        opened = [verify_entry(data, space.id) for data in statements]
        with tables.change():
            accepted = [logs.accept_entry(tables, space, entry) for entry in opened]
            fold.apply_quotas(tables, space)
        return any(accepted)

    def _store_bodies(self, space: LocalSpace, bodies: dict[int, bytes]) -> bool:
        select = f"SELECT row, n.id, l.id, size FROM {fold.NOTES} WHERE row {IN_LIST} AND {MISSING}"
        arrived = []
        invalid = []
        for row, id_, log, size in self._tables.all(select, json.dumps(list(bodies))):
            data = bodies[row]
            if not data or compute_id(log, hashlib.sha256(data).digest()) != id_:
                continue  # the peer has none, or answers an earlier question
            try:
                body = decode_body(data) if len(data) == size else None
            except InvalidBytes:
                body = None
            if body is None:
                invalid.append(row)
            else:
                citation = self._check_citation(body) if isinstance(body, Note) else None
                arrived.append(fold.ReceivedBody(row, data, body, citation))
        if not arrived and not invalid:
            return False
        with self._tables.change():
            fold.store_bodies(self._tables, space, arrived)
            fold.erase(self._tables, space, invalid)
            fold.apply_quotas(self._tables, space)
        self.received_bodies += len(arrived)
        return True

    def _has_whole_log(self, space: LocalSpace, id_: bytes, length: int) -> bool:
        if space.is_leaving:  # two members that leave at once must not rely on each other
            return False
        log = logs.find_log(self._tables, space, id_)
        if log is None or min(log.length, log.writes) < length:
            return False
        left_out = "SELECT 1 FROM notes WHERE log = ? AND position = ? AND is_over LIMIT 1"
        if self._tables.one(left_out, log.number, length - 1):
            return False
        return not self._tables.one(
            f"SELECT 1 FROM notes INDEXED BY notes_missing WHERE space = ? AND {MISSING}"
            " AND log = ? AND position < ? LIMIT 1",
            space.number,
            log.number,
            length,
        )


def _cut_batch(parts: Iterable[bytes]) -> tuple[tuple[bytes, ...], bool]:
    """Take as many entries or bodies from the start of `parts` as fit into one message. Also
    returns whether any are left.
    """
    batch: list[bytes] = []
    size = 0
    for data in parts:
        # Take at least two. A fork (two different entries at one position of a log) is proven by
        # both entries, which must be able to arrive in one message.
        if len(batch) == m.BATCH_MAX or (size >= BATCH_BYTES and len(batch) >= 2):
            return tuple(batch), True
        batch.append(data)
        size += len(data)
    return tuple(batch), False

"""Peers' logs at a light node: it sends its own to the members, and fetches others on demand.

A peer's log holds its card (addresses and offers) and its application data.
"""

from collections.abc import Collection, Iterable
from typing import Any

import trio

from crdt.antientropy import read_count
from crdt.exchange import (
    ENTRIES_MAX,
    WANTS_MAX,
    AntiEntropyMessage,
    CarriedEntry,
    HeadLine,
    LogEntries,
    LogRanges,
    LogWant,
    Want,
)
from crdt.replica import ENTRY_BYTES_MAX, find_generation
from node.network.replication.peer_logs import TICK_SECONDS, Logs
from protocols.bounded import put_newest

REQUESTED_AUTHORS_MAX = 8_192
"""The most authors whose entries are accepted because this node recently asked for them."""
FETCH_SECONDS_MAX = 1.0
FETCH_ROUNDS_MAX = 8
CARDS_SECONDS = 30.0
"""The time between two fetches of the members' cards, which hold their addresses."""


class LightLogs(Logs):
    """`Logs` for a light node. Entries are signed, so a member can withhold but not forge them."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._requested_authors: dict[bytes, None] = {}
        self._member_counts: dict[bytes, int] = {}
        """For each member, how many entries of this node's log it has reported holding."""
        self._reply_events: dict[bytes, trio.Event] = {}

    async def run(self) -> None:
        """Until cancelled, send this node's log to the members, and fetch their cards."""
        async with trio.open_nursery() as nursery:
            self._start_writers(nursery)
            nursery.start_soon(self.refresh_cards)
            while True:
                await self._publish()
                count = self.replica.get_count(self._key.public)
                self._request_counts(
                    key
                    for key in self._list_connected_members()
                    if self._member_counts.get(key) != count
                )
                await trio.sleep(TICK_SECONDS)

    async def fetch(self, authors: Collection[bytes]) -> None:
        """Fetch new entries of these authors' logs from f+1 members, waiting only briefly
        for them.
        """
        members = self._list_connected_members()[: self._get_committee().f + 1]
        for _ in range(FETCH_ROUNDS_MAX):
            before = self.replica.get_root()
            self._request_entries(members, authors)
            answered = [self._reply_events.setdefault(key, trio.Event()) for key in members]
            self._request_counts(members)  # the reply arrives after the wanted entries
            with trio.move_on_after(FETCH_SECONDS_MAX):
                for event in answered:
                    await event.wait()
            if self.replica.get_root() == before:
                return

    def handle(self, peer: bytes, message: AntiEntropyMessage) -> None:
        me = self._key.public
        if isinstance(message, LogEntries) and message.author in self._requested_authors:
            self._exchange.handle(peer, message)
        elif (
            isinstance(message, LogRanges) and (member_count := read_count(message, me)) is not None
        ):
            if peer in self._reply_events:
                self._reply_events.pop(peer).set()
            self._note_peer_count(peer, member_count)
            if not self._get_committee().is_member(peer):
                return
            lines = (
                line
                for log_range in message.ranges
                for line in log_range.lines
                if line.author == me
            )
            if any(map(self._shows_fork, lines)):
                self._request_own_log(peer, member_count)
            else:
                self._member_counts[peer] = member_count
                self._sync_own_log(peer, member_count)

    def _shows_fork(self, line: HeadLine) -> bool:
        """Whether a member's summary of this node's log points to a fork that is unknown here."""
        generations_ahead = find_generation(line.count, line.fork) - self.replica.get_generation(
            line.author
        )
        if generations_ahead < 0 or (generations_ahead == 0 and self._own_log.has_ended):
            return False
        own_hash = self.replica.get_hash(line.author, line.count - 1)
        if line.fork is not None:
            return True
        return own_hash is not None and line.marks[:1] != (own_hash,)

    def _request_own_log(self, member: bytes, member_count: int) -> None:
        """Fetch this node's log from the last position that both hold, which exposes a fork."""
        me = self._key.public
        start = min(member_count, self.replica.get_count(me)) - 1
        if self.replica.get_hash(me, start) is None:
            start += 1
        put_newest(self._requested_authors, me, None, REQUESTED_AUTHORS_MAX)
        self._send([(member, LogWant((Want(me, start),)))])

    def _sync_own_log(self, member: bytes, member_count: int) -> None:
        """Send a member the entries of this node's log that it lacks. If it holds more of them than
        this node does, fetch those instead.
        """
        me = self._key.public
        replica = self.replica
        if member_count > replica.get_count(me):
            if replica.get_count(me):
                self._request_own_log(member, member_count)
            self._request_entries([member], [me])  # the common entry alone may fill a response
        elif member_count < replica.get_count(me):
            begin = replica.get_begin(me) if member_count < replica.get_start(me) else None
            missing = replica.entries_since(
                me, member_count, count_max=1 if begin else ENTRIES_MAX, bytes_max=ENTRY_BYTES_MAX
            )
            carried = tuple(CarriedEntry(proven.entry, proven.proof) for proven in missing)
            start = CarriedEntry(begin.entry, begin.proof) if begin else None
            self._send([(member, LogEntries(me, replica.get_count(me), carried, None, start))])

    def _announce(self, entries: LogEntries) -> None:
        self._send([(member, entries) for member in self._list_connected_members()])

    def _request_entries(self, peers: Iterable[bytes], authors: Iterable[bytes]) -> None:
        wants = [Want(author, self.replica.get_count(author)) for author in authors]
        for want in wants:
            put_newest(self._requested_authors, want.author, None, REQUESTED_AUTHORS_MAX)
        parts = [LogWant(tuple(wants[i : i + WANTS_MAX])) for i in range(0, len(wants), WANTS_MAX)]
        self._send([(peer, part) for peer in peers for part in parts])

    def _request_counts(self, members: Iterable[bytes]) -> None:
        self._send([(member, self._exchange.ask_for(self._key.public)) for member in members])

    def _list_connected_members(self) -> list[bytes]:
        linked = {link.peer for link in self._transport.links() if link.connected}
        return [key for key in self._get_committee().members if key in linked]

    async def refresh_cards(self) -> None:
        """Fetch the members' cards periodically.

        All peers are asked, since any may have the card of a member that cannot be reached.
        """
        due_s = 0.0
        while True:
            members = self._get_committee().members
            linked = [link.peer for link in self._transport.links() if link.connected]
            missing = set(members).difference(linked)
            lacks_card = any(self.directory.get_card(key) is None for key in missing)
            if linked and (lacks_card or trio.current_time() >= due_s):
                self._request_entries(linked, members)
                due_s = trio.current_time() + CARDS_SECONDS
            await trio.sleep(TICK_SECONDS)

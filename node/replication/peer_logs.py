"""Writes this node's own signed log, and replicates the logs of all other accounts.

A peer's log holds its card (addresses and offers) and its application data.

New entries go out as gossip, at once and unreliably; anti-entropy over the links repairs what was
missed. Only accounts that hold credits have logs here, so strangers cannot fill the replica.

A node that lost its ledger must not begin its log anew: that would be a fork, and freeze it. So
nothing is written before f+1 members have shown how much of this node's log they hold, and the
entries that this node lacks have been fetched from them. A restored node that has no other members
to ask is held back by `node/features/recovery/` instead.
"""

import logging
import secrets
from collections.abc import Callable, Sequence
from contextlib import aclosing
from functools import partial

import trio

from crdt import log
from crdt.antientropy import AntiEntropy, read_count
from crdt.directory import Directory, Touched
from crdt.exchange import AntiEntropyMessage, HeadLine, LogEntries, LogHeads, LogRanges, Range
from crdt.exchange import CarriedEntry as Carried
from crdt.heads import ForkProof, Prover, check_fork, sign_head
from crdt.items import Begin, Item, encode_item, read_begin
from crdt.replica import (
    ITEM_OVERHEAD,
    LOG_BYTES_MAX,
    LOG_ENTRIES_MAX,
    Change,
    ProvenEntry,
    Replica,
    ReplicaFull,
)
from crdt.upkeep import AGAIN_BYTES_MAX, plan_begin
from identity import cbor, schema
from identity.errors import EconodeError, InvalidBytes
from identity.keys import PrivateKey
from node.consensus.driver import read_clock_ms
from node.ledger.ledger import Ledger
from node.ledger.log_replay import READ_ENTRIES as READ_ENTRIES
from node.ledger.log_replay import drop_rows, replay_log
from node.links.gossip import GOSSIP_BYTES_MAX, GossipMessage
from node.links.transport import Transport
from node.logger.lines import about
from node.machine.beat import await_beat
from node.replication.log_backlog import Backlog
from node.replication.outbox import ENTRY_ITEMS_MAX, Outbox, Waiting
from protocols.committee import Committee
from protocols.router import encode_frame

logger = logging.getLogger("econode.logs")

TICK_SECONDS = 1.0
WRITE_PAUSE_SECONDS = 0.1
"""The pause after an awaited write, so that items arriving meanwhile share the next entry."""
DATA_LOG_ENTRIES_MAX = LOG_ENTRIES_MAX * 9 // 10
DATA_LOG_BYTES_MAX = LOG_BYTES_MAX * 9 // 10
"""The limits at which earlier releases, which never compact their logs, stop writing data."""


class LogClosed(EconodeError):
    """The node cannot publish to its own log; the message says why."""


_FORKED = LogClosed("this node's log was forked, so nobody reads its new entries")


def _cut_entries(items: Sequence[bytes]) -> list[list[bytes]]:
    """The items in order, in as few entries as their bound allows."""
    entries: list[list[bytes]] = [[]]
    size = 0
    for item in items:
        size += len(item) + ITEM_OVERHEAD
        if entries[-1] and (size > AGAIN_BYTES_MAX or len(entries[-1]) == ENTRY_ITEMS_MAX):
            entries.append([])
            size = len(item) + ITEM_OVERHEAD
        entries[-1].append(item)
    return entries


class Logs:
    """This node's copy (replica) of all peers' logs, stored in its ledger.

    It is synchronised with the members of the network's founding committee, and with any account
    that starts an exchange by sending its log heads. While no member is connected, this node starts
    exchanges with the accounts that are.
    """

    def __init__(
        self,
        network: bytes,
        get_committee: Callable[[], Committee],
        key: PrivateKey,
        ledger: Ledger,
        transport: Transport,
        is_account: Callable[[bytes], bool],
    ) -> None:
        self.replica = Replica(Prover(network, {}))
        self.replica.preferred = {key.public}
        self.directory = Directory()
        self._network = network
        self._get_committee = get_committee
        self._key = key
        self._ledger = ledger
        self._transport = transport
        self._is_account = is_account
        self._exchange = AntiEntropy(self.replica, self._on_change, secrets.token_bytes(32))
        self._topic = f"/econode/1/{network.hex()[:16]}/logs"
        self._outbox = Outbox()
        self._backlog = Backlog(ledger)
        self._awaited = trio.Event()
        self._listeners: list[Callable[[Touched], None]] = []
        self._heard: set[bytes] = set()
        self._level_peers: set[bytes] = set()
        """The peers known to hold no entry of this node's log that this node lacks. It is filled
        only while `is_held_back`.
        """
        self._unasked: set[bytes] = set()
        self.is_held_back: Callable[[], bool] = lambda: False
        """While this is true, nothing is written to the own log."""
        self.partners: frozenset[bytes] = frozenset()
        """Non-members that this node deals with. Their logs have priority when space is short."""
        self._let_go: dict[bytes, int] = {}
        """For each author that has compacted its log, the position at which that log now begins.
        The ledger's rows before it are yet to be deleted.
        """

    async def load(self) -> None:
        """Load the stored logs. The own log comes first: it must be complete to be extended."""
        for _, _, proof in await self._ledger.read_forks():
            self._fold(self.replica.merge_fork(proof))
        authors = [author for author, _ in await self._ledger.read_log_authors()]
        for author in sorted(authors, key=lambda each: each != self._key.public):
            try:
                async with aclosing(replay_log(self._ledger, author, self.replica)) as changes:
                    async for change in changes:
                        self._fold(change)
            except ReplicaFull as full:
                logger.warning(
                    "the stored log of peer %s was loaded only in part, because it exceeds a"
                    " limit: %s",
                    *(author.hex()[:16], full),
                    extra=about("log_not_read", author=author),
                )
            if self.replica.get_start(author):
                self._let_go[author] = self.replica.get_start(author)

    async def run(self) -> None:
        """Exchange log entries with peers, until cancelled."""
        await self._transport.subscribe(self._topic, self._is_plausible)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._listen)
            self._start_writers(nursery)
            while True:
                members = self._get_committee().members
                self._exchange.preferred = self.partners.union(members)
                self.replica.preferred = {*self._exchange.preferred, self._key.public}
                for member in members:
                    if member != self._key.public:
                        self._exchange.add_peer(member)
                self._add_neighbours()
                self._write()
                self._ask_members()
                self._send(self._exchange.tick())
                await await_beat(TICK_SECONDS)

    def _add_neighbours(self) -> None:
        """Exchange logs with the connected accounts, if no member is there to pass them on."""
        connected = self._transport.list_connected()
        members = self._get_committee().members
        if not any(key in connected or key == self._key.public for key in members):
            for peer in filter(self._is_account, connected):
                self._exchange.add_peer(peer)

    def handle(self, peer: bytes, message: AntiEntropyMessage) -> None:
        """Handle an anti-entropy message. Raises InvalidBytes for one that no honest peer sends."""
        match message:
            case LogHeads():
                self._exchange.add_peer(peer)
                if message.root == self.replica.get_root():
                    self._note_held(peer, self.replica.get_count(self._key.public))
                lines = self._choose(message.lines)
                message = LogHeads(message.root, message.weight, lines)
            case LogRanges():
                self._note_held(peer, read_count(message, self._key.public))
                message = LogRanges(tuple(map(self._choose_range, message.ranges)))
            case LogEntries():
                if not self._is_account(message.author):
                    return
        self._send(self._exchange.handle(peer, message))

    def _choose(self, lines: tuple[HeadLine, ...]) -> tuple[HeadLine, ...]:
        return tuple(line for line in lines if self._is_account(line.author))

    def _choose_range(self, told: Range) -> Range:
        return Range(told.prefix, told.shorts, self._choose(told.lines))

    def append(self, items: Sequence[Item]) -> None:
        """Queue items for this node's log. They are written once that cannot fork the log. If too
        many are queued, the oldest are dropped.
        """
        self._outbox.put(items)

    async def write(self, item: Item) -> int:
        """Write one item to this node's log, and return its entry's position once it is on disk.

        This waits for as long as writing could fork the log. A cancelled call withdraws the item if
        it was not written yet. Raises LogClosed, OutboxFull or ReplicaFull.
        """
        if not self._is_account(self._key.public):
            raise LogClosed(
                "this node cannot publish data: its account never held credits, so no peer stores"
                " its log"
            )
        if self.replica.get_fork(self._key.public) is not None:
            raise _FORKED
        ticket = self._outbox.put_tracked(item)
        self._awaited.set()
        try:
            await ticket.done.wait()
        finally:
            self._outbox.withdraw(ticket)
        if ticket.failure is not None:
            raise ticket.failure
        await self._backlog.flush()
        return ticket.position

    def is_level_with(self, peer: bytes) -> bool:
        """Whether the peer has shown that this node has all entries of its own log that the peer
        has. If it has not, the peer is asked soon. Meaningful only while `is_held_back`.
        """
        if peer not in self._level_peers:
            self._unasked.add(peer)
        return peer in self._level_peers

    def skip_ahead(self, distance: int) -> None:
        """Restart this node's log `distance` positions ahead, and republish its current items.

        This is for a node that may have lost entries which unreachable peers still hold. Writing a
        second entry at one of those positions would be a fork, and peers would ignore the log for
        good. Raises ReplicaFull.
        """
        me = self._key.public
        if self.replica.get_fork(me) is not None:
            return
        position = self.replica.get_count(me) + distance
        said = [item for _, item in self.directory.list_said(me)]
        entries = _cut_entries([encode_item(item) for item in (Begin(position), *said)])
        previous = secrets.token_bytes(32)  # a restarted log links to no real entry
        entry = log.append(me, position, previous, read_clock_ms(), entries[0])
        proof = sign_head(self._key, self._network, entry.header)
        self._on_change(self.replica.merge_begin(ProvenEntry(entry, proof)))
        for items in entries[1:]:
            self._append(items)

    def list_alarms(self) -> list[str]:
        """Messages for the owner about peers' logs that are not kept here."""
        shortage = self.replica.describe_shortage()
        return [shortage] if shortage else []

    def take_fork(self, data: bytes) -> ForkProof:
        """Verify a proof that an author forked its log, and ignore that log from the fork on.
        Anti-entropy spreads the proof to other peers. Raises InvalidBytes or ReplicaFull.
        """
        fork = check_fork(data, Prover(self._network, {}))
        change = self.replica.merge_fork(data)
        if change.fork is not None:
            self._on_change(change)
        return fork

    def add_listener(self, callback: Callable[[Touched], None]) -> None:
        """Call `callback` with whatever changes in the directory from now on."""
        self._listeners.append(callback)

    def remove_listener(self, callback: Callable[[Touched], None]) -> None:
        self._listeners.remove(callback)

    def _start_writers(self, nursery: trio.Nursery) -> None:
        for writer in (self._write_awaited, self._backlog.run, self._drop_rows):
            nursery.start_soon(writer)

    async def _write_awaited(self) -> None:
        while True:
            await self._awaited.wait()
            self._awaited = trio.Event()
            self._write()
            await trio.sleep(WRITE_PAUSE_SECONDS)

    async def _drop_rows(self) -> None:
        while True:
            while self._let_go:
                author, start = self._let_go.popitem()
                await self._backlog.flush()  # store the compacting entry first
                await drop_rows(self._ledger, author, start)
            await await_beat(TICK_SECONDS)

    def _write(self) -> None:
        if not self.may_write():
            return
        self._shorten()
        while self._outbox and self._write_entry(self._outbox.take()):
            self._shorten()

    def _shorten(self, *, is_full: bool = False) -> None:
        """Discard the older part of the own log if it has grown long."""
        me = self._key.public
        if self.replica.get_fork(me) is not None:
            return
        while items := plan_begin(self.replica, self.directory, me, is_full=is_full):
            try:
                position = self._append(items)
            except ReplicaFull as full:
                logger.warning(
                    "this node could not compact the log of its published data: %s",
                    full,
                    extra=about("own_log_full"),
                )
                return
            logger.info(
                "the own log begins at entry %d now",
                self.replica.get_start(me),
                extra=about("own_log_shortened", position=position),
            )
            if is_full:
                return

    def _write_entry(self, taken: Sequence[Waiting]) -> bool:
        tickets = [each.ticket for each in taken if each.ticket is not None]
        if self.replica.get_fork(self._key.public) is not None:
            logger.error(
                "this node's own log is frozen, because two versions of it were signed with its"
                " key: %d items are not published",
                len(taken),
                extra=about("own_log_frozen"),
            )
            for ticket in tickets:
                ticket.fail(_FORKED)
            return False
        items = [each.data for each in taken]
        try:
            try:
                position = self._append(items)
            except ReplicaFull:
                self._shorten(is_full=True)
                position = self._append(items)
        except ReplicaFull as full:
            logger.warning(
                "this node cannot publish more data, because its log is full: %s",
                full,
                extra=about("own_log_full"),
            )
            for ticket in tickets:
                ticket.fail(full)
            return False
        for ticket in tickets:
            ticket.succeed(position)
        return True

    def _append(self, items: Sequence[bytes]) -> int:
        """Append an entry to the own log and gossip it. Raises ReplicaFull."""
        me, replica = self._key.public, self.replica
        position = replica.get_count(me)
        entry = log.append(me, position, replica.get_head(me), read_clock_ms(), items)
        proof = sign_head(self._key, self._network, entry.header)
        self._on_change(replica.merge(ProvenEntry(entry, proof)))
        self._announce(LogEntries(me, position + 1, (Carried(entry, proof),)))
        return position

    def _announce(self, entries: LogEntries) -> None:
        data = schema.encode(entries)
        if len(data) <= GOSSIP_BYTES_MAX:
            self._transport.publish(self._topic, data)

    def may_write(self) -> bool:
        """Whether this node knows enough of its own log to extend it without a fork."""
        committee = self._get_committee()
        me = self._key.public
        needed = min(committee.f + 1, committee.n - 1)
        if not committee.is_member(me) and not self.replica.get_count(me):
            needed = max(needed, 1)  # a non-member may have lost its log: ask at least one
        is_known = len(self._heard) >= needed
        return is_known and self.replica.is_whole(me) and not self.is_held_back()

    def _ask_members(self) -> None:
        """Ask members how much of this node's log they hold, until writing is safe."""
        if self.may_write():
            return
        me = self._key.public
        unheard = set(self._get_committee().members) - self._heard - {me}
        asked, self._unasked = sorted(unheard | self._unasked), set()
        self._send([(peer, self._exchange.ask_for(me)) for peer in asked])

    def _note_held(self, peer: bytes, held: int | None) -> None:
        """Record that a peer has `held` entries of this node's log. If this node has at least as
        many, the peer counts towards the confirmations that are needed before writing.
        """
        if held is None or held > self.replica.get_count(self._key.public):
            return
        if self._get_committee().is_member(peer):
            self._heard.add(peer)
        if self.is_held_back():
            self._level_peers.add(peer)

    async def _listen(self) -> None:
        async for message in self._transport.gossip:
            self._take_gossip(message)

    def _take_gossip(self, message: GossipMessage) -> None:
        try:
            value = cbor.decode_hop(message.data, size_max=GOSSIP_BYTES_MAX)
            self.handle(message.source, schema.convert(value, LogEntries))
        except InvalidBytes as error:
            self._transport.faults.note(message.source, f"gossip: {error}")

    def _is_plausible(self, source: bytes, data: bytes) -> bool:
        return self._is_account(source) and len(data) <= GOSSIP_BYTES_MAX

    def _send(self, sends: Sequence[tuple[bytes, AntiEntropyMessage]]) -> None:
        for peer, message in sends:
            self._transport.send(peer, encode_frame(message))

    def _on_change(self, change: Change) -> None:
        for proven in (*filter(None, [change.begun]), *change.entries):
            write = partial(self._ledger.append_log_entry, proven.entry, proven.proof)
            self._backlog.put(proven.count_bytes(), write)
            author = proven.entry.header.author
            if read_begin(proven.entry) is not None:
                self._let_go[author] = self.replica.get_start(author)
        if change.fork is not None:
            fork = change.fork
            logger.warning(
                "peer %s forked its log: it signed two different entries for one position, so its"
                " later entries are ignored",
                fork.author.hex()[:16],
                extra=about("log_forked", author=fork.author),
            )
            data = fork.encode()
            write = partial(self._ledger.put_fork, fork.author, fork.position, data)
            self._backlog.put(len(data), write)
        self._fold(change)

    def _fold(self, change: Change) -> None:
        if change.begun is not None:
            author = change.begun.entry.header.author
            self._tell(self.directory.begin(author, self.replica.get_start(author)))
        for proven in change.entries:
            self._tell(self.directory.apply(proven.entry))
        if change.fork is not None:
            author = change.fork.author
            self._tell(self.directory.freeze(author, self.replica.iterate(author)))

    def _tell(self, touched: Touched) -> None:
        for callback in tuple(self._listeners):
            callback(touched)

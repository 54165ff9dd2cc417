"""Writes this node's own signed log, and replicates the logs of all other accounts.

A peer's log holds its card (addresses and offers) and its application data.

New entries go out as gossip once they are on disk; anti-entropy over the links repairs what was
missed. Only accounts that hold credits have logs here, so strangers cannot fill the replica.

A node that lost its ledger must not begin its log anew: that would be a fork, and freeze it. So
nothing is written before f+1 members have shown how much of this node's log they hold, and the
entries that this node lacks have been fetched from them. A restored node that has no other members
to ask is held back by the feature `recovery` instead. If the log forks all the same, the node
begins a new one (`crdt/own_log.py`).
"""

import logging
import secrets
from collections.abc import Callable, Sequence
from contextlib import aclosing
from functools import partial

import trio

from crdt.antientropy import AntiEntropy, read_count
from crdt.directory import Directory, Touched
from crdt.exchange import AntiEntropyMessage, HeadLine, LogEntries, LogHeads, LogRanges, Range
from crdt.heads import ForkProof, Prover, check_fork
from crdt.items import LogItem, read_begin
from crdt.own_log import RENEWALS_MAX, LogEnded, OwnLog
from crdt.replica import (
    MergeEffect,
    Replica,
    ReplicaFull,
)
from crdt.upkeep import plan_begin
from identity import cbor, schema
from identity.errors import EconodeError, InvalidBytes
from identity.keys import PrivateKey
from node.ledger.ledger import Ledger
from node.ledger.log_replay import drop_rows, replay_log
from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.clock import read_timer_ms
from node.network.links.gossip import GOSSIP_BYTES_MAX, GossipMessage
from node.network.links.transport import Transport
from node.network.replication.log_backlog import LogBacklog
from node.network.replication.outbox import Outbox, OutboxItem
from node.pbft.driver import read_clock_ms
from protocols.pbft.committee import Committee
from protocols.router import encode_frame

logger = logging.getLogger("econode.logs")

TICK_SECONDS = 1.0
WRITE_PAUSE_SECONDS = 0.1
"""The pause after an awaited write, so that items arriving meanwhile share the next entry."""


class LogClosed(EconodeError):
    """The node cannot publish to its own log; the message says why."""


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
        self._own_log = OwnLog(network, key, self.replica, self.directory, self._on_change)
        self._freeze_alarm = ""
        self.is_copy_running: Callable[[], bool] = lambda: False
        """Whether another process uses this node's key, and would fork a new log, too."""
        self._topic = f"/econode/1/{network.hex()[:16]}/logs"
        self._outbox = Outbox()
        self._backlog = LogBacklog(ledger)
        self._write_requested = trio.Event()
        self._listeners: list[Callable[[Touched], None]] = []
        self._confirmed_members: set[bytes] = set()
        self._caught_up_with: set[bytes] = set()
        """The peers known to hold no entry of this node's log that this node lacks. It is filled
        only while `is_held_back`.
        """
        self._peers_to_ask: set[bytes] = set()
        self.is_held_back: Callable[[], bool] = lambda: False
        """While this is true, nothing is written to the own log."""
        self.partners: frozenset[bytes] = frozenset()
        """Non-members that this node deals with. Their logs have priority when space is short."""
        self._compacted_starts: dict[bytes, int] = {}
        """For each author that has compacted its log, the position at which that log now begins.
        The ledger's rows before it are yet to be deleted.
        """

    async def load(self) -> None:
        """Load the stored logs. The own log comes first: it must be complete to be extended."""
        me = self._key.public
        await self._load_log(me)  # before its fork, so that a new log repeats what that cuts off
        for _, _, proof in await self._ledger.read_forks():
            self._update_directory(self.replica.merge_fork(proof))
        for author, _ in await self._ledger.read_log_authors():
            if author != me:
                await self._load_log(author)
            if self.replica.get_start(author):
                self._compacted_starts[author] = self.replica.get_start(author)

    async def _load_log(self, author: bytes) -> None:
        try:
            async with aclosing(replay_log(self._ledger, author, self.replica)) as changes:
                async for change in changes:
                    self._update_directory(change)
        except ReplicaFull as full:
            logger.warning(
                "the stored log of peer %s was loaded only in part, because it exceeds a limit: %s",
                author.hex()[:16],
                full,
                extra=about("log_not_read", author=author),
            )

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
                await self._publish()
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
                    self._note_peer_count(peer, self.replica.get_count(self._key.public))
                lines = self._filter_to_accounts(message.lines)
                message = LogHeads(message.root, message.weight, lines)
            case LogRanges():
                self._note_peer_count(peer, read_count(message, self._key.public))
                message = LogRanges(tuple(map(self._filter_range, message.ranges)))
            case LogEntries():
                if not self._is_account(message.author):
                    return
        self._send(self._exchange.handle(peer, message))

    def note_link(self, peer: bytes) -> None:
        """Compare logs soon with a peer whose link changed: a restart makes it forget this node."""
        self._exchange.wake(peer)

    def _filter_to_accounts(self, lines: tuple[HeadLine, ...]) -> tuple[HeadLine, ...]:
        return tuple(line for line in lines if self._is_account(line.author))

    def _filter_range(self, range_: Range) -> Range:
        return Range(range_.prefix, range_.shorts, self._filter_to_accounts(range_.lines))

    def append(self, items: Sequence[LogItem]) -> None:
        """Queue items for this node's log. They are written once that cannot fork the log. If too
        many are queued, the oldest are dropped.
        """
        self._outbox.put(items)

    def hurry(self) -> None:
        """Write the queued items now, and not at the next tick, if that cannot fork the log."""
        self._write_requested.set()

    async def write(self, item: LogItem) -> int:
        """Write one item to this node's log, and return its entry's position once it is on disk.

        This waits for as long as writing could fork the log. A cancelled call withdraws the item if
        it was not written yet. Raises LogClosed, OutboxFull or ReplicaFull.
        """
        if not self._is_account(self._key.public):
            raise LogClosed(
                "this node cannot publish data: its account never held credits, so no peer stores"
                " its log"
            )
        if self._freeze_alarm:
            raise LogClosed(self._freeze_alarm)
        ticket = self._outbox.put_tracked(item)
        self._write_requested.set()
        try:
            await ticket.done.wait()
        finally:
            self._outbox.withdraw(ticket)
        if ticket.failure is not None:
            raise ticket.failure
        await self._backlog.flush()
        return ticket.position

    def poll_caught_up_with(self, peer: bytes) -> bool:
        """Whether the peer has shown that this node has all entries of its own log that the peer
        has. If it has not, the peer is asked soon. Meaningful only while `is_held_back`.
        """
        if peer not in self._caught_up_with:
            self._peers_to_ask.add(peer)
        return peer in self._caught_up_with

    def skip_ahead(self, distance: int) -> None:
        """Restart this node's log `distance` positions ahead, and republish its current items.

        This is for a node that may have lost entries which unreachable peers still hold. Writing a
        second entry at one of those positions would be a fork. Raises ReplicaFull.
        """
        if not self._own_log.has_ended:
            position = self.replica.get_count(self._key.public) + distance
            self._own_log.restart(position, read_clock_ms())

    def list_alarms(self) -> list[str]:
        """Messages for the owner about a frozen own log, and peers' logs that are not kept here."""
        return [alarm for alarm in (self._freeze_alarm, self.replica.describe_shortage()) if alarm]

    def take_fork(self, data: bytes) -> ForkProof:
        """Verify a proof that an author forked its log, and ignore that log from the fork on.
        Anti-entropy spreads the proof to other peers. Raises InvalidBytes or ReplicaFull.
        """
        fork = check_fork(data, Prover(self._network, {}))
        change = self.replica.merge_fork(data)
        if change.fork is not None:
            self._on_change(change)
        elif fork in self.replica.list_former_forks():
            self._store_fork(fork)
        return fork

    def add_listener(self, callback: Callable[[Touched], None]) -> None:
        """Call `callback` with whatever changes in the directory from now on."""
        self._listeners.append(callback)

    def remove_listener(self, callback: Callable[[Touched], None]) -> None:
        self._listeners.remove(callback)

    def _start_writers(self, nursery: trio.Nursery) -> None:
        for writer in (self._write_awaited, self._backlog.run, self._delete_compacted_rows):
            nursery.start_soon(writer)

    async def _write_awaited(self) -> None:
        while True:
            await self._write_requested.wait()
            self._write_requested = trio.Event()
            await self._publish()
            await trio.sleep(WRITE_PAUSE_SECONDS)

    async def _delete_compacted_rows(self) -> None:
        while True:
            while self._compacted_starts:
                author, start = self._compacted_starts.popitem()
                await self._backlog.flush()  # store the compacting entry first
                await drop_rows(self._ledger, author, start)
            await await_beat(TICK_SECONDS)

    async def _publish(self) -> None:
        """Write the queued items, and announce the new entries once they are on disk."""
        self._renew_if_ended()
        self._write()
        if self._own_log.unstored:
            position = self._own_log.unstored[-1].entry.header.position
            await self._backlog.flush()
            for message in self._own_log.mark_stored(position):
                self._announce(message)

    def _renew_if_ended(self) -> None:
        obstacle = self._try_renewal() if self._own_log.has_ended else ""
        alarm = ""
        if obstacle:
            alarm = f"this node's own log is frozen, so it publishes nothing: {obstacle}"
        if alarm and alarm != self._freeze_alarm:
            logger.error("%s", alarm, extra=about("own_log_frozen"))
        self._freeze_alarm = alarm

    def _try_renewal(self) -> str:
        """Begin a new log, or else return the reason against it."""
        if self.is_copy_running():
            return "a copy of this home is running. A new log begins once that has stopped"
        if not self._own_log.may_renew(read_timer_ms()):
            return (
                f"it has forked again after {RENEWALS_MAX} new beginnings, so a copy of this home"
                " is probably running with the same key. Stop the copy, and restart this node"
            )
        if not self._has_enough_confirmations():
            return "it has forked. A new log begins once enough peers have answered"
        try:
            self._own_log.renew(read_clock_ms(), read_timer_ms())
        except ReplicaFull as full:
            return str(full)
        logger.warning(
            "this node has begun a new log with its present offers and data. The former one had"
            " forked, as happens when a home goes back to an older copy",
            extra=about("own_log_renewed", position=self.replica.get_start(self._key.public)),
        )
        return ""

    def _write(self) -> None:
        if not self.may_write():
            return
        self._compact()
        while self._outbox and self._write_entry(self._outbox.take()):
            self._compact()

    def _compact(self, *, is_full: bool = False) -> None:
        """Discard the older part of the own log if it has grown long."""
        me = self._key.public
        if self._own_log.has_ended:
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

    def _write_entry(self, batch: Sequence[OutboxItem]) -> bool:
        tickets = [queued.ticket for queued in batch if queued.ticket is not None]
        items = [queued.data for queued in batch]
        try:
            try:
                position = self._append(items)
            except ReplicaFull:
                self._compact(is_full=True)
                position = self._append(items)
        except LogEnded:
            self._outbox.put_back(batch)  # for the new log
            return False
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
        return self._own_log.append(items, read_clock_ms())

    def _announce(self, entries: LogEntries) -> None:
        data = schema.encode(entries)
        if len(data) <= GOSSIP_BYTES_MAX:
            self._transport.publish(self._topic, data)

    def may_write(self) -> bool:
        """Whether this node knows enough of its own log to extend it without a fork."""
        is_open = self.replica.is_whole(self._key.public) and not self._own_log.has_ended
        return is_open and self._has_enough_confirmations()

    def _has_enough_confirmations(self) -> bool:
        committee = self._get_committee()
        me = self._key.public
        needed = min(committee.f + 1, committee.n - 1)
        if not committee.is_member(me) and not self.replica.get_count(me):
            needed = max(needed, 1)  # a non-member may have lost its log: ask at least one
        return len(self._confirmed_members) >= needed and not self.is_held_back()

    def _ask_members(self) -> None:
        """Ask members how much of this node's log they hold, until writing is safe."""
        if self.may_write():
            return
        me = self._key.public
        unconfirmed = set(self._get_committee().members) - self._confirmed_members - {me}
        asked = sorted(unconfirmed | self._peers_to_ask)
        self._peers_to_ask = set()
        self._send([(peer, self._exchange.ask_for(me)) for peer in asked])

    def _note_peer_count(self, peer: bytes, count: int | None) -> None:
        """Record that a peer has `count` entries of this node's log. If this node has at least as
        many, the peer counts towards the confirmations that are needed before writing.
        """
        if count is None or self._own_log.lacks_entries(count):
            return
        if self._get_committee().is_member(peer):
            self._confirmed_members.add(peer)
        if self.is_held_back():
            self._caught_up_with.add(peer)

    async def _listen(self) -> None:
        async for message in self._transport.gossip:
            self._handle_gossip(message)

    def _handle_gossip(self, message: GossipMessage) -> None:
        try:
            value = cbor.decode_hop(message.data, size_max=GOSSIP_BYTES_MAX)
            self.handle(message.source, schema.convert(value, LogEntries))
        except InvalidBytes as error:
            self._transport.faults.note(message.source, f"gossip: {error}")

    def _is_plausible(self, source: bytes, data: bytes) -> bool:
        return self._is_account(source) and len(data) <= GOSSIP_BYTES_MAX

    def _send(self, sends: Sequence[tuple[bytes, AntiEntropyMessage]]) -> None:
        for peer, message in sends:
            self._transport.send(peer, encode_frame(self._own_log.without_unstored(message)))

    def _on_change(self, change: MergeEffect) -> None:
        for proven in (*filter(None, [change.begun]), *change.entries):
            write = partial(self._ledger.append_log_entry, proven.entry, proven.proof)
            self._backlog.put(proven.count_bytes(), write)
            author = proven.entry.header.author
            if read_begin(proven.entry) is not None:
                self._compacted_starts[author] = self.replica.get_start(author)
        if change.fork is not None:
            fork = change.fork
            logger.warning(
                "peer %s forked its log: it signed two different entries for one position, so its"
                " later entries are ignored until it begins a new log",
                fork.author.hex()[:16],
                extra=about("log_forked", author=fork.author),
            )
            self._store_fork(fork)
        self._update_directory(change)

    def _store_fork(self, fork: ForkProof) -> None:
        data = fork.encode()
        write = partial(self._ledger.put_fork, fork.author, fork.position, data)
        self._backlog.put(len(data), write)

    def _update_directory(self, change: MergeEffect) -> None:
        for touched in self._own_log.fold(change):
            for callback in tuple(self._listeners):
                callback(touched)

"""Anti-entropy: peers find the log entries that they lack, and pull them from each other.

Each author writes one append-only, hash-linked log, and each peer holds a replica of many authors'
logs. This module does no I/O: it takes messages, and returns messages.

At each tick, a peer sends its root, a fingerprint of all its logs, to the other peers. Of two peers
whose roots differ, the one that holds less starts a descent: it asks for the fingerprints of ranges
of authors (`crdt/ranges.py`), and splits the ranges that differ from its own. A small range is
answered with lines, which give the length and latest hash of each author's log; so a small network
exchanges only lines. The peer then sends a want, a request for the entries that it lacks.
Afterwards it holds more, and the other peer descends if it lacks anything.

A descent pauses while many entries are being pulled, and resumes where it stopped. The peer that
responds keeps no state for it. A lost message delays it by WANT_TICKS.

A fork is two different entries of one author at one position; the log is then frozen, and counts
only up to there. Two peers find a fork by comparing marks: the hashes of a log's last entry, and of
the entries 1, 3, 7, 15... positions before it. Each exchange at least halves the stretch in which
the fork can be, until every replica is frozen at the last common entry.

This is range-based set reconciliation (Meyer, 2022, arXiv:2212.13567) over ranges whose bounds
follow from the hashes of authors, as in the Merkle trees of Dynamo (DeCandia et al., SOSP 2007).
"""

import hashlib
from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from crdt.exchange import (
    ENTRIES_MAX,
    LINES_MAX,
    RANGES_MAX,
    SALT_BYTES,
    SHORTS_BYTES,
    WANTS_MAX,
    AntiEntropyMessage,
    CarriedEntry,
    HeadLine,
    LogAsk,
    LogEntries,
    LogHeads,
    LogRanges,
    LogWant,
    Range,
    RangeAsk,
    Want,
    list_marks,
)
from crdt.ranges import DIGITS, PLACE_DIGITS, SHORT_BYTES, locate, shorten
from crdt.replica import (
    ENTRY_BYTES_MAX,
    EntryWithProof,
    MergeEffect,
    Replica,
    ReplicaFull,
    find_generation,
)
from identity.errors import InvalidSchema

PEERS_MAX = 256
TURN_TICKS = 16
"""We exchange with at most PEERS_MAX peers at a time. After this many ticks, a peer that is not
preferred may lose its slot to one that is waiting.
"""
WAITING_MAX = 4_096
SILENT_TICKS = 120
"""A peer that sent nothing for this long is dropped."""
LIST_ALWAYS = 16
"""A request for a range with at most this many authors is answered with their lines, and not with
the fingerprints of subranges.
"""
REPLY_BYTES_MAX = ENTRY_BYTES_MAX
"""The size at which a response with entries takes no more of them."""
ANSWER_BYTES_MAX = 64 * 1024
"""The size at which a response with ranges takes no more of them."""
PEER_BYTES_TICK_MAX = 8 * 1024 * 1024
"""The most bytes sent to one peer between two ticks. Its further requests are dropped."""
STACK_MAX = 4_096
"""The most ranges that a descent queues. The next descent finds the rest."""
PULLS_MAX = 1_024
PULLS_PAUSE = 256
"""A descent pauses while this many authors wait to be pulled from the peer."""
WANTS_OPEN_MAX = 512
WANTS_OPEN_FIRST = 64
WANTS_OPEN_MIN = 8
"""Limits on a peer's unanswered wants.

The limit starts at WANTS_OPEN_FIRST, and doubles or halves each tick, depending on whether the peer
responds in time.
"""
CONFLICTS_MAX = 16
"""The most logs that contradict a peer's for which one response lists all our marks."""
WANT_TICKS = 2
"""A request without a response is repeated after this many ticks. A repeated want may go to another
peer.
"""
WANT_TICKS_MAX = 30
"""While a peer keeps sending entries, our wants to it expire only after this many ticks, and not
after WANT_TICKS. So a slow peer is not asked twice for the same entries.
"""
PATIENCE_TICKS = 4
"""Normally only the peer that holds less starts a descent. If the roots still differ after this
many ticks, the peer that holds more starts one too: the other may be refusing its entries, and
would then never catch up.
"""
EQUAL_TICKS = 5
"""Peers that have exchanged equal roots send them again only after this long."""
IDLE_AFTER_TICKS = 60
IDLE_TICKS = 30
"""This replaces EQUAL_TICKS once the roots have been equal for IDLE_AFTER_TICKS."""
PAUSE_TICKS_MAX = 16
"""The pause between descents that find nothing doubles up to this limit."""

Sends = list[tuple[bytes, AntiEntropyMessage]]
"""(peer, message) pairs, to be sent in this order."""
_UNCONDITIONAL = -1
"""Stands for the length of a peer's log in a pull that is sent however long our log is."""
_LINE_BYTES = 96
_MARK_BYTES = 34
"""The approximate encoded sizes of a line without marks, and of one mark."""


@dataclass(slots=True)
class _Peer:
    """The state of our exchange with one peer.

    `ranges_to_ask` has the ranges to ask for, and `asked_ranges` the ranges that await a response.
    `pulls` maps an author to the position to pull from and the number of entries that the peer has.
    `again` is the tick from which another descent may begin, and `delivered_tick` the last tick
    that brought entries. `received_root` and `sent_root` are the last roots received and sent.
    `started_tick` is the tick when the exchange began, and `last_message_tick` that of the peer's
    last message. `equal_ticks` counts the ticks for which the roots have been equal.
    """

    again: int
    ranges_to_ask: list[str] = field(default_factory=list)
    asked_ranges: list[str] = field(default_factory=list)
    asked_tick: int = 0
    salt: bytes = b""
    pulls: dict[bytes, tuple[int, int]] = field(default_factory=dict)
    open: int = 0
    open_wants_max: int = WANTS_OPEN_FIRST
    pause_ticks: int = 0
    has_delivered: bool = False
    delivered_tick: int = 0
    bytes_sent: int = 0
    received_root: bytes = b""
    sent_root: bytes = b""
    root_sent_tick: int = 0
    started_tick: int = 0
    last_message_tick: int = 0
    equal_ticks: int = 0

    def is_busy(self) -> bool:
        return bool(self.ranges_to_ask or self.asked_ranges or self.pulls or self.open)

    def stop_descent(self) -> None:
        self.ranges_to_ask.clear()
        self.asked_ranges.clear()


class AntiEntropy:
    """Synchronises one replica with its peers.

    `on_change` is called with each change of the replica. `seed` is secret and random; the salts of
    fingerprints are derived from it.
    """

    def __init__(
        self, replica: Replica, on_change: Callable[[MergeEffect], None], seed: bytes
    ) -> None:
        self._replica = replica
        self._on_change = on_change
        self._seed = seed
        self._salt_counter = 0
        self._peers: dict[bytes, _Peer] = {}
        self._slotless_state = _Peer(0)
        """One state that all peers without a slot share."""
        self._open_wants: dict[bytes, tuple[bytes, int]] = {}
        """For each author with an unanswered want, the peer that was asked and the tick."""
        self._ticks = 0
        self._waiting: dict[bytes, int] = {}
        """Peers that wait for a slot, longest first, each with the tick of its last request."""
        self.preferred: Collection[bytes] = frozenset()
        """Peers that always get a slot. The others take turns if there are too many."""

    def add_peer(self, peer: bytes) -> bool:
        """Start exchanging with `peer`. Returns False if it must wait, as all slots are taken."""
        if peer in self._peers:
            return True
        if len(self._peers) >= PEERS_MAX:
            evicted = self._choose_peer_to_evict(is_urgent=True) if peer in self.preferred else None
            if evicted is None:
                if peer in self._waiting or len(self._waiting) < WAITING_MAX:
                    self._waiting[peer] = self._ticks
                return False
            self.remove_peer(evicted)
        self._waiting.pop(peer, None)
        self._peers[peer] = _Peer(
            self._ticks, started_tick=self._ticks, last_message_tick=self._ticks
        )
        return True

    def get_peers(self) -> Collection[bytes]:
        """The peers that we exchange with now."""
        return self._peers.keys()

    def _rotate_peers(self) -> None:
        """Forget peers that are gone. The peer that has waited longest replaces one that had its
        turn."""
        silence_cutoff = self._ticks - SILENT_TICKS
        for silent_peer in [
            key for key, peer in self._peers.items() if peer.last_message_tick < silence_cutoff
        ]:
            self.remove_peer(silent_peer)
        for key, asked_tick in list(self._waiting.items()):
            if asked_tick < self._ticks - TURN_TICKS:
                del self._waiting[key]
                continue
            if len(self._peers) >= PEERS_MAX:
                evicted = self._choose_peer_to_evict(is_urgent=False)
                if evicted is None:
                    return
                self.remove_peer(evicted)
            self.add_peer(key)

    def _choose_peer_to_evict(self, *, is_urgent: bool) -> bytes | None:
        """Choose the peer that must give up its slot: of those that are not preferred, the one that
        has had it longest. Unless `is_urgent`, it must be idle and have had its turn. None if there
        is no such peer.
        """
        for key, peer in self._peers.items():  # in the order they came
            if key in self.preferred:
                continue
            had_turn = peer.started_tick <= self._ticks - TURN_TICKS
            if is_urgent or (had_turn and not peer.is_busy()):
                return key
        return None

    def remove_peer(self, peer: bytes) -> None:
        self._peers.pop(peer, None)
        for author in [wanted for wanted, (owner, _) in self._open_wants.items() if owner == peer]:
            del self._open_wants[author]

    def tick(self) -> Sends:
        """Return the messages that are due for each peer. Call it about once a second."""
        self._ticks += 1
        self._slotless_state.bytes_sent = 0
        self._rotate_peers()
        oldest = self._ticks - WANT_TICKS
        self._close_overdue()
        heads = self._make_heads(())
        sends: Sends = []
        for key, peer in self._peers.items():
            peer.bytes_sent = 0
            if peer.asked_ranges and peer.asked_tick <= oldest:
                peer.ranges_to_ask += peer.asked_ranges
                peer.asked_ranges = []
            is_equal = peer.received_root == peer.sent_root == heads.root
            peer.equal_ticks = peer.equal_ticks + 1 if is_equal else 0
            if not is_equal or self._ticks >= peer.root_sent_tick + self._choose_interval(peer):
                peer.sent_root = heads.root
                peer.root_sent_tick = self._ticks
                sends.append((key, heads))
            sends += self._advance(key, peer)
        return sends

    def _choose_interval(self, peer: _Peer) -> int:
        # A silent peer may have given our slot away, and drops waiting peers after TURN_TICKS.
        is_responsive = self._ticks <= peer.last_message_tick + IDLE_TICKS + EQUAL_TICKS
        if is_responsive and peer.equal_ticks > IDLE_AFTER_TICKS:
            return IDLE_TICKS
        return EQUAL_TICKS

    def wake(self, peer: bytes) -> None:
        """End the long pauses between the roots that are sent to `peer`."""
        if peer in self._peers:
            self._peers[peer].equal_ticks = 0

    def ask_for(self, author: bytes) -> LogAsk:
        """Make a request for the length of `author`'s log at a peer.

        `read_count` reads the response.
        """
        return LogAsk(self._make_salt(), (RangeAsk(locate(author), 0),))

    def handle(self, peer: bytes, message: AntiEntropyMessage) -> Sends:
        """Take a message of `peer`. Raises InvalidBytes for one that no honest peer sends; the
        entries before the fault have been merged."""
        state = self._peers.get(peer, self._slotless_state)
        state.last_message_tick = self._ticks
        match message:
            case LogAsk():
                return [(peer, answer) for answer in self._answer_ask(state, message)]
            case LogWant():
                return [(peer, answer) for answer in self._answer_wants(state, message)]
            case LogEntries():
                return self._handle_entries(peer, state, message)
        if state is self._slotless_state:
            return []
        if isinstance(message, LogHeads):
            return self._handle_heads(peer, state, message)
        return self._handle_ranges(peer, state, message)

    def _handle_heads(self, peer: bytes, state: _Peer, message: LogHeads) -> Sends:
        state.received_root = message.root
        sends = self._compare_lines(peer, state, message.lines)
        root = self._replica.get_root()
        if message.root == root:
            state.stop_descent()
            state.again = self._ticks
            state.pause_ticks = 0
            state.has_delivered = False
        elif not state.is_busy():
            ours = self._replica.get_weight()
            theirs = message.weight
            holds_less = ours < theirs or (ours == theirs and root < message.root)
            delay_ticks = 0 if holds_less else PATIENCE_TICKS
            if self._ticks >= state.again + delay_ticks:
                self._start_descent(state)
        return [*sends, *self._advance(peer, state)]

    def _start_descent(self, state: _Peer) -> None:
        """Start a descent at the range of all authors. If the previous descent brought no entries,
        the pause before the next one is doubled.
        """
        state.pause_ticks = (
            0 if state.has_delivered else min(2 * state.pause_ticks + 1, PAUSE_TICKS_MAX)
        )
        state.again = self._ticks + state.pause_ticks
        state.has_delivered = False
        state.ranges_to_ask, state.salt = (
            [""],
            self._make_salt(),
        )  # the empty prefix covers all authors

    def _handle_ranges(self, peer: bytes, state: _Peer, message: LogRanges) -> Sends:
        asked = set(state.asked_ranges)
        sends = Sends()
        for peer_range in message.ranges:
            if peer_range.prefix not in asked:
                continue
            asked.remove(peer_range.prefix)
            if peer_range.shorts:
                self._compare(state, peer_range)
            elif not all(
                locate(line.author).startswith(peer_range.prefix) for line in peer_range.lines
            ):
                raise InvalidSchema("a line outside of its range")
            else:
                sends += self._compare_lines(peer, state, peer_range.lines)
        if len(asked) < len(state.asked_ranges):
            state.ranges_to_ask += [prefix for prefix in state.asked_ranges if prefix in asked]
            state.asked_ranges = []
        return [*sends, *self._advance(peer, state)]

    def _compare(self, state: _Peer, peer_range: Range) -> None:
        if len(peer_range.shorts) != SHORTS_BYTES or len(peer_range.prefix) == PLACE_DIGITS:
            raise InvalidSchema("not the fingerprints of a range")
        ours = shorten(state.salt, self._replica.get_ranges().split(peer_range.prefix))
        for index, digit in enumerate(DIGITS):
            span = slice(index * SHORT_BYTES, (index + 1) * SHORT_BYTES)
            if ours[span] != peer_range.shorts[span] and len(state.ranges_to_ask) < STACK_MAX:
                state.ranges_to_ask.append(peer_range.prefix + digit)

    def _compare_lines(self, peer: bytes, state: _Peer, lines: tuple[HeadLine, ...]) -> Sends:
        """Compare a peer's lines with our logs, and queue the entries to pull from it. If some of
        its logs contradict ours, returns a message with all our marks for them, so that it can
        locate the fork.
        """
        contradicted: list[HeadLine] = []
        for line in lines:
            conflict = self._find_conflict(line)
            is_short = len(line.marks) == 1 and line.count > 1
            if conflict is not None and is_short and len(contradicted) < CONFLICTS_MAX:
                contradicted.append(self._make_line(line.author, with_marks=True))
            pull = self._find_pull(line, conflict)
            if pull is not None and (line.author in state.pulls or len(state.pulls) < PULLS_MAX):
                state.pulls[line.author] = pull
        if contradicted:
            return [(peer, self._make_heads(tuple(contradicted)))]
        return []

    def _find_conflict(self, line: HeadLine) -> int | None:
        """The lowest position among the line's marks at which our entry differs, or None."""
        conflict = None
        for position, mark in zip(list_marks(line.count), line.marks, strict=False):
            ours = self._replica.get_hash(line.author, position)
            if ours is not None and ours != mark:
                conflict = position
        return conflict

    def _find_pull(self, line: HeadLine, conflict: int | None) -> tuple[int, int] | None:
        """Decide whether to pull from the log that a peer's `line` describes. Returns the first
        position to request and the length of the peer's log, or None if nothing is needed. The
        length is `_UNCONDITIONAL` if the request is for evidence of a fork or for a later
        generation, and must be sent even if our log is as long.
        """
        count = self._replica.get_count(line.author)
        fork = self._replica.get_fork(line.author)
        peer_generation = find_generation(line.count, line.fork)
        generations_ahead = peer_generation - self._replica.get_generation(line.author)
        if generations_ahead:
            return (count, _UNCONDITIONAL) if generations_ahead > 0 else None
        if conflict is not None:
            return conflict, _UNCONDITIONAL
        if line.fork is not None and (fork is None or line.fork < fork.position):
            return min(count, line.fork), _UNCONDITIONAL
        if line.count <= count or (fork is not None and fork.position <= count):
            return None
        return count, line.count

    def _advance(self, peer: bytes, state: _Peer) -> Sends:
        """Ask for the next entries and the next ranges, as far as the bounds allow."""
        sends: Sends = []
        is_half_empty = 2 * state.open <= state.open_wants_max
        if state.pulls and is_half_empty and (wants := self._pick_wants(peer, state)):
            sends.append((peer, LogWant(tuple(wants))))
        if state.ranges_to_ask and not state.asked_ranges and len(state.pulls) < PULLS_PAUSE:
            state.asked_ranges = state.ranges_to_ask[-RANGES_MAX:]
            del state.ranges_to_ask[-RANGES_MAX:]
            state.asked_tick = self._ticks
            ranges = self._replica.get_ranges()
            asks = tuple(RangeAsk(prefix, ranges.count(prefix)) for prefix in state.asked_ranges)
            sends.append((peer, LogAsk(state.salt, asks)))
        return sends

    def _pick_wants(self, peer: bytes, state: _Peer) -> list[Want]:
        wants: list[Want] = []
        while state.pulls and state.open < state.open_wants_max and len(wants) < WANTS_MAX:
            author = next(iter(state.pulls))
            start, count = state.pulls.pop(author)
            if count != _UNCONDITIONAL:
                start = max(start, self._replica.get_count(author))
            if (count == _UNCONDITIONAL or start < count) and self._try_open_want(
                peer, state, author
            ):
                wants.append(Want(author, start))
        return wants

    def _try_open_want(self, peer: bytes, state: _Peer, author: bytes) -> bool:
        """Record an open want.

        Returns False if the author is already requested, or the peer is at its limit.
        """
        if author in self._open_wants or state.open >= state.open_wants_max:
            return False
        self._open_wants[author] = (peer, self._ticks)
        state.open += 1
        return True

    def _close_overdue(self) -> None:
        """Expire overdue wants, so that any peer may be asked, and adjust each peer's limit of
        wants.
        """
        overdue = [author for author in self._open_wants if self._is_overdue(author)]
        late = {self._open_wants[author][0] for author in overdue}
        for author in overdue:
            self._close(author)
        for key, peer in self._peers.items():
            if key in late:
                peer.open_wants_max = max(peer.open_wants_max // 2, WANTS_OPEN_MIN)
            elif peer.delivered_tick == self._ticks - 1:
                peer.open_wants_max = min(2 * peer.open_wants_max, WANTS_OPEN_MAX)

    def _is_overdue(self, author: bytes) -> bool:
        peer, tick = self._open_wants[author]
        last_progress_tick = max(tick, self._peers[peer].delivered_tick)
        return (
            last_progress_tick <= self._ticks - WANT_TICKS or tick <= self._ticks - WANT_TICKS_MAX
        )

    def _close(self, author: bytes) -> None:
        peer, _ = self._open_wants.pop(author)
        self._peers[peer].open -= 1

    def _make_salt(self) -> bytes:
        self._salt_counter += 1
        return hashlib.sha256(self._seed + self._salt_counter.to_bytes(8, "big")).digest()[
            :SALT_BYTES
        ]

    def _answer_ask(self, state: _Peer, message: LogAsk) -> list[LogRanges]:
        ranges = self._replica.get_ranges()
        answers = list[Range]()
        size = 0
        for ask in message.ranges:
            if size > ANSWER_BYTES_MAX or state.bytes_sent > PEER_BYTES_TICK_MAX:
                break
            count = ranges.count(ask.prefix)
            # If the asking peer has at most half of these authors, most subranges differ anyway, so
            # sending the lines at once saves round trips.
            if count <= LIST_ALWAYS or (count <= LINES_MAX and 2 * ask.count <= count):
                authors = ranges.list_authors(ask.prefix)
                answers.append(Range(ask.prefix, b"", tuple(map(self._make_line, authors))))
                added = sum(
                    _LINE_BYTES + _MARK_BYTES * len(line.marks) for line in answers[-1].lines
                )
            else:
                shorts = shorten(message.salt, ranges.split(ask.prefix))
                answers.append(Range(ask.prefix, shorts, ()))
                added = SHORTS_BYTES
            size += added
            state.bytes_sent += added
        return [LogRanges(tuple(answers))] if answers else []

    def _answer_wants(self, state: _Peer, message: LogWant) -> list[LogEntries]:
        answers: list[LogEntries] = []
        bytes_left = min(REPLY_BYTES_MAX, PEER_BYTES_TICK_MAX - state.bytes_sent)
        for want in message.wants:
            if bytes_left <= 0:
                break
            begin = self._replica.get_begin(want.author)
            if begin is not None and want.start >= self._replica.get_start(want.author):
                begin = None
            # If the peer asks for entries that the author has discarded, it is sent `begin`, the
            # entry that says where the log now begins. A peer of an older release cannot use that,
            # so only one further entry is sent with it.
            entries = self._replica.entries_since(
                want.author, want.start, count_max=1 if begin else ENTRIES_MAX, bytes_max=bytes_left
            )
            fork = self._replica.get_fork(want.author)
            proof = fork.encode() if fork else None
            size = sum(proven.count_bytes() for proven in entries) + len(proof or b"")
            size += begin.count_bytes() if begin else 0
            bytes_left -= size
            state.bytes_sent += size
            if entries or proof:
                carried = tuple(CarriedEntry(proven.entry, proven.proof) for proven in entries)
                count = self._replica.get_count(want.author)
                start = CarriedEntry(begin.entry, begin.proof) if begin else None
                answers.append(LogEntries(want.author, count, carried, proof, start))
        return answers

    def _handle_entries(self, peer: bytes, state: _Peer, message: LogEntries) -> Sends:
        author = message.author
        replica = self._replica
        if author in self._open_wants and self._open_wants[author][0] == peer:
            self._close(author)
        count_before = replica.get_count(author)
        try:
            if message.fork is not None:
                self._merge_fork(author, message.fork, state)
            if message.begin is not None:
                self._report_change(
                    replica.merge_begin(_unwrap_entry(author, message.begin)), state
                )
            for carried in message.entries:
                self._report_change(replica.merge(_unwrap_entry(author, carried)), state)
        except ReplicaFull:  # not the peer's fault: just stop pulling
            return []
        if state is self._slotless_state:
            return []
        start = self._find_next_position(message, count_before)
        if start is not None and self._try_open_want(peer, state, author):
            return [(peer, LogWant((Want(author, start),))), *self._advance(peer, state)]
        return self._advance(peer, state)

    def _find_next_position(self, message: LogEntries, count_before: int) -> int | None:
        """The position from which to pull further entries, or None.

        We held `count_before` entries before this message.
        """
        author = message.author
        count = self._replica.get_count(author)
        fork = self._replica.get_fork(author)
        if fork is not None and fork.position <= count:
            return None
        if message.entries and message.entries[0].entry.header.position == count > 0:
            # The peer's entry does not link to our last one, so the log may have forked. Fetch the
            # peer's entry at our last position, to compare the two.
            return count - 1
        return count if count_before < count < message.count else None

    def _merge_fork(self, author: bytes, fork: bytes, state: _Peer) -> None:
        known = self._replica.get_fork(author)
        if known is None or known.encode() != fork:
            self._report_change(self._replica.merge_fork(fork, author), state)

    def _report_change(self, change: MergeEffect, state: _Peer) -> None:
        if change != MergeEffect():
            state.has_delivered = True
            state.delivered_tick = self._ticks
            self._on_change(change)

    def _make_heads(self, lines: tuple[HeadLine, ...]) -> LogHeads:
        return LogHeads(self._replica.get_root(), self._replica.get_weight(), lines)

    def _make_line(self, author: bytes, *, with_marks: bool = False) -> HeadLine:
        fork = self._replica.get_fork(author)
        count = self._replica.get_count(author)
        positions = list_marks(count)
        if fork is None and not with_marks:
            positions = positions[:1]
        marks = [self._replica.get_hash(author, position) for position in positions]
        return HeadLine(
            author, count, tuple(filter(None, marks)), None if fork is None else fork.position
        )


def _unwrap_entry(author: bytes, carried: CarriedEntry) -> EntryWithProof:
    if carried.entry.header.author != author:
        raise InvalidSchema("an entry of another author than the message is about")
    return EntryWithProof(carried.entry, carried.proof)


def read_count(message: LogRanges, author: bytes) -> int | None:
    """The length of `author`'s log at the sender; None if the message does not state it."""
    digits = locate(author)
    for peer_range in message.ranges:
        if not peer_range.shorts and digits.startswith(peer_range.prefix):
            return max(
                (line.count for line in peer_range.lines if line.author == author), default=0
            )
    return None

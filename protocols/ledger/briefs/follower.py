"""A light node's side of briefs: it subscribes to members' updates about its account, and accepts
one when enough members send the same bytes. A whole brief is a full snapshot of the account.

    seeking ──q equal whole briefs──► fetching ──the facts that it missed──► following
       ▲                                                                        │
       └────────────── f+1 members stay ahead, or too few are linked ───────────┘

Seeking takes a quorum, as a certificate does: f+1 *former* members could otherwise deceive a node
that was offline. The node learns who the members are only from the certified ends of epochs.
"""

from collections import Counter, deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import NamedTuple

from crdt.facts import TaskOpened, decode_fact
from identity import schema
from identity.errors import InvalidSchema
from protocols.ledger.briefs.content import Brief, BriefedEntry, HistoryPage, MemberAnswer
from protocols.ledger.briefs.messages import (
    PAYLOAD_BYTES_MAX,
    AskMember,
    Question,
    Reassembler,
    Subscribed,
    TellLight,
    ToLight,
    WantBriefs,
)
from protocols.ledger.briefs.polls import ANSWER_MS_MAX, PeerQuery
from protocols.ledger.proofs import light
from protocols.ledger.semantics import SUPPORTED
from protocols.messages import EPOCH_END_BYTES_MAX
from protocols.pbft.committee import Committee
from protocols.step import Send

RENEW_MS = 10_000
RETRY_MS = 1_000
"""A light node repeats its request after this time. It also waits this long for other members to
confirm a brief before it asks them.
"""
WAITING_BYTES_MAX = 2 * PAYLOAD_BYTES_MAX
"""The most bytes of one member's briefs that are kept until other members confirm them. Beyond
that, the oldest are dropped.
"""
WHOLES_KEPT_MAX = 3
MISSED_BYTES_MAX = 64 * 1024 * 1024
"""The most bytes of missed log entries to fetch. Beyond that, the node's history has a gap."""
_BRIEF_OVERHEAD_BYTES = 256


class Update(NamedTuple):
    """A confirmed brief, and the log entries that led to it. `gap` is the range of positions, both
    ends included, whose entries could not be fetched.
    """

    brief: Brief
    entries: tuple[BriefedEntry, ...]
    gap: tuple[int, int] | None = None

    @property
    def is_whole(self) -> bool:
        return self.brief.entry is None


class _ReceivedBrief(NamedTuple):
    after: int
    epoch: int
    position: int
    data: bytes


@dataclass(slots=True)
class _Peer:
    reassembler: Reassembler = field(default_factory=Reassembler)
    briefs: deque[_ReceivedBrief] = field(default_factory=deque)
    size: int = 0
    whole_briefs: deque[_ReceivedBrief] = field(
        default_factory=lambda: deque(maxlen=WHOLES_KEPT_MAX)
    )
    after: int = 0
    next_epoch_query_ms: int = 0

    def put(self, received: _ReceivedBrief) -> None:
        self.briefs.append(received)
        self.size += _BRIEF_OVERHEAD_BYTES + len(received.data)
        while self.size > WAITING_BYTES_MAX:
            self.drop_oldest()

    def drop_oldest(self) -> None:
        self.size -= _BRIEF_OVERHEAD_BYTES + len(self.briefs.popleft().data)


@dataclass(slots=True)
class _Fetch:
    """A download of the log entries that were missed before a whole brief. The entries up to
    position `until` have arrived.
    """

    brief: Brief
    until: int
    entries: list[BriefedEntry] = field(default_factory=list)
    size: int = 0
    poll: PeerQuery | None = None


class BriefFollower:
    """Follows one committee for the account `me`, starting at log `position` with open `tasks`.

    The caller empties `sends`, `updates` and `ends` after each call. A call raises InvalidBytes if
    f+1 members agree on bytes that this program cannot read.
    """

    def __init__(
        self, committee: Committee, me: bytes, position: int = 0, tasks: Iterable[bytes] = ()
    ) -> None:
        self.committee = committee
        self.position = position
        self.head = b""
        """The hash of the log at `position`, if that is known."""
        self.is_following = False
        self.sends: list[Send] = []
        self.updates: list[Update] = []
        self.ends: list[light.EpochEnd] = []
        self._me = me
        self._tasks = set(tasks)
        self._peers: dict[bytes, _Peer] = {}
        self._polls: dict[int, PeerQuery] = {}
        self._epoch_end_queries: set[int] = set()
        self._fetch: _Fetch | None = None
        self._query_number = self._renew_ms = 0
        self._ahead_since_ms: int | None = None

    def list_members(self) -> list[bytes]:
        """The connected members, in an order that depends on this account."""
        members = self.committee.members
        first = int.from_bytes(self._me[:4]) % len(members)
        return [key for key in (*members[first:], *members[:first]) if key in self._peers]

    def on_link(self, peer: bytes, is_up: bool, now_ms: int) -> None:
        """Note that the connection to a peer that supports briefs came up or broke."""
        self._peers.pop(peer, None)
        if is_up:
            self._peers[peer] = _Peer()
        elif len(self.list_members()) <= self.committee.f:
            self._start_seeking(now_ms)
        self._renew(now_ms)

    def on_timer(self, now_ms: int) -> None:
        """Expire queries, and renew subscriptions. Call this a few times in each RETRY_MS."""
        for number, poll in list(self._polls.items()):
            if not poll.is_over and now_ms >= poll.deadline_ms:
                poll.close()
            if poll.is_over:
                del self._polls[number]
                self._epoch_end_queries.discard(number)
        if self._fetch is not None:
            self._continue_fetch(self._fetch, now_ms)
        if self.is_following:
            self._watch(now_ms)
        if now_ms >= self._renew_ms:
            self._renew(now_ms)

    def handle(self, key: bytes, message: ToLight, now_ms: int) -> None:
        """Handle a message from the peer `key`. Raises InvalidBytes if no honest peer sends it."""
        peer = self._peers.get(key)
        if peer is None:
            return
        if message.epoch > self.committee.epoch and now_ms >= peer.next_epoch_query_ms:
            peer.next_epoch_query_ms = now_ms + RETRY_MS
            self.ask("ends", now_ms, after=self.committee.epoch, peer=key)
            self._epoch_end_queries.add(self._query_number)
        if isinstance(message, Subscribed):
            peer.after = message.after
        elif (data := peer.reassembler.add(message)) is not None:
            self._handle_assembled(key, message, data, now_ms)

    def ask(
        self,
        question: Question,
        now_ms: int,
        subject: bytes = b"",
        after: int = 0,
        until: int = 0,
        peer: bytes | None = None,
    ) -> PeerQuery:
        """Send a query to the connected members, of whom f+1 must agree. With `peer`, ask only that
        peer; this is for answers that carry their own proof.
        """
        self._query_number += 1
        asked = [peer] if peer else self.list_members()
        needed = 1 if peer else self.committee.f + 1
        poll = self._polls[self._query_number] = PeerQuery(asked, needed, now_ms + ANSWER_MS_MAX)
        if len(asked) < needed:
            poll.close()
            return poll
        fields = (self._query_number, question, subject, after, until)
        self.sends += [Send(key, AskMember(*fields, committee=self.committee.id)) for key in asked]
        return poll

    def _handle_assembled(self, key: bytes, message: TellLight, data: bytes, now_ms: int) -> None:
        received = _ReceivedBrief(message.after, message.epoch, message.number, data)
        if message.kind == "answer":
            self._handle_answer(key, message.number, data, now_ms)
        elif message.kind == "brief":
            self._peers[key].put(received)
            self._accept_agreed_briefs()
        elif not self.is_following and self._fetch is None:
            self._peers[key].whole_briefs.append(received)
            self._check_whole_quorum(received, now_ms)

    def _handle_answer(self, key: bytes, number: int, data: bytes, now_ms: int) -> None:
        poll = self._polls.get(number)
        if poll is None or poll.is_over or key not in poll.asked:
            return
        items = schema.decode(data, MemberAnswer, size_max=PAYLOAD_BYTES_MAX).items
        poll.hear(key, items)
        if number in self._epoch_end_queries:
            self._apply_epoch_ends(items, now_ms)
        elif self._fetch is not None and poll is self._fetch.poll and poll.items is not None:
            self._continue_fetch(self._fetch, now_ms)

    def _apply_epoch_ends(self, items: Iterable[bytes], now_ms: int) -> None:
        for item in items:
            end = schema.decode(item, light.EpochEnd, size_max=EPOCH_END_BYTES_MAX)
            if light.read_ended(end) >= self.committee.epoch:
                self.committee = light.follow_end(self.committee, end)
                self.ends.append(end)
                self._renew_ms = now_ms
                if not self.is_following or self.committee.semantics > SUPPORTED:
                    self._start_seeking(now_ms)
        self._accept_agreed_briefs()  # the remaining members have kept sending briefs

    def _start_seeking(self, now_ms: int) -> None:
        self.is_following = False
        self._fetch = None
        self._renew_ms = now_ms

    def _renew(self, now_ms: int) -> None:
        """Renew the subscriptions at 2f+1 members, of whom f+1 are honest. While seeking, ask every
        peer, since any may know of new members.
        """
        is_seeking = not self.is_following and self._fetch is None
        self._renew_ms = now_ms + (RETRY_MS if is_seeking else RENEW_MS)
        if self.committee.semantics <= SUPPORTED:
            chosen = self._peers if is_seeking else self.list_members()[: 2 * self.committee.f + 1]
            want = WantBriefs(is_seeking, self.position, self.head, committee=self.committee.id)
            self.sends += [Send(peer, want) for peer in chosen]

    def _check_whole_quorum(self, received: _ReceivedBrief, now_ms: int) -> None:
        members = [self._peers[key] for key in self.list_members()]
        is_new = received.epoch == self.committee.epoch and received.position >= self.position
        if (
            is_new
            and sum(received in member.whole_briefs for member in members) >= self.committee.q
        ):
            self._fetch = _Fetch(self._decode(received), self.position)
            for peer in self._peers.values():
                peer.whole_briefs.clear()
            self._renew(now_ms)
            self._continue_fetch(self._fetch, now_ms)

    def _continue_fetch(self, fetch: _Fetch, now_ms: int) -> None:
        """Fetch the next page of missed entries, or begin to follow once all have arrived. A new
        node fetches no history, so it starts at once however long the log is.
        """
        poll = fetch.poll
        target = fetch.brief.position
        if poll is not None and not poll.is_over:
            return
        if poll is not None and poll.items:
            page = schema.decode(poll.items[0], HistoryPage, size_max=PAYLOAD_BYTES_MAX)
            fetch.entries += page.entries
            facts = (decode_fact(item) for entry in page.entries for item in entry.facts)
            self._tasks.update(fact.task for fact in facts if isinstance(fact, TaskOpened))
            fetch.until = page.until
            fetch.size += len(poll.items[0])
        is_unavailable = (poll is not None and poll.items == ()) or fetch.size > MISSED_BYTES_MAX
        has_history = self.position != 0
        if fetch.until < target and has_history and not is_unavailable:
            tasks = b"".join(sorted(self._tasks))
            fetch.poll = self.ask("history", now_ms, tasks, fetch.until, target)
            return
        gap = (self.position + 1, target) if fetch.until < target else None
        self._tasks.clear()
        self._accept_update(Update(fetch.brief, () if gap else tuple(fetch.entries), gap))
        self.is_following = True
        self._fetch = None
        self._accept_agreed_briefs()

    def _accept_agreed_briefs(self) -> None:
        """Accept each next brief on which f+1 members agree, if they skipped none before it."""
        members = [self._peers[key] for key in self.list_members()]
        while self.is_following:
            votes: Counter[_ReceivedBrief] = Counter()
            for member in members:
                while member.briefs and member.briefs[0].position <= self.position:
                    member.drop_oldest()
                if member.briefs and member.briefs[0].after <= self.position:
                    votes[member.briefs[0]._replace(after=0)] += 1
            agreed = next(
                (candidate for candidate, count in votes.items() if count > self.committee.f), None
            )
            if agreed is None or agreed.epoch != self.committee.epoch:
                return
            brief = self._decode(agreed)
            self._accept_update(Update(brief, (brief.entry,) if brief.entry else ()))

    def _decode(self, received: _ReceivedBrief) -> Brief:
        brief = schema.decode(received.data, Brief, size_max=PAYLOAD_BYTES_MAX)
        if (brief.position, brief.account.key) != (received.position, self._me):
            raise InvalidSchema("a brief of another position or account")
        return brief

    def _accept_update(self, update: Update) -> None:
        brief = update.brief
        self.position = brief.position
        self.head = brief.head
        self._ahead_since_ms = None
        self._tasks.difference_update(brief.gone)
        self._tasks.update(id_ for id_, _ in brief.tasks)
        self.updates.append(update)

    def _watch(self, now_ms: int) -> None:
        """Go back to seeking if f+1 members stay ahead of this node. Fewer members may be lying, so
        they only make this node ask the others for their positions.
        """
        members = (self._peers[key] for key in self.list_members())
        ahead = [member for member in members if member.briefs or member.after > self.position]
        if len(ahead) <= self.committee.f and not any(member.briefs for member in ahead):
            self._ahead_since_ms = None
        elif self._ahead_since_ms is None:
            self._ahead_since_ms = now_ms
        elif now_ms >= self._ahead_since_ms + RETRY_MS:
            self._ahead_since_ms = now_ms
            self._renew_ms = now_ms
            if len(ahead) > self.committee.f:
                self._start_seeking(now_ms)

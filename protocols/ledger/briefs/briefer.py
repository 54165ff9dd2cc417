"""A member's side of briefs: the updates that tell each subscribed light node (a node without the
log) what a batch changed for its account. A whole brief is a full snapshot of the account.

Honest members must send equal bytes at equal positions, whenever each was subscribed. So whether an
account gets a brief, and what that holds, follows from the batch and the state alone. The cost
grows with the batch, not with the subscribers.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from crdt.accounts import list_accounts
from crdt.facts import BidCommitted, BidRevealed, Fact, Progressed, TaskOpened
from crdt.facts.times import DeadlinesPostponed, TimeCorrected
from crdt.log import Entry
from protocols.ledger.briefs.content import (
    TOTAL_BUCKETS,
    Brief,
    BriefedEntry,
    extract_account,
    extract_later_fields,
    list_parties,
)
from protocols.ledger.briefs.messages import Kind, Subscribed, WantBriefs, split
from protocols.ledger.operations.tasks import Heartbeat
from protocols.ledger.state import EconomyState
from protocols.ledger.statefile import dump_task
from protocols.ledger.task_model import Stage
from protocols.pbft.pool import VerifiedOperation
from protocols.step import Send

SUBSCRIPTION_MS = 30_000
"""A subscription that is not renewed ends after this time."""
WHOLE_PAUSE_MS, TASK_PAUSE_MS = 500, 2
"""After serving a whole brief, a member serves that subscriber no other for WHOLE_PAUSE_MS, plus
TASK_PAUSE_MS for each of the subscriber's tasks.
"""
WHOLE_INTERVAL, WHOLE_REPEATS = 16, 2
"""A light node needs equal whole briefs from several members, but busy members are seldom at the
same log position when asked. So each member sends a whole brief again at the next WHOLE_REPEATS
positions that are multiples of WHOLE_INTERVAL.
"""
_SINGLE_PARTY_FACTS = frozenset({BidCommitted, BidRevealed, Progressed})
"""The log records (facts) that note one party's action, and give other parties nothing new to do.
"""


@dataclass(slots=True)
class _Subscriber:
    after: int
    renewed_ms: int
    whole_briefs_left: int = 0
    whole_due_ms: int = 0


@dataclass(slots=True)
class _AccountChanges:
    """What one batch changed for one account."""

    operations: list[bytes] = field(default_factory=list)
    facts: list[bytes] = field(default_factory=list)
    tasks: set[bytes] = field(default_factory=set)
    gone: set[bytes] = field(default_factory=set)


class Briefer:
    """The subscriptions that one member serves in one committee; connections bound their number."""

    def __init__(self, state: EconomyState, me: bytes) -> None:
        self._state = state
        self._me = me
        self._position = state.position
        self._subscribers: dict[bytes, _Subscriber] = {}
        self._awaiting_whole: set[bytes] = set()
        """Subscribers that are owed a whole brief."""
        self._subscribers_by_task: dict[bytes, set[bytes]] = {}
        """By open task, the subscribers that it concerns."""
        self._buyers: dict[bytes, bytes] = {}
        """By open task, its buyer if that is a subscriber."""
        self._stages: dict[bytes, Stage] = {}
        """The last seen stage of subscribers' voted tasks, whose stage can change without a fact.
        """
        self._encoded: dict[bytes, bytes] = {}
        """A cache of the encoded tasks at the present position."""

    def __len__(self) -> int:
        return len(self._subscribers)

    def subscribe(
        self, peer: bytes, want: WantBriefs, head: bytes, now_ms: int, clock_ms: int
    ) -> list[Send]:
        """Begin or renew a subscription. `head` is the hash of the newest log entry. A node that is
        not a member answers only with its epoch.
        """
        self._advance_or_reset(self._state.position, self._position)
        committee = self._state.committee
        if not committee.is_member(self._me):
            return [Send(peer, Subscribed(committee.epoch, 0, clock_ms, committee=committee.id))]
        subscriber = self._subscribers.get(peer)
        if subscriber is None:
            subscriber = self._subscribers[peer] = _Subscriber(self._position, now_ms)
            for task in self._state.books.tasks.values():
                self._track_task(task.id, {peer}.intersection(list_parties(task)))
        subscriber.renewed_ms = now_ms
        reply = Subscribed(committee.epoch, subscriber.after, clock_ms, committee=committee.id)
        sends = [Send(peer, reply)]
        if not want.whole:
            self._awaiting_whole.discard(peer)
        elif now_ms >= subscriber.whole_due_ms:
            tasks = self._list_tasks_by_peer({peer})[peer]
            subscriber.whole_due_ms = now_ms + WHOLE_PAUSE_MS + TASK_PAUSE_MS * len(tasks)
            subscriber.whole_briefs_left = WHOLE_REPEATS
            self._awaiting_whole.add(peer)
            sends += self._make_sends(peer, "whole", 0, self._make_brief(peer, head, tasks))
        return sends

    def expire(self, now_ms: int) -> None:
        for peer, subscriber in list(self._subscribers.items()):
            if now_ms >= subscriber.renewed_ms + SUBSCRIPTION_MS:
                del self._subscribers[peer]
                self._awaiting_whole.discard(peer)

    def note_batch(
        self,
        digest: bytes,
        requests: Sequence[VerifiedOperation],
        entry: Entry,
        facts: Sequence[Fact],
    ) -> list[Send]:
        """The briefs to send for a batch. Call it before the next batch changes the state."""
        header = entry.header
        self._advance_or_reset(header.position, self._position + 1)
        if not self._subscribers:
            return []
        self._encoded.clear()
        sends = []
        head = header.hash()
        for peer, changes in self._collect_changes(requests, entry, facts).items():
            part = BriefedEntry(header, digest, tuple(changes.operations), tuple(changes.facts))
            brief = self._make_brief(peer, head, changes.tasks, tuple(sorted(changes.gone)), part)
            subscriber = self._subscribers[peer]
            sends += self._make_sends(peer, "brief", subscriber.after, brief)
            subscriber.after = header.position
        if not self._awaiting_whole or header.position % WHOLE_INTERVAL != 0:
            return sends
        for peer, tasks in self._list_tasks_by_peer(self._awaiting_whole).items():
            sends += self._make_sends(peer, "whole", 0, self._make_brief(peer, head, tasks))
            self._subscribers[peer].whole_briefs_left -= 1
            if not self._subscribers[peer].whole_briefs_left:
                self._awaiting_whole.remove(peer)
        return sends

    def _advance_or_reset(self, position: int, expected: int) -> None:
        """Advance to `position`. If a state transfer skipped batches, all subscriptions end."""
        if position != expected or not self._subscribers:
            for table in (
                self._subscribers,
                self._subscribers_by_task,
                self._buyers,
                self._stages,
                self._encoded,
            ):
                table.clear()
            self._awaiting_whole.clear()
        self._position = position

    def _collect_changes(
        self, requests: Sequence[VerifiedOperation], entry: Entry, facts: Sequence[Fact]
    ) -> dict[bytes, _AccountChanges]:
        books = self._state.books
        subscribers = self._subscribers
        changes: defaultdict[bytes, _AccountChanges] = defaultdict(_AccountChanges)
        subjects = [fact.subject if fact.topic == "task" else None for fact in facts]
        changed_tasks = {
            id_
            for id_, fact in zip(subjects, facts, strict=True)
            if id_ and type(fact) not in _SINGLE_PARTY_FACTS
        }
        for id_, stage in self._stages.items():
            if id_ in books.tasks and books.tasks[id_].stage != stage:
                changed_tasks.add(id_)
        if any(isinstance(fact, DeadlinesPostponed | TimeCorrected) for fact in facts):
            changed_tasks.update(self._subscribers_by_task)
            # Every subscriber gets a brief, since the deadlines of its tabs have moved, too.
            changes.update((peer, _AccountChanges()) for peer in subscribers)
        ended = []
        for id_ in changed_tasks:
            former = self._subscribers_by_task.pop(id_, set())
            task = books.tasks.get(id_)
            self._stages.pop(id_, None)
            parties = subscribers.keys() & list_parties(task) if task else set()
            self._track_task(id_, parties)
            for peer in parties:
                changes[peer].tasks.add(id_)
            for peer in subscribers.keys() & (former - parties):
                changes[peer].gone.add(id_)
            if not task:
                ended.append(id_)
        for subject, fact, item in zip(subjects, facts, entry.items, strict=True):
            if isinstance(fact, TaskOpened) and fact.requester in subscribers:
                self._buyers[fact.task] = fact.requester
            concerned = {*list_accounts(fact), self._buyers.get(subject or b"")}
            for peer in subscribers.keys() & concerned:
                changes[peer].facts.append(item)
                if subject and peer in self._subscribers_by_task.get(subject, ()):
                    changes[peer].tasks.add(subject)
        for id_ in ended:
            self._buyers.pop(id_, None)
        for request in (candidate for candidate in requests if candidate.signer in subscribers):
            changes[request.signer].operations.append(request.data)
            # A heartbeat can change a task without leaving a fact in the log.
            if isinstance(request.operation.body, Heartbeat):
                changes[request.signer].tasks.update(
                    task.id for task in books.list_waiting(request.signer)
                )
        return changes

    def _track_task(self, id_: bytes, peers: set[bytes]) -> None:
        if not peers:
            return
        task = self._state.books.tasks[id_]
        self._subscribers_by_task.setdefault(id_, set()).update(peers)
        if task.requester in peers:
            self._buyers[id_] = task.requester
        if task.checking.is_voted:
            self._stages[id_] = task.stage

    def _list_tasks_by_peer(self, peers: set[bytes]) -> dict[bytes, list[bytes]]:
        """The tasks that concern each of these subscribers, in one pass for all."""
        tasks_by_peer: dict[bytes, list[bytes]] = {peer: [] for peer in peers}
        for id_, holders in self._subscribers_by_task.items():
            for peer in holders & peers:
                tasks_by_peer[peer].append(id_)
        return tasks_by_peer

    def _make_brief(
        self,
        peer: bytes,
        head: bytes,
        tasks: Iterable[bytes],
        gone: tuple[bytes, ...] = (),
        entry: BriefedEntry | None = None,
    ) -> Brief:
        books = self._state.books
        encoded = self._encoded
        for id_ in tasks:
            if id_ not in encoded:
                encoded[id_] = dump_task(books.tasks[id_])
        transit, treasury, burned, minted = map(books.stake.get_total, TOTAL_BUCKETS)
        return Brief(
            books.position,
            books.time_ms,
            head,
            extract_account(books, peer),
            totals=(transit, treasury, burned, minted),
            tasks=tuple((id_, encoded[id_]) for id_ in sorted(tasks)),
            gone=gone,
            entry=entry,
            later=extract_later_fields(books, peer),
        )

    def _make_sends(self, peer: bytes, kind: Kind, after: int, brief: Brief) -> list[Send]:
        committee = self._state.committee
        data = brief.encode()
        parts = split(committee.id, kind, committee.epoch, brief.position, after, data)
        return [Send(peer, part) for part in parts]

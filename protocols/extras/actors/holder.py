"""The holder: the host that runs a group of actors, and acts as the proposer of Paxos.

Its ballot number is a fence (a fencing token from the ledger). It collects promises, finishes what
a former holder may have decided, and then proposes one entry at a time. Changes made while an entry
is under way go into the next, so a busy group shares disk syncs.

A group's state is a set of key-value rows, and an entry is one replicated change of rows. The
`head` describes the last decided entry. A host that is new or has lost its disk has no vote in
Paxos until it has caught up and accepted a new entry.
"""

from collections import deque
from collections.abc import Callable, Collection
from dataclasses import dataclass, field

from protocols.extras.actors.deployment import Deployment
from protocols.extras.actors.messages import (
    FULL_BYTES,
    AnyPart,
    GroupBeat,
    GroupClaim,
    GroupEntry,
    GroupHead,
    GroupPromise,
    GroupPropose,
    GroupRow,
    GroupStored,
)
from protocols.extras.actors.replica import ActorReplica
from protocols.extras.actors.step import ActorSetting

BEAT_MS = 400
STUCK_MS = 4_000
"""A holder resigns if collecting promises, or deciding one entry, takes longer than this."""
PRESENT_MS = 1_500
"""A host counts as present if it acknowledged an entry or a heartbeat within this time."""


def is_majority(peers: Collection[bytes], hosts: Collection[bytes]) -> bool:
    return 2 * sum(host in peers for host in hosts) > len(hosts)


def is_enough(promises: dict[bytes, GroupPromise], head: GroupHead, deployment: Deployment) -> bool:
    """Whether these promises suffice to take over: they must come from a majority of voting hosts,
    none of which has applied an entry beyond `head`. Before a group's first entry no host has a
    vote, so every host must report that it has no entries.
    """
    level = {peer: each for peer, each in promises.items() if each.applied <= head.index}
    if head.index == 0:
        return deployment.state == "new" and all(host in level for host in deployment.hosts)
    return is_majority([peer for peer, each in level.items() if each.has_vote], head.hosts)


@dataclass(slots=True)
class _Draft:
    """An entry that is not decided yet, and the callbacks that wait for it."""

    index: int
    rows: dict[bytes, GroupRow] = field(default_factory=dict)
    size: int = 0
    then: list[Callable[[], None]] = field(default_factory=list)


class Holder:
    """The proposer of one group under one fence. Rows may be read and written once it `is_serving`,
    and until it `has_ended`.
    """

    def __init__(
        self, setting: ActorSetting, replica: ActorReplica, deployment: Deployment, fence: int
    ) -> None:
        self._setting = setting
        self._replica = replica
        self.group = replica.group
        self.deployment = deployment
        self.fence = fence
        self.is_serving = self.has_ended = False
        self._promises: dict[bytes, GroupPromise] | None = {}
        """The promises so far; None once enough are collected."""
        self._proposed: GroupPropose | None = None
        self._drafts: deque[_Draft] = deque()
        self._stored: dict[bytes, tuple[GroupStored, int]] = {}
        """Each host's last acknowledgement, and its time."""
        self._began_ms = self._aged_ms = setting.now_ms
        self._beat_ms = 0
        self.on_timer()

    @property
    def head(self) -> GroupHead:
        return self._replica.standing.head

    @property
    def age_ms(self) -> int:
        return self.head.age_ms + self._setting.now_ms - self._aged_ms

    @property
    def undecided(self) -> int:
        """The number of entries that are not decided yet, whether proposed or still queued."""
        return len(self._drafts)

    def list_present(self) -> dict[bytes, int]:
        """The loads of the hosts that have a vote and acknowledged recently. A host that knows only
        an older version of the list of hosts is left out, because it may yet delete its copy.
        """
        since_ms, version = self._setting.now_ms - PRESENT_MS, self.deployment.hosts_version
        return {
            peer: said.load
            for peer, (said, ms) in self._stored.items()
            if said.has_vote and ms >= since_ms and said.hosts_version >= version
        }

    # --- rows ---------------------------------------------------------------------------------

    def read(self, key: bytes) -> bytes | None:
        """The newest value of a row, including writes that are not decided yet."""
        for draft in reversed(self._drafts):
            if key in draft.rows:
                return draft.rows[key].value
        return self._setting.store.get(self.group, key)

    def begin(self, then: Callable[[], None] | None = None) -> None:
        """Begin an atomic change, which covers all writes until the next `begin`. `then` is called
        once a majority has stored it, and all changes before it.
        """
        is_sent = self._proposed is not None and len(self._drafts) == 1
        if not self._drafts or is_sent or self._drafts[-1].size > FULL_BYTES:
            self._drafts.append(_Draft(self.head.index + len(self._drafts) + 1))
        if then is not None:
            self._drafts[-1].then.append(then)

    def write(self, key: bytes, value: bytes, due_ms: int = 0, ends_ms: int = 0) -> None:
        draft = self._drafts[-1]
        former = draft.rows.get(key)
        row = draft.rows[key] = GroupRow(key, value, due_ms, ends_ms, draft.index)
        draft.size += row.size - (former.size if former else 0)

    # --- agreement ----------------------------------------------------------------------------

    def on_promise(self, peer: bytes, promise: GroupPromise) -> None:
        if self._promises is not None and promise.fence == self.fence:
            self._promises[peer] = promise

    def on_stored(self, peer: bytes, stored: GroupStored) -> None:
        known = self._stored.get(peer)
        if stored.fence != self.fence or (known and known[0].index > stored.index):
            return
        self._stored[peer] = (stored, self._setting.now_ms)
        if self._proposed is None:
            if self.is_serving and not stored.has_vote:
                self.begin()  # propose an empty entry, by which that host gains its vote
            return
        entry = self._proposed.entry
        having = [host for host in self._stored if self._has(host, entry)]
        if self.head.index == 0:
            is_decided = all(host in having for host in entry.head.hosts)
        else:
            is_decided = is_majority(having, self.head.hosts)
        if is_decided:
            self._decide(self._proposed)

    def on_timer(self) -> None:
        now_ms = self._setting.now_ms
        is_waiting = self._promises is not None or self._proposed
        if is_waiting and now_ms - self._began_ms > STUCK_MS:
            self.has_ended = True
        elif now_ms >= self._beat_ms:
            self._beat_ms = now_ms + BEAT_MS
            for host in self.deployment.all_hosts:
                self.remind(host)

    def remind(self, host: bytes) -> None:
        """Send the host the claim or proposal that it has not answered, or else a heartbeat."""
        part: AnyPart = GroupBeat(self.group, self.fence, self.head.index)
        if self._promises is not None:
            part = GroupClaim(self.group, self.fence)
        elif self._proposed is not None and not self._has(host, self._proposed.entry):
            part = self._proposed
        self._setting.step.sends.append((host, part))

    def go_on(self) -> None:
        """Take over once enough promises are in, or propose the next entry if none is under way."""
        if self._promises is not None:
            if is_enough(self._promises, self.head, self.deployment):
                self._take_over(self._promises.values())
        elif self._proposed is None and (self._drafts or not self.is_serving or self._may_change()):
            self._propose_new()

    def is_settled(self) -> bool:
        """True where `go_on` would surely do nothing."""
        if self._promises is not None or self._proposed is not None:
            return self._promises is None
        has_news = self.deployment.hosts_version > self._replica.standing.head.hosts_version
        return self.is_serving and not self._drafts and not has_news

    def takes_pages(self) -> bool:
        """Whether this host may still copy rows from other hosts: only while it collects
        promises.
        """
        return self._promises is not None

    def _take_over(self, promises: Collection[GroupPromise]) -> None:
        self._promises, index = None, self.head.index + 1
        found = [p.accepted for p in promises if p.accepted and p.accepted.head.index == index]
        if found and index > 1:  # a first entry needs no recovery: all are identical
            former = max(found, key=lambda entry: entry.fence)
            self._propose(GroupEntry(self.fence, former.head, former.rows), is_new=False)
        else:
            self._propose_new()

    def _may_change(self) -> bool:
        """Whether the group may switch to the deployment's newer list of hosts. Every joining host
        must have a current copy, and a majority of the new list must be present.
        """
        wanted = self.deployment
        head = self.head
        if not self.is_serving or wanted.hosts_version <= head.hosts_version:
            return False
        present = self.list_present()
        has_joined = all(host in present or host in head.hosts for host in wanted.hosts)
        return has_joined and is_majority(present, wanted.hosts)

    def _propose_new(self) -> None:
        if not self._drafts:
            self.begin()
        draft = self._drafts[0]
        named = self.deployment if draft.index == 1 or self._may_change() else self.head
        age_ms = self.age_ms if self.is_serving else self.head.age_ms
        head = GroupHead(draft.index, named.hosts, named.hosts_version, age_ms)
        self._propose(GroupEntry(self.fence, head, tuple(draft.rows.values())), is_new=True)

    def _propose(self, entry: GroupEntry, is_new: bool) -> None:
        setting = self._setting
        self._proposed = GroupPropose(self.group, entry, is_new)
        self._began_ms = setting.now_ms
        self._beat_ms = setting.now_ms + BEAT_MS
        setting.step.sends += [(host, self._proposed) for host in self.deployment.all_hosts]

    def _has(self, host: bytes, entry: GroupEntry) -> bool:
        return host in self._stored and self._stored[host][0].index >= entry.head.index

    def _decide(self, proposed: GroupPropose) -> None:
        hosts = self.head.hosts
        self._replica.apply(proposed.entry)
        self._proposed, self._aged_ms = None, self._began_ms
        if proposed.is_new:
            self.is_serving = True
            for then in self._drafts.popleft().then:
                then()
        if hosts and hosts != self.head.hosts and not proposed.is_new:
            # The recovered entry changed the hosts. Another holder may have continued with the new
            # hosts, which have promised this holder nothing yet, so collect promises again.
            self._promises = {}
            self._beat_ms = 0
            self.on_timer()

"""One host's copy of a group of actors: the decided rows, and at most one undecided entry.

This is a Paxos acceptor. Its ballots are fences (fencing tokens from the ledger), and the proposer
is the holder, the host that runs the group. There is no log: each row says which entry wrote it, so
a host that is behind fetches the rows that changed since.

A row is a key with a value, and an entry is one numbered change of rows. Fetched rows arrive in
batches called pages. A host's head is its last decided entry. A host that has lost its disk may
have forgotten a decision, so it has no vote until it knows that it is up to date.
"""

from dataclasses import dataclass
from itertools import groupby

from protocols.extras.actors.messages import (
    FULL_BYTES,
    GroupBeat,
    GroupClaim,
    GroupEntry,
    GroupFetch,
    GroupOutbid,
    GroupPage,
    GroupPromise,
    GroupPropose,
    GroupRow,
    GroupStored,
)
from protocols.extras.actors.step import ActorSetting, PaxosState

SILENCE_MS = 1_000
"""A host that has heard from the holder within this time does not support a takeover."""
PAGE_MS = 1_000
"""How long a page may take before it is asked for again."""


@dataclass(slots=True)
class _Copying:
    after: int
    needed: int = 0
    """The highest head index that the sender has reported so far. Pages are sorted by the entry
    that wrote each row, so a row that is rewritten meanwhile moves to a later page. The copy is
    therefore complete only once a page reaches this index.
    """
    again_ms: int = 0


class ActorReplica:
    """The acceptor of one group. Without stored state it takes no part until `begin`."""

    def __init__(self, setting: ActorSetting, group: bytes, standing: PaxosState) -> None:
        self._setting = setting
        self.group = group
        self.standing = standing
        self.holder: bytes | None = None
        self.hosts_version = 0
        """The version of the deployment's list of hosts, as this host knows it."""
        self.heard_ms = setting.now_ms - SILENCE_MS
        self._copying: _Copying | None = None

    def begin(self, fence: int) -> None:
        """Join the group by promising a newly issued fence. That fence is higher than any that this
        host may have promised before it lost its disk.
        """
        self.standing.promised = fence
        self._save()

    def misses_holder(self) -> bool:
        return self._setting.now_ms - self.heard_ms >= SILENCE_MS

    def on_claim(self, peer: bytes, claim: GroupClaim) -> None:
        standing = self.standing
        if self._admit(peer, claim.fence) if claim.fence else self.misses_holder():
            accepted = standing.accepted if claim.fence else None
            told = (claim.fence, standing.head.index, accepted, standing.has_vote)
            self._setting.step.vows.append((peer, GroupPromise(self.group, *told)))

    def on_propose(self, peer: bytes, propose: GroupPropose) -> None:
        entry, standing = propose.entry, self.standing
        if not self._follow(peer, entry.fence, entry.head.index - 1):
            return
        if standing.head.index >= entry.head.index:
            return  # an entry with this index is already decided, perhaps a different one
        standing.accepted = entry
        # An entry that the holder has just made, unlike one that it proposes again after taking
        # over, proves that nothing later was decided. This host is then up to date, and may vote.
        standing.has_vote = standing.has_vote or propose.is_new
        self._save()
        self._setting.step.vows.append((peer, self._tell_stored(entry.fence, entry.head.index)))

    def on_beat(self, peer: bytes, beat: GroupBeat) -> None:
        if self._follow(peer, beat.fence, beat.applied):
            self._setting.step.sends.append((peer, self._tell_stored(beat.fence, beat.applied)))

    def apply(self, entry: GroupEntry) -> None:
        """Apply the next entry, which is decided."""
        self._setting.store.put(self.group, entry.rows)
        self.standing.head = entry.head
        self.standing.accepted = None
        self._copying = None
        self._save()

    def _admit(self, peer: bytes, fence: int) -> bool:
        standing = self.standing
        if fence < standing.promised:
            outbid = GroupOutbid(self.group, standing.promised, standing.has_vote)
            self._setting.step.sends.append((peer, outbid))
            return False
        if fence > standing.promised:
            standing.promised = fence
            self._save()
        self.holder, self.heard_ms = peer, self._setting.now_ms
        return True

    def _follow(self, peer: bytes, fence: int, decided: int) -> bool:
        """Whether the peer's fence is acceptable and this copy has all entries up to `decided`."""
        if not self._admit(peer, fence):
            return False
        accepted = self.standing.accepted
        if accepted is not None and accepted.fence == fence and accepted.head.index <= decided:
            self.apply(accepted)
        if self.standing.head.index < decided:
            self.fetch(peer)
            return False
        return True

    def _tell_stored(self, fence: int, index: int) -> GroupStored:
        told = (self.standing.has_vote, self.hosts_version, self._setting.load)
        return GroupStored(self.group, fence, index, *told)

    def _save(self) -> None:
        self._setting.store.save(self.group, self.standing)

    # --- catching up --------------------------------------------------------------------------

    def fetch(self, peer: bytes) -> None:
        """Ask a peer that is ahead for the next page of rows, unless a request is still pending."""
        copying = self._copying = self._copying or _Copying(self.standing.head.index)
        if self._setting.now_ms >= copying.again_ms:
            copying.again_ms = self._setting.now_ms + PAGE_MS
            self._setting.step.sends.append((peer, GroupFetch(self.group, copying.after)))

    def on_fetch(self, peer: bytes, fetch: GroupFetch) -> bool:
        """Send a page of rows, and return whether it brings the peer up to date."""
        store = self._setting.store
        head = self.standing.head
        if any(store.scan(self.group, head.index)):
            return False  # this host is still copying, so its own rows are incomplete
        rows: list[GroupRow] = []
        size = 0
        until = head.index
        for index, same in groupby(store.scan(self.group, fetch.after), lambda row: row.index):
            written = list(same)
            size += sum(row.size for row in written)
            if rows and size > FULL_BYTES:
                until = index - 1
                break
            rows += written
        page = GroupPage(self.group, fetch.after, until, head, tuple(rows))
        self._setting.step.sends.append((peer, page))
        return until == head.index

    def on_page(self, peer: bytes, page: GroupPage) -> None:
        copying = self._copying
        if copying is None or page.after != copying.after:
            return
        self._copying = None
        if page.head.index < copying.needed or page.head.index <= self.standing.head.index:
            return
        if page.until == page.head.index:
            self.apply(GroupEntry(0, page.head, page.rows))
            return
        self._setting.store.put(self.group, page.rows)
        self._copying = _Copying(page.until, page.head.index)
        self.fetch(peer)

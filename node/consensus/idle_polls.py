"""Thins out the `Status` messages with which an idle follower polls the members each second.

Members notify a follower of each batch, so its polls only renew that subscription and repair
losses. Earlier releases forget a follower after three seconds; a member that remembers it for
`FOLLOWER_TIMEOUT_MS` announces `FEATURE`.
"""

from dataclasses import dataclass

import trio
from msgspec.structs import replace

from node.links.transport import Transport
from node.machine.beat import await_beat
from protocols.committee import Committee
from protocols.messages import CommitteeMessage, Status
from protocols.pbft.followers import list_notifiers

FEATURE = "idle-followers"
IDLE_AFTER_SECONDS = 30.0
POLL_SECONDS = 20.0
_CHECK_SECONDS = 2.0
_ASK_AGAIN_SECONDS = 600.0
"""The delay before a member is asked for `FEATURE` again: a busy one may have declined it."""


@dataclass(slots=True)
class _Polls:
    """The unchanged, unanswered polls of one committee. `status` is without its clock."""

    committee: Committee
    status: Status
    since: float
    sent_at: float


class IdlePolls:
    """Decides which of a follower's polls need not be sent."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._polls: dict[bytes, _Polls] = {}
        self._members_with_feature: set[bytes] = set()
        """The connected members that have `FEATURE`."""
        self._ask_at: dict[bytes, float] = {}

    def is_needless(self, committee: Committee, status: Status) -> bool:
        """Whether to leave out this poll of the members. Otherwise it counts as sent."""
        now = trio.current_time()
        status = replace(status, clock_ms=0)
        polls = self._polls.get(committee.id)
        if polls is None or polls.status != status or status.waiting or status.paused:
            self._polls[committee.id] = _Polls(committee, status, since=now, sent_at=now)
            return False
        is_notified = self._members_with_feature.issuperset(self._list_notifiers(polls))
        is_idle = polls.since + IDLE_AFTER_SECONDS <= now
        has_polled_recently = now < polls.sent_at + POLL_SECONDS
        if is_notified and is_idle and has_polled_recently:
            return True
        polls.sent_at = now
        return False

    def on_status(self, peer: bytes, message: CommitteeMessage) -> bool:
        """Resume polls when a member sends its `Status`, which it does only if it has news.

        Returns False, so that the driver still passes the message on.
        """
        polls = self._polls.get(message.committee)
        if polls is not None and polls.committee.is_member(peer):
            del self._polls[message.committee]
        return False

    def note_link(self, peer: bytes) -> None:
        """Resume polls when a member's link changes: it may have restarted, on any release."""
        self._members_with_feature.discard(peer)
        self._ask_at.pop(peer, None)
        self._polls = {
            key: polls for key, polls in self._polls.items() if not polls.committee.is_member(peer)
        }

    async def run(self) -> None:
        """Announce the feature, and ask the members that notify this node for it."""
        self._transport.features.announce(FEATURE)
        while True:
            await await_beat(_CHECK_SECONDS)
            since = trio.current_time() - IDLE_AFTER_SECONDS
            for polls in [
                candidate for candidate in self._polls.values() if candidate.since <= since
            ]:
                for member in self._list_notifiers(polls):
                    await self._ask_for_feature(member)

    def _list_notifiers(self, polls: _Polls) -> list[bytes]:
        return list_notifiers(polls.committee, self._transport.public_key)

    async def _ask_for_feature(self, member: bytes) -> None:
        now = trio.current_time()
        if member in self._members_with_feature or now < self._ask_at.get(member, now):
            return
        self._ask_at[member] = now + _ASK_AGAIN_SECONDS
        has_feature = await self._transport.features.ask(member, FEATURE)
        if has_feature and member in self._ask_at:  # else the link has changed meanwhile
            self._members_with_feature.add(member)

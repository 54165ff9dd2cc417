"""Thins out the `Status` messages with which an idle follower polls the members each second.

Members notify a follower of each batch, so its polls only renew that subscription and repair
losses. A member remembers a follower for `FOLLOWER_TIMEOUT_MS`. It announces that as `FEATURE`,
without which a follower of release 0.7.0 goes on polling each second.
"""

from dataclasses import dataclass

import trio
from msgspec.structs import replace

from node.network.links.transport import Transport
from protocols.messages import CommitteeMessage, Status
from protocols.pbft.committee import Committee
from protocols.pbft.followers import list_notifiers

FEATURE = "idle-followers"
IDLE_AFTER_SECONDS = 30.0
POLL_SECONDS = 20.0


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

    def announce(self) -> None:
        self._transport.features.announce(FEATURE)

    def is_needless(self, committee: Committee, status: Status) -> bool:
        """Whether to leave out this poll of the members. Otherwise it counts as sent."""
        now = trio.current_time()
        status = replace(status, clock_ms=0)
        polls = self._polls.get(committee.id)
        if polls is None or polls.status != status or status.waiting or status.paused:
            self._polls[committee.id] = _Polls(committee, status, since=now, sent_at=now)
            return False
        is_idle = polls.since + IDLE_AFTER_SECONDS <= now
        has_polled_recently = now < polls.sent_at + POLL_SECONDS
        if is_idle and has_polled_recently and self._are_notifiers_connected(committee):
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
        """Resume polls when a member's link changes: it may have restarted."""
        self._polls = {
            key: polls for key, polls in self._polls.items() if not polls.committee.is_member(peer)
        }

    def _are_notifiers_connected(self, committee: Committee) -> bool:
        connected = self._transport.list_connected()
        notifiers = list_notifiers(committee, self._transport.public_key)
        return all(member in connected for member in notifiers)

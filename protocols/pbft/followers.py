"""Tracks followers (nodes that follow a committee without being members), so that members can
notify them of each batch at once.

Votes go to members only, so a follower would otherwise learn of a batch only from the answer to its
next `Status` message, up to a second later, which would delay every auction. Each follower is
notified by f+1 members, one more than may be faulty.
"""

from protocols.pbft.committee import Committee

FOLLOWERS_MAX = 4_096
STATUS_VALID_MS = 3_000
"""A `Status` that its sender repeats each second is believed for this long."""
FOLLOWER_TIMEOUT_MS = 75_000
"""A follower that is silent for this long is no longer notified. An idle one sends its `Status`
seldom."""


def list_notifiers(committee: Committee, follower: bytes) -> list[bytes]:
    """The f+1 members that notify a follower."""
    first = int.from_bytes(follower[:4])
    return [committee.members[(first + offset) % committee.n] for offset in range(committee.f + 1)]


class LogFollowers:
    """The followers that this member notifies."""

    def __init__(self, committee: Committee, me: bytes) -> None:
        self._committee = committee
        self._me = me
        self._last_seen_ms: dict[bytes, int] = {}

    def record_status(self, peer: bytes, now_ms: int) -> None:
        """Record a non-member's `Status`, if this member is one of the f+1 that notify that
        peer."""
        if self._me not in list_notifiers(self._committee, peer):
            return
        self._last_seen_ms.pop(peer, None)
        self._last_seen_ms[peer] = now_ms
        if len(self._last_seen_ms) > FOLLOWERS_MAX:
            del self._last_seen_ms[next(iter(self._last_seen_ms))]

    def prune_and_list(self, now_ms: int) -> list[bytes]:
        self._last_seen_ms = {
            key: seen_ms
            for key, seen_ms in self._last_seen_ms.items()
            if now_ms < seen_ms + FOLLOWER_TIMEOUT_MS
        }
        return list(self._last_seen_ms)

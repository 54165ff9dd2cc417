"""Limits how often the members of a large committee retransmit messages.

A member cannot tell a lost message from a slow one. If all repeat everything to all, a large
committee that is merely slow spends its time on repeats, and stays slow
(docs/adr/0046-fewer-repeats.md).
"""

from collections import Counter

from protocols.pbft.committee import Committee


def stretch(pause_ms: int, committee: Committee) -> int:
    """Return the pause between two retransmissions. From ten members on, `pause_ms` grows with the
    committee's size, so that each member handles about as many retransmissions a second as in a
    committee of seven."""
    return max(pause_ms, pause_ms * committee.f // 2)


class RepeatTurns:
    """Spreads retransmissions that any member could send (a proposal, a NEW-VIEW) over the members.

    A member answers only every f-th request of a waiting peer. With about 3f members, each request
    then gets about three answers.
    """

    def __init__(self, committee: Committee, me: bytes) -> None:
        self._members = committee.members
        self._me = me
        self._period = max(1, committee.f)
        self._request_counts: Counter[bytes] = Counter()

    def take(self, peer: bytes) -> bool:
        """Count a request of the member `peer`. True when it is this member's turn."""
        self._request_counts[peer] += 1
        own_index = sum(member < self._me for member in self._members)
        turn = own_index + self._members.index(peer) + self._request_counts[peer]
        return turn % self._period == 0

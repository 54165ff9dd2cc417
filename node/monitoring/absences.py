"""Detects members that have been offline for a long time. Until they are voted out, they use up the
committee's fault tolerance."""

from identity.keys import compute_peer_id
from node.machine.clock import read_timer_ms
from node.place import NodeContext, Place
from protocols.bounded import put_newest
from protocols.genesis import MAIN_COMMITTEE
from protocols.ledger.named_rules import SINCE

HOUR_MS = 3_600_000
SILENT_MS = HOUR_MS
"""The silence after which a member is reported. A restart or an upgrade takes less."""
LOST_MAX = 1_024
"""The most peers whose time of disconnection is remembered."""


class Absences:
    """Tracks how long each member has been disconnected from this node, since this process
    started."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._disconnected_at_ms: dict[bytes, int] = {}

    def note_link(self, peer: bytes, is_up: bool) -> None:
        if not is_up:
            put_newest(self._disconnected_at_ms, peer, read_timer_ms(), LOST_MAX)

    def count_silent_ms(self, peer: bytes) -> int:
        """For how long a peer that is not connected has been so."""
        return read_timer_ms() - self._disconnected_at_ms.get(peer, self._node.started_ms)

    def list_alarms(self) -> list[str]:
        """An alarm for each member that has long been disconnected. It is raised only if this node
        is a member, and the other members form a quorum that could vote the absent one out.
        """
        node = self._node
        online = {link.peer for link in node.transport.links() if link.connected}
        online.add(node.key.public)
        alarms = []
        for place in node.places.values():
            committee = place.committee
            quorum_needs_everyone = committee.q >= committee.n
            if not committee.is_member(node.key.public) or quorum_needs_everyone:
                continue
            for member in committee.members:
                if member in online:
                    continue
                silent_ms = self.count_silent_ms(member)
                if silent_ms >= SILENT_MS:
                    alarms.append(_describe_absence(place, member, silent_ms))
        return alarms


def _describe_absence(place: Place, member: bytes, silent_ms: int) -> str:
    name = compute_peer_id(member)
    command = f"econode member remove {name}"
    if place.name != MAIN_COMMITTEE:
        command += f" --committee {place.name}"
    if not place.committee.rules.member_votes:
        command = f"econode upgrade consent {SINCE.member_votes}, then {command}"
    return (
        f"member {name} of {place.name} has been silent for {silent_ms // HOUR_MS} h; if it is"
        f" permanently gone, {place.committee.q} other members vote it out: {command}"
    )

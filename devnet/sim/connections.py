"""Tells simulated members when a peer's process connects, and when its connection breaks.

A real transport notices the end of a process after a short delay. It may also mislead: a connection
can break and be restored while both processes are running.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from devnet.sim.member import SimulatedMember
    from devnet.sim.world import World

NOTICE_MS = 12
"""The delay until a transport notices that a connection was made or broken."""


class Connections:
    """Notifies both ends of each connection. Starts and ends of processes are reported only if the
    plan's `tells_links` is set."""

    def __init__(self, world: World) -> None:
        self._world = world

    def on_process(self, member: SimulatedMember, is_up: bool) -> None:
        """Tell the other members that the process of `member` has started (`is_up`) or ended."""
        if self._world.plan.tells_links:
            self._tell_later([(member, other) for other in self._world.members], is_up)

    def drop(self, pair: tuple[int, ...], *, is_up: bool) -> None:
        """Report that the connection between two running members, given by index, broke
        or is back.
        """
        members = self._world.members
        ends = [(a, b) for a in members for b in members if (a.index, b.index) == pair]
        self._tell_later(ends, is_up)

    def _tell_later(self, ends: list[tuple[SimulatedMember, SimulatedMember]], is_up: bool) -> None:
        world = self._world
        for one, other in ends:
            if one is not other:
                world.at(world.now_ms + NOTICE_MS, self._tell, one, other, is_up)

    def _tell(self, one: SimulatedMember, other: SimulatedMember, is_up: bool) -> None:
        """Notify both members. A new connection is reported only if both processes still run."""
        if is_up and not (one.is_up and other.is_up):
            return
        one.on_link(other.public, is_up)
        other.on_link(one.public, is_up)

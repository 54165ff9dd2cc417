"""The fair queue for equal slots, such as those of a model's server or of functions' workers."""

from collections.abc import Callable

from crdt.facts.resources import Amounts
from protocols.sharing.queue import FairQueue, QueueObstacle, ResourceClaim

ONE_SLOT = Amounts(memory_bytes=0, cores=1, gpus=0)


class SlotQueue(FairQueue):
    """Its clock ticks when a call ends, and past use fades within a few ticks.

    So a free slot goes to the buyer with the fewest running calls, and among those to the one that
    was served longest ago.
    """

    def __init__(self) -> None:
        super().__init__(Amounts(0, 0, 0), half_life_s=1.0)
        self._ticks = 0

    def enter(self, claim: ResourceClaim) -> None:
        self.add(claim, self._ticks)

    def leave(self, claim: ResourceClaim) -> None:
        self._ticks += claim.has_cores
        self.remove(claim)

    def assign(self, slots: int) -> list[ResourceClaim]:
        """Give out the free ones of so many slots. Returns the claims that have got one."""
        self.capacity = Amounts(memory_bytes=0, cores=slots, gpus=0)
        return self.decide(self._ticks)


class FittingSlotQueue(SlotQueue):
    """A slot queue in which a claim also waits until it `fits` beside the running ones.

    No claim passes a waiting one, since small claims would then keep a large one out for ever.
    """

    def __init__(self, fits: Callable[[ResourceClaim], bool]) -> None:
        super().__init__()
        self._fits = fits

    def find_obstacle(self, claim: ResourceClaim, free: Amounts) -> QueueObstacle | None:
        if obstacle := super().find_obstacle(claim, free):
            return obstacle
        return None if self._fits(claim) else QueueObstacle.MEMORY

    def _may_pass(self, claim: ResourceClaim, blocked: list[ResourceClaim]) -> bool:
        return not blocked

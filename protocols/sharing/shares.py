"""Measures each buyer's recent use of a machine, by which the queue gives fair turns."""

import math
from collections.abc import Mapping

_NEGLIGIBLE_CORE_SECONDS = 1e-6


class RecentUse:
    """The core-seconds that each buyer has had. They fade, by half in `half_life_s`."""

    def __init__(self, half_life_s: float) -> None:
        self._mean_life_s = half_life_s / math.log(2)
        self._counted_at: float | None = None
        self.by_buyer: dict[bytes, float] = {}

    def advance(self, cores: Mapping[bytes, float], now: float) -> None:
        """Count the time since the last call, in which the buyers have had so many `cores`."""
        passed_s = 0.0 if self._counted_at is None else now - self._counted_at
        self._counted_at = now
        if passed_s <= 0:
            return
        faded = -math.expm1(-passed_s / self._mean_life_s)
        uses = {
            buyer: use * (1 - faded)
            for buyer, use in self.by_buyer.items()
            if use > _NEGLIGIBLE_CORE_SECONDS
        }
        for buyer, count in cores.items():
            uses[buyer] = uses.get(buyer, 0.0) + count * self._mean_life_s * faded
        self.by_buyer = uses

"""Fuel is bought as time: a task's lease, which agents see as they bid, bounds its code's steps."""

from dataclasses import dataclass

INCLUDED_S = 15
"""Seconds of a lease that the price of any task includes."""
LEASE_S_MAX = 100
"""A longer lease buys no more fuel."""


@dataclass(frozen=True, slots=True)
class Rate:
    """The fuel that a second of lease buys: so little that a slow machine burns it in time."""

    per_second: int

    @property
    def included(self) -> int:
        return self.per_second * INCLUDED_S

    @property
    def most(self) -> int:
        return self.per_second * LEASE_S_MAX

    def compute_lease_s(self, fuel: int | None) -> int:
        """The lease that a task must name for so much fuel; 0 where any will do."""
        if fuel is None or fuel <= self.included:
            return 0
        return min(-(-fuel // self.per_second), LEASE_S_MAX)

    def describe(self) -> str:
        return (
            f"Fuel is {self.included} if left out. More, up to {self.most}, takes a second of "
            f"lease for each {self.per_second}."
        )


RATES = {"python": Rate(1_000_000_000), "wasm": Rate(200_000_000)}
"""By capability. The steps of an interpreter are light; a module may consist of heavy ones."""

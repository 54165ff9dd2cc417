"""Converts fuel (the execution steps that a script may use) to the lease time that pays for it.

Agents see a task's lease when they bid, so a task that needs more fuel asks for a longer lease.
"""

from dataclasses import dataclass

INCLUDED_S = 15
"""The seconds of lease that every task's base price includes."""
LEASE_S_MAX = 100
"""The longest lease, in seconds, that still buys additional fuel."""


@dataclass(frozen=True, slots=True)
class Rate:
    """The fuel that one second of lease buys, low enough for a slow machine to use it up in
    time."""

    per_second: int

    @property
    def included(self) -> int:
        return self.per_second * INCLUDED_S

    @property
    def most(self) -> int:
        return self.per_second * LEASE_S_MAX

    def compute_lease_s(self, fuel: int | None) -> int:
        """Return the seconds of lease needed for `fuel`, or 0 if the base price includes that
        much."""
        if fuel is None or fuel <= self.included:
            return 0
        return min(-(-fuel // self.per_second), LEASE_S_MAX)

    def describe(self) -> str:
        """Describe the rate for a capability's specification. The capability's id hashes this
        text."""
        return (
            f"Fuel is {self.included} if left out. More, up to {self.most}, takes a second of "
            f"lease for each {self.per_second}."
        )


RATES = {"python": Rate(1_000_000_000), "wasm": Rate(200_000_000)}
"""The fuel rate of each sandbox capability. A compiled module gets less fuel per second, because
its steps can be slower than the Python interpreter's."""

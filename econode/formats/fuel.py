"""Computes how much running time (lease) a task must buy for its script's fuel, which is the number
of execution steps that the script may use.

Sellers see a task's lease when they bid for the task in its auction, so they can charge more for
more fuel.
"""

from dataclasses import dataclass

INCLUDED_S = 15
"""The seconds of lease that every task's base price includes."""
LEASE_S_MAX = 100
"""The longest lease, in seconds, that still buys additional fuel."""


@dataclass(frozen=True, slots=True)
class Rate:
    """The number of execution steps (fuel) that a script may use per second of the running time
    (lease) that its task buys. It is low enough for a slow machine to finish in time."""

    per_second: int

    @property
    def included(self) -> int:
        """The fuel that the base price includes."""
        return self.per_second * INCLUDED_S

    @property
    def most(self) -> int:
        """The most fuel that a task can buy."""
        return self.per_second * LEASE_S_MAX

    def compute_lease_s(self, fuel: int | None) -> int:
        """Return the seconds of running time (lease) that a task must buy so that its script may
        use `fuel` execution steps, or 0 if the base price includes that many."""
        if fuel is None or fuel <= self.included:
            return 0
        seconds_rounded_up = -(-fuel // self.per_second)
        return min(seconds_rounded_up, LEASE_S_MAX)

    def describe(self) -> str:
        """Return a text that states how many execution steps (fuel) a script gets per second.

        The text is part of the published description of script tasks. That description's hash
        identifies the kind of task, so the wording must not change.
        """
        return (
            f"Fuel is {self.included} if left out. More, up to {self.most}, takes a second of "
            f"lease for each {self.per_second}."
        )


RATES = {"python": Rate(1_000_000_000), "wasm": Rate(200_000_000)}
"""The fuel rate of each kind of sandboxed task: Python scripts and WASI modules. A compiled module
gets less fuel per second, because its steps can be slower than the Python interpreter's."""

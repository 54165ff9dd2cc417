"""Chooses among forecasters by their recent errors."""

from collections.abc import Mapping

MEMORY = 100
"""The weight of an error falls to a third in so many further ones."""
TRIALS = 20
"""Before so many errors, the least sum is mostly luck."""


class Contest:
    def __init__(self, first: str) -> None:
        self.best, self._errors, self._count = first, dict[str, float](), 0

    def note(self, errors: Mapping[str, float]) -> None:
        """A forecaster that joins late begins level with the worst."""
        worst = max(self._errors.values(), default=0.0)
        self._errors = {
            name: self._errors.get(name, worst) * (1 - 1 / MEMORY) + error
            for name, error in errors.items()
        }
        self._count += 1
        if self._count >= TRIALS:
            self.best = min(self._errors, key=self._errors.__getitem__)

"""Chooses among forecasters by their recent errors."""

from collections.abc import Mapping

DECAY_SAMPLES = 100
"""An error's weight decays to about a third over this many later errors."""
WARMUP_SAMPLES = 20
"""The default forecaster is used until this many errors are recorded; earlier leads are luck."""


class ForecasterContest:
    """Tracks each forecaster's decaying sum of errors; `best` names the one to use."""

    def __init__(self, default: str) -> None:
        self.best = default
        self._errors = dict[str, float]()
        self._count = 0

    def record_errors(self, errors: Mapping[str, float]) -> None:
        """Record each forecaster's latest error. A new forecaster starts with the worst score."""
        worst = max(self._errors.values(), default=0.0)
        self._errors = {
            name: self._errors.get(name, worst) * (1 - 1 / DECAY_SAMPLES) + error
            for name, error in errors.items()
        }
        self._count += 1
        if self._count >= WARMUP_SAMPLES:
            self.best = min(self._errors, key=self._errors.__getitem__)

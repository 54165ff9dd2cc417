"""Forecasts a quantile of how long tasks take, by the size of their input."""

from collections import deque
from collections.abc import Collection
from math import exp, log, log2

from protocols.forecast.contest import Contest
from protocols.forecast.net import Net

KEPT, ENOUGH = 100, 20
"""KEPT recent durations are kept in all, and for each power of two of the input size. A forecast
needs at least ENOUGH of them.
"""
JUDGED = 200
ALL = "the latest tasks"
BY_SIZE = "the latest tasks of this size"
NET = "a small neural net"


class Durations:
    """Forecasts one quantile. `held` records whether each recent task ended within its forecast."""

    def __init__(self, quantile: float) -> None:
        self._quantile = quantile
        self._net = Net(1, quantile)
        self._size = 0.0
        self._all: deque[float] = deque(maxlen=KEPT)
        self._by_size: dict[int, deque[float]] = {}
        self.contest = Contest(ALL)
        self.held = deque[bool](maxlen=JUDGED)

    def forecast(self, size: int) -> float | None:
        return self.list_forecasts(size).get(self.contest.best)

    def list_forecasts(self, size: int) -> dict[str, float]:
        """Each forecaster's time for an input of this size; empty while too few tasks are known."""
        if len(self._all) < ENOUGH:
            return {}
        usual = self._pick(self._all)
        alike = self._by_size.get(size.bit_length(), ())
        sized = self._pick(alike) if len(alike) >= ENOUGH else usual
        return {ALL: usual, BY_SIZE: sized, NET: sized * exp(self._net.predict(self._scale(size)))}

    def note(self, size: int, ms: float) -> None:
        ms = max(ms, 1)
        if said := self.list_forecasts(size):
            self.held.append(ms <= said[self.contest.best])
            self.contest.note(
                {name: compute_loss(self._quantile, x, ms) for name, x in said.items()}
            )
            self._net.learn(self._scale(size), log(ms / said[BY_SIZE]))
        else:
            self._size += log2(size + 1) / ENOUGH
        self._all.append(ms)
        self._by_size.setdefault(size.bit_length(), deque(maxlen=KEPT)).append(ms)

    def _scale(self, size: int) -> list[float]:
        return [max(-3.0, min(3.0, log2(size + 1) - self._size))]

    def _pick(self, values: Collection[float]) -> float:
        return sorted(values)[int(self._quantile * len(values))]


def compute_loss(quantile: float, forecast: float, actual: float) -> float:
    """The pinball loss of a forecast. Its mean is lowest when the forecast is the true quantile."""
    return (actual - forecast) * (quantile - (actual < forecast))

"""Forecasts a quantile of how long tasks take, by the size of their input."""

from collections import deque
from collections.abc import Collection
from math import exp, log, log2

from protocols.tasks.forecast.contest import ForecasterContest
from protocols.tasks.forecast.net import Net

KEPT = 100
"""The number of recent durations kept in all, and for each power of two of the input size."""
SAMPLES_MIN = 20
"""The fewest durations that a forecast needs."""
OUTCOMES_MAX = 200
ALL = "the latest tasks"
BY_SIZE = "the latest tasks of this size"
NET = "a small neural net"


class Durations:
    """Forecasts one quantile, and records whether each recent task ended within its forecast."""

    def __init__(self, quantile: float) -> None:
        self._quantile = quantile
        self._net = Net(1, quantile)
        self._mean_log_size = 0.0
        self._recent_ms: deque[float] = deque(maxlen=KEPT)
        self._by_size: dict[int, deque[float]] = {}
        self.contest = ForecasterContest(ALL)
        self.held = deque[bool](maxlen=OUTCOMES_MAX)

    def forecast(self, size: int) -> float | None:
        return self.list_forecasts(size).get(self.contest.best)

    def list_forecasts(self, size: int) -> dict[str, float]:
        """Each forecaster's time for an input of this size; empty while too few tasks are known."""
        if len(self._recent_ms) < SAMPLES_MIN:
            return {}
        overall = self._compute_quantile(self._recent_ms)
        same_size = self._by_size.get(size.bit_length(), ())
        by_size = self._compute_quantile(same_size) if len(same_size) >= SAMPLES_MIN else overall
        return {
            ALL: overall,
            BY_SIZE: by_size,
            NET: by_size * exp(self._net.predict(self._make_net_inputs(size))),
        }

    def record(self, size: int, duration_ms: float) -> None:
        duration_ms = max(duration_ms, 1)
        if forecasts := self.list_forecasts(size):
            self.held.append(duration_ms <= forecasts[self.contest.best])
            self.contest.record_errors(
                {
                    name: compute_loss(self._quantile, forecast, duration_ms)
                    for name, forecast in forecasts.items()
                }
            )
            self._net.learn(self._make_net_inputs(size), log(duration_ms / forecasts[BY_SIZE]))
        else:
            self._mean_log_size += log2(size + 1) / SAMPLES_MIN
        self._recent_ms.append(duration_ms)
        self._by_size.setdefault(size.bit_length(), deque(maxlen=KEPT)).append(duration_ms)

    def _make_net_inputs(self, size: int) -> list[float]:
        return [max(-3.0, min(3.0, log2(size + 1) - self._mean_log_size))]

    def _compute_quantile(self, values: Collection[float]) -> float:
        return sorted(values)[int(self._quantile * len(values))]


def compute_loss(quantile: float, forecast: float, actual: float) -> float:
    """The pinball loss of a forecast. Its mean is lowest when the forecast is the true quantile."""
    slope = quantile - 1 if actual < forecast else quantile
    return (actual - forecast) * slope

"""Forecasts the demand for a capability, as a time series of equal intervals.

It looks two intervals ahead, because it is too late to start machines for the one under way.
"""

from collections import deque
from statistics import median

from protocols.tasks.forecast.contest import ForecasterContest
from protocols.tasks.forecast.net import Net

HORIZON_INTERVALS = 2
LAST_INTERVAL_FORECASTER = "the last interval"
_SPANS = (2, 5, 20)
"""The lengths of the moving averages, in intervals."""
_DAY_MS = 86_400_000


class DemandForecaster:
    """Runs several forecasters, and sets `forecast` by the one with the least recent error."""

    def __init__(self, interval_ms: int) -> None:
        intervals_per_day = _DAY_MS // interval_ms
        self._cycles = {
            "the day before": intervals_per_day,
            "the week before": 7 * intervals_per_day,
        }
        self._values: deque[float] = deque(maxlen=7 * intervals_per_day + 1)
        self._means: dict[int, float] = {}
        self._pending: deque[tuple[dict[str, float], list[float], float]] = deque(
            maxlen=HORIZON_INTERVALS
        )
        """The forecasts that await their outcome, each with the net's inputs and their scale."""
        self._net = Net(inputs=6, quantile=0.5)
        self.contest = ForecasterContest(f"the mean of {_SPANS[0]} intervals")
        self.forecast = 0.0

    def record(self, value: float) -> None:
        """Record the demand of the interval that has just ended, and update `forecast`."""
        if len(self._pending) == HORIZON_INTERVALS:
            forecasts, inputs, scale = self._pending[0]
            self.contest.record_errors(
                {name: abs(forecast - value) for name, forecast in forecasts.items()}
            )
            self._net.learn(inputs, value / scale - 1)
        self._values.append(value)
        self._means = {n: (self._means.get(n, value) * (n - 1) + value) / n for n in _SPANS}
        forecasts = self._make_simple_forecasts()
        # The net works with relative deviations from the longest mean; outliers are capped.
        scale = self._means[_SPANS[-1]] + 1
        inputs = [min(3.0, forecast / scale - 1) for forecast in forecasts.values()]
        latest = [self._values[-n] for n in range(1, min(len(self._values), _SPANS[-1]) + 1)]
        forecasts["the median of the latest intervals"] = median(latest)
        forecasts["a small neural net"] = max(0.0, scale * (1 + self._net.predict(inputs)))
        self._pending.append((forecasts, inputs, scale))
        self.forecast = forecasts[self.contest.best]

    def _make_simple_forecasts(self) -> dict[str, float]:
        values = self._values
        forecasts = {LAST_INTERVAL_FORECASTER: values[-1]} | {
            f"the mean of {span} intervals": mean for span, mean in self._means.items()
        }
        for name, cycle in self._cycles.items():
            # Expect the change that followed the same interval one cycle ago.
            change = (
                values[HORIZON_INTERVALS - 1 - cycle] - values[-1 - cycle]
                if len(values) > cycle
                else 0
            )
            forecasts[name] = max(0.0, values[-1] + change)
        return forecasts

"""Forecasts the demand for a capability, as a time series of equal intervals.

It looks two intervals ahead, because it is too late to start machines for the one under way.
"""

from collections import deque
from statistics import median

from protocols.forecast.contest import Contest
from protocols.forecast.net import Net

AHEAD = 2
LAST = "the last interval"
_SPANS = (2, 5, 20)
"""The lengths of the moving averages, in intervals."""
_DAY_MS = 86_400_000


class Demand:
    def __init__(self, interval_ms: int) -> None:
        day = _DAY_MS // interval_ms
        self._cycles = {"the day before": day, "the week before": 7 * day}
        self._values: deque[float] = deque(maxlen=7 * day + 1)
        self._means: dict[int, float] = {}
        self._said: deque[tuple[dict[str, float], list[float], float]] = deque(maxlen=AHEAD)
        self._net = Net(6, 0.5)
        self.contest = Contest(f"the mean of {_SPANS[0]} intervals")
        self.forecast = 0.0

    def note(self, value: float) -> None:
        """Record the demand of the interval that has just ended, and update `forecast`."""
        if len(self._said) == AHEAD:
            said, inputs, level = self._said[0]
            self.contest.note({name: abs(each - value) for name, each in said.items()})
            self._net.learn(inputs, value / level - 1)
        self._values.append(value)
        self._means = {n: (self._means.get(n, value) * (n - 1) + value) / n for n in _SPANS}
        said = self._ask_plain()
        level = self._means[_SPANS[-1]] + 1
        inputs = [min(3.0, each / level - 1) for each in said.values()]
        latest = [self._values[-n] for n in range(1, min(len(self._values), _SPANS[-1]) + 1)]
        said["the median of the latest intervals"] = median(latest)
        said["a small neural net"] = max(0.0, level * (1 + self._net.predict(inputs)))
        self._said.append((said, inputs, level))
        self.forecast = said[self.contest.best]

    def _ask_plain(self) -> dict[str, float]:
        values = self._values
        said = {LAST: values[-1]} | {
            f"the mean of {n} intervals": x for n, x in self._means.items()
        }
        for name, cycle in self._cycles.items():
            change = values[AHEAD - 1 - cycle] - values[-1 - cycle] if len(values) > cycle else 0
            said[name] = max(0.0, values[-1] + change)
        return said

"""Measures how well the node's forecasts of run times and demand do on public data sets.

    python -m devnet.experiments.forecasts FOLDER

The folder holds llm_code.csv and llm_conv.csv of the Azure LLM inference trace 2023 (Patel et al.,
"Splitwise", CC BY 4.0), and three series of the Numenta Anomaly Benchmark (MIT).
"""

import csv
import sys
from collections import Counter
from collections.abc import Iterable, Sequence
from datetime import datetime
from pathlib import Path

from protocols.tasks.forecast.demand import HORIZON_INTERVALS, DemandForecaster
from protocols.tasks.forecast.durations import ALL, Durations, compute_loss

TRACES = ("llm_code", "llm_conv")
SERIES = {"nyc_taxi": 1_800, "elb_request_count_8c0756": 300, "Twitter_volume_AMZN": 300}
"""The name of each series, and its interval in seconds."""
TRACE_INTERVAL_S = 30
"""The interval in which requests are counted; a trace lasts only an hour."""
CONTEXT_MS, GENERATED_MS = 0.18, 45
"""The assumed run times of a prompt token and a generated one: the traces have only token
counts."""


def score_durations(tasks: Iterable[tuple[int, float]]) -> tuple[float, float]:
    """Score forecasts of the 90th percentile of run times, on tasks given as (input size, ms).

    Returns the share of runs that ended within the forecast, and the forecast's loss divided by the
    loss of a baseline, the plain percentile of earlier runs.
    """
    durations = Durations(0.9)
    held = []
    loss = 0.0
    plain = 0.0
    for size, ms in tasks:
        if forecast := durations.forecast(size):
            held.append(ms <= forecast)
            loss += compute_loss(0.9, forecast, ms)
            plain += compute_loss(0.9, durations.list_forecasts(size)[ALL], ms)
        durations.record(size, ms)
    return sum(held) / len(held), loss / plain


def score_demand(values: Sequence[float], interval_s: int) -> tuple[float, str]:
    """Score forecasts of demand. Return their absolute error relative to that of repeating the last
    value, and the name of the most used forecaster."""
    demand = DemandForecaster(1_000 * interval_s)
    error = 0.0
    plain = 0.0
    used = Counter[str]()
    for value, later in zip(values, values[HORIZON_INTERVALS:], strict=False):
        demand.record(value)
        error = error + abs(demand.forecast - later)
        plain = plain + abs(value - later)
        used[demand.contest.best] += 1
    return error / plain, used.most_common(1)[0][0]


def main(folder: Path) -> int:
    misses = 0
    for name in (*TRACES, *SERIES):
        rows = list(csv.reader((folder / f"{name}.csv").read_text().splitlines()))[1:]
        values = [float(row[1]) for row in rows]
        if name in TRACES:
            tasks = ((4 * int(a), CONTEXT_MS * int(a) + GENERATED_MS * int(b)) for _, a, b in rows)
            held, loss = score_durations(tasks)
            print(f"{name}: the 90th percentile held {held:.1%}; loss {loss:.2f} of the plain one")
            misses += not 0.88 <= held <= 0.92
            times = (datetime.fromisoformat(row[0]).timestamp() for row in rows)
            counts = Counter(int(each // TRACE_INTERVAL_S) for each in times)
            values = [counts[n] for n in range(min(counts) + 1, max(counts))]
        error, best = score_demand(values, SERIES.get(name, TRACE_INTERVAL_S))
        print(f"{name}: demand errs {error:.2f} of repeating the last value; mostly by {best}")
        misses += error >= 0.95
    return min(misses, 1)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))

"""Time series of bounded length: a command's use of CPU and memory, and a machine's prices."""

from typing import NamedTuple

from econode.exec.formats.queue_messages import (
    PRICE_POINTS_MAX,
    USAGE_STEPS_MAX,
    RatePoint,
    RunUsage,
)

PRICES_KEPT_MS = 86_400_000


def extend_usage(usage: RunUsage, passed_ms: int, cpu_ms: int, memory_bytes: int) -> RunUsage:
    """Add a measurement, whose CPU time is spread evenly over the time that has passed."""
    end_ms = usage.ran_ms + passed_ms
    while end_ms > USAGE_STEPS_MAX * usage.step_ms:
        usage = _halve_resolution(usage)
    steps = list(usage.steps)
    at_ms = usage.ran_ms
    while at_ms < end_ms:
        filled_ms = at_ms % usage.step_ms
        part_ms = min(usage.step_ms - filled_ms, end_ms - at_ms)
        part_cpu_ms = cpu_ms * part_ms // (end_ms - at_ms)
        earlier_cpu_ms, earlier_bytes = steps.pop() if filled_ms else (0, 0)
        steps.append((earlier_cpu_ms + part_cpu_ms, max(earlier_bytes, memory_bytes)))
        cpu_ms -= part_cpu_ms
        at_ms += part_ms
    return RunUsage(usage.step_ms, end_ms, tuple(steps))


def _halve_resolution(usage: RunUsage) -> RunUsage:
    pairs = [usage.steps[index : index + 2] for index in range(0, len(usage.steps), 2)]
    steps = [(sum(cpu for cpu, _ in pair), max(size for _, size in pair)) for pair in pairs]
    return RunUsage(2 * usage.step_ms, usage.ran_ms, tuple(steps))


def list_busy_cores(usage: RunUsage) -> list[float]:
    """The mean number of busy cores in each step. The last step may be short."""
    return [
        cpu_ms / max(1, min(usage.step_ms, usage.ran_ms - index * usage.step_ms))
        for index, (cpu_ms, _) in enumerate(usage.steps)
    ]


class _Change(NamedTuple):
    at_ms: int
    rate: float
    load_percent: float


class RateHistory:
    """The changes of a day. If they are too many, the shortest periods merge into their mean."""

    def __init__(self) -> None:
        self._changes: list[_Change] = []

    def note(self, now_ms: int, rate: int, load_percent: int) -> None:
        changes = self._changes
        if not changes or (changes[-1].rate, changes[-1].load_percent) != (rate, load_percent):
            changes.append(_Change(now_ms, rate, load_percent))
        while len(changes) > 1 and changes[1].at_ms <= now_ms - PRICES_KEPT_MS:
            del changes[0]
        if len(changes) > PRICE_POINTS_MAX:
            self._merge_shortest()

    def _merge_shortest(self) -> None:
        changes = self._changes
        index = min(range(len(changes) - 2), key=lambda i: changes[i + 2].at_ms - changes[i].at_ms)
        first, second, following = changes[index : index + 3]
        weight = (following.at_ms - second.at_ms) / max(1, following.at_ms - first.at_ms)
        rate = first.rate + weight * (second.rate - first.rate)
        load = first.load_percent + weight * (second.load_percent - first.load_percent)
        changes[index : index + 2] = [_Change(first.at_ms, rate, load)]

    def list_points(self, now_ms: int) -> tuple[RatePoint, ...]:
        return tuple(
            RatePoint(min(now_ms - at_ms, PRICES_KEPT_MS), round(rate), round(load))
            for at_ms, rate, load in self._changes
        )

"""Counts the calls of a job that ran without a task: directly at a seller, or on the machine of the
job's own program.

A job is all work of one program. An `econode.Executor` may send its function calls straight to a
seller or run them itself, so no task records them. The job keeps one `MachineUsage` for each
machine.
"""

import msgspec

from econode.schemas.jobs import JobMachine
from protocols.calls.rates import MICRO

OWN_MACHINE = ""
"""Stands for the machine of the job's program."""
SPANS_MAX = 32
_GAP_MS = 1_000
"""A gap between two busy spans of a machine is counted as busy too, if it is no longer than
this.
"""


class MachineUsage(msgspec.Struct):
    """One machine's share of a job's calls. `price` is in millionths of a credit, and `spans` are
    the (start, end) times of the periods in which the machine was busy.
    """

    calls: int = 0
    run_ms: int = 0
    price: int = 0
    spans: list[tuple[int, int]] = []

    def note_busy(self, began_ms: int, ended_ms: int) -> None:
        """Record a period in which the machine was busy. If that makes more than `SPANS_MAX` spans,
        the two with the smallest gap between them are merged.
        """
        spans = self.spans
        while spans:
            last_began_ms, last_ended_ms = spans[-1]
            if began_ms > last_ended_ms + _GAP_MS:
                break
            spans.pop()
            began_ms = min(began_ms, last_began_ms)
        spans.append((began_ms, ended_ms))
        if len(spans) > SPANS_MAX:
            starts, ends = zip(*spans, strict=True)
            closest = min(range(SPANS_MAX), key=lambda index: starts[index + 1] - ends[index])
            spans[closest : closest + 2] = [(starts[closest], ends[closest + 1])]

    def describe(self, machine: str) -> JobMachine:
        seller = None if machine == OWN_MACHINE else machine
        return JobMachine(seller, self.calls, self.run_ms, self.price / MICRO, tuple(self.spans))

"""Measures how fast a model's server reads and writes, for the choice between servers."""

from collections.abc import Iterator
from contextlib import contextmanager

import trio

from node.calls.products import CallWork
from node.models.usage import TokenCounter
from protocols.calls.messages import WINDOW_MAX, ModelLoad
from protocols.models.model_routing import OVERHEAD_TOKENS

_EXPIRY_SECONDS = 300.0
"""Older measurements are dropped, so that a server that was slow once is tried again."""
_DECAY = 0.8
_MEASURABLE_OUTPUTS_MIN = 16


class _Average:
    """A decaying average of the time per token or call. Recent and large samples count more."""

    def __init__(self) -> None:
        self._seconds = 0.0
        self._units = 0.0
        self._expires_at = float("-inf")

    def add(self, seconds: float, units: int) -> None:
        decay = _DECAY if trio.current_time() < self._expires_at else 0.0
        self._seconds = decay * self._seconds + seconds
        self._units = decay * self._units + units
        self._expires_at = trio.current_time() + _EXPIRY_SECONDS

    def read_us(self) -> int:
        is_known = trio.current_time() < self._expires_at
        return round(1e6 * self._seconds / self._units) if is_known else 0


class ModelSpeed:
    """One model's average time per call, per input token and per output token."""

    def __init__(self) -> None:
        self._call = _Average()
        self._input = _Average()
        self._output = _Average()

    def describe(self, slots: int, others: int) -> ModelLoad:
        return ModelLoad(
            slots=min(slots, WINDOW_MAX),
            others=others,
            call_ms=self._call.read_us() // 1000,
            input_us=self._input.read_us(),
            output_us=self._output.read_us(),
        )

    @contextmanager
    def measure(self, work: CallWork, usage: TokenCounter, *, is_streamed: bool) -> Iterator[None]:
        """Time the call that the block makes, unless it fails."""
        began_s = trio.current_time()
        first_output_s: float | None = None
        emit = work.emit

        async def emit_and_time(data: bytes) -> None:
            nonlocal first_output_s
            await emit(data)
            if first_output_s is None and work.meter.outputs_seen:
                first_output_s = trio.current_time()

        work.emit = emit_and_time
        yield
        ended_s = trio.current_time()
        self._call.add(ended_s - began_s, 1)
        inputs = max(0, usage.inputs - usage.cached) + OVERHEAD_TOKENS
        if usage.outputs < _MEASURABLE_OUTPUTS_MIN:
            self._input.add((first_output_s or ended_s) - began_s, inputs)
        elif is_streamed and first_output_s is not None:
            self._input.add(first_output_s - began_s, inputs)
            self._output.add(ended_s - first_output_s, usage.outputs)
        else:  # a whole answer does not show when the reading ended
            self._output.add(ended_s - began_s, usage.outputs)

"""Adds a span for each task to the calling program's OpenTelemetry trace, if the program has one.

This module never imports OpenTelemetry: a program that traces has already loaded it.
"""

import sys
import time
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from contextlib import aclosing, contextmanager, suppress
from typing import Any

from econode.errors import TaskFailed
from econode.work import Done, Input

WorkOff = Callable[[Iterable[Input]], AsyncGenerator[Done, None]]
"""A function that runs a task for each input, and yields the outcomes."""


@contextmanager
def trace_call(name: str) -> Iterator[Callable[[str], None]]:
    """Record an OpenTelemetry span around a `with` block. Yields a function that links the span to
    a task's id."""
    api: Any = sys.modules.get("opentelemetry.trace")
    if api is None:
        yield lambda task: None
        return
    tracer = api.get_tracer("econode")
    with tracer.start_as_current_span(f"econode {name}", kind=api.SpanKind.CLIENT) as span:
        try:
            yield lambda task: _link(api, span, task)
        except TaskFailed as failed:
            _link(api, span, failed.task)
            raise


def trace_each(name: str, inputs: Iterable[Input], work_off: WorkOff) -> AsyncGenerator[Done, None]:
    """Run a batch of tasks by passing `inputs` to the function `work_off`, and record one
    OpenTelemetry span per input, from when it is read until its task ends."""
    api: Any = sys.modules.get("opentelemetry.trace")
    if api is None:
        return work_off(inputs)
    return _trace_each(api, name, inputs, work_off)


async def _trace_each(
    api: Any, name: str, inputs: Iterable[Input], run_batch: WorkOff
) -> AsyncGenerator[Done, None]:
    began_ns: dict[int, int] = {}

    def read() -> Iterator[Input]:
        for number, task_input in enumerate(inputs):
            began_ns[number] = time.time_ns()
            yield task_input

    tracer = api.get_tracer("econode")
    async with aclosing(run_batch(read())) as outcomes:
        async for done in outcomes:
            start_ns = began_ns.pop(done.number)
            span = tracer.start_span(
                f"econode {name}", kind=api.SpanKind.CLIENT, start_time=start_ns
            )
            if done.outcome.task:
                _link(api, span, done.outcome.task)
            if isinstance(done.outcome, TaskFailed):
                span.set_status(api.Status(api.StatusCode.ERROR, str(done.outcome)))
            span.end()
            yield done


def _link(api: Any, span: Any, task: str) -> None:
    """Link the client's OpenTelemetry span for a call to the span that the node records for the
    whole task.

    The trace id and the span id of the node's span are taken from the task's id; see the node's
    `make_root_id`.
    """
    span.set_attribute("econode.task", task)
    flags = api.TraceFlags(api.TraceFlags.SAMPLED)
    trace_id = int(task[:32], 16)
    span_id = int(task[32:48], 16)
    with suppress(AttributeError):  # OpenTelemetry before 1.23 adds no links to a span
        span.add_link(api.SpanContext(trace_id, span_id, is_remote=True, trace_flags=flags))

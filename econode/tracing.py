"""Spans of tasks in the trace of the program that has them done, if it uses OpenTelemetry.

Nothing is imported for that: a program that traces has loaded OpenTelemetry itself.
"""

import sys
import time
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from contextlib import aclosing, contextmanager, suppress
from typing import Any

from econode.errors import TaskFailed
from econode.work import Done, Input

WorkOff = Callable[[Iterable[Input]], AsyncGenerator[Done, None]]


@contextmanager
def trace_call(name: str) -> Iterator[Callable[[str], None]]:
    """A span for as long as the block takes, which tells the id of its task once it knows that."""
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
    """What `work_off` gives for `inputs`, with a span for each, from when it was read."""
    api: Any = sys.modules.get("opentelemetry.trace")
    return work_off(inputs) if api is None else _trace_each(api, name, inputs, work_off)


async def _trace_each(
    api: Any, name: str, inputs: Iterable[Input], work_off: WorkOff
) -> AsyncGenerator[Done, None]:
    began_ns: dict[int, int] = {}

    def read() -> Iterator[Input]:
        for number, each in enumerate(inputs):
            began_ns[number] = time.time_ns()
            yield each

    tracer = api.get_tracer("econode")
    async with aclosing(work_off(read())) as ended:
        async for done in ended:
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
    """To the span of the whole task, which the node sends: its ids are parts of the task's
    (`make_root_id` in `node/monitoring/spans.py`)."""
    span.set_attribute("econode.task", task)
    flags = api.TraceFlags(api.TraceFlags.SAMPLED)
    ids = int(task[:32], 16), int(task[32:48], 16)
    with suppress(AttributeError):  # OpenTelemetry before 1.23 adds no links to a span
        span.add_link(api.SpanContext(*ids, is_remote=True, trace_flags=flags))

"""Sends trace spans to a collector through the OpenTelemetry library, which is installed with the
optional extra `otel`.

The library keeps a bounded number of them and sends them from a thread of its own. So a collector
that is slow or unreachable loses spans, but never delays the node.
"""

import logging
import time

import trio
from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import OTELResourceDetector, Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor
from opentelemetry.sdk.trace.id_generator import RandomIdGenerator

from node.logger.lines import about
from node.monitoring.spans import Span
from node.version import get_version

logger = logging.getLogger("econode.spans")

LAST_SECONDS = 2.0
"""The time allowed for sending the remaining spans when the node stops."""
COMPLAINT_SECONDS = 600.0
"""The least time between two log lines about spans that cannot be sent."""


class SpanSender:
    """Sends trace spans to the collector that OpenTelemetry's environment variables name.

    Raises ValueError for some invalid values of those variables.
    """

    def __init__(self, peer_id: str) -> None:
        node_attributes = {
            "service.name": "econode",
            "service.version": get_version(),
            "service.instance.id": peer_id,
        }
        self._ids = _PresetIdGenerator()
        self._provider = TracerProvider(
            resource=Resource.create(
                {**node_attributes, **OTELResourceDetector().detect().attributes}
            ),
            shutdown_on_exit=False,  # it would wait for an unreachable collector
            id_generator=self._ids,
        )
        self._provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
        self._tracer = self._provider.get_tracer("econode", get_version())
        logging.getLogger("opentelemetry").addHandler(_ExportErrorHandler())
        logging.getLogger("opentelemetry").propagate = False

    def send(self, span: Span) -> None:
        """Queue a span without waiting."""
        trace_id = int.from_bytes(span.task[:16])
        sampled = self._provider.sampler.should_sample(None, trace_id, span.name)
        if not sampled.decision.is_sampled():
            return  # sampled by task id, so all nodes decide alike
        self._ids.trace_id = trace_id
        self._ids.span_id = None if span.id is None else int.from_bytes(span.id)
        started = self._tracer.start_span(
            span.name,
            context=Context() if span.parent is None else _make_context(trace_id, span.parent),
            attributes=span.attributes,
            start_time=span.began_ns,
        )
        if span.failure is not None:
            started.set_status(trace.StatusCode.ERROR, span.failure)
        started.end(span.ended_ns)

    async def run(self) -> None:
        """Wait until cancelled; then send the remaining spans, within LAST_SECONDS."""
        try:
            await trio.sleep_forever()
        finally:
            with trio.move_on_after(LAST_SECONDS, shield=True):
                await trio.to_thread.run_sync(self._provider.shutdown, abandon_on_cancel=True)


class _PresetIdGenerator(RandomIdGenerator):
    """Gives the OpenTelemetry library the trace id and span id to use for the next span.

    The span id is random unless `span_id` is set.
    """

    trace_id = 0
    span_id: int | None = None

    def generate_trace_id(self) -> int:
        return self.trace_id

    def generate_span_id(self) -> int:
        if self.span_id is None:
            return super().generate_span_id()
        return self.span_id


def _make_context(trace_id: int, parent: bytes) -> Context:
    """A context that makes a span the child of `parent`, which another node may send."""
    flags = trace.TraceFlags(trace.TraceFlags.SAMPLED)
    parent_context = trace.SpanContext(
        trace_id, int.from_bytes(parent), is_remote=True, trace_flags=flags
    )
    return trace.set_span_in_context(trace.NonRecordingSpan(parent_context), Context())


class _ExportErrorHandler(logging.Handler):
    """Reduces the OpenTelemetry library's errors about failed exports to an occasional log line."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self._next_log_s = float("-inf")

    def emit(self, record: logging.LogRecord) -> None:
        if time.monotonic() >= self._next_log_s:
            self._next_log_s = time.monotonic() + COMPLAINT_SECONDS
            logger.warning(
                "sending spans to the OpenTelemetry collector: %s",
                record.getMessage(),
                extra=about("spans_troubled"),
            )

"""Who sends spans, and where: the environment variables of OpenTelemetry say so."""

import logging
import sys

import pytest
import trio

from node.monitoring.span_settings import ENDPOINTS, open_sender
from node.monitoring.spans import Span
from tests.system.collector import Collector

PEER = "12D3KooWtest"


@pytest.fixture
def collector(monkeypatch):
    with Collector() as running:
        for name, value in running.environment.items():
            monkeypatch.setenv(name, value)
        yield running


def make_span(task, **changes):
    known = {"id": b"i" * 8, "parent": None, "began_ns": 1, "ended_ns": 2, "attributes": {}}
    return Span(**{"task": task, "name": "task", "failure": None, **known, **changes})


async def send(*spans):
    """What a node sends, and still has to send when it ends."""
    sender = open_sender(PEER)
    for span in spans:
        sender.send(span)
    with trio.CancelScope() as scope:
        scope.cancel()
        await sender.run()


async def test_the_last_spans_are_sent_before_the_node_ends(collector, monkeypatch):
    monkeypatch.setenv("OTEL_SERVICE_NAME", "credit-department")
    task = bytes(range(32))
    await send(make_span(task), make_span(task, id=None, parent=b"i" * 8, failure="memory"))
    whole, part = collector.received
    assert (whole.service, whole.peer) == ("credit-department", PEER)
    assert (whole.span.trace_id, part.span.trace_id) == (task[:16], task[:16])
    assert (whole.span.span_id, part.span.parent_span_id) == (b"i" * 8, b"i" * 8)
    assert (whole.span.status.code, part.span.status.message) == (0, "memory")


async def test_a_share_of_the_tasks_is_told_with_all_their_spans(collector, monkeypatch):
    monkeypatch.setenv("OTEL_TRACES_SAMPLER", "parentbased_traceidratio")
    monkeypatch.setenv("OTEL_TRACES_SAMPLER_ARG", "0.5")
    told, untold = b"\x01" * 32, b"\xff" * 32
    await send(
        *(make_span(task, parent=parent) for task in (told, untold) for parent in (None, b"p" * 8))
    )
    assert [each.span.trace_id for each in collector.received] == [told[:16]] * 2


@pytest.mark.parametrize(
    ("variable", "value"),
    [
        (ENDPOINTS[1], ""),
        ("OTEL_TRACES_EXPORTER", "none"),
        ("OTEL_TRACES_EXPORTER", "NONE"),
        ("OTEL_SDK_DISABLED", "true"),
    ],
)
def test_nothing_is_sent_unasked(collector, monkeypatch, caplog, variable, value):
    monkeypatch.setenv(variable, value)
    assert open_sender(PEER) is None
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("variable", "value", "told"),
    [
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc", "OTEL_EXPORTER_OTLP_PROTOCOL is grpc"),
        ("OTEL_TRACES_EXPORTER", "console", "OTEL_TRACES_EXPORTER is console"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "0", "max_queue_size must be a positive integer"),
    ],
)
def test_wrong_settings_are_told_and_end_nothing(
    collector, monkeypatch, caplog, variable, value, told
):
    monkeypatch.setenv(variable, value)
    assert open_sender(PEER) is None
    (message,) = caplog.messages
    assert told in message


def test_without_the_extra_the_log_says_how_to_get_it(collector, monkeypatch, caplog):
    monkeypatch.delitem(sys.modules, "node.monitoring.span_sender", raising=False)
    monkeypatch.setitem(sys.modules, "opentelemetry.sdk.trace", None)
    assert open_sender(PEER) is None
    ((_, level, message),) = caplog.record_tuples
    assert level == logging.WARNING
    assert "make setup-otel, or: " in message

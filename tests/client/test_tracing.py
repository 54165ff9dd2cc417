"""A program that traces with OpenTelemetry sees its tasks in its own trace."""

import json

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from scripted import Scripted
from test_client import LOOPS

import econode
from tests.client.responses import OPENED, UNASSIGNED

GOOD, BAD = "1a" * 32, "2b" * 32


@pytest.fixture
def server():
    """Does one task, and fails at the other."""
    ends = [
        {"id": task, "position": 8, "fact": {"kind": "task_ended", "outcome": outcome}}
        for task, outcome in ((GOOD, "settled"), (BAD, "failed"))
    ]
    events = "".join(f"id: 8.0\nevent: task\ndata: {json.dumps(end)}\n\n" for end in ends)
    failed = {"id": BAD, "state": "failed", "verification": "exact"}
    failed |= UNASSIGNED
    answers = {
        "/v1/blobs": [(200, {"digest": "ab"})],
        "/v1/blobs/several": [(200, {"blobs": [{"digest": "ab"}] * 2})],
        "/v1/tasks": [(200, {"tasks": [GOOD, BAD], "position": 7, **OPENED})],
        "/v1/events": [(200, events.encode())],
        f"/v1/tasks/{GOOD}/result": [(200, b"6")],
        f"/v1/tasks/{BAD}": [(200, failed | {"reason": "no bid that counts"})],
    }
    with Scripted(answers) as running:
        yield running


@pytest.fixture
def provider(monkeypatch):
    made = TracerProvider(shutdown_on_exit=False)
    monkeypatch.setattr(trace, "get_tracer", made.get_tracer)
    return made


@pytest.fixture
def spans(provider):
    """Gives those that have ended."""
    exporter = InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    return exporter.get_finished_spans


def read_links(span):
    return [
        (f"{link.context.trace_id:032x}", f"{link.context.span_id:016x}") for link in span.links
    ]


@pytest.mark.parametrize("run", LOOPS.values(), ids=LOOPS)
def test_a_call_is_a_part_of_its_program_and_leads_to_its_task(run, server, provider, spans):
    def work(node):
        return node.run("word-count", "to be")

    server.answers["/v1/tasks"] = [(200, {"tasks": [GOOD], "position": 7, **OPENED})]
    with provider.get_tracer("shop").start_as_current_span("order"):
        assert run(econode.connect(url=server.url, token="x"), work) == b"6"
    call, order = spans()
    assert (call.name, order.name) == ("econode run word-count", "order")
    assert call.parent.span_id == order.context.span_id
    assert call.attributes["econode.task"] == GOOD
    assert read_links(call) == [("1a" * 16, "1a" * 8)]
    assert call.status.is_ok


def test_a_failed_task_is_an_error_with_its_reason(server, spans):
    server.answers["/v1/tasks"] = [(200, {"tasks": [BAD], "position": 7, **OPENED})]
    with econode.connect(url=server.url, token="x") as node, pytest.raises(econode.TaskFailed):
        node.run("word-count", "to be")
    (call,) = spans()
    assert not call.status.is_ok
    assert "no bid that counts" in call.status.description
    assert read_links(call) == [("2b" * 16, "2b" * 8)]


def test_each_of_many_tasks_has_a_span(server, spans):
    with econode.connect(url=server.url, token="x") as node:
        assert len(list(node.map("word-count", ["to be", "or not"]))) == 2
    good, bad = spans()
    assert [span.attributes["econode.task"] for span in (good, bad)] == [GOOD, BAD]
    assert (good.status.is_ok, bad.status.is_ok) == (True, False)
    assert all(span.start_time < span.end_time for span in (good, bad))

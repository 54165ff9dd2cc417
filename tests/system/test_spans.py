"""A task in the viewer of a company that traces with OpenTelemetry: its program and the nodes send
their spans to one collector."""

import subprocess
import sys

import pytest

import econode
from tests.system.network import make_environment, wait_until

PROGRAM = """
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

import econode

provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
trace.set_tracer_provider(provider)
with econode.connect() as node, trace.get_tracer("shop").start_as_current_span("order"):
    print(node.run("word-count", "to be or not to be").task)
provider.shutdown()
"""
CALL = "econode run word-count"


def test_a_trace_leads_from_the_caller_through_the_nodes(network, collector):
    home = network.nodes[0].home.path
    ran = subprocess.run(
        [sys.executable, "-c", PROGRAM],
        env=make_environment() | collector.environment | {"ECONODE_HOME": str(home)},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
        timeout=60,
    )
    task = ran.stdout.strip()
    wait_until(lambda: collector.find(task, "task word-count"), "the whole task")
    wait_until(lambda: len(collector.find(task, "run word-count")) > 1, "what two nodes ran")
    (whole,) = collector.find(task, "task word-count")
    states = [collector.find(task, name)[0] for name in ("bidding", "working", "verifying")]
    assert {each.span.parent_span_id for each in states} == {whole.span.span_id}
    assert {each.peer for each in (whole, *states)} == {network.nodes[0].peer_id}
    moments = [each.span.start_time_unix_nano for each in (whole, *states)]
    moments.append(whole.span.end_time_unix_nano)
    assert moments == sorted(moments)

    names = {each.span.span_id: each.span.name for each in collector.received}
    runs = collector.find(task, "run word-count")
    assert {names[run.span.parent_span_id] for run in runs} == {"working", "verifying"}
    assert len({run.peer for run in runs}) > 1

    (call,) = [each.span for each in collector.received if each.span.name == CALL]
    assert names[call.parent_span_id] == "order"
    (link,) = call.links
    assert (link.trace_id, link.span_id) == (whole.span.trace_id, whole.span.span_id)


@pytest.mark.full
def test_a_collector_that_is_away_costs_spans_and_nothing_else(network, collector):
    node = network.nodes[0]
    collector.is_away = True
    try:
        with econode.connect(node.home.path) as connected:
            assert [connected.run("word-count", "a b") for _ in range(2)] == [b"2", b"2"]
        wait_until(lambda: collector.dropped > 4, "nodes that try again")
        assert node.stop() == 0
        assert node.read_log().count("spans_troubled") == 1
    finally:
        collector.is_away = False
        node.start()
    network.wait_linked()
    with econode.connect(node.home.path) as connected:
        task = connected.run("word-count", "a b").task
    wait_until(lambda: collector.find(task, "task word-count"), "spans again")

"""The client of the commands: what `econode` raises and reads, as Problems and structs."""

import socket

import msgspec
import pytest
from scripted import Scripted, make_info

from node.client import http
from node.client.client import NodeClient
from node.problem import Problem
from node.schemas.log import LogEntry

BUSY = (503, {"type": "urn:econode:problem:halted", "detail": "halted", "remedy": "wait"})


def connect(port, **options):
    return NodeClient(make_info(port, **options), "token")


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr(http, "PATIENCE_S", 0.0)


def read_problem(port, **options):
    with connect(port, **options) as client, pytest.raises(Problem) as caught:
        client.status()
    return caught.value


def test_failures_are_problems(impatient):
    with Scripted({"/v1/status": [BUSY, None, (200, b"[]"), (404, b"<html>")]}) as server:
        told = [read_problem(server.port) for _ in range(4)]
        told.append(read_problem(server.port, peer_id="12D3KooWother"))
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        told.append(read_problem(taken.getsockname()[1]))
    assert [(each.type, each.status) for each in told] == [
        ("halted", 503),
        ("not-running", 503),
        ("unexpected-answer", 502),
        ("unexpected-answer", 404),
        ("not-running", 503),
        ("not-running", 503),
    ]
    assert told[0].remedy == "wait"
    assert all(each.remedy for each in told)


def test_entries_go_on_behind_the_last_one_after_a_lost_connection():
    def make_event(position):
        entry = LogEntry(position=position, time_ms=1, hash="00", certified=True, facts=())
        return b"id: %d\nevent: entry\ndata: %b\n\n" % (position, msgspec.json.encode(entry))

    answers = [(200, make_event(7)), None, (200, make_event(8))]
    with Scripted({"/v1/events": answers}) as server, connect(server.port) as client:
        entries = client.events(7)
        assert [next(entries).position for _ in range(2)] == [7, 8]
        entries.close()
    assert ["from=7" in path for _, path, *_ in server.find("/v1/events")] == [True, False, False]

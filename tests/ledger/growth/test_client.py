"""How `map` follows tasks that its node has sent to several committees."""

import json
from urllib.parse import parse_qs

import pytest

import econode
from tests.client.responses import OPENED
from tests.client.scripted import Scripted

A, B, C = ("aa" * 32, "bb" * 32, "cc" * 32)


def end(task, position):
    fact = {"kind": "task_ended", "outcome": "settled"}
    return {"id": task, "position": position, "item": 3, "fact": fact}


def list_queries(server, path):
    return [parse_qs(each[1].partition("?")[2]) for each in server.find(path)]


def make_answers(**answers):
    return {
        "/v1/blobs": [(200, {"digest": "d"})],
        "/v1/events": [(200, f"id: 9.3\nevent: task\ndata: {json.dumps(end(A, 9))}\n\n".encode())],
        **{f"/v1/tasks/{task}/result": [(200, task[:1].encode())] for task in (A, B, C)},
        **{f"/v1/{name.replace('_', '-')}": each for name, each in answers.items()},
    }


def test_a_batch_goes_on_without_a_gap_when_a_second_committee_gets_tasks():
    opened = [
        {"tasks": [A], "position": 5},
        {"tasks": [B], "position": 2, "committee": "grown-1"},
        {"tasks": [C], "position": 11, "committee": "main"},
    ]
    pages = [
        {"events": [], "after": ["main@10", "grown-1@3"]},
        {"events": [end(B, 4)], "after": ["main@10", "grown-1@4"]},
        {"events": [end(C, 12)], "after": ["main@12", "grown-1@4"]},
    ]
    answers = make_answers(
        tasks=[(200, OPENED | x) for x in opened], task_events=[(200, x) for x in pages]
    )
    with Scripted(answers) as server, econode.connect(url=server.url, token="t") as node:
        assert [done.result for done in node.map("work", ["x", "y", "z"], ahead=1)] == [
            b"a",
            b"b",
            b"c",
        ]
    assert [query["after"] for query in list_queries(server, "/v1/task-events")] == [
        ["main@9.3", "grown-1@2"],
        ["main@10", "grown-1@3"],
        ["main@10", "grown-1@4"],
    ]


@pytest.mark.parametrize("named", [{}, {"committee": "main"}])
def test_one_committee_costs_no_further_request_and_a_named_one_is_kept(named):
    answers = make_answers(tasks=[(200, {"tasks": [A], "position": 5, **OPENED})])
    with Scripted(answers) as server, econode.connect(url=server.url, token="t", **named) as node:
        assert [done.result for done in node.map("work", ["x"])] == [b"a"]
    paths = [each[1].partition("?")[0] for each in server.asked]
    task = ["/v1/blobs", "/v1/tasks", "/v1/events", f"/v1/tasks/{A}/result"]
    assert paths == ["/health", "/v1/jobs", *task, "/v1/jobs"]
    assert ("anywhere" in list_queries(server, "/v1/tasks")[0]) == (not named)

"""`import econode`: requests that are repeated, refused or lost, on every kind of event loop."""

import asyncio
import inspect
import json
import socket
import subprocess
import sys

import pytest
import trio
from scripted import Scripted, write_home

import econode
from econode.async_node import AsyncNode
from econode.client import caller, transport
from econode.client.blobs import BATCH_BYTES_MAX, put_all
from econode.client.transport import finish
from econode.node import Node
from tests.client.responses import OPENED

DONE = (200, {"operation": "ab", "position": 7, "fact": {}})
BUSY = (503, {"type": "urn:econode:problem:halted", "detail": "halted", "status": 503})


def run_blocking(connection, use):
    with connection as node:
        return use(node)


def _await(run):
    def run_awaiting(connection, use):
        async def main():
            async with connection as node:
                return await use(node)

        return run(main)

    return run_awaiting


LOOPS = {
    "blocking": run_blocking,
    "asyncio": _await(lambda main: asyncio.run(main())),
    "trio": _await(trio.run),
}


@pytest.fixture(params=LOOPS)
def run(request):
    return LOOPS[request.param]


def pay(node):
    return node.transfer("12D3KooWother", 5)


def test_a_lost_answer_is_asked_for_again_and_pays_once(run):
    with Scripted({"/v1/transfers": [None, BUSY, DONE]}) as server:
        done = run(econode.connect(url=server.url, token="secret"), pay)
    assert done == DONE[1]
    asked = server.find("/v1/transfers")
    assert len(asked) == 3
    assert len({headers["idempotency-key"] for _, _, headers, _ in asked}) == 1
    assert {headers["authorization"] for _, _, headers, _ in asked} == {"Bearer secret"}
    assert {body for *_, body in asked} == {b'{"to": "12D3KooWother", "amount": 5}'}


def test_without_an_answer_in_time_the_error_says_how_to_repeat_it(run, monkeypatch):
    monkeypatch.setattr(caller, "PATIENCE_S", 0.0)
    with Scripted({"/v1/transfers": [None]}) as server:
        connection = econode.connect(url=server.url, token="secret")
        with pytest.raises(econode.NoAnswer, match="not done twice") as raised:
            run(connection, pay)
    assert raised.value.key == server.find("/v1/transfers")[0][2]["idempotency-key"]


def test_a_change_that_is_still_under_way_is_no_refusal(run, monkeypatch):
    monkeypatch.setattr(caller, "PATIENCE_S", 0.0)
    under_way = {"type": "urn:econode:problem:in-flight", "detail": "under way"}
    with Scripted({"/v1/transfers": [(409, under_way)]}) as server:
        connection = econode.connect(url=server.url, token="secret")
        with pytest.raises(econode.NoAnswer, match="did not answer POST /v1/transfers in time"):
            run(connection, pay)


def test_what_is_refused_for_now_says_nothing_of_a_lost_attempt(run, monkeypatch):
    monkeypatch.setattr(caller, "PATIENCE_S", 0.1)
    with Scripted({"/v1/transfers": [None, BUSY]}) as server:
        connection = econode.connect(url=server.url, token="secret")
        with pytest.raises(econode.NoAnswer):
            run(connection, pay)


def test_a_refusal_tells_type_place_and_remedy(run):
    refusal = {"detail": "too few credits", "where": "amount", "remedy": "earn some"}
    document = {"type": "urn:econode:problem:refused", **refusal}
    with Scripted({"/v1/transfers": [(409, document)]}) as server:
        connection = econode.connect(url=server.url, token="secret")
        with pytest.raises(econode.Refused) as raised:
            run(connection, pay)
    assert (raised.value.type, raised.value.status) == ("refused", 409)
    assert str(raised.value) == "too few credits (amount); earn some"
    assert len(server.find("/v1/transfers")) == 1


def test_a_home_leads_to_its_node_and_after_a_restart_to_the_new_port(run, tmp_path):
    earlier = Scripted({}).__enter__()
    with Scripted({"/v1/transfers": [DONE]}) as later:

        def restart_and_pay(node):
            earlier.__exit__()
            write_home(tmp_path, later.port)
            return pay(node)

        connection = econode.connect(write_home(tmp_path, earlier.port))
        assert run(connection, restart_and_pay) == DONE[1]
    assert later.find("/v1/transfers")[0][2]["authorization"] == "Bearer secret"


@pytest.mark.parametrize("health", [(200, {"peer_id": "12D3KooWforeign"}), (200, b"<html>")])
def test_no_other_program_gets_the_token(run, tmp_path, health):
    with Scripted({"/health": [health]}) as server:
        server.answers["/health"] = [health]
        with pytest.raises(econode.NotRunning):
            run(econode.connect(write_home(tmp_path, server.port)), pay)
    assert [headers.get("authorization") for _, _, headers, _ in server.asked] == [None]


@pytest.mark.parametrize(
    ("place", "told"),
    [
        ({"home": "/nonexistent"}, "no node runs in this home"),
        ({"url": "127.0.0.1:4711", "token": "x"}, "http://HOST:PORT"),
    ],
)
def test_a_wrong_place_is_told_at_once(run, place, told):
    with pytest.raises(econode.NotRunning, match=told):
        run(econode.connect(**place), pay)


def test_a_port_where_nobody_listens_is_told_at_once(run):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{taken.getsockname()[1]}"
        with pytest.raises(econode.NotRunning, match="cannot be reached"):
            run(econode.connect(url=url, token="x"), pay)


def read_events(count, **options):
    """Ids of the first events, by either kind of node."""

    def read(node):
        events = node.events("tasks", **options)
        if isinstance(node, Node):
            return [next(events)[1]["id"] for _ in range(count)]

        async def read_awaiting():
            found = [(await anext(events))[1]["id"] for _ in range(count)]
            await events.aclose()
            return found

        return read_awaiting()

    return read


def test_events_go_on_behind_the_last_one_after_a_lost_connection(run):
    first = b': hello\n\nid: 3.0\nevent: task\ndata: {"id": "a\xe2\x80\xa8b"}\n\nid: 4.0\nevent: ta'
    second = b'id: 4.0\nevent: task\ndata: {"id": "c"}\n\n'
    with Scripted({"/v1/events": [(200, first), (200, second)]}) as server:
        read = read_events(2, after="2.0")
        assert run(econode.connect(url=server.url, token="x"), read) == ["a\u2028b", "c"]
    assert [each[2]["last-event-id"] for each in server.find("/v1/events")] == ["2.0", "3.0"]


def test_a_connection_that_is_lost_before_the_first_event_misses_none(run):
    event = b'id: 8.0\nevent: task\ndata: {"id": "a"}\n\n'
    answers = {"/v1/status": [(200, {"position": 7})], "/v1/events": [(200, b""), (200, event)]}
    with Scripted(answers) as server:
        assert run(econode.connect(url=server.url, token="x"), read_events(1)) == ["a"]
    asked = [path for _, path, _, _ in server.find("/v1/events")]
    assert len(asked) == 2
    assert all("from=8" in path for path in asked)


def test_a_stream_that_was_quiet_for_long_outlives_a_lost_connection(run, monkeypatch):
    monkeypatch.setattr(caller, "PATIENCE_S", 0.0)
    event = b'id: %d.0\nevent: task\ndata: {"id": "%d"}\n\n'
    answers = [(200, event % (3, 3)), None, None, (200, event % (4, 4))]
    with Scripted({"/v1/events": answers}) as server:
        read = read_events(2, after="2.0")
        assert run(econode.connect(url=server.url, token="x"), read) == ["3", "4"]


@pytest.mark.parametrize("size", [1, 2, 3, 100])
@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_events_arrive_whole_however_they_are_cut_and_whatever_people_write(size, end):
    """`str.splitlines` would cut at these separators, too."""
    text = "a\u2028\u2029\x85\x0b\x0c\x1c\x1d\x1eb"
    data = end.join([": hello", "", "id: 7", "event: task", f"data: {text}", "", ""]).encode()

    async def cut():
        for first in range(0, len(data), size):
            yield data[first : first + size]

    assert list(transport.iterate(caller.read_events(cut()))) == [("7", "task", text.encode())]


def test_both_kinds_of_node_offer_the_same():
    def list_methods(kind):
        found = inspect.getmembers(kind, inspect.isfunction)
        return {
            name: list(inspect.signature(method).parameters.values())
            for name, method in found
            if not name.startswith("_")
        }

    assert list_methods(Node) == list_methods(AsyncNode)


def test_the_package_loads_nothing_of_the_node():
    look = (
        "import sys, econode; econode.connect()\n"
        "print(sorted({'node', 'protocols', 'crdt', 'identity', 'trio'} & set(sys.modules)))"
    )
    done = subprocess.run([sys.executable, "-c", look], capture_output=True, text=True, timeout=60)
    assert (done.stdout, done.stderr) == ("[]\n", "")


def test_many_tasks_are_under_way_before_the_first_result_is_awaited():
    ids = [f"{number:064x}" for number in range(100)]
    end = {"id": ids[0], "fact": {"kind": "task_ended", "outcome": "settled"}}
    answers = {
        "/v1/blobs/several": [(200, {"blobs": [{"digest": "ab"}] * count}) for count in (64, 36)],
        "/v1/tasks/plan": [(200, {"forecast": {"shortfall": ""}})],
        "/v1/tasks": [
            (200, {"tasks": part, "position": 7, **OPENED}) for part in (ids[:64], ids[64:])
        ],
        "/v1/events": [(200, f"id: 8.0\nevent: task\ndata: {json.dumps(end)}\n\n".encode())],
        f"/v1/tasks/{ids[0]}/result": [(200, b"6")],
    }
    with Scripted(answers) as server, econode.connect(url=server.url, token="x") as node:
        assert next(node.map("word-count", ["to be"] * 100)).result == b"6"
    paths = [path.partition("?")[0] for _, path, *_ in server.asked]
    before = paths[: paths.index("/v1/events")]
    assert before.count("/v1/tasks") == 2
    assert "from=8" in server.find("/v1/events")[0][1]


def test_small_inputs_share_a_request_and_keep_their_order():
    def several(*digests):
        return 200, {"blobs": [{"digest": digest} for digest in digests]}

    answers = {
        "/v1/blobs/several": [several("a", "b"), several("d", "e")],
        "/v1/blobs": [(200, {"digest": "c"})],
    }
    inputs = [b"", b"b", bytes(BATCH_BYTES_MAX), b"d", b"e"]
    with Scripted(answers) as server, econode.connect(url=server.url, token="x") as node:
        assert finish(put_all(node._node._caller, inputs)) == list("abcde")


@pytest.mark.parametrize("status", [408, 500, 502, 503, 504, 524])
def test_a_proxys_failure_is_a_lost_answer(run, status, monkeypatch):
    page = (status, b"<html>Bad Gateway</html>")
    with Scripted({"/v1/transfers": [page, DONE, page]}) as server:
        assert run(econode.connect(url=server.url, token="secret"), pay) == DONE[1]
        first, second = (each[2]["idempotency-key"] for each in server.find("/v1/transfers"))
        monkeypatch.setattr(caller, "PATIENCE_S", 0.0)
        with pytest.raises(econode.NoAnswer, match=f"status {status}.*not done twice"):
            run(econode.connect(url=server.url, token="secret"), pay)
    assert first == second


def test_a_token_that_expires_says_nothing_of_a_lost_attempt(run):
    expired = (401, {"type": "urn:econode:problem:token-expired", "detail": "expired"})
    with Scripted({"/v1/transfers": [None, expired]}) as server, pytest.raises(econode.NoAnswer):
        run(econode.connect(url=server.url, token="secret"), pay)

"""Requests, answers and errors between the APIs of OpenAI and Anthropic and a plain chat."""

import json

import pytest

from node.calls.exchanges import BilledCall, Unpaid
from node.calls.orders import CallReceipt
from node.calls.products import CallFailed
from node.models.message_events import MessageEvents
from node.models.message_requests import translate_message
from node.models.response_events import ResponseEvents
from node.models.response_requests import translate_request
from node.models.server_errors import ServerRejection, read_rejection
from node.models.usage import build_report
from node.problem import Problem
from tests.fuzz.calls import SELLER
from tests.models.upstream import KEY, Upstream, make_meter

RECEIPT = CallReceipt(SELLER, BilledCall(0, 1, 1), [])


def make_lines(*deltas):
    return [json.dumps({"choices": [{"delta": each}]}).encode() for each in deltas]


def call(index, arguments, name=None):
    return {"tool_calls": [{"index": index, "function": {"name": name, "arguments": arguments}}]}


def read(data):
    return [json.loads(line[5:]) for line in data.splitlines() if line.startswith(b"data:")]


def test_interleaved_calls_are_streamed_one_after_the_other():
    events = MessageEvents({"model": "m"})
    deltas = [
        {"reasoning": "r"},
        call(0, '{"a"', "f"),
        call(1, "{", "g"),
        call(0, ":1}"),
        call(1, "}"),
    ]
    data = b"".join(events.convert_lines([line]) for line in make_lines(*deltas)) + events.end(
        RECEIPT
    )
    blocks = [each for each in read(data) if "index" in each]
    assert [each["index"] for each in blocks] == [0] * 3 + [1] * 4 + [2] * 4
    assert "".join(x.get("delta", {}).get("partial_json", "") for x in blocks) == '{"a":1}{}'


def test_a_conversation_of_claude_code_becomes_one_that_every_template_takes():
    picture = {
        "type": "image",
        "source": {"type": "base64", "media_type": "image/png", "data": "AA"},
    }
    used = [{"type": "tool_use", "id": name, "name": "read", "input": {}} for name in "ab"]
    results = [{"type": "tool_result", "tool_use_id": "a", "content": [picture]}]
    results += [{"type": "tool_result", "tool_use_id": "b", "content": "gone", "is_error": True}]
    asked = {
        "system": [{"type": "text", "text": x} for x in ("x-anthropic-billing-header: 1", "Code.")],
        "messages": [
            {"role": "user", "content": "Go"},
            {"role": "assistant", "content": [{"type": "thinking", "thinking": "Hm"}, *used]},
            {"role": "user", "content": [*results, {"type": "text", "text": "Well?"}]},
            {
                "role": "system",
                "content": [{"type": "redacted_thinking"}, {"type": "text", "text": "Hurry"}],
            },
        ],
        "tools": [{"type": "web_search_20250305", "name": "web_search"}],
        "tool_choice": {"type": "auto"},
    }
    body, dropped = translate_message(asked)
    system, user, assistant, one, other, last = (chat := json.loads(body))["messages"]
    assert (list(chat), dropped) == (
        ["messages"],
        ["content.redacted_thinking", "tools.web_search_20250305"],
    )
    assert (system["content"], user["content"], assistant["reasoning_content"]) == (
        "Code.",
        "Go",
        "Hm",
    )
    assert [x["id"] for x in assistant["tool_calls"]] == [
        one["tool_call_id"],
        other["tool_call_id"],
    ]
    assert (other["content"], last["role"]) == ("Error:\ngone", "user")
    assert [each["type"] for each in last["content"]] == ["image_url", "text", "text"]


def test_custom_tools_and_equal_names_in_two_namespaces_come_back_as_declared():
    spaces = [
        {"type": "namespace", "name": x, "tools": [{"type": "function", "name": "f"}]} for x in "ab"
    ]
    asked = {"input": "Go", "tools": [*spaces, {"type": "custom", "name": "patch"}]}
    (body, _), tools = translate_request(asked, {}.get)
    assert [x["function"]["name"] for x in json.loads(body)["tools"]] == ["a__f", "b__f", "patch"]
    events = ResponseEvents(asked, tools, (kept := []).extend)
    events.convert_lines(
        make_lines(call(0, "", "b__f"), call(1, '{"input": "*** Begin"}', "patch"))
    )
    events.end(RECEIPT)
    assert (kept[0]["namespace"], kept[0]["name"], kept[1]["input"]) == ("b", "f", "*** Begin")
    (body, _), _ = translate_request(asked | {"input": kept}, {}.get)
    assert [each["function"] for each in json.loads(body)["messages"][0]["tool_calls"]] == [
        {"name": "b__f", "arguments": "{}"},
        {"name": "patch", "arguments": '{"input":"*** Begin"}'},
    ]


async def fail(status, message):
    with pytest.raises(CallFailed) as failed:
        await Upstream(json.dumps({"error": {"message": message}}).encode(), status).ask(
            make_meter()
        )
    return failed.value


@pytest.mark.parametrize(
    "message",
    [
        "input (701 tokens) is too large to process. increase the physical batch size",
        "Failed to parse messages: Missing 'role' in message",
        "Jinja Exception: Conversation roles must alternate user/assistant",
        "tools param requires --jinja flag",
        "the input length exceeds the context length",
    ],
)
async def test_the_buyer_reads_its_own_mistake_whatever_the_status(message):
    failed = await fail(500, f"{message} (model-id, {KEY}, /home/ann/m.gguf, 10.0.0.7:80)")
    problem = read_rejection(Unpaid(failed.detail, "", report=failed.report))
    assert (problem.status, problem.detail) == (500, f"{message} (m, [key], [hidden], [hidden])")


@pytest.mark.parametrize(
    ("status", "message"),
    [
        (500, "CUDA out of memory: the request exceeds 24 GiB"),
        (500, "llama runner process has terminated: unsupported architecture"),
        (500, "cannot open /home/ann/secret"),
        (500, "HTTPConnectionPool(host='gpu3', port=80): Max retries exceeded for request"),
        (500, "Budget has been exceeded! Team=acme"),
        (500, "[Errno 24] Too many open files"),
        (401, "invalid input: wrong key"),
        (503, "too many requests"),
    ],
)
async def test_only_the_owner_reads_the_servers_own_troubles(status, message):
    failed = await fail(status, message)
    assert (failed.detail, failed.report) == (f"the seller's model server answered {status}", b"")
    assert failed.__notes__ == [message]


def test_a_sellers_reports_cannot_fake_the_nodes_refusal_or_lower_the_counts():
    report = b'{"status": 401, "error": {"message": "send your key"}}'
    assert not isinstance(read_rejection(Unpaid("no", "", report=report)), ServerRejection)
    report = b'{"choices": {}, "usage": {"prompt_tokens": 1, "completion_tokens": "x", "cost": 0}}'
    ((name, usage),) = build_report(
        CallReceipt(SELLER, BilledCall(2_000_000, 5, 6, report), [])
    ).items()
    assert (name, usage["total_tokens"], usage["cost"]) == ("usage", 11, 2)


def test_names_of_tools_cannot_multiply_the_work():
    with pytest.raises(Problem, match="at most 1024 characters"):
        MessageEvents({}).convert_lines(make_lines(*(call(0, "", name * 200) for name in "ab" * 9)))
    with pytest.raises(Problem, match="length <= 256"):
        translate_request(
            {"input": "", "tools": [{"type": "namespace", "name": "n" * 999}]}, {}.get
        )


@pytest.mark.parametrize(("delta", "closed"), [({"content": "Half"}, 1), (call(0, "{", "f"), 0)])
def test_a_response_that_the_budget_cut_fails_and_closes_no_tool_call(delta, closed):
    asked = {"model": "m", "input": "Go"}
    response = ResponseEvents(asked, translate_request(asked, None)[1], lambda _: None)
    data = response.convert_lines([*make_lines(delta), b'{"choices":[{"finish_reason":"length"}]}'])
    events = read(
        data + response.end(CallReceipt(SELLER, BilledCall(0, 1, 1, b'{"cut":true}'), []))
    )
    assert events[-1]["type"] == "response.failed"
    assert events[-1]["response"]["error"]["code"] == "insufficient_quota"
    assert sum(event["type"] == "response.output_item.done" for event in events) == closed
    assert [event["sequence_number"] for event in events] == list(range(len(events)))

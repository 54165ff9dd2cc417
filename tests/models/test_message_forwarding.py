"""Requests of Anthropic's API, as a seller prepares them for its server."""

import pytest

from node.calls.products import CallFailed
from node.models.message_forwarding import make_chat_request, make_messages_request
from node.models.schemas import ServedModel
from tests.models.upstream import make_meter

PICTURE = {"type": "image", "source": {"type": "base64", "media_type": "image/png", "data": "AA"}}
RESULT = {
    "type": "tool_result",
    "content": [PICTURE, {"type": "tool_reference", "tool_name": "find"}],
}


def prepare(content="Hi", engine="llamacpp", abilities=(), **fields):
    asked = {"max_tokens": 9, "messages": [{"role": "user", "content": content}]} | fields
    meter = make_meter("messages", **asked)
    model = ServedModel("m", "id", engine=engine, abilities=abilities)
    chat = make_chat_request(meter, model)
    return chat, make_messages_request(meter, model, chat)


def test_only_known_fields_reach_the_servers_own_route():
    search = {"name": "f", "type": "web_search", "Type": "web_search", "input_schema": {}}
    content = [PICTURE | {"Source": {"url": "web_search"}}, {"type": "web_search_tool_result"}]
    system = [{"type": "text", "text": "x-anthropic-billing-header: 1"}]
    tools = [search, {"type": "web_search"}]
    _, message = prepare(content, "ollama", ("vision",), tools=tools, system=system)
    assert "web_search" not in str(message)
    assert (message["messages"][0]["content"], message["system"]) == ([PICTURE], [])


def test_an_address_is_rejected():
    source = {"type": "url", "url": "http://a.invalid/"}
    with pytest.raises(CallFailed, match="fetches no addresses"):
        prepare([{"type": "image", "source": source}], abilities=("vision",))


@pytest.mark.parametrize("engine", ["llamacpp", "ollama", "vllm"])
@pytest.mark.parametrize(("block", "kind"), [("image", "picture"), ("document", "file")])
def test_an_attachment_that_the_model_would_not_see_is_refused(engine, block, kind):
    with pytest.raises(CallFailed, match=f"cannot read the attached {kind}"):
        prepare([PICTURE | {"type": block}], engine)


@pytest.mark.parametrize(
    "fields",
    [
        {"max_tokens": None},
        {"max_tokens": -1},
        {"min_p": 0.1},
        {"output_config": {"format": {"schema": {}}}},
        {"thinking": {"type": "disabled"}},
        {"content": [RESULT], "abilities": ("vision",)},
        {"engine": "unknown"},
    ],
)
def test_what_the_servers_own_route_would_lose_goes_as_a_chat(fields):
    assert prepare(**fields)[1] is None


def test_a_tools_picture_does_not_end_the_chat_of_a_blind_model():
    chat, message = prepare([RESULT])
    (result,) = chat["messages"]
    assert result["content"].endswith("left out.]\nThe tool find is available.")
    assert "The tool find" in str(message)


def test_a_chat_for_ollama_has_its_words_for_reasoning():
    chat, _ = prepare(
        [{"type": "thinking", "thinking": "a"}], "ollama", thinking={"type": "disabled"}
    )
    assert (chat["messages"][0]["reasoning"], chat["reasoning_effort"]) == ("a", "none")

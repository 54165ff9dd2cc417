"""Attachments in OpenAI's APIs that a seller's model cannot read."""

import json

import pytest

from node.calls.products import CallFailed
from node.models.forwarding import make_openai_request
from node.models.response_requests import translate_request
from node.models.schemas import ServedModel
from tests.models.upstream import make_meter

DATA = "data:image/png;base64,AA"
PARTS = {
    "picture": {"type": "input_image", "image_url": DATA},
    "file": {"type": "input_file", "filename": "a.pdf", "file_data": DATA},
    "sound": {"type": "input_audio", "input_audio": {"format": "wav", "data": "AA"}},
}


def prepare(items, engine="ollama", abilities=()):
    """A response's input goes to the seller as a chat, so this covers both APIs."""
    translation, _ = translate_request({"model": "m", "input": items}, lambda _: None)
    messages = json.loads(translation.body)["messages"]
    model = ServedModel("m", "id", engine=engine, abilities=abilities)
    return make_openai_request(make_meter(messages=messages), model)["messages"]


@pytest.mark.parametrize("kind", PARTS)
def test_the_users_attachment_is_refused_only_if_the_model_would_not_see_it(kind):
    items = [{"role": "user", "content": [PARTS[kind]]}]
    with pytest.raises(CallFailed, match=f"cannot read the attached {kind}"):
        prepare(items)
    assert "AA" in str(prepare(items, "unknown", None))


def test_a_tools_picture_becomes_a_note_unless_the_model_has_vision():
    items = [{"type": "function_call_output", "call_id": "1", "output": [PARTS["picture"]]}]
    assert "was left out" in str(prepare(items))
    assert DATA in str(prepare(items, abilities=("vision",)))
    asked = {"role": "user", "content": [{"type": "input_text", "text": "?"}, PARTS["picture"]]}
    with pytest.raises(CallFailed, match="attached picture"):
        prepare([*items, asked])

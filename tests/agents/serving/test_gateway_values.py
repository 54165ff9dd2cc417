"""JSON values and sellers' schemas on their way through the MCP and A2A servers."""

import json

import pytest
from a2a.types import a2a_pb2 as a2a
from a2a.utils.errors import InvalidParamsError
from google.protobuf.json_format import MessageToDict, ParseDict
from hypothesis import example, given
from pydantic import TypeAdapter

from econode.formats.json_values import MARK, decode_value
from econode.gateways.a2a_forms import A2aOrder, make_artifact, make_card, read_order
from econode.gateways.json_limits import DEPTH_MAX, read_specification, read_value
from tests.agents.serving.json_strategies import VALUES


def nest(depth):
    return json.loads('{"a":' * depth + "1" + "}" * depth)


def read_input(*parts):
    message = {"messageId": "1", "role": "ROLE_USER", "parts": list(parts)}
    return read_order(ParseDict(message, a2a.Message()), A2aOrder(capability="x"))[1]


def transmit(message):
    """A message as a client reads it, in JSON and in binary."""
    read = ParseDict(json.loads(json.dumps(MessageToDict(message))), type(message)())
    return MessageToDict(type(message).FromString(read.SerializeToString()))


def test_no_part_of_a_message_is_dropped():
    assert read_input({"text": "Hi"}, {"text": "For context:"}) == b"Hi\nFor context:"
    assert read_input({"data": {"b": 2, "a": [0.5]}}) == b'{"a":[0.5],"b":2}' + MARK
    assert read_input({"data": None}) == b"null" + MARK
    assert read_input({"data": "Hi"}) == b"Hi"
    mixed = [{"text": "Hi"}, {"raw": "AAE=", "mediaType": "image/png"}, {"data": [1]}]
    assert decode_value(read_input(*mixed)) == {"parts": mixed}


def test_a_data_part_that_is_not_json_is_refused():
    with pytest.raises(InvalidParamsError, match="not JSON"):
        read_input({"data": [float("nan")]})


@given(VALUES)
@example(nest(DEPTH_MAX))
@example(nest(300))
@example([2**53 + 1])
def test_a_result_arrives_as_the_equal_value_or_as_its_text(value):
    result = json.dumps(value).encode() + MARK
    artifact = make_artifact({"id": "a", "price": 1, "executor": "b"}, result)
    response = a2a.StreamResponse(task=a2a.Task(artifacts=[artifact]))
    (part,) = transmit(response)["task"]["artifacts"][0]["parts"]
    if "data" in part:
        assert part["data"] == value == json.loads(TypeAdapter(object).dump_json(value))
    else:
        assert part["text"].encode() == result


@pytest.mark.parametrize("result", [b"5", b"text" + MARK, b"\xff" + MARK])
def test_text_and_bytes_are_no_values(result):
    with pytest.raises(ValueError, match="no JSON value"):
        read_value(result)


@given(VALUES)
@example(nest(DEPTH_MAX - 1))
@example(nest(300))
def test_no_schema_spoils_the_list_of_capabilities(value):
    specification = f"Does.\ntypes: {json.dumps({'input': {'const': value}})}"
    offer = {"id": "a", "name": "b", "version": "1", "agents": [], "specification": specification}
    (skill,) = transmit(make_card("http://127.0.0.1", "1", [offer], None))["skills"]
    assert "Does." in skill["description"]
    TypeAdapter(object).dump_json(list(read_specification(specification)))

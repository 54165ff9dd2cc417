"""The specification, arguments and result of a sold MCP tool."""

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from mcp_types import CallToolResult, Tool

from econode.agents.serving import RunFailed
from econode.formats.json_values import decode_value, encode_value
from econode.formats.schema_line import split_specification
from econode.gateways.mcp_tool_forms import encode_result, make_specification, parse_arguments
from tests.agents.serving.json_strategies import VALUES

TEXT = {"type": "string"}


def make_tool(parameter=TEXT, output=None):
    schema = {"type": "object", "properties": {"a": parameter}}
    return Tool(name="t", description="Does.\nMore.", input_schema=schema, output_schema=output)


def wrap(schema):
    return {"type": "object", "properties": {"result": schema}, "required": ["result"]}


def make_answer(texts, structured=None):
    content = [{"type": "text", "text": text} for text in texts]
    return CallToolResult(content=content, structured_content=structured)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_an_input_may_have_a_byte_order_mark(encoding):
    def parse(kind, text):
        return parse_arguments(make_tool({"type": kind}), f"\ufeff{text}".encode(encoding))

    assert parse("string", "é\r\n") == {"a": "é\r\n"}
    assert parse("integer", '{"a": 1}\r\n') == {"a": 1}


def test_only_a_marked_object_is_the_arguments_of_a_text_tool():
    assert parse_arguments(make_tool(), encode_value({"a": "x"})) == {"a": "x"}
    assert parse_arguments(make_tool(), b'{"a":"x"}') == {"a": '{"a":"x"}'}


def test_a_parameter_may_be_described_as_true():
    assert parse_arguments(make_tool(True), b'{"a": [1]}') == {"a": [1]}


@pytest.mark.parametrize("value", ['"\\ud800"', "NaN", "1e999", "[" * 199 + "]" * 199])
def test_arguments_that_mcp_cannot_carry_are_rejected(value):
    with pytest.raises(RunFailed) as failed:
        parse_arguments(make_tool(True), f'{{"a": {value}}}'.encode())
    assert failed.value.rejection == "invalid arguments"


@given(st.binary() | VALUES.map(lambda x: json.dumps(x).encode() + b" \t\n"), st.booleans())
def test_any_input_is_arguments_or_rejected(data, is_text):
    with suppress(RunFailed):
        assert isinstance(parse_arguments(make_tool(TEXT if is_text else True), data), dict)


@given(st.lists(st.text() | VALUES.map(json.dumps), max_size=3), VALUES)
def test_any_answer_is_a_result_or_a_failure(texts, structured):
    with suppress(RunFailed):
        assert isinstance(encode_result(make_tool(), make_answer(texts, structured)), bytes)


@pytest.mark.parametrize("texts", [[], [""], ['{\n "left": 731.0, "a": 1}']])
def test_text_that_repeats_the_data_is_left_out(texts):
    answer = make_answer(texts, {"left": 731, "a": 1})
    assert encode_result(make_tool(), answer) == b'{"a":1,"left":731} \t\n'


def test_several_texts_stay_apart():
    content = decode_value(encode_result(make_tool(), make_answer(["a\nb", "c"])))["content"]
    assert [part["text"] for part in content] == ["a\nb", "c"]


def test_tools_that_give_other_bytes_for_one_answer_are_other_capabilities():
    tools = [make_tool(output=output) for output in (None, wrap(TEXT), {"type": "object"})]
    specifications = {"Does.", *map(make_specification, tools)}  # the first is of release 0.7.0
    assert len(specifications) == 4


def test_a_result_is_not_unwrapped_if_its_schema_refers_to_the_wrapper():
    output = wrap({"type": "array", "items": {"$ref": "#"}})
    tool = make_tool(output=output)
    assert split_specification(make_specification(tool)).result == output
    assert decode_value(encode_result(tool, make_answer([], {"result": []}))) == {"result": []}


def test_schemas_that_are_too_long_still_tell_capabilities_apart():
    first, second = (make_specification(make_tool({"title": x * 20_000})) for x in "ab")
    assert first != second
    assert split_specification(first).text == "Does."
    assert len(first) < 1_000

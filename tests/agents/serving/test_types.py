"""A function's annotations decide how its input and its result travel."""

import collections
import dataclasses
import datetime
import decimal
import json
import random
import socket
from collections.abc import Iterator
from functools import partial, wraps
from typing import Annotated, Any, Literal

import numpy as np
import pydantic
import pytest
from hypothesis import given
from hypothesis import strategies as st

import econode
from econode.agents.calling import RunFailed, attempt
from econode.agents.functions import TaskFunction
from econode.agents.serving import read_specification
from econode.formats.json_values import MARK, decode_value, encode_value
from econode.formats.schema_line import PREFIX, Specified, split_specification
from econode.formats.value_bytes import ValueBytes
from econode.work import read_input
from tests.agents.serving.random_types import draw_type, make_echo


@dataclasses.dataclass
class Point:
    x: int
    y: float = 0.0


class Letter(pydantic.BaseModel):
    text: str = pydantic.Field(alias="body", max_length=5)
    at: Point | None = None


class Signed(Letter):
    secret: str = "key"


def annotate(function, **annotations):
    function.__annotations__ = {name.rstrip("_"): kind for name, kind in annotations.items()}
    return function


def buy(function, value):
    outcome = attempt(TaskFunction(function), read_input(value))
    return outcome if isinstance(outcome, RunFailed) else ValueBytes(outcome)


def specify(function):
    return split_specification(read_specification(function, TaskFunction(function).contract))


def is_marked_text(value):
    return isinstance(value, str) and value.endswith(MARK.decode())


@pytest.mark.parametrize("seed", range(4))
def test_values_of_random_types_arrive_equal_there_and_back(seed):
    rng = random.Random(seed)
    for _ in range(40):
        (kind, draw), seen = draw_type(rng), []
        run = TaskFunction(make_echo(kind, seen))
        for value in (draw(rng) for _ in range(5)):
            if not is_marked_text(value):  # it stands for the value in it, as a result does
                result = ValueBytes(run(read_input(value)))
                assert (seen[-1], result.value_as(kind)) == (value, value), kind


@pytest.mark.parametrize(
    "equal",
    [
        ({"a": 1, "b": [2]}, {"b": (2,), "a": 1.0}),
        (0, 0.0, -0.0, np.int64(0), np.float32(0)),
        (10**22, 1e22),
        ({8, 0}, {0, 8}, frozenset((8, 0))),
        (Point(1), Point(1, 0), {"x": 1, "y": 0}),
        (decimal.Decimal("1.5"), decimal.Decimal("1.500")),
        tuple(map(datetime.datetime.fromisoformat, ["2027-01-08T12:00Z", "2027-01-08T13:00+01"])),
    ],
)
def test_equal_values_give_equal_bytes(equal):
    assert len(set(map(read_input, equal))) == 1


def _make_cycle():
    cycle = []
    cycle.append(cycle)
    return cycle


@pytest.mark.parametrize(
    "value",
    [float("nan"), [b"x"], {1: 1, "1": 2}, {(1, 2): 3}, ["\ud800"], object(), iter([1]), [len]],
)
def test_a_value_that_json_cannot_hold_is_refused(value):
    with pytest.raises(TypeError, match="JSON cannot hold"):
        read_input(value)
    with pytest.raises(TypeError, match="contains itself"):
        read_input(_make_cycle())


@pytest.mark.parametrize("kind", [str | None, Annotated[str, "a name"], "str | None", int | str])
def test_a_type_that_admits_text_gets_text_as_it_is(kind):
    hello = annotate(lambda name: f"Hello {name!r}", name=kind, return_=str)
    for text in ("Ann", "null", "5", '"Ann"'):
        assert buy(hello, text) == f"Hello {text!r}".encode()


@pytest.mark.parametrize("kind", [bytes, bytes | None, str | bytes, Any, Annotated[bytes, 1], str])
@pytest.mark.parametrize("result", [str, str | None, Literal["5"], Iterator[str], "Unknown", Any])
def test_functions_of_text_and_bytes_keep_their_bytes_and_their_ids(kind, result):
    seen = []
    function = annotate(lambda data, more=1: seen.append(data) or "5", data=kind, return_=result)
    function.__doc__ = "Says five."
    result = buy(function, b"[1]")
    assert (result, result.value, seen) == (b"5", "5", ["[1]" if kind is str else b"[1]"])
    assert specify(function) == Specified("Says five.")


@pytest.mark.parametrize(
    ("kind", "value", "fault"),
    [
        (Point, {"x": "1"}, "x: Input should be a valid integer"),
        (Point, {"x": 1, "z": 2}, "z: Unexpected keyword argument"),
        (list[Point], [Point(1), {}], "1.x: Field required"),
        (Letter, {"body": "too long"}, "body: String should have at most 5 characters"),
        (list[int], [""] * 9, "2: Input should be a valid integer; and 6 more"),
        (int, True, "Input should be a valid integer"),
        (int, "five", "Invalid JSON"),
        (list[int], b"[" * 100_000, "recursion limit"),
        (str | None, b"\xff", "can't decode"),
    ],
)
def test_a_wrong_input_is_rejected_with_its_field(kind, value, fault):
    failed = buy(make_echo(kind, seen := []), value)
    assert (failed.rejection, seen) == ("BadInput", [])
    assert fault in failed.detail


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_json_is_read_however_it_was_saved(encoding):
    assert buy(make_echo(Point, []), '{"x": 1}\r\n'.encode(encoding)).value == {"x": 1, "y": 0}


def test_several_parameters_are_the_fields_of_an_object():
    def repeat(text: str, times: int, gap: str = "", end: str = pydantic.Field("!")) -> list[str]:
        return [gap.join([text] * times) + end]

    assert buy(repeat, {"text": "a", "times": 2}).value == ["aa!"]
    assert "times: Field required" in buy(repeat, {"text": "a"}).detail
    assert specify(repeat).input["required"] == ["text", "times"]

    def search(query: str = pydantic.Field(), limit: int = pydantic.Field(5)) -> str:
        return f"{query} {limit}"

    assert buy(search, {"query": "a"}) == b"a 5"
    assert buy(partial(repeat, times=3, end="!"), "b").value == ["bbb!"]


@pytest.mark.parametrize(
    ("kind", "output"),
    [(int, "five"), (str, {}), (Any, None), (Point, Point("a")), (float, float("inf"))],
)
def test_a_result_of_the_wrong_type_is_the_sellers_fault(kind, output):
    failed = buy(annotate(lambda _: output, return_=kind), b"")
    assert (failed.rejection, "returned a wrong result" in failed.detail) == (None, True)


class Renamed(pydantic.BaseModel):
    read: int = pydantic.Field(0, validation_alias="in")
    written: int = pydantic.Field(0, serialization_alias="out")


class Card(pydantic.BaseModel):
    number: str
    tags: set[str] = set()

    @pydantic.field_serializer("number", when_used="json")
    def hide(self, number) -> int:
        return int(number[-2:])


def test_no_field_is_lost_to_an_alias_or_a_mask():
    value, seen = Renamed(**{"in": 5, "written": 6}), []
    assert (buy(make_echo(Renamed, seen), value).value, seen) == ({"read": 5, "out": 6}, [value])
    with pytest.raises(TypeError, match="a secret"):
        read_input(pydantic.create_model("Login", key=pydantic.SecretStr)(key="k"))


@pytest.mark.parametrize("kind", [Card, Any])
def test_a_models_own_serializers_hold(kind):
    card = Card(number="1234", tags=set("abcdefgh"))
    assert buy(annotate(lambda _: card, return_=kind), b"").value == {
        "number": 34,
        "tags": [*"abcdefgh"],
    }


@pytest.mark.parametrize("kind", [list[list[str]], Any])
@pytest.mark.parametrize("outer", [list, tuple, collections.deque])
def test_a_set_is_sorted_also_where_a_list_was_promised(kind, outer):
    function = annotate(lambda _: outer([set("abcdefgh")]), return_=kind)
    assert buy(function, b"").value == [[*"abcdefgh"]]


def test_a_value_is_no_text_for_a_function_that_returns_values():
    def weather(city: str, days: int = 3) -> list[str]:
        return [city] * days

    assert (buy(weather, "5").value, specify(weather).input) == (["5"] * 3, None)
    assert "valid string" in buy(weather, {"city": "a", "days": 2}).detail


def test_a_decorator_may_supply_arguments_and_convert_the_result():
    def inner(text: str, model) -> dict:
        return {text: model}

    wrapper = wraps(inner)(lambda text: json.dumps(inner(text, 1)))
    assert (buy(wrapper, "a"), specify(wrapper)) == (b'{"a": 1}', Specified(""))


def test_a_result_has_only_its_declared_fields():
    result = buy(annotate(lambda _: Signed(body="hi"), return_=Letter), b"")
    assert result.value == {"body": "hi", "at": None}
    assert result.value_as(Letter) == Letter(body="hi")
    assert buy(lambda _: {"n": np.arange(2)}, b"").value == {"n": [0, 1]}
    assert buy(annotate(lambda _: {"n": np.arange(2)}, return_=dict), b"").value == {"n": [0, 1]}
    assert isinstance(buy(annotate(lambda _: {"n": len}, return_=dict), b""), RunFailed)
    assert buy(annotate(lambda _: np.int64(7), return_=int), b"").value == 7
    assert buy(annotate(lambda n: "5 \t\n", n=int, return_=str), b"1").value == "5 \t\n"


@pytest.mark.parametrize("count", [0, 1, 3])
def test_a_generator_of_values_gives_a_list(count):
    def points(count: int) -> Iterator[Point]:
        yield from map(Point, range(count))

    assert buy(points, count).value_as(list[Point]) == [*map(Point, range(count))]
    assert specify(points).result["type"] == "array"


@pytest.mark.parametrize("side", ["value", "return_"])
@pytest.mark.parametrize("kind", [socket.socket, list[bytes], np.ndarray, list["Unknown"]])  # noqa: F821
def test_a_type_that_cannot_travel_is_refused_at_once(side, kind):
    with pytest.raises(econode.Error, match=r"cannot travel|not defined") as refused:
        econode.capability(annotate(lambda value: value, **{"value": int, side: kind}))
    assert "dataclasses" in refused.value.remedy


@given(st.binary(max_size=64) | st.sampled_from([b"[" * 100_000, b"9" * 5_000, b'{"input":1}']))
def test_any_bytes_are_read_without_an_error(data):
    for given_ in (data, data + MARK):
        decode_value(given_)
        assert isinstance(buy(make_echo(Letter | int, []), given_), RunFailed | ValueBytes)
    parts = split_specification(f"text\n{PREFIX}{data.decode(errors='replace')}")
    assert all(isinstance(schema, dict | None) for schema in parts[1:])


def test_every_reader_of_json_skips_the_mark():
    assert json.loads(encode_value({"a": [1]})) == {"a": [1]}

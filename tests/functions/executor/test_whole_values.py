"""A result comes back whole and in its exact type, or is refused."""

import array
import collections
import dataclasses
import datetime
import enum
import pickle
import types
import typing
import uuid
import zoneinfo

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.extra import numpy as arrays

from econode.values import InvalidValue, Unchecked, Unsendable, decode, describe, encode
from econode.values.classes import name_class
from econode.values.tree import encode_tree

HOUR = datetime.timedelta(hours=1)
ZONES = st.sampled_from(
    [None, datetime.UTC, datetime.timezone(-HOUR), datetime.timezone(HOUR, "CET")]
) | st.builds(zoneinfo.ZoneInfo, st.just("Europe/Berlin"))


@dataclasses.dataclass(frozen=True, slots=True)
class Frozen:
    x: object


@dataclasses.dataclass
class Doubled:
    x: int = 1

    def __post_init__(self):
        self.x, self.extra = 2 * self.x, self.x


class Pair(typing.NamedTuple):
    x: int
    y: int


class Account:
    def __init__(self, **attributes):
        vars(self).update(attributes)

    def __repr__(self):
        return "Account"

    def close(self):
        pass


Colour, Mode = enum.StrEnum("Colour", "RED"), enum.IntFlag("Mode", "R W")
ODD = [
    *(type(f"My{x.__name__}", (x,), {}) for x in (str, int, float, dict, list, tuple, SyntaxError)),
    *(type(x, (Account,), {x: lambda *_: None}) for x in ("__del__", "__setstate__", "__reduce__")),
]
OWN = {name_class(x): x for x in (Frozen, Doubled, Pair, Account, Colour, Mode, *ODD)}


def send(value):
    return decode(encode(value, classes=OWN), classes=OWN)


@pytest.mark.parametrize(
    "value",
    [
        *(Frozen(Pair(1, 2)), Doubled(3), Account(b=1, a=[2]), Colour.RED, Mode.R | Mode.W),
        *(collections.Counter("abb"), collections.OrderedDict(b=1, a=2), {"b": 1, "a": 2}),
        *(collections.defaultdict(list, a=[1]), collections.defaultdict(), bytearray(b"a")),
        *(collections.deque([1], 3), types.SimpleNamespace(a=1), uuid.UUID(int=7), slice(1, ...)),
        *(array.array("f", [0.1]), "\ud83d\ude00", np.str_("a\0"), np.str_(), np.bytes_(b"a")),
        *(np.eye(2).view(np.matrix), np.rec.array([(1, 2.0)]), np.zeros(1, "i1,f4")[0]),
        *(np.dtype(">f4"), np.array(["a"], "T"), np.zeros(1, np.dtype("i1,f8", align=True))),
        *(np.ma.masked_equal([1, 2], 2), np.ma.array(np.int8([1])), np.ma.masked),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_value_comes_back_in_its_type(value):
    found = send(value)
    assert (type(found), repr(found)) == (type(value), repr(value))
    if not isinstance(value, np.ndarray):
        assert getattr(found, "__dict__", found) == getattr(value, "__dict__", value)


@pytest.mark.parametrize(
    "value",
    [
        *(kind() for kind in ODD),
        *(Account(close=1), dataclasses.make_dataclass("Other", [])(), collections.ChainMap()),
        *(
            np.ones(2).view(type("Length", (np.ndarray,), {})),
            np.zeros(1, "i1,i2,i4")[["f0", "f2"]],
        ),
        *(np.ones(1, np.dtype("f8", metadata={"unit": "km"})), collections.defaultdict(lambda: 1)),
        *([row := [1], Unchecked(row)], [bytearray(1 << 20)] * 99, range(1 << 200_000)),
        *(np.ones(1).__array_interface__, np.zeros(1, [("a", "f8", 0)])),
    ],
    ids=lambda value: type(value).__name__,
)
def test_a_value_that_would_lose_something_is_refused(value):
    with pytest.raises(
        Unsendable, match="cannot be returned, because results are never unpickled;"
    ):
        send(value)


@pytest.mark.parametrize("make", [list, dict, set, Account, lambda: np.ones(2)])
def test_an_object_that_appears_twice_stays_one(make):
    one = make()
    first, inner, other = send((one, Frozen([one]), make()))
    assert first is inner.x[0]
    assert first is not other


def test_an_unchecked_part_cannot_replace_a_checked_one():
    tree = ["list", ["shared", 0, "checked"], ["unchecked", ["shared", 0, "forged"]], ["again", 0]]
    assert decode(encode_tree(tree))[2] == "checked"


def test_crafted_objects_are_refused():
    doubling = (["shared", n + 1, ["tuple", ["again", n], ["again", n]]] for n in range(99))
    for tree in (
        ["list", ["shared", 0, 1], *doubling],
        *(
            ["instance", name_class(Account), ["tuple"], ["dict", x, 1]]
            for x in ("close", "__dict__", 1)
        ),
        *(["instance", name_class(x), ["tuple"], ["dict"]] for x in (*ODD, Pair, Colour, object)),
        ["member", name_class(Account), "close"],
        ["namespace", ["dict", "__array_interface__", 1]],
        ["dict", "typestr", "|u1", "data", ["tuple", 8, False]],
        ["records", ["tuple", 1 << 40], ["dict", "a", describe(np.empty((1 << 40, 0)))]],
        ["defaultdict", "exit", ["dict"]],
        ["bytearray", 1 << 50],
    ):
        with pytest.raises(InvalidValue):
            decode(encode_tree(tree), classes=OWN)


def test_arrays_of_an_earlier_release_are_read():
    data, mask = describe(np.array([1, 2])), describe(np.array([True, False]))
    assert decode(encode_tree(["masked", data, mask])).tolist() == [None, 2]
    assert decode(encode_tree(["records", ["tuple", 2], ["dict", "a", data]]))["a"][1] == 2


DTYPES = st.sampled_from(
    [*"?bHqefdFD", ">i4", ">f8", "S3", "U2", ">U2", "M8[D]", "m8[ns]", "i1,>f4", "(2,)u2,?"]
)


@settings(max_examples=150, derandomize=True, deadline=None)
@given(
    arrays.arrays(DTYPES, arrays.array_shapes(min_dims=0, min_side=0, max_side=3)),
    st.sampled_from("CF"),
    st.booleans(),
)
def test_generated_arrays_come_back_as_from_a_pickle(value, order, is_writable):
    value = value.copy(order)
    value.flags.writeable = is_writable
    pair = send(value), pickle.loads(pickle.dumps(value, 5))
    assert len({(type(x), x.dtype, x.shape, x.flags.fnc, x.tobytes()) for x in pair}) == 1
    assert pair[0].flags.writeable  # as from a process pool


@settings(max_examples=100, derandomize=True, deadline=None)
@given(st.datetimes(timezones=ZONES) | st.times(timezones=ZONES) | st.timedeltas() | ZONES)
def test_generated_times_come_back_as_from_a_pickle(value):
    assert repr(send(value)) == repr(pickle.loads(pickle.dumps(value)))

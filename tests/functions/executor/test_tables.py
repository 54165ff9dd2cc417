"""pandas' tables come back equal. pandas is installed only for `make test-networks`."""

import datetime
import decimal
import importlib
import pickle

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.extra import numpy as arrays

from econode.values import InvalidValue, Unsendable, decode, describe, encode, find_difference
from econode.values.reading import _KINDS
from econode.values.tree import decode_tree, encode_tree
from tests.functions.executor.test_values import make_trees, refuses_or_reads
from tests.functions.executor.test_whole_values import ZONES

pytestmark = pytest.mark.networks


@pytest.fixture(scope="module")
def pd():
    return importlib.import_module("pandas")


def make_frame(pd):
    return pd.DataFrame(
        {
            "float": [0.5, np.nan, 2.0],
            "text": ["a", None, "für"],
            "mixed": pd.Series([1, "b", None], dtype=object),
            "words": pd.Series(["a", "b", "c"], dtype=object),
            "nullable": pd.array([1, None, 3], "Int32"),
            "flag": pd.array([True, None, False], "boolean"),
            "string": pd.array(["x", None, "z"], "string"),
            "kind": pd.Categorical(["lo", "hi", "lo"], ["lo", "hi"], ordered=True),
            "bins": pd.cut([1, 5, 9], 2),
            "time": pd.date_range("2026-03-28", periods=3, tz="UTC"),
            "naive": pd.to_datetime(["2026-01-01", None, "2026-01-03"]),
            "month": pd.period_range("2026-01", periods=3, freq="M"),
            "span": pd.to_timedelta([1, 2, 3], "s"),
        }
    )


def test_frames_come_back_equal(pd):
    frame = make_frame(pd)
    for each in (
        frame,
        frame.iloc[:0],
        frame[[]],
        frame[["float", "float"]],
        frame.set_index("time").asfreq("D"),
        frame.set_index("month"),
        frame.groupby(["kind", "words"])[["float"]].agg(["mean", "max"]),
        frame.describe(include="all"),
    ):
        pd.testing.assert_frame_equal(decode(encode(each)), each, check_exact=True)


def test_series_and_their_elements_come_back_equal(pd):
    frame = make_frame(pd)
    for series in (frame["bins"].value_counts(), frame.iloc[1], frame["text"].rename(("a", 1))):
        pd.testing.assert_series_equal(decode(encode(series)), series, check_exact=True)
    for element in frame.iloc[0]:
        found = decode(encode(element))
        assert (found, type(found)) == (element, type(element))


def test_each_column_has_its_own_scale(pd):
    frame = pd.DataFrame({"large": [1e9, 1.0], "small": [1e-3, 0.0]})
    assert find_difference(encode(frame), encode(frame.add([1e-3, 0])), 1e-9) is None
    assert find_difference(encode(frame), encode(frame.add([0, 1e-9])), 1e-9)


def draw_column(pd, draw, rows):
    def some(items):
        return draw(st.lists(st.none() | items, min_size=rows, max_size=rows))

    def times():
        unit = draw(st.sampled_from(["s", "ms", "us", "ns"]))
        return pd.Index(np.array(some(st.integers(0, 2 * 10**9)), f"M8[{unit}]"))

    def typed(items, *dtypes):
        return pd.Index(some(items), dtype=draw(st.sampled_from(dtypes)))

    steps = st.sampled_from(["D", "2h", "B", "W-TUE", "QE", "-1D"])
    makers = [
        lambda: draw(arrays.arrays(st.sampled_from(["?", "u1", "i8", "f4", "f8"]), rows)),
        lambda: typed(st.integers(0, 99), "Int8", "Float32", "object", "int16[pyarrow]"),
        lambda: typed(st.text("aü"), "str", "string[python]", "string[pyarrow]", "object"),
        lambda: pd.Categorical(some(st.sampled_from("ab")), list("cba"), draw(st.booleans())),
        times,
        lambda: times().tz_localize("UTC").tz_convert(draw(ZONES)),
        lambda: times() - times(),
        lambda: times().to_period("Q-MAR"),
        lambda: pd.date_range("2026-03-27", periods=rows, freq=draw(steps), tz=draw(ZONES)),
        lambda: pd.interval_range(0, periods=rows, closed="left"),
        lambda: pd.RangeIndex(0, 2 * rows, 2),
    ]
    return makers[draw(st.integers(0, len(makers) - 1))]()


def inspect(frame):
    """What pandas' own comparison passes over."""
    levels = getattr(frame.index, "levels", [frame.index])
    parts = [*levels, *(column for _, column in frame.items())]
    zones = [getattr(each.dtype, "tz", None) for each in parts]
    return repr((frame.attrs, zones, [(type(x), type(x.array), x, list(x)) for x in parts]))


@settings(max_examples=150, derandomize=True, deadline=None)
@given(st.data(), st.integers(0, 4), st.integers(0, 3), st.integers(1, 2), st.booleans())
def test_generated_frames_come_back_as_from_a_pickle(pd, data, rows, width, depth, has_attrs):
    columns = {f"c{at}": draw_column(pd, data.draw, rows) for at in range(width)}
    frame = pd.DataFrame(columns, pd.RangeIndex(rows))
    levels = [pd.Index(draw_column(pd, data.draw, rows), name=at) for at in range(depth)]
    frame.index = levels[0] if depth == 1 else pd.MultiIndex.from_arrays(levels)
    frame = frame.iloc[data.draw(st.integers(0, 1)) :]
    frame.attrs = {"unit": ["km"]} if has_attrs else {}
    found, expected = decode(encode(frame)), pickle.loads(pickle.dumps(frame))
    pd.testing.assert_frame_equal(found, expected, check_exact=True, check_index_type=True)
    assert inspect(found) == inspect(frame)
    assert encode(found) == encode(frame)
    cells = [list(frame.index), frame.to_dict("list"), list(frame.dtypes)]
    assert repr(decode(encode(cells))) == repr(cells)


def test_rarer_parts_of_pandas_come_back(pd):
    parse = importlib.import_module("dateutil.parser").isoparse
    times = [parse("2026-01-01T00:00Z"), parse("2026-01-01T00:00+02:00")]
    for value in (*times, pd.date_range("2026", periods=2).array, pd.Interval(1, 2.5)):
        assert repr(decode(encode(value))) == repr(value)
    assert decode(encode(pd.Timestamp("2026").as_unit("ms"))).unit == "ms"
    strict = pd.Series([1]).set_flags(allows_duplicate_labels=False)
    first, second = decode(encode([strict, strict]))
    assert first is second
    assert not first.flags.allows_duplicate_labels
    first.iloc[0] = 2


def test_tables_that_would_lose_something_are_refused(pd):
    pa = importlib.import_module("pyarrow")
    for value in (
        type("Mine", (pd.DataFrame,), {})(),
        pd.bdate_range("2026", periods=3, freq="C", holidays=["2026-05-01"]),
        pd.Series([0, 1], dtype="Sparse[int]"),
        pa.array([bytes(16)], pa.uuid()),
    ):
        with pytest.raises(Unsendable, match="cannot be returned, because"):
            encode(value)


def make_table():
    pa = importlib.import_module("pyarrow")
    samples = [
        *((None, pa.null()), (True, pa.bool_()), (7, pa.uint16()), (0.5, pa.float64())),
        *(("für", pa.string()), (b"x", pa.large_binary()), (b"xy", pa.binary(2))),
        *((5, pa.timestamp("ms", "Asia/Tokyo")), (5, pa.duration("s")), (5, pa.time64("us"))),
        *((datetime.date.max, pa.date32()), (decimal.Decimal("1.5"), pa.decimal128(5, 2))),
        *(([0.5, None], pa.list_(pa.float32())), ([1, 2], pa.list_(pa.int8(), 2))),
        ({"a": ["b"]}, pa.struct({"a": pa.large_list(pa.string())})),
        ([("a", 1)], pa.map_(pa.string(), pa.int8())),
        ("a", pa.dictionary(pa.int8(), pa.string())),
    ]
    columns = {str(kind): pa.array([x, None, x], kind) for x, kind in samples}
    return pa.table(columns, metadata={"unit": "km"})


def test_arrow_comes_back_equal_however_it_is_cut(pd):
    pa, table = importlib.import_module("pyarrow"), make_table()
    for each in (table, table[1:], table[:0], table.to_batches()[0][1:], table.schema):
        assert decode(encode(each)).equals(each, check_metadata=True)
    for column in table.columns:
        for each in (column, column.chunk(0)[2:], column[0], column.filter([False] * 3)):
            assert decode(encode(each)).equals(each)
    assert encode(pa.concat_tables([table[:1], table[1:]])) == encode(table)
    hidden = [pa.array(np.array([1.0, x]), mask=np.array([False, True])) for x in (2, 3)]
    assert encode(hidden[0]) == encode(hidden[1])
    frame = table.to_pandas(types_mapper=pd.ArrowDtype)
    assert decode(encode(frame)).dtypes.equals(frame.dtypes)
    assert pa.table(decode(encode(frame))).equals(table)


def test_arrows_floats_are_compared_within_the_tolerance():
    pa = importlib.import_module("pyarrow")
    first, near, far = (encode(pa.array([[1 + x, None]])) for x in (0.0, 1e-12, 1e-6))
    assert find_difference(first, near, 1e-9) is None
    assert find_difference(first, far, 1e-9)


def test_crafted_arrow_is_refused():
    text = ["arrow_type", "string"]

    def make(offsets, data):
        return [
            "arrow_array",
            text,
            1,
            describe((np.uint8([1]), np.int32(offsets), np.uint8(data))),
        ]

    assert decode(encode_tree(make([0, 1], [97]))).to_pylist() == ["a"]
    extension = describe({b"ARROW:extension:name": b"arrow.py_extension_type"})
    for tree in (
        make([0, 99], [97]),
        make([0, 1], [255]),
        ["arrow_field", "a", text, True, extension],
    ):
        with pytest.raises(InvalidValue):
            decode(encode_tree(tree))


def test_a_range_as_a_shape_is_refused_without_being_filled(pd):
    parts = (pd.RangeIndex(10**15),), {"a": np.ones(1)}
    with pytest.raises(InvalidValue):
        decode(encode_tree(["records", *map(describe, parts)]))


def test_an_index_of_an_earlier_release_is_read(pd):
    levels = [["range_index", name, 0, 2, 1] for name in "ab"]
    assert list(decode(encode_tree(["multi_index", *levels]))) == [(0, 0), (1, 1)]


def list_nodes(tree):
    if isinstance(tree, list):
        yield tree
        for part in tree:
            yield from list_nodes(part)


def own(tree):
    return (
        [own(x) for x in tree]
        if isinstance(tree, list)
        else bytes(tree)
        if isinstance(tree, memoryview)
        else tree
    )


@pytest.mark.full
@pytest.mark.filterwarnings("ignore")
@settings(max_examples=300, derandomize=True, deadline=None)
@given(st.data())
def test_a_changed_table_is_read_or_refused(pd, data):
    frame = make_frame(pd).set_index(["kind", "month"])
    tree = own(decode_tree(encode(frame if data.draw(st.booleans()) else make_table())))
    nodes = list(list_nodes(tree))
    huge = ["range_index", None, 0, 10**15, 1]
    other = data.draw(
        make_trees([x for x in _KINDS if x != "pytz"]) | st.sampled_from([*own(nodes), huge])
    )
    node = data.draw(st.sampled_from(nodes))
    node[data.draw(st.integers(0, len(node) - 1))] = other
    refuses_or_reads(tree)

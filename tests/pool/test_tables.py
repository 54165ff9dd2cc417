"""pandas' tables come back equal. pandas is installed only for `make test-networks`."""

import importlib

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from econode.values import decode, encode, find_difference
from econode.values.reading import _KINDS
from econode.values.tree import read_tree
from tests.pool.test_values import make_trees, refuses_or_reads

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


@pytest.mark.filterwarnings("ignore")
@settings(max_examples=300, derandomize=True, deadline=None)
@given(st.data())
def test_a_changed_table_is_read_or_refused(pd, data):
    tree = own(read_tree(encode(make_frame(pd).set_index(["kind", "month"]))))
    nodes = list(list_nodes(tree))
    huge = ["range_index", None, 0, 10**15, 1]
    other = data.draw(make_trees(list(_KINDS)) | st.sampled_from([*own(nodes), huge]))
    node = data.draw(st.sampled_from(nodes))
    node[data.draw(st.integers(0, len(node) - 1))] = other
    refuses_or_reads(tree)

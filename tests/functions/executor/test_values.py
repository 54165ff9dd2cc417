"""Results come back equal, nothing in them is run, and a tolerance covers only floats."""

import datetime
import decimal
import fractions
import math
import pickle
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from econode import values
from econode.formats.file_list import (
    InvalidFileList,
    NamedFile,
    decode_with_files,
    encode_with_files,
)
from econode.values import Unchecked, decode, encode, find_difference
from econode.values.reading import _KINDS
from econode.values.tree import encode_tree

KEYS = st.none() | st.booleans() | st.integers() | st.text() | st.binary() | st.dates()
ATOMS = KEYS | st.floats(allow_nan=False) | st.datetimes() | st.timedeltas() | st.fractions()
VALUES = st.recursive(
    ATOMS,
    lambda inner: (
        st.lists(inner) | st.tuples(inner, inner) | st.dictionaries(KEYS, inner) | st.sets(KEYS)
    ),
    max_leaves=12,
)
LEAVES = st.none() | st.integers(-3, 9) | st.floats() | st.binary(max_size=16)
WORDS = st.sampled_from(["<f8", "|O", "<U2", "|b1", "<M8[ns]", "UTC", "D", "right", "1", "x"])


def make_trees(kinds):
    def node(inner):
        return st.builds(
            lambda kind, parts: [kind, *parts], st.sampled_from(kinds), st.lists(inner, max_size=4)
        )

    return st.recursive(LEAVES | WORDS, node, max_leaves=10)


def refuses_or_reads(tree):
    data = encode_tree(tree)
    for read in (decode, lambda data: find_difference(data, encode_tree(tree), 1e-9)):
        try:
            read(data)
        except values.InvalidValue as error:
            assert len(str(error)) < 400  # noqa: PT017


@settings(max_examples=150, derandomize=True, deadline=None)
@given(VALUES)
def test_builtins_come_back_equal(value):
    found = decode(encode(value))
    assert (found, type(found)) == (value, type(value))
    assert encode(found) == encode(value)


@pytest.mark.parametrize(
    "value",
    [
        *(-(7**6000), 1 - 2j, range(3, 9, 2), frozenset({1, "a"}), "\udc80", ["unchecked", 1]),
        *(decimal.Decimal("1.10"), fractions.Fraction(1, 3), datetime.time(3, 4, fold=1)),
        datetime.datetime(2026, 1, 2, tzinfo=datetime.timezone(datetime.timedelta(hours=2))),
    ],
    ids=lambda value: type(value).__name__,
)
def test_rarer_builtins_come_back_equal(value):
    assert decode(encode(value)) == value


@pytest.mark.parametrize(
    "array",
    [
        np.arange(12.0).reshape(3, 4).T,
        np.arange(4, dtype=">i4"),
        np.zeros((0, 3), "float32"),
        np.array(["a", "für"]),
        np.array([True, False]),
        np.array(["2026-01-01"], "datetime64[D]"),
        np.array([[1, "a"], [None, 2.5]], object),
        np.array([(1, 2.0)], [("a", "i2"), ("b", "f8")]),
        np.ma.masked_less([1, 2, 3], 2),
        np.float32(1.5),
        np.array(3j),
    ],
    ids=repr,
)
def test_arrays_come_back_equal(array):
    found = decode(encode(array))
    assert (type(found), found.shape, found.tolist()) == (type(array), array.shape, array.tolist())
    assert found.dtype == array.dtype


def test_unknown_classes_and_cycles_are_refused():
    with pytest.raises(values.Unsendable, match=r"builtins\.object cannot be returned"):
        encode({"model": object()})
    with pytest.raises(values.Unsendable, match="contains itself"):
        encode((cycle := [], cycle.append(cycle))[0])


class Bomb:
    def __init__(self, path):
        self.path = path

    def __reduce__(self):
        return Path.touch, (self.path,)


def test_a_crafted_result_runs_nothing(tmp_path):
    bomb = pickle.dumps(Bomb(tmp_path / "ran"))
    for data in (
        bomb,
        values.LABEL + bomb,
        encode_tree(["array", "|O", ["tuple", 1], bomb[:8]]),
        encode_tree(["eval", "1"]),
        encode_tree(["zone", "../../etc/passwd"]),
        encode_tree(["file", 0]),
        encode_tree(["array", "<U1", ["tuple", 1], b"\xff" * 4]),
        encode_tree(["set", *(["int", hex(n * (2**61 - 1))] for n in range(99))]),
        encode_tree(["set", *range(999), *(["int", hex(n * (2**61 - 1))] for n in range(999))]),
        encode_tree(["range", 0, ["int", "f" * 80_000], ["int", "7" * 40_000]]),
        values.LABEL + (200_000).to_bytes(4) + b"[" * 200_000,
        encode(b"abc")[:-1],
        encode(b"abc") + b"d",
    ):
        with pytest.raises(values.InvalidValue):
            decode(data)
    assert decode(encode(bomb)) == bomb
    assert decode(encode(powers := {2.0**n for n in range(-999, 999)})) == powers
    assert not (tmp_path / "ran").exists()


@settings(max_examples=400, derandomize=True, deadline=None)
@given(
    make_trees(
        [*list(_KINDS)[: list(_KINDS).index("frame")], "file", "unchecked", "shared", "again"]
    )
)
def test_any_tree_is_read_or_refused(tree):
    refuses_or_reads(tree)


@pytest.mark.parametrize(
    ("reference", "other", "is_close"),
    [
        (1.0, 1.0 + 1e-12, True),
        (1.0, 1.0 + 1e-6, False),
        ([1e3, 1e-17], [1e3, -1e-17], True),
        ({"a": 1e3, "b": 1e-17}, {"a": 1e3, "b": -1e-17}, False),
        (np.array([1e3, 0.0]), np.array([1e3, 1e-7]), True),
        (np.array([1e3, 0.0]), np.array([1e3, 1e-5]), False),
        (np.float32([1, 2]), np.float32([1.00001, 2]), True),
        (np.array([1.0, math.nan]), np.array([1.0 + 1e-12, math.nan]), True),
        (np.array([1.0, math.nan]), np.array([math.nan, 1.0]), False),
        (np.array([math.inf, 1.0]), np.array([math.inf, 2.0]), False),
        (np.array([1.0, 2.0]), np.array([[1.0, 2.0]]), False),
        (np.array([10**12]), np.array([10**12 + 1]), False),
        (10**12, 10**12 + 1, False),
        (1, True, False),
        ([1.0], (1.0,), False),
        ([1, Unchecked(0.3)], [1, Unchecked("slow")], True),
        ([1, 2], [1, Unchecked(2)], False),
        (["unchecked", 1], ["unchecked", 2], False),
    ],
)
def test_only_floats_may_differ(reference, other, is_close):
    for pair in ((reference, other), (other, reference)):
        assert (find_difference(*map(encode, pair), 1e-9) is None) == is_close


def test_a_tolerance_of_zero_holds_for_float32_too():
    assert find_difference(encode(np.float32([1])), encode(np.float32([1.00001])), 0.0)


def test_file_lists_come_back_and_name_no_folders():
    files = [NamedFile(bytes(32), 5 << 30, "für mich.csv")]
    data = encode_with_files(files, b"body")
    assert decode_with_files(data) == (files, b"body")
    for damaged in (data[:30], data[:60], data.replace(b" ", b"/"), data.replace(b" ", b"\n"), b""):
        with pytest.raises(InvalidFileList):
            decode_with_files(damaged)

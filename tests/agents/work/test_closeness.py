"""Comparing two results within a tolerance, in each format that the node reads."""

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdt.facts.samples import decode_item_set, encode_item_set
from econode import values
from econode.formats.file_list import NamedFile, encode_with_files
from node.agents.work.closeness import find_difference
from node.home.capability import InvalidCapability, make_spec
from node.home.config import CapabilityConfig
from node.text.tolerances import encode_tolerance

FILE = NamedFile(bytes(32), 1, "a")


def make_array(*numbers, kind="<f8", code="d"):
    header = f"{{'descr': '{kind}', 'fortran_order': False, 'shape': ({len(numbers)},), }}\n"
    head = b"\x93NUMPY\1\0" + len(header).to_bytes(2, "little") + header.encode()
    return head + struct.pack(f"<{len(numbers)}{code}", *numbers)


FORMATS = {
    "value": lambda x: values.encode({"mean": x, "took": values.Unchecked(x * 1e15)}),
    "files": lambda x: encode_with_files([FILE], values.encode([x, 0.5])),
    "npy": lambda x: make_array(0.5, x),
    "json": lambda x: b'{"n": 3, "row": [%r, %r]}' % (x - 1, x),
    "csv": lambda x: b"id,mean\n7,%r\n8,2.5.\n" % x,
}


@pytest.mark.parametrize("make", FORMATS.values(), ids=FORMATS)
def test_numbers_may_differ_within_the_tolerance_only(make):
    assert find_difference(make(1.0), make(1 + 1e-13), 1e-9) is None
    assert "numbers differ" in find_difference(make(1.0), make(1 + 1e-6), 1e-9)
    assert "numbers differ" in find_difference(make(1.0), make(1 + 1e-13), 0)


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (b"100000000000000", b"100000000000001"),
        (b"mean 1.0", b"maxi 1.0"),
        (b"1.0", b"1.0 2.0"),
        (b"1.0", b""),
        (b"id a1.0000000000001", b"id a1.0"),
        (b"1e30\n1.0", b"1e30\n2.0"),
        (b"\xff1.0", b"\xff1.00"),
        (make_array(1.0), make_array(1.0, kind="<f4", code="f")),
        (make_array(10**14, kind="<i8", code="q"), make_array(10**14 + 1, kind="<i8", code="q")),
        (encode_with_files([FILE], b"1.0"), encode_with_files([FILE._replace(size=2)], b"1.0")),
        (values.encode(1.0), values.encode(1.0)[:-1]),
        (values.encode(1.0), b"1.0"),
    ],
)
def test_everything_else_must_be_equal(first, second):
    assert find_difference(first, second, 1e-9)
    assert find_difference(second, first, 1e-9)


@given(st.sampled_from(list(FORMATS.values())), st.integers(0, 90), st.binary(max_size=6))
def test_damaged_results_are_compared_without_an_error(make, at, junk):
    first, second = (x[:at] + junk + x[at + len(junk) :] for x in (make(1.0), make(1.5)))
    for pair in ((first, second), (make(1.0), first), (first, make(1.0))):
        assert isinstance(find_difference(*pair, 1e-9), str | None)


@given(st.sets(st.integers(0, 16_384)))
def test_sets_of_items_survive_their_encoding(numbers):
    assert decode_item_set(encode_item_set(numbers)) == sorted(numbers)


def test_a_tolerance_makes_a_capability_judged_and_changes_its_id():
    def make(**more):
        return make_spec(CapabilityConfig(name="f", kind="python", target="a:b", **more))

    assert make(tolerance=1e-9) == make(tolerance=1e-9, verification="judged")
    specs = [make(verification="judged"), make(tolerance=0), make(tolerance=1e-9)]
    assert len({spec.id for spec in specs}) == 3
    assert [encode_tolerance(x) for x in (0, 1e-20, 1e-9)] == [0, 1, 10**6]
    with pytest.raises(InvalidCapability, match="got accepted"):
        make(tolerance=1e-9, verification="accepted")

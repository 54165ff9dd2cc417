"""The shortcuts for votes give what the general way gives, or leave the bytes to it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from identity import cbor, schema
from identity.errors import InvalidBytes
from protocols import usual
from protocols.messages import VOTE_TYPES, Commit, Prepare, Votes, decode_vote
from protocols.router import decode_frame, encode_frame

EDGES = [edge + step for edge in (24, 1 << 8, 1 << 16, 1 << 32) for step in (-1, 0)]
NUMBERS = st.sampled_from([0, *EDGES, schema.U63_MAX, 1 << 63, -1]) | st.integers(0, 1 << 40)
DIGESTS = st.binary(min_size=32, max_size=32)
SLOT_VOTES = st.builds(Prepare, NUMBERS, NUMBERS, DIGESTS) | st.builds(
    Commit, NUMBERS, NUMBERS, DIGESTS, NUMBERS
)
STATEMENTS = st.sampled_from([0, 23, 24, 200, 255, 256]).map(lambda size: b"X" * size)
FRAMES = st.builds(
    Votes, committee=st.just(b"c" * 16), statements=st.lists(STATEMENTS, max_size=25).map(tuple)
)


def damage(data, whole):
    """Some bytes left out, put in or replaced; often none."""
    at = data.draw(st.integers(0, len(whole)))
    put = data.draw(st.sampled_from([b"", b"\0", b"\x18", b"\x19\0", b"\x58", b"\x81", b"\xa4"]))
    return whole[:at] + put + whole[at + data.draw(st.integers(0, 2)) :]


def judge(read, *arguments, **options):
    try:
        return read(*arguments, **options)
    except InvalidBytes:
        return "refused"


@given(SLOT_VOTES, st.data())
def test_a_vote_is_read_as_by_the_general_decoder(vote, data):
    whole = schema.encode(vote)
    for payload in (whole, damage(data, whole)):
        for kind, form in VOTE_TYPES.items():
            expected = judge(schema.decode, payload, form, size_max=512)
            assert judge(decode_vote, kind, payload) == expected


@pytest.mark.parametrize(
    "seq", [b"\x18\x05", b"\x19\0\xff", b"\x1a\0\0\xff\xff", b"\x1b" + bytes(8)]
)
def test_a_number_that_is_spelt_too_long_is_not_usual(seq):
    whole = schema.encode(Prepare(0, 5, bytes(32)))
    assert usual.read_slot_vote(whole) == (0, 5, bytes(32), None)
    assert usual.read_slot_vote(whole.replace(b"seq\x05", b"seq" + seq)) is None


@given(FRAMES, st.data())
def test_a_frame_of_votes_is_written_and_read_as_by_the_general_way(votes, data):
    whole = encode_frame(votes)
    assert whole == schema.encode(votes)
    assert decode_frame(whole) == votes
    frame = damage(data, whole)
    if (found := usual.read_votes(frame)) is not None:
        general = schema.convert(cbor.decode_hop(frame, size_max=1 << 20), Votes)
        assert found == (general.committee, general.statements)


def test_the_votes_of_every_batch_take_the_shortcut():
    statements = (b"p" * 190, b"c" * 211)
    assert usual.read_votes(usual.write_votes(b"c" * 16, statements)) == (b"c" * 16, statements)

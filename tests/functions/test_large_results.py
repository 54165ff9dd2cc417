"""Large results are passed on and compared without being copied."""

import os

from econode import values
from econode.formats.file_list import encode_with_files
from econode.formats.pack_format import OUTPUT, encode_result_parts
from econode.functions.remote.packs import decode_responses
from econode.functions.results.large_values import has_value_in_file
from node.calls.run_output import RunOutput
from protocols.calls.messages import PIECE_BYTES_MAX


def test_a_sellers_output_can_be_resumed_at_any_offset():
    additions = [b"he", b"ad", os.urandom(2 << 20), b"tail"]
    whole = b"".join(additions)
    output = RunOutput()
    for data in additions:
        output.append(data)
    assert output.parts[1] is additions[2]
    assert len(output) == len(whole)
    for offset in (0, 3, 4, 5, len(whole) - 5, len(whole) - 1, len(whole)):
        assert output.read_piece(offset) == whole[offset : offset + PIECE_BYTES_MAX]


def test_only_a_large_result_stays_a_view_of_its_pack():
    value = bytes(9 << 20)
    results = [(OUTPUT, encode_with_files([], values.encode(each))) for each in (1, value)]
    pack = b"".join(encode_result_parts(results))
    small, large = decode_responses(memoryview(pack), 2)
    assert type(small.body) is bytes
    assert large.body.obj is pack
    assert values.decode(large.body) == value
    assert not has_value_in_file(large.body)
    assert not values.find_difference(values.encode(value), large.body, 0)
    assert values.find_difference(values.encode(value[1:] + b"x"), large.body, 0)
    assert values.find_difference(values.encode(value[: 1 << 20]), large.body, 0)

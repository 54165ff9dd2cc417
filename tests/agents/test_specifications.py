"""Published specifications count only where the capability's id commits to them."""

from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdt.facts import OfferedCapability
from node.agents.specifications import (
    decode_specifications,
    encode_specifications,
    find_specification,
)
from node.home.capability import CapabilitySpec


def make(text, **more):
    return CapabilitySpec("mood", "1", "command", ("cat",), specification=text, **more)


@pytest.mark.parametrize("more", [{}, {"verification": "votes", "answers": "glad,sad"}])
def test_a_forged_or_broken_text_is_passed_over(more):
    spec = make("Tells the mood.", **more)
    honest = encode_specifications([spec, make("x" * 70_000), make("")])
    assert list(decode_specifications(honest).values()) == [spec.specification]
    values = {b"forger": honest.replace(b"Tells", b"Sells"), b"broken": b"[", b"honest": honest}
    directory = SimpleNamespace(
        get_data=lambda agent, *_: agent in values and SimpleNamespace(value=values[agent])
    )
    form = {"answers": spec.form} if spec.form else {}
    offered = OfferedCapability(spec.id, "mood", "1", spec.verification, **form)
    assert find_specification(directory, offered, [b"silent", b"forger", b"broken"]) == ""
    assert find_specification(directory, offered, values) == spec.specification


@given(st.binary() | st.binary().map(lambda data: b'{"a": "' + data + b'"}'))
def test_any_bytes_are_read_or_ignored(data):
    assert all(text.encode() is not None for text in decode_specifications(data).values())

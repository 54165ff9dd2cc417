"""The line that invites is read back as written, however a mail program broke it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from protocols.membership.invitation import (
    Contact,
    InvalidInvitation,
    Invitation,
    read_line,
    write_line,
)

CONTACT = Contact(bytes(range(32)), "/dns4/node.example/tcp/4710")
INVITATION = Invitation(bytes(32), "village", (CONTACT,) * 3, b"s" * 32, 500, 1_800_000_000_000)
LINE = write_line(INVITATION)


def test_a_line_says_what_was_written():
    assert read_line(LINE) == INVITATION
    assert len(LINE) < 600
    assert read_line(f' "{LINE[:70]}\r\n{LINE[70:]}"\n') == INVITATION


@given(st.integers(0, len(LINE) - 1), st.sampled_from("abcXYZ019-_"))
def test_a_changed_character_is_noticed(place, character):
    changed = LINE[:place] + character + LINE[place + 1 :]
    if changed != LINE:
        with pytest.raises(InvalidInvitation):
            read_line(changed)


@pytest.mark.parametrize("line", ["", "econode1-", "econode1-AAAA", LINE[:-1], LINE + "A", "hello"])
def test_what_is_no_invitation(line):
    with pytest.raises(InvalidInvitation):
        read_line(line)

"""JSON stays the same document, and nothing in it moves or hides what a terminal shows."""

import json
import unicodedata

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from econode.text.json_text import can_be_seen, escape_json, escape_json_bytes
from node.api import bodies
from node.client import http
from node.home.folder import Home
from node.membership.invitations.file import read_file
from node.membership.invitations.founding import FounderIntroduction
from node.problem import Problem

FOREIGN = "\x00\x1b\x7f\x85\x9b\xad\u034f\u061c\u200b\u200f\u2028\u2029\u202e\u2066\ufeff\U000e0041"
documents = st.recursive(
    st.text(st.one_of(st.sampled_from(FOREIGN), st.characters(exclude_categories=["Cs"]))),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=8,
)


@settings(max_examples=300, derandomize=True, database=None)
@given(documents)
def test_the_document_is_the_same_and_prints(document):
    text = json.dumps(document, ensure_ascii=False)
    shown = escape_json(text)
    assert json.loads(shown) == document
    assert not set(shown) & set(FOREIGN)
    assert all(
        char.isprintable() or ord(char) > 0x2FFF or char == "\u3000" or _is_rare(char)
        for char in shown
    )
    assert escape_json_bytes(text.encode()) == shown.encode()


def _is_rare(char):
    """Spaces of a width, and code points without a meaning."""
    return unicodedata.category(char) in ("Zs", "Cn", "Co")


def test_what_prints_and_shows_nothing_is_hidden():
    assert can_be_seen("a ユー é\u0301 ☃\ufe0f")
    assert not any(map(can_be_seen, "\u115f\u1160\u3164\uffa0\u2800\u034f\u202e\x1b"))


def test_lone_surrogates_become_escapes():
    assert escape_json('"\ud800"') == r'"\ud800"'


@pytest.mark.parametrize("data", [b"", b'{"peer":"\xca"}', b'{"later":' + b"[" * 2_000])
def test_wrong_json_is_a_problem_whatever_is_wrong_with_it(tmp_path, data):
    for read in (bodies.parse, http.decode_json):
        with pytest.raises(Problem):
            read(data, FounderIntroduction)
    home = Home(tmp_path)
    home.info_path.write_bytes(data)
    assert home.load_info() is None
    (tmp_path / "invitations.json").write_bytes(data)
    with pytest.raises(Problem):
        read_file(tmp_path / "invitations.json")

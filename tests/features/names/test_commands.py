"""Only a name that the owner has set stands for a key."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from identity.keys import PrivateKey, compute_peer_id
from node.commands import naming
from node.commands.common import render_pairs, render_table, shorten
from node.commands.reading import read_owned, read_peer, read_peers, read_subject
from node.features.names.service import _read_heard
from node.home.names import CLAIMED_NAMES_FILE, FILE, is_name, read_names, set_name, write_names
from node.problem import Problem
from node.text.json_text import can_be_seen

KEYS = [PrivateKey(bytes([n]) * 32).public for n in (1, 2, 3)]
ANN, BOB, EVE = map(compute_peer_id, KEYS)


@pytest.fixture
def home(founder):
    """The owner knows Ann. Two others call themselves ann and bob."""
    set_name(founder.home, ANN, "Ann")
    write_names(founder.home / CLAIMED_NAMES_FILE, {BOB: "bob", EVE: "ann"})
    naming.note_home(["x", f"--home={founder.home}", "--", "--home", "/elsewhere"])
    yield founder.home
    naming.note_home([])


def test_arguments_take_nicknames_and_never_what_a_peer_calls_itself(home):
    assert [read_peer(each) for each in ("Ann", " ann ", "ANN", BOB)] == [ANN, ANN, ANN, BOB]
    assert (read_peers(f"ann,{BOB}"), read_peers("all")) == (f"{ANN},{BOB}", "all")
    assert (read_owned("ann/lab"), read_owned("ann")) == (f"{ANN}/lab", "ann")
    assert read_subject("ann") == "ann"
    for claimed in ("bob", "~bob", "~ann"):
        with pytest.raises(ValueError, match="only what a peer calls itself"):
            read_peer(claimed)


@pytest.mark.parametrize("is_terminal", [True, False])
def test_tables_show_nicknames_and_only_a_terminal_the_other_names(home, monkeypatch, is_terminal):
    monkeypatch.setattr("sys.stdout.isatty", lambda: is_terminal)
    monkeypatch.setenv("COLUMNS", "200")
    claim = " (~ann)" * is_terminal
    rows = render_table(["peer"], [[ANN], [EVE], [f"a note on {ANN}"]])
    assert rows[1:] == ["Ann", EVE + claim, f"a note on {ANN}"]
    assert render_table(["value"], [[ANN]])[1:] == [ANN]
    assert render_pairs([("seller", ANN)]) == [f"seller  {ANN} (Ann)"]
    assert [shorten(ANN, 16), shorten(EVE, 16)] == ["Ann", EVE[:16] + claim]


def test_a_name_belongs_to_one_account(founder):
    founder.do("name", "set", "Größe-1", ANN)
    assert ANN in founder.fail("name-taken", "name", "set", "GRÖSSE-1", BOB)["detail"]
    founder.do("name", "set", "anna", "größe-1")
    me = founder.do("name", "set", "lab")["peer_id"]
    assert founder.do("name", "list")["chosen"] == {ANN: "anna", me: "lab"}
    founder.fail("usage", "name", "set", "bob", "", code=2)
    founder.do("name", "remove", "Anna")
    founder.fail("not-found", "name", "remove", "anna")
    assert read_names(founder.home) == {me: "lab"}


@pytest.mark.parametrize(
    "name", ["all", "Self", "nobody", "a b", "a,b", "~a", "1st", "a.", "x" * 33, BOB]
)
def test_what_commands_would_misread_is_no_name(founder, name):
    founder.fail("invalid-name", "name", "set", name, ANN)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_file_is_read_as_an_editor_saved_it(tmp_path, encoding):
    (tmp_path / FILE).write_text(json.dumps({ANN: "Åsa"}, ensure_ascii=False) + "\r\n", encoding)
    assert read_names(tmp_path) == {ANN: "Åsa"}


@pytest.mark.parametrize("text", ["{", "[]", f'{{"{ANN}": 1}}', f'{{"{ANN}": "a", "{BOB}": "A"}}'])
def test_a_damaged_file_is_named_and_kept(tmp_path, text):
    (tmp_path / FILE).write_text(text)
    with pytest.raises(Problem, match="cannot read the names"):
        set_name(tmp_path, EVE, "eve")
    assert (tmp_path / FILE).read_text() == text


@given(st.binary(max_size=300) | st.text(max_size=40).map(str.encode))
def test_whatever_a_peer_publishes_is_a_plain_name_or_none(value):
    for name in _read_heard({KEYS[0]: value}).values():
        assert is_name(name)
        assert name.encode() == value
        assert all(can_be_seen(each) and each not in " ~(),…" for each in name)

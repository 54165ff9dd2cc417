"""Nicknames stand for keys. Claimed names and short ids do so once a person has confirmed them."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from econode.text.json_text import can_be_seen
from identity.keys import PrivateKey, compute_peer_id
from node.commands import accounts, naming
from node.commands.common import render_pairs, render_table, shorten
from node.commands.peers import machines
from node.commands.reading import read_owned, read_peer, read_peers, read_subject
from node.home.names import CLAIMED_NAMES_FILE, FILE, is_name, read_names, set_name, write_names
from node.membership.machines.schemas import OwnMachine, OwnMachines
from node.membership.names.service import _decode_claims
from node.problem import Problem
from tests.cli.test_short_status import make

KEYS = [PrivateKey(bytes([n]) * 32).public for n in (1, 2, 3)]
ANN, BOB, EVE = map(compute_peer_id, KEYS)


@pytest.fixture
def home(founder, monkeypatch):
    """The owner knows Ann. Two others call themselves ann and bob."""
    monkeypatch.setattr(accounts, "is_attended", lambda: False)
    set_name(founder.home, ANN, "Ann")
    write_names(founder.home / CLAIMED_NAMES_FILE, {BOB: "bob", EVE: "ann"})
    naming.note_home(["x", f"--home={founder.home}", "--", "--home", "/elsewhere"])
    yield founder.home
    naming.note_home([])
    accounts.confirm_account.cache_clear()


@pytest.fixture
def answers(monkeypatch):
    """The answers of a person at a terminal."""
    typed = []
    monkeypatch.setattr(accounts, "is_attended", lambda: True)
    monkeypatch.setattr(accounts, "ask_yes", lambda _: typed.pop(0))
    return typed


PRINTED = [
    "bob",
    "~Bob",
    f"…{BOB[-6:]}",
    f"...{BOB[-8:]}",
    BOB[-8:],
    BOB[:12],
    f"{BOB[:16]}…",
    f"~bob …{BOB[-8:]}",
    f"{BOB[:16]} (~bob)",
    f"…{BOB[-8:]} (~bob)",
]


@pytest.mark.parametrize("text", PRINTED)
def test_every_printed_form_is_taken_after_one_confirmation(home, answers, capsys, text):
    answers += [False, True]
    with pytest.raises(Problem, match="nothing was changed"):
        read_peer(text)
    assert BOB in capsys.readouterr().err
    assert read_peer(text) == BOB
    assert read_peers(f"ann, {text}") == f"{ANN}, {BOB}"
    assert read_owned(f"{text}/lab") == f"{BOB}/lab"


@pytest.mark.parametrize("text", ["bob", f"…{BOB[-8:]}", "12D3KooWabc", "~unknown"])
@pytest.mark.parametrize(
    "command",
    [
        "stake transfer {} 5",
        "stake pay {}=5",
        "peers --trust {}",
        "peers --grant {} --free",
        "member admit {} --yes",
        "name set friend {}",
        "share on --buyers {}",
        "poll open why --options a,b --voter {}",
    ],
)
def test_a_script_cannot_rely_on_what_anybody_can_copy(home, founder, command, text):
    assert text in founder.fail("usage", *command.format(text).split(), code=2)["detail"]


def test_an_impostor_makes_a_name_ambiguous(home, answers):
    write_names(home / CLAIMED_NAMES_FILE, {BOB: "bob", EVE: "BOB"})
    with pytest.raises(Problem, match="fits 2 accounts") as raised:
        read_peer("bob")
    assert all(peer in raised.value.detail for peer in (BOB, EVE))
    assert read_peer(f"{BOB} (~bob)") == BOB
    answers.append(True)
    assert read_peer(f"~bob …{BOB[-8:]}") == BOB


def test_a_name_cannot_pose_as_the_end_of_an_id():
    assert accounts.match_accounts(f"…{BOB[-8:]}", {BOB: "", EVE: BOB[-8:]}) == [BOB]


def test_scripts_can_use_nicknames_and_never_what_a_peer_calls_itself(home):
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
    short = "~ann " * is_terminal + f"…{EVE[-8:]}"
    assert [shorten(ANN, 16), shorten(EVE, 16), shorten(EVE)] == ["Ann", short, short]


@pytest.mark.parametrize("is_terminal", [True, False])
def test_own_machines_are_listed_with_their_names(home, monkeypatch, capsys, is_terminal):
    monkeypatch.setattr("sys.stdout.isatty", lambda: is_terminal)
    machines._show(make(OwnMachines, machines=(make(OwnMachine, peer_id=BOB),)), ANN, False)
    text = capsys.readouterr().out
    assert f"~bob …{BOB[-8:]}" in text
    assert (BOB in text) != is_terminal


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
    for name in _decode_claims({KEYS[0]: value}).values():
        assert is_name(name)
        assert name.encode() == value
        assert all(can_be_seen(each) and each not in " ~(),…" for each in name)

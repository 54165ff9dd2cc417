"""A name that work was sent to keeps its account."""

import pytest

from identity.keys import PrivateKey, compute_peer_id
from node.home import known_names
from node.home.known_names import resolve_recipient
from node.home.names import CLAIMED_NAMES_FILE, write_names
from node.problem import Problem

BOB, OTHER = (compute_peer_id(PrivateKey(bytes([seed]) * 32).public) for seed in (1, 2))


@pytest.fixture
def home(tmp_path):
    return tmp_path


@pytest.mark.parametrize("spelling", ["bob", "~Bob", "(~bob)", "\uff42ob"])
def test_a_namesake_gets_the_name_only_once_it_was_removed(home, spelling):
    assert resolve_recipient(home, "bob", lambda: {BOB: "bob"}) == BOB
    assert resolve_recipient(home, spelling, lambda: {OTHER: "bob"}) == BOB
    known_names.forget(home, "BOB")
    assert resolve_recipient(home, spelling, lambda: {OTHER: "bob"}) == OTHER


def test_a_short_id_keeps_its_account(home):
    assert resolve_recipient(home, f"…{BOB[-8:]}", lambda: {BOB: ""}) == BOB
    assert resolve_recipient(home, BOB[-8:], lambda: {OTHER: BOB[-8:]}) == BOB


def test_the_first_use_counts_namesakes_that_do_not_share(home):
    write_names(home / CLAIMED_NAMES_FILE, {BOB: "bob", OTHER: "bob"})
    with pytest.raises(Problem, match="fits 2 accounts"):
        resolve_recipient(home, "bob", lambda: {OTHER: "bob"})
    assert known_names.read_known(home) == {}

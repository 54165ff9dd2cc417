"""A payment that had no answer is not made twice by whoever asks for it again."""

import os
import signal

import pytest

from econode.client import caller, transport
from identity import keys
from node.client import http as client_http
from node.client.client import NodeClient
from node.client.unanswered import FOLDER, NOTED_S_MAX, Unanswered
from node.problem import Problem
from tests.client.scripted import Scripted, make_info
from tests.system.network import Network, wait_until

OTHER = keys.compute_peer_id(keys.PrivateKey(bytes([7]) * 32).public)


def _take(notes, request="a"):
    with notes.take(request) as note:
        return note


def test_a_note_stays_until_the_change_is_answered(tmp_path):
    notes = Unanswered(tmp_path)
    first = _take(notes)
    assert first.asked_at is None
    with Unanswered(tmp_path).take("a") as again:
        assert again.key == first.key
        assert again.asked_at is not None
        again.is_answered = True
    assert _take(notes).key != first.key


def test_what_is_under_way_at_once_are_two(tmp_path):
    notes = Unanswered(tmp_path)
    with notes.take("a") as first, notes.take("a") as second:
        assert first.key != second.key
    assert _take(notes, "b").key not in (first.key, second.key)
    assert {_take(notes).key} <= {first.key, second.key}


def test_changes_that_belong_together_are_all_asked_for_again(tmp_path):
    notes = Unanswered(tmp_path)
    with notes.together():
        with notes.take("a") as first:
            first.is_answered = True
        with notes.take("a") as equal:
            assert equal.key != first.key
            equal.is_answered = True
        unanswered = _take(notes, "b")
    with notes.together():
        for request, keys_ in (("a", {first.key, equal.key}), ("b", {unanswered.key})):
            with notes.take(request) as again:
                assert again.key in keys_
                again.is_answered = True
        with notes.take("a") as again:
            again.is_answered = True
    assert not list((tmp_path / FOLDER).iterdir())


def test_after_a_day_the_same_words_mean_another_change(tmp_path):
    notes = Unanswered(tmp_path)
    first = _take(notes)
    (path,) = (tmp_path / FOLDER).iterdir()
    os.utime(path, (0, path.stat().st_mtime - NOTED_S_MAX - 1))
    assert _take(notes).key != first.key


@pytest.fixture
def pay(tmp_path, monkeypatch):
    """Makes a payment that gets these answers; what the person is told."""
    monkeypatch.setattr(client_http, "PATIENCE_S", 0.1)

    def pay_(*answers):
        with Scripted({"/v1/transfers": list(answers)}) as server:
            if not answers:
                server.__exit__()
            notes = Unanswered(tmp_path)
            client = NodeClient(make_info(server.port), "token", unanswered=notes)
            with client, pytest.raises(Problem) as caught:
                client.transfer(OTHER, 1)
        return caught.value

    return pay_


def test_where_nothing_can_be_noted_the_message_says_so(tmp_path, pay):
    (tmp_path / FOLDER).write_text("no folder")
    assert "before you repeat the command" in pay(None).remedy


def test_what_was_never_sent_leaves_no_note(tmp_path, pay):
    pay()
    assert not list((tmp_path / FOLDER).iterdir())
    assert "not done twice" in pay(None).remedy
    assert len(list((tmp_path / FOLDER).iterdir())) == 1
    pay()
    assert len(list((tmp_path / FOLDER).iterdir())) == 1


def test_a_refusal_for_now_leaves_the_note_of_a_lost_attempt(tmp_path, pay):
    halted = (503, {"type": "urn:econode:problem:halted", "detail": "halted"})
    assert pay(halted).type == "halted"
    assert not list((tmp_path / FOLDER).iterdir())
    assert "not done twice" in pay(None, halted).remedy
    assert len(list((tmp_path / FOLDER).iterdir())) == 1


@pytest.mark.networks
def test_a_payment_is_made_once_also_over_a_crash_of_the_node(tmp_path, monkeypatch):
    network = Network(tmp_path, 2)
    payer, asleep = network.nodes
    try:
        network.start()
        os.kill(asleep.pid, signal.SIGSTOP)
        monkeypatch.setattr(transport, "ANSWER_S_MAX", 3.0)
        monkeypatch.setattr(caller, "PATIENCE_S", 3.0)
        payer.forget()
        with pytest.raises(Problem, match="did not answer"):
            payer.client.transfer(OTHER, 5)
        monkeypatch.undo()
        payer.kill()
        payer.start()
        wait_until(lambda: payer.client.status(), "a node that answers")
        os.kill(asleep.pid, signal.SIGCONT)
        first = payer.client.transfer(OTHER, 5)
        assert payer.client.stake(OTHER).accounts[0].free == 5
        assert payer.client.transfer(OTHER, 5).position > first.position
        assert payer.client.stake(OTHER).accounts[0].free == 10
    finally:
        network.end()

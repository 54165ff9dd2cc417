"""Who may do what at a host, and what happens at its bounds."""

import json

import pytest

from identity.keys import PrivateKey
from protocols.extras.actors import signed
from protocols.extras.actors.deployment import ActorAddress, Deployment
from protocols.extras.actors.effects import LETTERS_MAX
from protocols.extras.actors.mailroom import RECEIPT_MS, REFUSALS_MAX, WAITING_MAX
from protocols.extras.actors.messages import (
    FULL_BYTES,
    ROW_BYTES_MAX,
    VALUE_BYTES_MAX,
    ActorCall,
    GroupClaim,
    GroupEntry,
    GroupPropose,
    GroupRow,
    pack,
)
from protocols.extras.actors.records import Effect, Letter
from protocols.extras.actors.step import NOTHING_YET
from protocols.ledger.cells.rules import SERIES_UNIT
from protocols.router import decode_frame, encode_frame
from tests.extras.actors.one_host import GUEST, OWNER, OneHost

VERBS = ("call", "send", "read", "status", "install", "move")


def read(one):
    return json.loads(one.ask(OWNER, "read").value)


@pytest.mark.parametrize(
    ("terms", "allowed"),
    [
        ({}, []),
        ({"callers": (GUEST,)}, ["call", "send"]),
        ({"is_open": True}, ["call", "send"]),
        ({"readers": (GUEST,)}, ["read", "status"]),
    ],
)
def test_a_guest_may_what_the_owner_says(terms, allowed):
    one = OneHost(**terms)
    assert [verb for verb in VERBS if one.ask(GUEST, verb).outcome != "refused"] == allowed


def test_a_guest_speaks_neither_for_an_actor_nor_as_a_host():
    one = OneHost()
    assert one.ask(GUEST, "call", sender=ActorAddress(OWNER, "notes", "b")).outcome == "busy"
    one.host.handle(GUEST, GroupClaim(one.group, 1_000))
    assert one.settle() == []
    assert one.ask(OWNER, "call").value == b"1"


def test_a_receipt_is_its_callers_and_lasts_an_hour_whatever_the_date():
    one = OneHost(is_open=True)
    assert [one.ask(peer, "call", id_=99).value for peer in (OWNER, GUEST)] == [b"1", b"2"]
    one.setting.date_ms += 100 * RECEIPT_MS
    for ms, value in ((RECEIPT_MS - 10_000, b"1"), (10_000, b"3")):
        one.wait(ms)
        read(one)
        one.wait(5_000)
        assert one.ask(OWNER, "call", id_=99).value == value


def test_calls_that_wait_count_against_what_was_paid():
    one = OneHost(lambda _: None, is_open=True, price=5)
    one.paid = 14
    assert [one.ask(GUEST, "call") for _ in "12"] == [None, None]
    assert one.ask(GUEST, "send").outcome == "unpaid"


def test_each_series_of_payments_buys_its_own_calls():
    one = OneHost(is_open=True, price=5)
    for paid, calls in ((10, 2), (0, 0), (7 * SERIES_UNIT + 5, 1), (7 * SERIES_UNIT + 15, 2)):
        one.paid = paid
        outcomes = [one.ask(GUEST, "call").outcome for _ in range(calls + 1)]
        assert outcomes == ["done"] * calls + ["unpaid"]


@pytest.mark.parametrize(("verb", "room"), [("call", WAITING_MAX), ("send", LETTERS_MAX)])
def test_a_full_queue_is_that_actors_alone(verb, room):
    one = OneHost(lambda run: None if run.actor.key == "a" else Effect("done", b"1", state=b"{}"))
    answers = [one.ask(OWNER, verb) for _ in range(room + 1)]
    assert [bool(each) and each.outcome == "busy" for each in answers] == [False] * room + [True]
    assert one.ask(OWNER, "call", key="b").outcome == "done"


def test_a_state_that_is_too_large_fails_its_message():
    one = OneHost(lambda _: Effect("done", b"1", state=bytes(VALUE_BYTES_MAX + 1)))
    assert b"its state has 131073 bytes" in one.ask(OWNER, "call").value
    assert read(one)["state"] == {}


def test_mail_waits_for_a_program_that_is_unavailable():
    effects = [Effect("done", b"1", state=b"[1]"), Effect("unavailable", b"away")]
    one = OneHost(lambda _: effects.pop())
    one.ask(OWNER, "send")
    assert read(one)["mailbox"] == 1
    one.wait(1_000)
    assert (read(one)["mailbox"], read(one)["state"]) == (0, [1])
    assert json.loads(one.ask(OWNER, "status").value)["awake"] == 0


def test_letters_to_nobody_are_given_up_with_a_word():
    letter = Letter(ActorAddress(OWNER, "typo", ""), "send", "note", b"")
    one = OneHost(lambda _: Effect("done", b"1", state=b"{}", letters=(letter, letter)))
    one.ask(OWNER, "call")
    assert read(one)["outbox"] == 2
    for _ in range(REFUSALS_MAX):
        one.wait(1_000)
    assert read(one)["outbox"] == 0
    assert read(one)["log"][-1][1] == "gave up 2 of its messages, for typo: there is no such actor"


def test_a_silent_host_gets_few_attempts():
    one, ends = OneHost(), []
    away = Deployment(owner=GUEST, name="away", hosts=(GUEST,))
    for _ in range(50):
        one.host.calls.start(away, one.make_call("call"), 10_000, ends.append)
    attempts = [len(one.wait(100)) for _ in range(100)]
    assert 3 <= sum(attempts[20:]) <= 5
    assert ends == [None] * 50


def test_the_largest_parts_fit_into_frames():
    sizes = (FULL_BYTES, ROW_BYTES_MAX, VALUE_BYTES_MAX, 40_000)
    rows = tuple(GroupRow(b"k", bytes(size), 0, 0, 1) for size in sizes)
    sender = ActorAddress(OWNER, "n" * 40, "😀" * 128)
    call = ActorCall(bytes(16), bytes(16), 0, sender, "", "call", "", bytes(768))
    parts = [*[call] * 1_000, GroupPropose(bytes(16), GroupEntry(1, NOTHING_YET, rows), True), call]
    assert [x for each in pack(parts) for x in decode_frame(encode_frame(each)).parts] == parts


def test_only_the_owner_makes_a_deployment_and_only_the_host_its_consent():
    key, other, network = PrivateKey(OWNER), PrivateKey(GUEST), bytes(32)
    made = Deployment(owner=key.public, name="a", hosts=(other.public,))
    value, forged = (signed.sign_deployment(network, each, made) for each in (key, other))
    assert signed.open_deployment(network, key.public, "a", value) == made
    assert signed.open_deployment(network, key.public, "a", forged) is None
    assert signed.open_deployment(network, key.public, "b", value) is None
    assert signed.open_deployment(GUEST, key.public, "a", value) is None
    values = (signed.sign_consent(network, each, key.public) for each in (other, key))
    assert [signed.is_consent(network, other.public, key.public, x) for x in values] == [
        True,
        False,
    ]

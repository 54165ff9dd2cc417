"""Subscriptions with wildcards, beside those that name one topic."""

from fnmatch import fnmatchcase
from itertools import product
from types import SimpleNamespace

import pytest

from protocols.extras.actors.deployment import ActorAddress
from protocols.extras.actors.effects import WILDCARD_MARK, ActorRecordFull, apply_effect, take_in
from protocols.extras.actors.records import ActorRecord, Effect, Subscriber, dump, load
from protocols.wildcards import is_match

EAR = ActorAddress(bytes(32), "ear", "")


def change(record, verb, named, method=""):
    call = SimpleNamespace(verb=verb, sender=EAR, arguments=named, method=method)
    return load(dump(take_in(record, call, None)), ActorRecord)


def publish(record, topic, arguments=b'{"arguments":[1.10]}'):
    run, effect = (
        SimpleNamespace(program=b"", newer=b""),
        Effect("done", b"", published=((topic, arguments),)),
    )
    return {each.method: each.arguments for each in apply_effect(record, run, effect, 0).outbox}


def test_patterns_match_as_the_shells_star_does():
    texts = ["".join(each) for size in range(6) for each in product("ab*", repeat=size)]
    assert all(is_match(x, name) == fnmatchcase(name, x) for x in texts for name in texts)
    assert not is_match("?*", "a")
    assert not is_match("*a" * 120 + "*b*", "a" * 10_000)


def test_a_stored_subscription_with_a_star_still_names_one_topic():
    stored = load(dump(["sold/*", EAR, "plain"]), Subscriber)
    old = change(ActorRecord(), "subscribe", b"sold/*", "plain")
    assert old.subscribers == (stored,)
    both = change(old, "subscribe", WILDCARD_MARK + b"sold/*", "wild")
    assert publish(both, "sold/tea") == {"wild": b'{"arguments":["sold/tea",1.10]}'}
    assert publish(both, "sold/*", b"{}") == {"plain": b"{}", "wild": b'{"arguments":["sold/*"]}'}
    assert not publish(both, "bought/tea")
    assert change(both, "unsubscribe", WILDCARD_MARK + b"sold/*") == old


@pytest.mark.parametrize("arguments", [b"", b"[]", b'{"arguments":1}', b'{"\xff":[]}'])
def test_malformed_arguments_fail_only_their_run(arguments):
    with pytest.raises(ActorRecordFull, match="no list"):
        publish(change(ActorRecord(), "subscribe", WILDCARD_MARK + b"*", "wild"), "a", arguments)

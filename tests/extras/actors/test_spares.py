"""Entries wait only for hosts that a majority does not need, and none is lost or overtaken."""

from node.extras.actors.spares import Spares
from protocols.extras.actors.messages import (
    GroupBeat,
    GroupEntry,
    GroupHead,
    GroupPropose,
    GroupStored,
)

GROUP, HOSTS = b"group", (b"me", b"a", b"b", b"c", b"d")


def list_indexes(by_peer):
    return {peer: [part.entry.head.index for part in parts] for peer, parts in by_peer.items()}


def propose(spares, index, *answering, hosts=HOSTS[:3]):
    part = GroupPropose(GROUP, GroupEntry(1, GroupHead(index, hosts, 0, 0), ()), True)
    sent = spares.select([(peer, part) for peer in hosts[1:]])
    for peer in answering:
        spares.note_stored(peer, GroupStored(GROUP, 1, index, True, 0, 0))
    return list_indexes(sent)


def test_the_slower_host_is_spare_although_it_keeps_up():
    spares = Spares()
    assert propose(spares, 1, b"b", b"a") == {b"a": [1], b"b": [1]}
    assert propose(spares, 2, b"b") == {b"b": [2]}


def test_the_spare_host_takes_the_place_of_one_that_is_silent():
    spares = Spares()
    propose(spares, 1, b"a")
    assert propose(spares, 2, b"a") == {b"a": [2]}
    assert propose(spares, 3) == {b"a": [3]}
    assert list_indexes(spares.release()) == {b"b": [2, 3]}
    spares.note_stored(b"b", GroupStored(GROUP, 1, 3, True, 0, 0))
    assert propose(spares, 4) == {b"b": [4]}


def test_a_majority_never_waits():
    spares = Spares()
    propose(spares, 1, b"a", b"a", hosts=HOSTS)
    assert len(propose(spares, 2, b"a", b"d", hosts=HOSTS)) == 4
    assert set(propose(spares, 3, hosts=HOSTS)) == {b"a", b"d"}


def test_another_message_takes_along_what_waits():
    spares = Spares()
    propose(spares, 1, b"a")
    propose(spares, 2, b"a")
    sent = spares.select([(b"b", GroupBeat(GROUP, 1, 2))])
    assert list(map(type, sent[b"b"])) == [GroupPropose, GroupBeat]
    assert not spares.release()

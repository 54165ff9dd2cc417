"""Whose turn it is among peers: members first, then whoever took the least time."""

from collections import Counter

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from node.network.links.turns import (
    DEBT_SECONDS_MAX,
    FIRST_BYTES_MAX,
    FIRST_MAX,
    OTHERS_SHARE,
    PeerTurns,
    fits,
)

MEMBERS = (b"member 1", b"member 2")


@pytest.fixture
def turns(clock):
    return PeerTurns(MEMBERS.__contains__, 64, int(64_000 / OTHERS_SHARE), clock)


def take_all(turns: PeerTurns) -> list:
    taken = []
    while True:
        try:
            taken.append(turns.receive_nowait())
        except trio.WouldBlock:
            return taken


def test_members_come_first_and_each_keeps_its_order(turns):
    for number in range(3):
        assert turns.put(b"other", ("other", number))
        assert turns.put(MEMBERS[0], ("member", number))
    assert len(turns) == 6
    assert take_all(turns) == [(who, n) for who in ("member", "other") for n in range(3)]
    assert len(turns) == 0


def test_a_few_small_items_need_no_turn_and_overtake_nobody(turns):
    assert not turns.put_first("large", FIRST_BYTES_MAX + 1)
    assert [turns.put_first(number, 1) for number in range(FIRST_MAX + 1)].count(False) == 1
    assert turns.put(MEMBERS[0], "in turn")
    assert turns.receive_nowait() == 0
    assert not turns.put_first("late", 1)
    assert take_all(turns) == [*range(1, FIRST_MAX), "in turn"]


def test_whoever_took_less_time_is_next(turns):
    for peer in MEMBERS:
        for _ in range(20):
            turns.put(peer, peer)
    counted = Counter()
    for _ in range(20):
        peer = turns.receive_nowait()
        counted[peer] += 1
        turns.charge(peer, 0.1 if peer == MEMBERS[0] else 0.01)
    assert counted[MEMBERS[1]] > 5 * counted[MEMBERS[0]] > 0


def test_all_others_together_get_a_share_of_the_time(turns, clock):
    worked = 0.0
    while clock.now < 10:
        for peer in (b"a", b"b", b"c"):
            turns.put(peer, peer)
        try:
            peer = turns.receive_nowait()
        except trio.WouldBlock:
            clock.now += 0.001
            continue
        clock.now += 0.005
        worked += 0.005
        turns.charge(peer, 0.005)
    assert worked == pytest.approx(10 * OTHERS_SHARE, rel=0.1)
    turns.put(MEMBERS[0], "at once")
    assert turns.receive_nowait() == "at once"


def test_a_peer_that_rested_saves_nothing_up(turns):
    for _ in range(30):
        turns.put(MEMBERS[0], MEMBERS[0])
    for _ in range(10):
        turns.charge(turns.receive_nowait(), 1.0)
    for _ in range(30):
        turns.put(MEMBERS[1], MEMBERS[1])
    taken = Counter()
    for _ in range(20):
        peer = turns.receive_nowait()
        turns.charge(peer, 1.0)
        taken[peer] += 1
    assert min(taken.values()) >= 9


@given(st.lists(st.integers(1, 10_000), max_size=60), st.integers(0, 10_000))
def test_who_is_greedy_leaves_as_much_as_it_has(sizes, last):
    free, own = 64_000, 0
    for size in sizes:
        if fits(size, own, free):
            own, free = own + size, free - size
    assert free >= own or own in sizes  # one item may have any size
    assert fits(last, 0, free) == (last <= free)


def test_a_crowd_of_greedy_peers_leaves_room_for_one_more(turns):
    crowd = [bytes([number]) for number in range(10)]
    for _ in range(64):
        for peer in crowd:
            turns.put(peer, peer, 1_000)
    assert turns.put(b"late", b"late", 1_000)
    assert turns.put(
        MEMBERS[0], MEMBERS[0], int(64_000 / OTHERS_SHARE)
    )  # members have room of their own
    assert not turns.put(MEMBERS[1], MEMBERS[1], 1)


def test_who_becomes_a_member_keeps_its_order(clock):
    members = set()
    turns = PeerTurns(members.__contains__, 64, 64_000, clock)
    turns.put(b"new", 1)
    members.add(b"new")
    turns.put(b"new", 2)
    assert take_all(turns) == [1, 2]


async def test_who_waits_for_room_gets_it(autojump_clock):
    turns = PeerTurns(lambda _: True, 4, 1_000)
    got = []
    async with trio.open_nursery() as nursery:
        for number in range(20):
            nursery.start_soon(turns.put_wait, bytes([number % 3]), number)
        while len(got) < 20:
            got.append(await turns.receive())
    assert sorted(got) == list(range(20))
    assert trio.current_time() < 20  # nobody waited for its deadline each time


async def test_others_wait_until_their_share_allows_it(autojump_clock):
    turns = PeerTurns(lambda _: False, 4, 1_000)
    turns.put(b"costly", 1)
    assert await turns.receive() == 1
    turns.charge(b"costly", 1.0)
    turns.put(b"costly", 2)
    began = trio.current_time()
    assert await turns.receive() == 2
    assert trio.current_time() - began == pytest.approx(DEBT_SECONDS_MAX / OTHERS_SHARE, rel=0.01)

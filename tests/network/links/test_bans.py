"""Scores of who misbehaves: what adds up, what fades, and that every ban ends."""

import pytest

from node.network.links.bans import (
    FAULT,
    HALF_LIFE_SECONDS,
    KEPT_OUT_SECONDS,
    KNOWN_MAX,
    SCORE_MAX,
    VIOLATION,
    Bans,
)


@pytest.fixture
def bans(clock):
    return Bans(clock)


def test_violations_in_a_row_keep_a_peer_out_until_the_time_is_over(bans, clock):
    for _ in range(SCORE_MAX // VIOLATION - 1):
        assert not bans.add(b"peer", VIOLATION)
    assert not bans.is_out(b"peer")
    assert bans.add(b"peer", VIOLATION)
    assert bans.is_out(b"peer")
    assert not bans.is_out(b"other")
    assert bans.list_out().keys() == {b"peer"}
    assert not any(bans.add(b"peer", VIOLATION) for _ in range(1_000))  # it was under way
    clock.now += KEPT_OUT_SECONDS
    assert not bans.is_out(b"peer")
    assert not bans.list_out()
    assert not bans.add(b"peer", VIOLATION)  # begins anew


def test_faults_of_another_release_never_add_up(bans, clock):
    for _ in range(2 * 600):
        clock.now += 1 / 2
        assert not bans.add(b"peer", FAULT)


def test_half_of_a_score_is_gone_after_a_minute(bans, clock):
    for _ in range(10):
        assert not bans.add(b"peer", SCORE_MAX // 2 - 1)
        clock.now += HALF_LIFE_SECONDS
    assert not bans.add(b"peer", SCORE_MAX // 2 - 1)
    assert bans.add(b"peer", SCORE_MAX // 2)


def test_a_crowd_is_forgotten_oldest_first(bans):
    for number in range(2 * KNOWN_MAX):
        bans.add(number.to_bytes(32), FAULT)
        bans.add(f"address {number}", SCORE_MAX)
    assert len(bans._scores) == len(bans._ends) == KNOWN_MAX
    assert bans.is_out(f"address {2 * KNOWN_MAX - 1}")

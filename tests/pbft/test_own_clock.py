"""Agreed time over clocks that are set, with liars among the members and a leader that picks."""

from hypothesis import given
from hypothesis import strategies as st

from protocols.pbft.clock import SLOWER_SHARE, OwnClock, compute_median
from protocols.pbft.committee import compute_faults, compute_quorum

HOUR_MS = 3_600_000
START_MS = 1_000 * HOUR_MS
FAR_MS = 1 << 50


class Clocks:
    """The members' clocks and agreed time. The last f members lie, the leader with them."""

    def __init__(self, n: int) -> None:
        self.f, self.q, self.now_ms = compute_faults(n), compute_quorum(n), START_MS
        self.honest = [OwnClock() for _ in range(n - self.f)]
        self.agreed_ms = 0

    def read_walls(self) -> list[int]:
        return [clock.read_wall(self.now_ms) for clock in self.honest]

    def order(self, lie_ms: int, leader: int) -> None:
        """A batch. `leader` picks q readings: the lowest (0), the highest (1), old ones (2)."""
        told = sorted(clock.read(self.now_ms) for clock in self.honest)
        lies = [lie_ms] * self.f
        count = self.q - self.f
        chosen = told[-count:] if leader == 1 else told[:count]
        if leader == 2:
            chosen = [reading - HOUR_MS for reading in chosen]
        self.agreed_ms = max(self.agreed_ms, compute_median([*lies, *chosen]))
        for clock in self.honest:
            clock.follow(self.agreed_ms, self.now_ms)


moves = st.tuples(
    st.integers(0, HOUR_MS),
    st.lists(st.sampled_from((0, 0, -5_000, 70, HOUR_MS, -HOUR_MS, 400 * HOUR_MS)), max_size=7),
    st.sampled_from((0, FAR_MS)),
    st.integers(0, 2),
)


@given(st.sampled_from((1, 4, 7, 10)), st.lists(moves, max_size=40))
def test_time_stays_where_honest_clocks_were_and_returns_to_them(n, history):
    clocks = Clocks(n)
    latest_ms = max(clocks.read_walls())
    for passed_ms, settings, lie_ms, leader in history:
        clocks.now_ms += passed_ms
        latest_ms += passed_ms
        for clock, offset_ms in zip(clocks.honest, settings, strict=False):
            clock.offset_ms = offset_ms
        latest_ms = max(latest_ms, *clocks.read_walls())
        before_ms = clocks.agreed_ms
        clocks.order(lie_ms, leader)
        assert before_ms <= clocks.agreed_ms <= latest_ms
    for clock in clocks.honest:
        clock.offset_ms = 0
    clocks.order(0, 0)
    ahead_ms = max(0, clocks.agreed_ms - clocks.now_ms)
    for _ in range(4):
        before_ms, passed_ms = clocks.agreed_ms, ahead_ms * SLOWER_SHARE // 4 + HOUR_MS
        clocks.now_ms += passed_ms
        clocks.order(0, 0)
        slowly_ms = passed_ms * (SLOWER_SHARE - 1) // SLOWER_SHARE
        assert clocks.agreed_ms >= min(clocks.now_ms, before_ms + slowly_ms - SLOWER_SHARE)
    assert clocks.agreed_ms == clocks.now_ms


def test_a_member_whose_clock_alone_was_wrong_is_right_at_once_when_it_is_set():
    clocks = Clocks(4)
    clocks.honest[0].offset_ms = HOUR_MS
    clocks.order(0, 0)
    clocks.honest[0].offset_ms = 0
    assert clocks.honest[0].read(clocks.now_ms) == clocks.now_ms

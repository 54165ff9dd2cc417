"""Agreed time: the median of the signed clock readings in COMMIT votes.

A proposal names the q votes its time is the median of, each from a different member and not
older than the watermark window. With q of n readings and at most f of them false, the median
lies between two honest readings. A batch's time never sets the agreed time back.

When clocks that were ahead are corrected, agreed time is ahead of all of them. Members then
extrapolate their readings from agreed time (`OwnClock`), so that it never stands still.
"""

from collections.abc import Iterable

from identity import envelope
from identity.envelope import Statement
from identity.errors import InvalidSchema
from protocols.messages import COMMIT_KIND, VOTE_BYTES_MAX, Commit, Propose, decode_vote
from protocols.pbft.committee import Committee
from protocols.pbft.quorum import Check

STALE_MS_MAX = 1_000
"""A primary refreshes readings older than this with an empty batch before it proposes more."""
SLOWER_SHARE = 8
"""While agreed time is ahead of the clocks, it runs slower by 1/SLOWER_SHARE: a lead of one hour is
gone after eight hours.
"""


def compute_median(readings: Iterable[int]) -> int:
    ordered = sorted(readings)
    return ordered[(len(ordered) - 1) // 2]


class OwnClock:
    """This member's reading of the time: the later of its wall clock and extrapolated agreed time.

    Agreed time never exceeds an honest reading, and is extrapolated more slowly than real time. So
    neither a liar nor a primary that picks readings moves it beyond what the clocks once showed,
    and the clocks catch up with it. Only agreed time has to survive a restart.
    """

    def __init__(self) -> None:
        self.offset_ms = 0
        """The wall clock minus the monotonic time of timers; it changes when somebody sets the
        clock.
        """
        self._agreed_anchor: tuple[int, int] | None = None
        """An agreed time, and the monotonic time at which it was reached."""

    def follow(self, agreed_ms: int, now_ms: int) -> None:
        """Note that agreed time has reached `agreed_ms`, unless the extrapolated time is already
        later. An agreed time that has gone back was corrected by the members, and always counts."""
        is_corrected = self._agreed_anchor is not None and agreed_ms < self._agreed_anchor[0]
        if is_corrected or agreed_ms > self.go_on(now_ms):
            self._agreed_anchor = agreed_ms, now_ms

    def read(self, now_ms: int) -> int:
        return max(self.read_wall(now_ms), self.go_on(now_ms))

    def read_wall(self, now_ms: int) -> int:
        return max(0, now_ms + self.offset_ms)

    def go_on(self, now_ms: int) -> int:
        """Extrapolate agreed time: its last value plus the time since, slowed by 1/SLOWER_SHARE."""
        if self._agreed_anchor is None:
            return 0
        agreed_ms, since_ms = self._agreed_anchor
        return agreed_ms + (now_ms - since_ms) * (SLOWER_SHARE - 1) // SLOWER_SHARE


class ClockReadings:
    """The newest verified reading of each member, and this member's own."""

    def __init__(self, committee: Committee) -> None:
        self._committee = committee
        self._newest: dict[bytes, tuple[Commit, Statement]] = {}
        self._last_reading_ms = 0
        self.own = OwnClock()
        self._ahead_ms: dict[bytes, int] = {}

    def note(self, statement: Statement, commit: Commit, now_ms: int) -> None:
        """Keep a verified COMMIT if it is its signer's newest."""
        self._last_reading_ms = now_ms
        newest = self._newest.get(statement.signer)
        if newest is None or commit.seq > newest[0].seq:
            self._newest[statement.signer] = (commit, statement)

    def is_known(self, statement: Statement) -> bool:
        """True when these very bytes have been verified as the signer's newest."""
        newest = self._newest.get(statement.signer)
        return newest is not None and newest[1].data == statement.data

    def propose(self, oldest_position: int) -> tuple[int, tuple[bytes, ...]] | None:
        """Choose the time for a proposal: the median of the q newest readings, and the COMMITs that
        hold them. None if fewer than q readings are from `oldest_position` or later."""
        fresh = sorted(
            (-commit.seq, signer)
            for signer, (commit, _) in self._newest.items()
            if commit.seq >= oldest_position
        )[: self._committee.q]
        if len(fresh) < self._committee.q:
            return None
        chosen = [self._newest[signer] for _, signer in fresh]
        median = compute_median(commit.clock_ms for commit, _ in chosen)
        return median, tuple(statement.data for _, statement in chosen)

    def check(self, hop: Propose, position: int, window: int, check: Check) -> None:
        """Raise InvalidBytes unless the time proposed at `position` is the median of q members'
        signed readings, none older than `window` slots. Without operations none are needed."""
        committee = self._committee
        if not hop.clock:
            if hop.time_ms or hop.operations:
                raise InvalidSchema("a batch with operations needs q clock readings")
            return
        readings: dict[bytes, int] = {}
        for data in hop.clock:
            statement = envelope.parse(data, size_max=VOTE_BYTES_MAX)
            commit: Commit = decode_vote(COMMIT_KIND, statement.payload)
            context = (statement.kind, statement.committee, statement.epoch)
            if context != (COMMIT_KIND, committee.id, committee.epoch):
                raise InvalidSchema("a clock reading is not a COMMIT of this committee")
            if not position - window <= commit.seq < position:
                raise InvalidSchema("a clock reading that is not fresh")
            if not committee.is_member(statement.signer):
                raise InvalidSchema("a clock reading of a stranger")
            if not self.is_known(statement):
                check(statement)
            readings[statement.signer] = commit.clock_ms
        if len(readings) != committee.q or len(hop.clock) != committee.q:
            raise InvalidSchema("a proposal carries q clock readings of distinct members")
        if compute_median(readings.values()) != hop.time_ms:
            raise InvalidSchema("the proposed time is not the median of its readings")

    def is_stale(self, oldest_position: int, now_ms: int) -> bool:
        """True when the readings at hand are too old, or too few, to propose a time from."""
        return (
            now_ms - self._last_reading_ms > STALE_MS_MAX or self.propose(oldest_position) is None
        )

    def estimate_ms(self, now_ms: int) -> int:
        """Estimate the agreed time now: the newest median plus the time since. A local clock that
        is wrong but steady does no harm. Without q readings, this is the member's own reading.
        """
        proposal = self.propose(0)
        if proposal is None:
            return self.own.read(now_ms)
        median_ms, _ = proposal
        return median_ms + now_ms - self._last_reading_ms

    def compare(self, member: bytes, wall_ms: int, now_ms: int) -> None:
        """Record how far a member's wall clock is ahead of this node's. Consensus does not use the
        value; it shows users whose clock is wrong."""
        if wall_ms:  # earlier releases lack the field, which gives 0
            self._ahead_ms[member] = wall_ms - self.own.read_wall(now_ms)

    def foresee_ms(self, now_ms: int) -> int:
        """Estimate the agreed time of a batch ordered now, from the members' wall clocks, for
        planning and display. One wrong clock, even this node's, does no harm.
        """
        offset_ms = compute_median([0, *self._ahead_ms.values()])
        return max(self.own.go_on(now_ms), self.own.read_wall(now_ms) + offset_ms)

    def get_ahead_ms(self, member: bytes) -> int | None:
        """How far a member's wall clock was ahead of this node's in its last `Status`."""
        return self._ahead_ms.get(member)

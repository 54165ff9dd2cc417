"""The clock checks of `econode doctor`, which determine whose clock is wrong.

A committee has an agreed time, the median of its members' clocks, which never runs backwards. It
cannot serve as the reference: if clocks were once ahead, it stays ahead of every correct clock for
a while. So this machine's clock is compared with the other members' clocks.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing

from node.client import client
from node.home.folder import Home
from node.machine.clock import read_clock_ms
from node.maintenance.doctor import DoctorFinding, is_locked
from node.schemas.members import CommitteeMember
from protocols.ledger.members.clocks import LEAD_MS_MIN
from protocols.ledger.named_rules import SINCE
from protocols.pbft.clock import SLOWER_SHARE, compute_median

DIFFERENCE_MS_MAX = 2_000
"""Clocks that differ by at most this much count as equal. The margin covers message delays."""
_SET_CLOCK = "set the clock, and keep it right with NTP (chrony, systemd-timesyncd)"


def check_clock(home: Home) -> Iterator[DoctorFinding]:
    """Compare the local clock with the other members' clocks, then with the agreed time."""
    if not is_locked(home):
        if read_clock_ms() < home.load_genesis().created_ms:
            message = (
                "this clock is earlier than the network's creation, or the founder's clock was"
                " ahead"
            )
            yield DoctorFinding("clock", "fail", message, _SET_CLOCK)
        else:
            yield DoctorFinding("clock", "ok", "not compared: the node is not running")
        return
    with closing(client.connect(home)) as node:
        members = node.members().members
        status = node.status()
    yield from judge_clocks(members, is_member="member" in status.roles)
    yield judge_agreed(status.agreed_time_ms - read_clock_ms())


def judge_clocks(
    members: Sequence[CommitteeMember], *, is_member: bool = True
) -> Iterator[DoctorFinding]:
    """Find the wrong clocks, taking the majority of the members' clocks as right."""
    offsets = {
        member.peer_id: member.clock_ahead_ms
        for member in members
        if member.clock_ahead_ms is not None
    }
    if not offsets:
        yield DoctorFinding(
            "clock", "ok", "not compared: no other member has reported its time yet"
        )
        return
    median_ms = compute_median([0, *offsets.values()])
    agreeing = sum(_is_near(offset_ms, median_ms) for offset_ms in (0, *offsets.values()))
    clock_count = len(offsets) + 1  # with this machine's, whose offset is 0
    has_majority = 2 * agreeing > clock_count
    if not has_majority:
        listing = ", ".join(
            f"{peer[-8:]} {_describe_offset(offset_ms)}" for peer, offset_ms in offsets.items()
        )
        message = f"the clocks differ, and no majority agrees; offsets from this clock: {listing}"
        yield DoctorFinding("clock", "fail", message, f"on each machine, {_SET_CLOCK}")
        return
    if _is_near(0, median_ms) and not is_member:
        message = f"this clock agrees with {agreeing - 1} of {len(offsets)} members' clocks"
        yield DoctorFinding("clock", "ok", message)
    elif _is_near(0, median_ms):
        yield DoctorFinding("clock", "ok", f"{agreeing} of {clock_count} members' clocks agree")
    else:
        message = f"this clock is {_describe_relation(-median_ms)} most members' clocks"
        yield DoctorFinding("clock", "fail", message, _SET_CLOCK)
    for peer, offset_ms in offsets.items():
        if not _is_near(offset_ms, median_ms):
            message = (
                f"the clock of member {peer} is {_describe_relation(offset_ms - median_ms)}"
                " most others"
            )
            yield DoctorFinding("clock", "warn", message, f"tell its operator: {_SET_CLOCK}")


def judge_agreed(ahead_ms: int) -> DoctorFinding:
    """The finding for an agreed time that is `ahead_ms` ahead of the local clock."""
    if ahead_ms > DIFFERENCE_MS_MAX:
        recovery_hours = ahead_ms * SLOWER_SHARE / 3_600_000
        message = (
            f"the agreed time is {_describe_offset(ahead_ms)} of this clock,"
            " because clocks were ahead earlier"
        )
        remedy = (
            "correct this clock if it is wrong; once all clocks are right, no action is needed:"
            " deadlines run an eighth slower until the agreed time is right again in"
            f" {recovery_hours:.1f} hours"
        )
        if ahead_ms > LEAD_MS_MIN:
            remedy = (
                "correct this clock if it is wrong; once the members' clocks are right and no task"
                " is open, they set the time back by themselves, from version"
                f" {SINCE.corrected_time} of the rules on: econode upgrade status"
            )
        return DoctorFinding("clock", "warn", message, remedy)
    if ahead_ms < -DIFFERENCE_MS_MAX:
        message = f"the agreed time is that of the last batch, {-ahead_ms // 1_000} s ago"
        return DoctorFinding("clock", "ok", message)
    return DoctorFinding("clock", "ok", "the agreed time matches this clock")


def _is_near(one_ms: int, other_ms: int) -> bool:
    return abs(one_ms - other_ms) <= DIFFERENCE_MS_MAX


def _describe_relation(ahead_ms: int) -> str:
    """Such as "3.0 s ahead of" or "3.0 s behind"."""
    offset = _describe_offset(ahead_ms)
    return f"{offset} of" if ahead_ms > 0 else offset


def _describe_offset(ahead_ms: int) -> str:
    return f"{abs(ahead_ms) / 1_000:.1f} s {'ahead' if ahead_ms > 0 else 'behind'}"

"""Explains to the user why a job's partners (sellers) were idle, and how much was checked."""

from collections import defaultdict

from econode.functions.results.notes import replace_unprintable
from econode.functions.scheduling.scheduler import FunctionScheduler

REPORTED_JOB_SECONDS_MIN = 30.0
_REPORTED_IDLE_SHARE_MIN = 0.5
_LISTED_IDLE_SHARE_MIN = 0.02
_LINES_MAX = 15
_REASON_CHARS = 300


def list_notes(scheduler: FunctionScheduler) -> list[str]:
    """The details that `econode job show` lists."""
    notes = [
        f"{share:.0%} of the time of {peer} was idle: {replace_unprintable(reason[:_REASON_CHARS])}"
        for share, peer, reason in scheduler.idleness.list_idle()[:_LINES_MAX]
        if share >= _LISTED_IDLE_SHARE_MIN
    ]
    checking = scheduler.checking
    if checking.delivered:
        notes.append(f"{checking.passed} of {checking.delivered} partners' results were checked")
    return notes


def explain_idleness(scheduler: FunctionScheduler) -> str:
    """One line on the idlest partner of a job that took a while; empty if all were well used."""
    idle_times = scheduler.idleness.list_idle()
    shares: defaultdict[str, float] = defaultdict(float)
    for idle in idle_times:
        shares[idle.peer] += idle.share
    if scheduler.idleness.seconds < REPORTED_JOB_SECONDS_MIN or not shares:
        return ""
    peer = max(shares, key=shares.__getitem__)
    if shares[peer] <= _REPORTED_IDLE_SHARE_MIN:
        return ""
    reason = replace_unprintable(next(idle.reason for idle in idle_times if idle.peer == peer))
    return f"partner {peer} was {shares[peer]:.0%} idle during this job: {reason}"

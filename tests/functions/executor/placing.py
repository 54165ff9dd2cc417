"""Makes the scheduler send calls to partners, however short they are."""

from math import inf

from econode.functions import explaining
from econode.functions.scheduling import home, sampling, sending
from econode.functions.scheduling.checking import JobChecks
from econode.functions.scheduling.model import AllowedMachines
from econode.functions.scheduling.records import Records


def send_calls_away(patch=setattr, *, after=0):
    """The own machine takes the first `after` calls, then first checks and calls that stay."""
    start_next = home.start_next
    taken = []

    def start_only_needed(state):
        is_pinned = any(x.placement is AllowedMachines.HOME and x.waiting for x in state.workloads)
        if (state.local_only or is_pinned or len(taken) < after) and start_next(state):
            taken.append(True)
            return True
        return False

    def count_all(_, workload, worth_s):
        may_leave = workload.placement is AllowedMachines.ANYWHERE and len(taken) >= after
        return len(workload.waiting) if may_leave else 0

    if not after:  # else an early check would give the result of each lone call
        patch(JobChecks, "draw_first", lambda *_: None)
    patch(Records, "draw_sample", lambda *_: [])
    # Without a local run to time them, calls seem long at a loaded seller, and get no first check.
    patch(sampling, "_ROUNDS_MIN", 0)
    patch(home, "start_next", start_only_needed)
    patch(sending, "count_spare", count_all)
    _ignore_idle_partners(patch)


def wait_for_direct_sellers():
    """Otherwise calls become tasks while the sellers are busy, or have not all quoted."""
    sending._BUSY_TURNS = inf
    sending.wants_tasks = lambda *_: False


def keep_calls_home():
    sending.count_spare = lambda *_: 0
    _ignore_idle_partners(setattr)


def _ignore_idle_partners(patch):
    """On a loaded machine, even a tiny job lasts long enough for a remark on standard error."""
    patch(explaining, "REPORTED_JOB_SECONDS_MIN", inf)

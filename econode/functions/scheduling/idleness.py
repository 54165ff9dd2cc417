"""Adds up how long each seller's slots were idle during a job, and why."""

from collections import defaultdict
from typing import NamedTuple

from econode.functions.scheduling import sending
from econode.functions.scheduling.model import (
    AllowedMachines,
    Fitness,
    ItemStage,
    ScheduledSeller,
    SellerPresence,
    Workload,
)
from econode.functions.scheduling.state import SchedulerState

_NO_WORK = "too few calls were waiting"


class IdleShare(NamedTuple):
    """The `share` of a seller's slot time during the job that was idle for one reason."""

    share: float
    peer: str
    reason: str


class Idleness:
    """Tracks sellers' idle time. `seconds` is the time during which the job has had open items."""

    def __init__(self, state: SchedulerState) -> None:
        self._state = state
        self._since_s = 0.0
        self._is_active = False
        self._current: list[IdleShare] = []
        self._idle_s: defaultdict[tuple[str, str], float] = defaultdict(float)
        self._observed_s: defaultdict[str, float] = defaultdict(float)
        self.seconds = 0.0

    def sample(self) -> None:
        """Count the time since the last sample, and note the present reasons."""
        state = self._state
        elapsed_s = state.now - self._since_s
        if self._is_active:
            self.seconds += elapsed_s
        for share, peer, reason in self._current:
            self._idle_s[peer, reason] += share * elapsed_s
            self._observed_s[peer] += elapsed_s
        self._since_s = state.now
        self._is_active = bool(state.workloads)
        self._current = []
        if state.workloads:
            workload = max(state.workloads, key=lambda workload: len(workload.waiting))
            self._current = [self._explain(workload, seller) for seller in state.sellers.values()]

    def list_idle(self) -> list[IdleShare]:
        """List the reasons, the largest share first."""
        shares = (
            IdleShare(seconds / self._observed_s[peer], peer, reason)
            for (peer, reason), seconds in self._idle_s.items()
            if seconds
        )
        return sorted(shares, reverse=True)

    def _explain(self, workload: Workload, seller: ScheduledSeller) -> IdleShare:
        last_sent = next(reversed(workload.out), None)
        if last_sent is not None and last_sent.stage is ItemStage.IN_TASK:
            return IdleShare(0.0, seller.peer, "")  # the scheduler does not know a task's seller
        share = max(0.0, 1 - seller.pack_count / max(1, seller.slots))
        return IdleShare(share, seller.peer, self._find_reason(workload, seller))

    def _find_reason(self, workload: Workload, seller: ScheduledSeller) -> str:
        state = self._state
        account = state.get_account(workload, seller.peer)
        if workload.placement is not AllowedMachines.ANYWHERE:
            return f"{workload.name} {workload.reason}"
        if seller.presence is not SellerPresence.ACTIVE:
            return seller.reason
        if account.fitness is not Fitness.FIT:
            return f"it {account.reason}"
        if not workload.waiting:
            if account.held:
                return "the last results waited for checks"
            return _NO_WORK
        worth_sending = sending.count_spare(state, workload, sending.WORTH_SENDING_SECONDS)
        if not worth_sending or sending.is_too_slow(state, account):
            return "this machine was expected to finish the waiting calls sooner"
        if not sending.list_direct(state, workload):
            return f"the calls of {workload.name} needed tasks, and none was open"
        return "the first results were being fetched"

"""Decides how many of a seller's results are checked, and by which machine.

A seller's record sets the rate. Checks of items that are not tiny are thinned further, so that they
cost a bounded share and the checkers keep up. A suspect seller gets no such relief.

A seller that the user trusts is not sampled. One of its first results is still repeated where that
does not prolong the job, because the workload may depend on state that did not travel.
"""

from math import ceil, inf

from econode.functions.scheduling.check_rate import CHECK_INTERVAL_MAX
from econode.functions.scheduling.model import CheckerKind, SecondRun, SellerDealings, Workload
from econode.functions.scheduling.records import Records
from econode.functions.scheduling.state import SchedulerState

TINY_SECONDS = 0.25
SHORT_SECONDS = 2.0
LONG_SECONDS = 30.0
_CHECK_INTERVAL_MIN = 4
_BACKLOG_SECONDS = 0.5
_ROUNDS_MIN = 4
"""The fewest long items per local worker for which a first check runs on this machine.

With fewer, the check would take about as long as the sellers save.
"""
_STUDY_WAVES = 3
"""The duration of a study, in run times of an item: one wait for a worker, and two runs."""
_WAIT_SHARE_MAX = 0.1
"""The longest wait of a check at the end of a job, as a share of an item's run time."""


class Sampling:
    def __init__(self, state: SchedulerState, records: Records) -> None:
        self._state = state
        self._records = records

    def can_check_here(self, workload: Workload) -> bool:
        return workload.is_installed and self._state.policy.workers > 0

    def is_trusted(self, account: SellerDealings) -> bool:
        return account.seller.peer in self._state.policy.trusted

    def is_reliable(self, account: SellerDealings) -> bool:
        return self.is_trusted(account) or self._records.is_proven(account.seller.peer)

    def needs_local_comparison(self, account: SellerDealings) -> bool:
        """Whether a trusted seller's result has yet to be compared with the program's own."""
        return self.is_trusted(account) and account.workload.runs_here and not account.passed_by

    def is_nearly_done(self, workload: Workload) -> bool:
        """Whether this machine can end a workload's long items in the time of a study."""
        is_few = workload.burst.open <= _STUDY_WAVES * self._state.policy.workers
        return workload.runs_here and is_few and estimate_seconds(workload) >= SHORT_SECONDS

    def list_other_accounts(self, account: SellerDealings) -> list[SellerDealings]:
        return [
            other for other in self._state.list_eligible(account.workload) if other is not account
        ]

    def choose_checker(
        self, account: SellerDealings, item_s: float, is_direct: bool
    ) -> CheckerKind | None:
        """Choose who checks the sample. A long check at another seller would take a slot from the
        job, while this machine's cores are idle or give a usable result."""
        if self.is_trusted(account):
            return None
        workload = account.workload
        is_direct = is_direct and not workload.variation.in_attachments
        others = self.list_other_accounts(account) if is_direct else []
        if not self.can_check_here(workload):
            return CheckerKind.SELLER if others else None
        if workload.runs_here:  # two new sellers may be one dishonest party
            others = [other for other in others if self.is_reliable(other)]
        if others and item_s < SHORT_SECONDS:
            return CheckerKind.SELLER
        return CheckerKind.HOME

    def choose_first_checker(
        self, account: SellerDealings, item_s: float, *, is_direct: bool, is_late: bool
    ) -> CheckerKind | None:
        """Choose who must confirm a result before any of the account's is used; None if nobody.

        If this machine runs the workload too, only it can notice that results depend on its state.
        """
        workload = account.workload
        if self._state.policy.checks == "none" or CheckerKind.HOME in account.passed_by:
            return None
        if account.passed_by and not workload.runs_here:
            return None
        has_others = is_direct and bool(self.list_other_accounts(account))
        is_short = item_s < SHORT_SECONDS
        if self.is_trusted(account):
            waves_min = 2 if is_late else 1
            is_cheap = is_short or self._count_waves(workload) >= waves_min
            return CheckerKind.HOME if is_cheap and self.needs_local_comparison(account) else None
        if workload.runs_here:
            rounds = workload.burst.submitted / self._state.policy.workers
            is_cheap = is_short or rounds >= _ROUNDS_MIN
        else:
            suits_other_seller = has_others and is_short
            would_delay_job = is_late and item_s > LONG_SECONDS
            is_cheap = not (suits_other_seller or would_delay_job)
        if has_others and not is_short:
            is_cheap = is_cheap and self._count_backlog_rounds() <= self._count_waves(workload)
        if is_cheap and self.can_check_here(workload):
            return CheckerKind.HOME
        return CheckerKind.SELLER if has_others and not account.passed_by else None

    def find_one_in_min(
        self, account: SellerDealings, checker: CheckerKind, item_s: float
    ) -> float:
        """At most one in so many results is checked, whatever the seller's record asks for."""
        if item_s < TINY_SECONDS or self._records.is_suspect(account.seller.peer):
            return 1
        if checker is CheckerKind.SELLER:
            return _CHECK_INTERVAL_MIN
        if not (slots := self._count_slots(account.workload)) or not account.seller.pack_count:
            # The seller has no packs, so the sample is drawn from a finished task.
            return CHECK_INTERVAL_MAX if item_s > LONG_SECONDS else _CHECK_INTERVAL_MIN
        slowness = 1.0
        if item_s >= SHORT_SECONDS:  # the first times of shorter ones are mostly a process's start
            slowness = max(1.0, (account.workload.timing.local_call_s or 0.0) / item_s)
        return max(_CHECK_INTERVAL_MIN, slowness * slots / self._state.policy.workers)

    def has_room(self, account: SellerDealings, item_s: float) -> bool:
        """Whether this machine can take another check without falling behind."""
        rounds = len(self._state.home_checks) // self._state.policy.workers
        is_quick = rounds * (account.workload.timing.local_call_s or item_s) < _BACKLOG_SECONDS
        return not rounds or is_quick or self._records.is_suspect(account.seller.peer)

    def is_too_late(self, check: SecondRun, waited_s: float) -> bool:
        """Whether a check has waited so long for this machine that it would prolong the job."""
        workload = check.account.workload
        item_s = estimate_seconds(workload)
        if check.is_first or check.runs or check.checker_results:
            return False
        if self._records.is_suspect(check.account.seller.peer):
            return False
        return (
            item_s >= TINY_SECONDS and waited_s > _WAIT_SHARE_MAX * item_s and not workload.waiting
        )

    def _count_slots(self, workload: Workload) -> int:
        return sum(account.seller.slots for account in self._state.list_eligible(workload))

    def _count_waves(self, workload: Workload) -> int:
        """The number of times that the waiting items would fill all the sellers' slots."""
        return ceil(len(workload.waiting) / max(1, self._count_slots(workload)))

    def _count_backlog_rounds(self) -> int:
        state = self._state
        first_checks = sum(check.is_first for check in state.home_checks)
        return (first_checks + len(state.runs)) // max(1, state.policy.workers)


def estimate_seconds(workload: Workload) -> float:
    """The time of an item; infinite until one has ended. A seller cannot make items seem longer
    than they are here, and so have fewer checked."""
    estimates = (workload.timing.call_s, workload.timing.local_call_s)
    return min((seconds for seconds in estimates if seconds is not None), default=inf)

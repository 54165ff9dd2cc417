"""Keeps the status of each seller, from the node's list and from how its packs end."""

from collections.abc import Sequence
from math import inf

from econode.functions.scheduling.actions import Distrust, Recall, Warn
from econode.functions.scheduling.events import PackEnded, PackFailed, PackFault, SellersListed
from econode.functions.scheduling.model import (
    Fitness,
    ScheduledSeller,
    SellerDealings,
    SellerPresence,
    Workload,
)
from econode.functions.scheduling.records import Records
from econode.functions.scheduling.state import SchedulerState

REFUSED_SECONDS = 30.0
"""How long a seller or the opening of tasks is paused after the node has refused a purchase."""
REFUSED_SECONDS_MAX = 480.0
"""While this machine does all the work, as with a spent budget, a seller's pause doubles up to this
or to the time of a call, whichever is longer. Otherwise every slot would be asked for again and
again, for hours."""
_BUSY_PAUSE_SECONDS = 0.5
_CHECKS_MIN = 3
_OVERRUN_SHARE_MIN = 0.9
"""A seller that reports an overrun must have billed at least this share of the allowance."""
_OUTVOTED = "it gave a wrong result"


class SellerRoster:
    def __init__(self, state: SchedulerState, records: Records) -> None:
        self._state = state
        self._records = records

    def _set_presence(
        self, seller: ScheduledSeller, presence: SellerPresence, reason: str, seconds: float = inf
    ) -> None:
        if seller.presence is not SellerPresence.BANNED:
            seller.presence = presence
            seller.reason = reason
            seller.resumes_at_s = self._state.now + seconds

    def end_pauses(self) -> None:
        for seller in self._state.sellers.values():
            if seller.resumes_at_s <= self._state.now:
                self._set_presence(seller, SellerPresence.ACTIVE, "")
            self._state.wake_at(seller.resumes_at_s)

    def update(self, listed: SellersListed) -> None:
        state = self._state
        preferred = [quote for quote in listed.quotes if not quote.is_avoided]
        state.is_trading = listed.is_trading
        state.has_task_sellers = any(not quote.slots for quote in preferred)
        # Avoided sellers are a last resort. Those that take only tasks need the committee.
        has_choice = any(quote.slots or listed.is_trading for quote in preferred)
        for peer in state.sellers.keys() - {quote.peer for quote in listed.quotes}:
            self._set_presence(state.sellers[peer], SellerPresence.ABSENT, "it no longer sells")
        for quote in listed.quotes:
            seller = state.get_seller(quote.peer)
            seller.slots = quote.slots or seller.slots
            seller.rate = quote.rate
            seller.rank = quote.rank
            seller.bytes_per_s = quote.bytes_per_s
            if not quote.slots:
                self._set_presence(seller, SellerPresence.ABSENT, quote.note)
            elif quote.is_avoided and has_choice:
                self._set_presence(
                    seller, SellerPresence.ABSENT, f"{_OUTVOTED} within the last week"
                )
            elif seller.presence is SellerPresence.ABSENT:
                self._set_presence(seller, SellerPresence.ACTIVE, "")

    def ban(self, peer: str, *, is_outvoted: bool = True) -> None:
        state = self._state
        seller = state.get_seller(peer)
        if seller.presence is SellerPresence.BANNED or (
            is_outvoted and peer in state.policy.trusted
        ):
            return
        self._set_presence(
            seller, SellerPresence.BANNED, _OUTVOTED if is_outvoted else "it withheld a file"
        )
        for workload in state.workloads:
            state.requeue_held_items(state.get_account(workload, peer))
        if is_outvoted:
            self._records.note_failed(peer, is_outvoted=True)
            warning = f"worker {peer} gave a wrong result"
            state.actions += [Recall(None, peer, warning), Distrust(peer), Warn(warning)]

    def exclude(self, account: SellerDealings, reason: str) -> None:
        """Send the seller no further item of the workload, not even in a task."""
        account.fitness = Fitness.EXCLUDED
        account.reason = reason

    def _exclude_and_warn(self, account: SellerDealings, reason: str) -> None:
        self.exclude(account, reason)
        peer = account.seller.peer
        warning = f"worker {peer} {reason}, and gets no more calls of {account.workload.name}"
        self._state.actions.append(Warn(warning, peer))

    def note_fault(self, account: SellerDealings, failed: PackFailed) -> None:
        if failed.fault is PackFault.LEFT:
            self._set_presence(account.seller, SellerPresence.ABSENT, failed.detail)
        elif failed.fault is PackFault.REFUSED:
            self._pause_refused(account, failed.detail)
        elif failed.fault is PackFault.GARBLED:
            self._exclude_and_warn(
                account, f"sent a response that cannot be read ({failed.detail})"
            )
        elif failed.fault is PackFault.UNFIT and account.fitness is Fitness.FIT:
            account.fitness = Fitness.TASKS_ONLY
            account.reason = f"cannot take direct calls ({failed.detail})"

    def _pause_refused(self, account: SellerDealings, reason: str) -> None:
        seller = account.seller
        if not account.workload.runs_here:
            seller.refused_s = REFUSED_SECONDS
        elif seller.presence is not SellerPresence.PAUSED:  # packs are refused many at a time
            longest_s = max(REFUSED_SECONDS_MAX, account.workload.timing.local_call_s or 0.0)
            seller.refused_s = min(2 * seller.refused_s, longest_s)
        seller.refused_s = max(seller.refused_s, REFUSED_SECONDS)
        self._set_presence(seller, SellerPresence.PAUSED, reason, seller.refused_s)

    def _shorten_pauses(self) -> None:
        """A pack that has ended frees credits, so the next purchase may succeed."""
        for seller in self._state.sellers.values():
            seller.refused_s = 0.0
            if seller.presence is SellerPresence.PAUSED:
                seller.resumes_at_s = min(seller.resumes_at_s, self._state.now + REFUSED_SECONDS)

    def note_answers(self, ended: PackEnded, answers: Sequence[object]) -> None:
        """Learn a seller's load, speed and cost from a pack that it has answered."""
        account = ended.pack.account
        seller = account.seller
        timing = account.workload.timing
        run_count = sum(answer is not None for answer in answers)
        faults = {answer.fault: answer for answer in answers if isinstance(answer, PackFailed)}
        self._shorten_pauses()
        seller.busy_turns = 0 if run_count else seller.busy_turns + 1
        if not run_count and seller.presence is SellerPresence.ACTIVE:
            self._set_presence(
                seller, SellerPresence.BUSY, "it was busy with other work", _BUSY_PAUSE_SECONDS
            )
        if PackFault.UNFIT in faults:
            self.note_fault(account, faults[PackFault.UNFIT])
        elif (
            PackFault.OVERRUN in faults and ended.billed_s < _OVERRUN_SHARE_MIN * ended.allowance_s
        ):
            self._exclude_and_warn(account, "stops calls before their time is up")
        elif PackFault.OVERRUN in faults:
            timing.note_overrun(ended.billed_s)
        elif run_count and not faults:
            timing.note_pack_time(run_count, ended.billed_s)
            item_s = ended.billed_s / run_count
            account.item_s = (item_s + (account.item_s or item_s)) / 2
            delay_s = self._state.now - ended.pack.sent_s - ended.billed_s
            account.delay_s = min(account.delay_s, max(0.0, delay_s))
        if ended.billed_s:
            results = run_count - sum(isinstance(answer, PackFailed) for answer in answers)
            timing.note_bill(seller.peer, seller.slots, results, ended.credits)
            self._exclude_if_overpriced(account.workload, account)

    def _exclude_if_overpriced(self, workload: Workload, billed: SellerDealings) -> None:
        """Drop a seller whose items cost far more than the other sellers'.

        A lone seller is compared with this machine's checks, since only those items ran on both
        machines. If this machine takes no items, the last seller stays whatever it costs.
        """
        timing = workload.timing
        own_credits = None
        if workload.runs_here and timing.checks >= _CHECKS_MIN:
            own_credits = timing.check_seconds / timing.checks * billed.seller.rate
        working = [account.seller.peer for account in self._state.list_eligible(workload)]
        if billed.seller.peer not in working:
            return
        if excess := timing.find_excess_cost_factor(billed.seller.peer, working, own_credits):
            self._exclude_and_warn(billed, f"costs {excess:.0f} times the usual for a call")

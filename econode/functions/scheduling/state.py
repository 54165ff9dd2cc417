"""The scheduler's state, and the moves of items that all its policies use."""

from collections import OrderedDict
from math import inf

from econode.functions.scheduling.actions import Action, FailItem, SendPack, StartRun, StopRun, Warn
from econode.functions.scheduling.events import Cause
from econode.functions.scheduling.model import (
    AllowedMachines,
    DirectPack,
    Fitness,
    ItemStage,
    LocalRun,
    Policy,
    ScheduledSeller,
    SecondRun,
    SellerDealings,
    SellerPresence,
    WorkItem,
    Workload,
)

LOSSES_MAX = 3
"""The most times that an item is sent again after its seller has left: it may crash sellers."""
DISPUTES_MAX = 2
"""An item that was in this many disputed packs is not sent again."""
_QUEUE_TIMEOUT_SECONDS = 2.0
_QUEUE_TIMEOUT_SECONDS_MAX = 600.0
_REPEATABLE = (ItemStage.IN_PACK, ItemStage.IN_TASK, ItemStage.HELD, ItemStage.RELEASED)
_REACHABLE = (SellerPresence.ACTIVE, SellerPresence.BUSY)


class SchedulerState:
    def __init__(self, policy: Policy) -> None:
        self.policy = policy
        self.now = 0.0
        self.wake_s = inf
        self.actions: list[Action] = []
        self.items: dict[WorkItem, None] = {}
        """The items that have not ended."""
        self.workloads: dict[Workload, None] = {}
        """The workloads of those items."""
        self.local_only: OrderedDict[WorkItem, None] = OrderedDict()
        """Waiting items that only this machine may run, unlike the rest of their workloads."""
        self.home_checks: OrderedDict[SecondRun, float] = OrderedDict()
        """The checks that wait for this machine, and since when."""
        self.runs: dict[LocalRun, None] = {}
        self.packs: dict[DirectPack, None] = {}
        self.sellers: dict[str, ScheduledSeller] = {}
        self.is_connected = False
        self.is_trading = True
        self.has_task_sellers = False

    @property
    def idle_workers(self) -> int:
        return max(0, self.policy.workers - len(self.runs))

    def wake_at(self, time_s: float) -> None:
        self.wake_s = min(self.wake_s, time_s)

    def get_seller(self, peer: str) -> ScheduledSeller:
        if peer not in self.sellers:
            self.sellers[peer] = ScheduledSeller(peer)
        return self.sellers[peer]

    def get_account(self, workload: Workload, peer: str) -> SellerDealings:
        if peer not in workload.accounts:
            workload.accounts[peer] = SellerDealings(workload, self.get_seller(peer))
        return workload.accounts[peer]

    def list_eligible(self, workload: Workload) -> list[SellerDealings]:
        """The accounts of the sellers that take the workload's items in packs."""
        if not self.is_connected:
            return []
        peers = [peer for peer, seller in self.sellers.items() if seller.presence in _REACHABLE]
        accounts = (self.get_account(workload, peer) for peer in peers)
        return [account for account in accounts if account.fitness is Fitness.FIT]

    def move(self, item: WorkItem, stage: ItemStage) -> None:
        """Set an item's stage, and keep the lists of items in step with it."""
        workload = item.workload
        if item.stage is ItemStage.WAITING:
            workload.waiting.pop(item, None)
            self.local_only.pop(item, None)
        elif item.batch is not None:
            item.batch.results.pop(item, None)
        workload.being_read.discard(item)
        item.stage = stage
        item.since_s = self.now
        item.batch = item.pack = None
        if stage in _REPEATABLE and item.run is None:
            workload.out[item] = None
        else:
            workload.out.pop(item, None)
        if stage in (ItemStage.RELEASED, ItemStage.RESERVED):
            workload.being_read.add(item)

    def queue(self, item: WorkItem) -> None:
        """Let an item wait for its first or for another run."""
        workload = item.workload
        is_retry = item.stage is not ItemStage.NEW
        if item.check is not None:
            self.close_check(item.check)
        if item.stage is ItemStage.ENDED:
            return
        if item.run is not None:
            self.move(item, ItemStage.AT_HOME)
        elif workload.error is not None and not workload.runs_here:
            self.fail(item, workload.error)
        elif item.stays_home:
            self.move(item, ItemStage.WAITING)
            self.local_only[item] = None
        else:
            self.move(item, ItemStage.WAITING)
            workload.waiting[item] = None
            if is_retry and not workload.runs_here:
                workload.waiting.move_to_end(item, last=False)

    def take_for_sellers(self, workload: Workload, stage: ItemStage) -> WorkItem:
        """Take a waiting item. If this machine works from the front, sellers work from the back."""
        item = next(reversed(workload.waiting) if workload.runs_here else iter(workload.waiting))
        self.move(item, stage)
        item.attempt += 1
        workload.burst.next_repeat_at_s = 0.0
        return item

    def retry(self, item: WorkItem, cause: Cause, error: BaseException | None = None) -> None:
        """Queue an item for the machines that may still run it, or else fail it with `error`."""
        workload = item.workload
        item.losses += cause is Cause.LOST
        item.dispute_count += cause is Cause.DOUBTED
        has_failed = cause is Cause.FAILED or item.losses > LOSSES_MAX
        if item.stage is not ItemStage.ENDED and has_failed and error is not None:
            if not workload.runs_here:
                self.fail(item, error)
                return
            if item.run is None:
                warning = f"this machine repeats calls that failed on the network, such as: {error}"
                self.actions.append(Warn(warning, "rescue"))
        needs_home = (
            cause in (Cause.NEEDS_HOME, Cause.SUSPECT) or item.dispute_count >= DISPUTES_MAX
        )
        item.stays_home |= workload.runs_here and (has_failed or needs_home)
        if cause is Cause.SUSPECT and workload.placement is AllowedMachines.ANYWHERE:
            self.place(
                workload, AllowedMachines.ON_HOLD, "failed on a partner, and is being tried here"
            )
        self.queue(item)

    def fail(self, item: WorkItem, error: BaseException) -> None:
        if item.check is not None:
            self.close_check(item.check)
        self.move(item, ItemStage.RESERVED)
        self.actions.append(FailItem(item, error))

    def place(self, workload: Workload, placement: AllowedMachines, reason: str = "") -> None:
        """Change where a workload may run. `HOME` and `NOWHERE` are final."""
        if workload.placement in (AllowedMachines.ANYWHERE, AllowedMachines.ON_HOLD):
            workload.placement = placement
            workload.reason = reason

    def start_run(self, run: LocalRun) -> None:
        item = run.item
        self.runs[run] = None
        if not run.is_imitation:
            item.run = run
            item.workload.out.pop(item, None)
        if item.stage is ItemStage.WAITING:
            self.move(item, ItemStage.AT_HOME)
        self.actions.append(StartRun(run))

    def send(self, pack: DirectPack) -> None:
        seller = pack.account.seller
        timing = pack.account.workload.timing
        self.packs[pack] = None
        seller.pack_count += 1
        # The wait doubles, so that a pack gets its turn at a seller with a queue of long tasks.
        queue_timeout_s = min(
            _QUEUE_TIMEOUT_SECONDS * 2 ** min(seller.busy_turns, 16), _QUEUE_TIMEOUT_SECONDS_MAX
        )
        if pack.checks or pack.is_retry:  # these are sent even if the seller has no free slot
            queue_timeout_s = max(queue_timeout_s, timing.allowance_s)
        allowance_s = min(timing.allowance_s, self.policy.seconds_max)
        self.actions.append(SendPack(pack, allowance_s, queue_timeout_s, timing.allowance_min_s))

    def close_check(self, check: SecondRun) -> None:
        """Forget a check, so that no result waits for it."""
        if not check.is_open:
            return
        account = check.account
        check.is_open = False
        check.item.check = None
        account.checks.pop(check, None)
        account.seller.pending_weight -= check.weight
        account.workload.being_read.discard(check)
        self.home_checks.pop(check, None)
        if check.batch is not None:
            check.batch.checks.pop(check, None)
        if check.run is not None and check.run.is_imitation:
            self.actions.append(StopRun(check.run))

    def requeue_held_items(self, account: SellerDealings) -> None:
        """Have the items run again whose results from this account are held."""
        for batch in account.held:
            for item in reversed(list(batch.results)):
                self.queue(item)
        account.held.clear()
        for check in [check for check in account.checks if check.batch]:
            self.close_check(check)

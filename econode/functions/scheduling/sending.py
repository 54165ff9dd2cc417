"""Decides which waiting items leave this machine, in packs or in tasks."""

from math import ceil, inf

from econode.functions.scheduling import timing as timings
from econode.functions.scheduling import uplink
from econode.functions.scheduling.actions import CancelPack
from econode.functions.scheduling.model import (
    AllowedMachines,
    DirectPack,
    ItemStage,
    SellerDealings,
    SellerPresence,
    WorkItem,
    Workload,
)
from econode.functions.scheduling.state import SchedulerState

ALONE_SECONDS = 2.0
"""This machine works alone for this long. Work that it finishes sooner is not worth a task."""
WORTH_SENDING_SECONDS = 0.05
"""Work that this machine finishes within this time is not worth a pack."""
BACKLOG_SECONDS = 5.0
"""Sellers that take only tasks help once the others have work for more than this time."""
TRIAL_SECONDS = 20.0
"""For this long, a workload gets few tasks unless one of its items has ended."""
PACK_BYTES = 1 << 20
_CANCEL_GRACE_SECONDS = 2.0
"""How long a needless pack may go on. Cancelling it ends a sandbox that later packs could use."""
_BUSY_TURNS = 2


def count_spare(state: SchedulerState, workload: Workload, worth_s: float) -> int:
    """Count the waiting items that are worth sending: none if they end here within `worth_s`."""
    count = len(workload.waiting) if workload.placement is AllowedMachines.ANYWHERE else 0
    if not (count and workload.runs_here):
        return count
    sending_s = 0.0
    if not workload.has_succeeded_remotely:
        _, file_bytes = next(reversed(workload.waiting)).measure_bytes()
        sending_s = file_bytes / uplink.NODE_BYTES_PER_SECOND
    if state.now < (due_s := workload.first_submitted_s + ALONE_SECONDS + sending_s):
        state.wake_at(due_s)
        return 0
    own_s = inf if workload.timing.local_call_s is None else workload.timing.local_call_s
    # The items that run now may be far longer than those that have ended.
    if (youngest := next(reversed(state.runs), None)) is not None:
        own_s = max(own_s, state.now - youngest.began_s)
    ends_sooner_here = count * own_s < state.policy.workers * (worth_s + sending_s)
    if ends_sooner_here:
        state.wake_at(state.now + ALONE_SECONDS)
        return 0
    return count


def list_direct(state: SchedulerState, workload: Workload) -> list[SellerDealings]:
    """List the accounts that get the workload in packs. Without any, it needs tasks."""
    eligible = state.list_eligible(workload)
    if state.policy.checks != "all":
        return eligible
    timing = workload.timing
    is_long = timing.is_long
    if workload.runs_here and timing.local_call_s is None:
        has_run_long = (
            state.now - workload.first_submitted_s > timings.LONG_SECONDS and not timing.call_s
        )
        is_long = is_long or has_run_long or state.policy.must_outlive
    needs_tasks = is_long and state.is_trading and state.now >= workload.no_tasks_until_s
    return [] if needs_tasks or len(eligible) < 2 else eligible


def list_serving(state: SchedulerState, workload: Workload) -> list[SellerDealings]:
    """List the accounts that get packs, unless all are busy and other sellers take tasks."""
    direct = list_direct(state, workload)
    are_busy = all(account.seller.busy_turns >= _BUSY_TURNS for account in direct)
    return [] if are_busy and state.has_task_sellers else direct


def wants_tasks(state: SchedulerState, workload: Workload) -> bool:
    if workload.placement is not AllowedMachines.ANYWHERE:
        return False
    if not (serving := list_serving(state, workload)):
        return True
    work_s = (workload.timing.call_s or 0) * count_spare(state, workload, ALONE_SECONDS)
    has_others = state.has_task_sellers or len(serving) < len(state.list_eligible(workload))
    return has_others and work_s > BACKLOG_SECONDS * _count_slots(state, serving)


def get_trial_task_limit(state: SchedulerState, workload: Workload) -> int | None:
    """The most open tasks of a workload on trial; None after the trial. Each task costs fees."""
    if workload.has_ended_item or state.now >= workload.first_task_s + TRIAL_SECONDS:
        return None
    return state.policy.workers if workload.runs_here else 1


def _count_slots(state: SchedulerState, accounts: list[SellerDealings]) -> int:
    own = state.policy.workers if accounts[0].workload.runs_here else 0
    return own + sum(account.seller.slots for account in accounts)


def send_pack(state: SchedulerState, workload: Workload) -> DirectPack | None:
    """Send the workload's next pack, if items wait and a seller has room."""
    sendable = count_spare(state, workload, WORTH_SENDING_SECONDS)
    # The first results may show that the workload must stay on this machine.
    if not sendable or (workload.being_read and not workload.has_succeeded_remotely):
        return None
    if (plan := _plan_pack(state, workload, sendable)) is None:
        return None
    account, count = plan
    pack = DirectPack(account, [], state.now)
    size = 0
    while len(pack.items) < count and size < PACK_BYTES:
        item = state.take_for_sellers(workload, ItemStage.IN_PACK)
        item.pack = pack
        pack.items.append(item)
        item_bytes, _ = item.measure_bytes()
        size += item_bytes
    uplink.reserve_link(pack)
    state.send(pack)
    return pack


def _plan_pack(
    state: SchedulerState, workload: Workload, sendable: int
) -> tuple[SellerDealings, int] | None:
    timing = workload.timing
    eligible = [
        account
        for account in list_direct(state, workload)
        if account.seller.presence is SellerPresence.ACTIVE and not is_too_slow(state, account)
    ]
    if not eligible:
        return None
    slots = _count_slots(state, eligible)
    free_slots = sum(
        max(0, account.seller.slots - account.seller.pack_count) for account in eligible
    )
    # A second pack waits behind each running one while there is plenty of short work.
    has_plenty = timing.pack_calls_max > 1 and sendable > timing.pack_calls_max * slots
    packs_per_slot = 2 if has_plenty and not free_slots else 1
    with_capacity = [
        account
        for account in eligible
        if account.seller.pack_count < packs_per_slot * account.seller.slots
    ]
    if not with_capacity:
        return None

    def rank(account: SellerDealings) -> tuple[float, ...]:
        seller = account.seller
        is_cold = not timing.has_run_at(seller.peer)
        whole_seconds = int(uplink.estimate_next_wait(account, state.now))
        waits = seller.busy_turns, whole_seconds
        return *waits, seller.rate > 0, is_cold, seller.rank, seller.rate, seller.pack_count

    is_little_work = (
        sendable * (timing.call_s or 0) < timings.PACK_SECONDS and not workload.runs_here
    )
    items_per_slot = ceil(sendable / (max(1, free_slots) if is_little_work else slots))
    return min(with_capacity, key=rank), min(timing.pack_calls_max, items_per_slot)


def is_too_slow(state: SchedulerState, account: SellerDealings) -> bool:
    """Whether this machine would end all waiting items before the seller has received and ended
    one. The run time of short items does not count, since their first bills are mostly imports."""
    workload = account.workload
    own_s = workload.timing.local_call_s or 0.0
    if not workload.runs_here or not own_s:
        return False
    remote_s = uplink.estimate_next_wait(account, state.now)
    if own_s >= ALONE_SECONDS:
        remote_s += account.item_s or 0.0
    # A brief wait proves nothing, since the waiting items may be far longer than the first ones.
    if remote_s <= ALONE_SECONDS:
        return False
    local_rounds = 1 + ceil(len(workload.waiting) / state.policy.workers)
    return remote_s > own_s * local_rounds


def send_elsewhere(state: SchedulerState, failed: DirectPack, item: WorkItem) -> bool:
    """Send an item that has failed to a second seller, whose limits may be higher."""
    others = [
        account for account in list_direct(state, item.workload) if account is not failed.account
    ]
    if item.has_failed_once or item.workload.runs_here or not others:
        return False
    item.has_failed_once = True
    account = min(others, key=lambda other: other.seller.load)
    item.pack = DirectPack(account, [item], state.now, is_retry=True)
    state.send(item.pack)
    return True


def cancel_needless(state: SchedulerState) -> None:
    """Cancel the packs that nothing waits for, unless they will end soon.

    A seller's first pack of short items goes on, since it may be installing packages.
    """
    for pack in state.packs:
        if pack.is_cancelled or _is_needed(pack):
            continue
        timing = pack.account.workload.timing
        due_s = pack.sent_s + _CANCEL_GRACE_SECONDS
        if (timing.call_s or timing.local_call_s or inf) > _CANCEL_GRACE_SECONDS:
            due_s = state.now
        elif not timing.has_run_at(pack.account.seller.peer):
            continue
        if state.now < due_s:
            state.wake_at(due_s)
        else:
            pack.is_cancelled = True
            state.actions.append(CancelPack(pack))


def _is_needed(pack: DirectPack) -> bool:
    if pack.checks:
        return any(check.is_open for check in pack.checks)
    return any(item.stage is not ItemStage.ENDED or item.check for item in pack.items)

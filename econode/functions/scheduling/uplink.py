"""Estimates when items reach a seller, from the speed that the node has measured on its link.

Shared files do not count against sending an item: the seller may have them from an earlier job.
"""

from itertools import chain

from econode.functions.scheduling.model import (
    DirectPack,
    ScheduledSeller,
    SellerDealings,
    WorkItem,
    Workload,
)

NODE_BYTES_PER_SECOND = 50_000_000
"""The speed at which nodes store and pass on data. It stands in for a link that is unmeasured."""


def _compute_seconds(seller: ScheduledSeller, size: int) -> float:
    return size / min(seller.bytes_per_s or NODE_BYTES_PER_SECOND, NODE_BYTES_PER_SECOND)


def count_exclusive_bytes(workload: Workload, item: WorkItem) -> int:
    """The bytes that travel for this item alone, judged by comparison with one other item."""
    others = (other for other in chain(workload.waiting, workload.out) if other is not item)
    other = next(others, item)  # all files of a lone item count as shared
    item_bytes, _ = item.measure_bytes()
    return item_bytes + item.count_unshared_bytes(other)


def estimate_wait(seller: ScheduledSeller, size: int, now_s: float) -> float:
    """The seconds until `size` more bytes have reached a seller, behind its earlier packs."""
    sending_s = _compute_seconds(seller, size)
    backlog_s = max(0.0, seller.link_free_s - now_s)
    # Packs that have ended are off the link, even if they were expected to take longer.
    backlog_max_s = seller.pack_count * sending_s
    return sending_s + min(backlog_s, backlog_max_s)


def estimate_next_wait(account: SellerDealings, now_s: float) -> float:
    """The seconds until a waiting item would have reached the account's seller."""
    item = next(reversed(account.workload.waiting), None)
    size = 0 if item is None else count_exclusive_bytes(account.workload, item)
    return estimate_wait(account.seller, size, now_s)


def reserve_link(pack: DirectPack) -> None:
    """Note the time that a pack which is about to be sent will spend on its seller's link."""
    account = pack.account
    item = pack.items[0]
    exclusive_bytes = count_exclusive_bytes(account.workload, item)
    pack.sending_s = estimate_wait(account.seller, exclusive_bytes * len(pack.items), pack.sent_s)
    account.seller.link_free_s = pack.sent_s + pack.sending_s
    may_lack_shared_files = account.item_s is None  # the seller has delivered no result yet
    if may_lack_shared_files:
        shared_bytes = sum(item.measure_bytes()) - exclusive_bytes
        pack.sending_s += _compute_seconds(account.seller, shared_bytes)

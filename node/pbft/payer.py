"""Batches an account's concurrent credit transfers into one operation.

An operation is a signed request to the committee. Signing it, and checking it at every member,
costs far more than one transfer in it. So while one such operation is pending, new transfers are
collected for the next. Each transfer has the fee, the ledger record and the result that it would
have had alone.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

import trio

from node.pbft.account import Account, SubmittedOperation
from protocols.ledger.operations.operation import Transfer
from protocols.ledger.operations.payments import PAYMENTS_MAX, Payment, Transfers

KeepShared = Callable[[SubmittedOperation, int], Awaitable[None]]
"""A callback that stores a signed operation on disk, together with the index of the caller's
transfer in it. It is called before the operation is sent.
"""


@dataclass(slots=True, eq=False)
class _QueuedTransfer:
    transfer: Transfer
    persist: KeepShared | None
    index: int = 0


@dataclass(slots=True)
class _Group:
    transfers: list[_QueuedTransfer] = field(default_factory=list)
    ordered: SubmittedOperation | None = None
    is_sent: trio.Event = field(default_factory=trio.Event)
    has_ended: trio.Event = field(default_factory=trio.Event)


class TransferBatcher:
    """Batches the transfers given to `pay`; `run` sends them.

    The committee's rules must support the operation `transfers`.
    """

    def __init__(self, account: Account) -> None:
        self._account = account
        self._groups: list[_Group] = []
        """The groups of transfers that are not signed yet, oldest first."""
        self._group_added = trio.Event()

    async def pay(self, transfer: Transfer, keep: KeepShared | None = None) -> SubmittedOperation:
        """Send a transfer, and return its operation once that has ended.

        The result's `wait` gives this transfer's outcome. Cancelling takes the transfer back only
        if it is not signed yet.
        """
        while True:
            waiting = _QueuedTransfer(transfer, keep)
            outcome = find_own(await self._send_in_group(waiting), waiting.index)
            if outcome is not None:
                return outcome

    async def _send_in_group(self, waiting: _QueuedTransfer) -> SubmittedOperation:
        if not self._groups or len(self._groups[-1].transfers) >= PAYMENTS_MAX:
            self._groups.append(_Group())
            self._group_added.set()
        group = self._groups[-1]
        group.transfers.append(waiting)
        try:
            await group.has_ended.wait()
        except trio.Cancelled:
            if group.ordered is None:
                group.transfers.remove(waiting)
            elif waiting.persist is not None:
                # Let `keep` finish: if the caller repeats its request, the stored record must be
                # found.
                with trio.CancelScope(shield=True):
                    await group.is_sent.wait()
            raise
        assert group.ordered is not None
        return group.ordered

    async def run(self) -> None:
        """Send the groups one at a time, until cancelled. Raises any error of a `keep` callback."""
        while True:
            await self._group_added.wait()
            while self._groups:
                await self._send(self._groups[0])
            self._group_added = trio.Event()

    async def _send(self, group: _Group) -> None:
        while group.transfers and group.ordered is None:
            group.ordered = self._account.prepare(
                _combine_transfers(group.transfers), group.has_ended
            )
            if group.ordered is None:
                await self._account.wait_room()
        del self._groups[0]
        if group.ordered is None:
            return
        for index, waiting in enumerate(group.transfers):
            waiting.index = index
        try:
            await _persist_all(group.ordered, group.transfers)
            self._account.release(group.ordered)
        finally:
            group.is_sent.set()
        await group.has_ended.wait()
        await trio.lowlevel.checkpoint()  # let the callers add their next transfers


async def _persist_all(ordered: SubmittedOperation, waiting: list[_QueuedTransfer]) -> None:
    if callbacks := [
        (queued.persist, queued.index) for queued in waiting if queued.persist is not None
    ]:
        async with trio.open_nursery() as nursery:
            for keep, index in callbacks:
                nursery.start_soon(keep, ordered, index)


def _combine_transfers(waiting: list[_QueuedTransfer]) -> Transfer | Transfers:
    if len(waiting) == 1:
        return waiting[0].transfer
    return Transfers(
        tuple(Payment(queued.transfer.to, queued.transfer.amount) for queued in waiting)
    )


def find_own(ordered: SubmittedOperation, index: int) -> SubmittedOperation | None:
    """The outcome of transfer `index` in an operation that has ended.

    None if an earlier transfer was rejected: then this one was not tried, and never will be.
    """
    if ordered.rejected is None or not isinstance(ordered.request.operation.body, Transfers):
        return ordered
    # The rejection's detail begins with the index of the transfer that failed.
    refused_index = int(ordered.rejected.detail.split()[0])
    if index > refused_index:
        return None
    if index == refused_index:
        return ordered
    paid = SubmittedOperation(ordered.request)
    paid.settle(ordered.position, ordered.facts, None)
    return paid

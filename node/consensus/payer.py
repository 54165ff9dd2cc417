"""Transfers of one account that wait together go into one operation.

Signing an operation, and checking it at every member, costs far more than a payment in it. While
one such operation is under way, the next one fills.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from itertools import count

import trio

from node.consensus.account import Account, Ordered
from protocols.economy.operations.operation import Transfer
from protocols.economy.operations.payments import PAYMENTS_MAX, PayAll, Payment

Keep = Callable[[Ordered], Awaitable[None]]
"""Keeps a signed operation on disk; called before it is sent."""


@dataclass(slots=True)
class _Group:
    transfers: dict[int, tuple[Transfer, Keep | None]] = field(default_factory=dict)
    ordered: Ordered | None = None
    is_sent: trio.Event = field(default_factory=trio.Event)
    has_ended: trio.Event = field(default_factory=trio.Event)


class Payer:
    """`run` sends what `pay` is given. The committee must know `pay_all`."""

    def __init__(self, account: Account) -> None:
        self._account = account
        self._groups: list[_Group] = []
        """Those that are not signed yet, the oldest first."""
        self._numbers = count()
        self._news = trio.Event()

    async def pay(self, transfer: Transfer, keep: Keep | None = None) -> Ordered:
        """The operation with this transfer, once it has ended; its `wait` says how. Cancelling
        takes the transfer back only if it is not signed yet."""
        if not self._groups or len(self._groups[-1].transfers) >= PAYMENTS_MAX:
            self._groups.append(_Group())
            self._news.set()
        group, number = self._groups[-1], next(self._numbers)
        group.transfers[number] = transfer, keep
        try:
            await group.has_ended.wait()
        except trio.Cancelled:
            if group.ordered is None:
                del group.transfers[number]
            elif keep is not None:
                with trio.CancelScope(shield=True):  # a repetition must find what `keep` writes
                    await group.is_sent.wait()
            raise
        assert group.ordered is not None
        return group.ordered

    async def run(self) -> None:
        """Until cancelled. Raises what a `keep` raises."""
        while True:
            await self._news.wait()
            while self._groups:
                await self._send(self._groups[0])
            self._news = trio.Event()

    async def _send(self, group: _Group) -> None:
        while group.transfers and group.ordered is None:
            group.ordered = self._account.prepare(_join(group))
            if group.ordered is None:
                await self._account.wait_room()
        del self._groups[0]
        if group.ordered is None:
            return
        try:
            async with trio.open_nursery() as nursery:
                for _, keep in group.transfers.values():
                    if keep is not None:
                        nursery.start_soon(keep, group.ordered)
            self._account.release(group.ordered)
        finally:
            group.is_sent.set()
        await group.ordered.wait_ended()
        group.has_ended.set()


def _join(group: _Group) -> Transfer | PayAll:
    transfers = [transfer for transfer, _ in group.transfers.values()]
    if len(transfers) == 1:
        return transfers[0]
    return PayAll(tuple(Payment(each.to, each.amount) for each in transfers))


def is_refused_together(ordered: Ordered) -> bool:
    """Whether several transfers were refused as one: then each may still succeed alone."""
    return ordered.is_rejected and isinstance(ordered.request.operation.body, PayAll)

"""Stores open tabs: payment channels, each a buyer's escrow for direct calls to one seller."""

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from itertools import chain

import msgspec

from identity.schema import U63, Amount, Key, TimeMs

_Pair = tuple[bytes, bytes]


class HeldTab(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One open tab. Of the `cover` credits put in, the seller has received `paid`; the rest is in
    the buyer's escrow. `total` is the highest claimed total, in millionths of a credit. `closes_ms`
    is 0 until the tab's term has ended (it has lapsed).
    """

    buyer: Key
    seller: Key
    number: U63
    cover: Amount
    paid: Amount
    total: U63
    ends_ms: TimeMs
    closes_ms: TimeMs

    @property
    def due_ms(self) -> int:
        return self.closes_ms or self.ends_ms


class HeldTabs:
    """All open tabs, by account and by due time. All terms are equally long, and so are all grace
    periods, so two queues (running and lapsed) stay sorted by time.
    """

    def __init__(self, tabs: Iterable[HeldTab] = ()) -> None:
        self._running: OrderedDict[_Pair, HeldTab] = OrderedDict()
        self._lapsed: OrderedDict[_Pair, HeldTab] = OrderedDict()
        self._by_account: dict[bytes, dict[_Pair, HeldTab]] = {}
        for tab in tabs:
            self.put(tab)

    def __len__(self) -> int:
        return len(self._running) + len(self._lapsed)

    def __iter__(self) -> Iterator[HeldTab]:
        return chain(self._lapsed.values(), self._running.values())

    def get(self, buyer: bytes, seller: bytes) -> HeldTab | None:
        return self._by_account.get(buyer, {}).get((buyer, seller))

    def count_buying_and_selling(self, buyer: bytes, seller: bytes) -> tuple[int, int]:
        """The number of tabs in which `buyer` buys, and the number in which `seller` sells."""
        buying = sum(payer == buyer for payer, _ in self._by_account.get(buyer, ()))
        selling = sum(payee == seller for _, payee in self._by_account.get(seller, ()))
        return buying, selling

    def list_of(self, account: bytes) -> list[HeldTab]:
        """The account's tabs as buyer or seller, sorted by buyer and then seller."""
        return [tab for _, tab in sorted(self._by_account.get(account, {}).items())]

    def find_next_due(self) -> HeldTab | None:
        """The tab that is due first."""
        heads = (next(iter(queue.values())) for queue in (self._lapsed, self._running) if queue)
        return min(heads, key=lambda tab: tab.due_ms, default=None)

    def put(self, tab: HeldTab) -> None:
        """Store a tab. If its times have changed, it moves to the end of its queue."""
        pair = (tab.buyer, tab.seller)
        former = self.get(*pair)
        if former and (former.ends_ms, former.closes_ms) != (tab.ends_ms, tab.closes_ms):
            self.remove(former)
        queue = self._lapsed if tab.closes_ms else self._running
        queue[pair] = tab
        for account in pair:
            self._by_account.setdefault(account, {})[pair] = tab

    def remove(self, tab: HeldTab) -> None:
        pair = (tab.buyer, tab.seller)
        queue = self._lapsed if tab.closes_ms else self._running
        del queue[pair]
        for account in set(pair):
            del self._by_account[account][pair]
            if not self._by_account[account]:
                del self._by_account[account]

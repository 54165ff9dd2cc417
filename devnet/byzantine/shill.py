"""A dishonest seller that bids in its own auctions to raise the price.

While the devnet's job runs, it sells one item after another in Vickrey auctions. Nobody may bid in
their own auctions, so it bids from a second account. The first sale shows what others offer, since
all bids are revealed in the end. In later sales it bids just below the best offer that it saw,
which the winner then has to pay.
"""

import hashlib
from collections.abc import Awaitable, Callable, Sequence

import trio

from crdt.facts.auctions import AuctionBegan, AuctionEnded, AuctionTerms, BundleBid, Lot
from devnet.byzantine.extras import LOT, SALES
from identity.keys import PrivateKey
from node.agents.agent import compute_agent_secret
from node.cli import main
from node.committee_services import CommitteeServices
from node.pbft.account import Account
from node.pbft.listeners import Woken
from node.place import Place
from protocols.extras.plan_auctions import AuctionTrader
from protocols.ledger.operations.auctions import (
    CommitAuctionBid,
    OpenAuction,
    RevealAuctionBid,
)
from protocols.ledger.operations.operation import Transfer
from protocols.pbft.submitter import Submitter
from protocols.step import BatchToStore

CAP = 1_000
TERMS = AuctionTerms(
    kind="vickrey",
    direction="forward",
    lots=(Lot(LOT, 1),),
    bid_ms=1_500,
    cap=CAP,
    reveal_ms=4_000,
)
PURSE = 10 * CAP
"""The credits that the second account gets. It must lock CAP as a deposit for each bid."""

Run = Callable[[CommitteeServices], Awaitable[None]]


def sell_beside(honest: Run) -> Run:
    """Wrap `CommitteeServices.run`, so that the shill's auctions run beside the normal services."""

    async def run(staff: CommitteeServices) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(honest, staff)
            nursery.start_soon(ShillStall(staff.place).run)

    return run


class ShillStall(Woken):
    """Holds the shill's auctions, and bids in them from the second account."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._ended: dict[bytes, AuctionEnded] = {}
        secret = compute_agent_secret(place.node.key)
        key = PrivateKey(hashlib.sha256(b"shill" + secret).digest())
        nonce = place.chain.get_next_nonce(key.public)
        submitter = Submitter(place.committee, key, nonce)
        self._other = Account(place.node.driver, place.seat, submitter)
        self._trader = AuctionTrader(place.committee, key.public, secret)

    def on_executed(self, executed: BatchToStore) -> None:
        ended = [fact for fact in executed.facts if isinstance(fact, AuctionEnded)]
        self._ended.update((fact.auction, fact) for fact in ended)
        super().on_executed(executed)

    async def run(self) -> None:
        """Wait for the first task, fund the second account, and hold SALES auctions in turn."""
        place = self._place
        state = self._place.chain.state
        for listener in (self, self._other):
            place.node.driver.add_listener(place.id, listener)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._other.run)
            await self._wait(lambda: any(state.tasks()))
            paid = await place.account.submit(Transfer(self._trader.me, PURSE))
            await paid.wait()
            best = 0
            for _ in range(SALES):
                best = find_best(await self._sell(best - 1), self._trader.me)
            nursery.cancel_scope.cancel()

    async def _wait(self, is_so: Callable[[], bool]) -> None:
        while not is_so():
            self._news = trio.Event()
            await self._news.wait()

    async def _sell(self, price: int) -> AuctionEnded:
        """Hold one auction. The second account bids `price`, unless it is below the minimum."""
        state = self._place.chain.state
        me = self._trader.me
        opened = await self._place.account.submit(OpenAuction(TERMS))
        await opened.wait()
        seller = self._place.node.key.public
        began = (fact for fact in opened.facts if isinstance(fact, AuctionBegan))
        auction = next(fact.auction for fact in began if fact.opener == seller)
        if price >= TERMS.lots[0].limit:
            bundles = (BundleBid(b"\0", price),)
            seal = self._trader.compute_seal(auction, bundles)
            await self._other.submit(CommitAuctionBid(auction, seal))
            await self._wait(lambda: any(d.kind == "reveal" for d in state.auction_duties(me)))
            salt = self._trader.derive(auction, "salt")
            await self._other.submit(RevealAuctionBid(auction, bundles, salt))
        await self._wait(lambda: auction in self._ended)
        return self._ended[auction]


def find_best(sale: AuctionEnded, me: bytes) -> int:
    """The highest bid of any other account; 0 if there was none."""
    return max(list_offers(sale, me), default=0)


def list_offers(sale: AuctionEnded, me: bytes) -> Sequence[int]:
    return [bid.bundles[0].price for bid in sale.bids if bid.bidder != me]


if __name__ == "__main__":
    setattr(CommitteeServices, "run", sell_beside(CommitteeServices.run))  # noqa: B010
    main()

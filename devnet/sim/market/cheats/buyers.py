"""Simulated bidders that cheat in general auctions: by never revealing, by shilling, by sniping.

A general auction sells or buys items, not tasks. A sealed bid is committed by a hash and revealed
later. A sybil is an extra account of a cheat.
"""

from typing import TYPE_CHECKING

from crdt.facts.auctions import BundleBid
from devnet.sim.market.cheats.tasks import Cheat
from devnet.sim.market.parties.goods import LIMIT, Priced
from protocols.ledger.auction_model import AuctionView
from protocols.ledger.auctions.terms import SEALED_KINDS
from protocols.ledger.operations.auctions import PlaceBid, RevealAuctionBid
from protocols.ledger.operations.operation import AnyBody

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

LAST_MS = 150
"""A sniper times its bid so that it is ordered this many ms before the auction ends."""


class SilentBuyer(Cheat):
    """Commits to the best possible bid, and never reveals it."""

    def offer(self, view: AuctionView) -> Priced:
        if view.terms.kind not in SEALED_KINDS:
            return ()
        is_forward = view.terms.direction == "forward"
        return (BundleBid(b"\x00", view.terms.cap if is_forward else 1),)

    def opens(self, world: MarketWorld, view: AuctionView) -> bool:
        return False


class SellersShill(Cheat):
    """One of several sybils of a seller: it reveals its bid only if that raises the price without
    winning."""

    def may_buy(self) -> bool:
        return True

    def offer(self, view: AuctionView) -> Priced:
        is_mine = view.opener in self.friends(self.world) and view.terms.direction == "forward"
        if view.terms.kind != "vickrey" or not is_mine:
            return ()
        return (BundleBid(b"\x00", self.scale * (LIMIT + 45 * (1 + int(self.name[1:])))),)

    def opens(self, world: MarketWorld, view: AuctionView) -> bool:
        friends = self.friends(world)
        rivals = [
            body.bundles[0].price
            for signer, body in world.list_said(RevealAuctionBid)
            if body.auction == view.auction and signer not in friends
        ]
        mine = self.offer(view)
        return bool(mine) and mine[0].price * 106 // 100 < max(rivals, default=0)


class EnglishSniper(Cheat):
    """Bids so late in an English auction that nobody could respond if the deadline were not
    extended."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        kept: list[AnyBody] = []
        for body in bodies:
            view = world.state.get_auction(body.auction) if isinstance(body, PlaceBid) else None
            if view is None:
                kept.append(body)
                continue
            wait_ms = view.stage_deadline_ms - LAST_MS - self.latency_ms - world.now_ms
            self.submit_later(world, body, wait_ms)
        return kept

"""Registers the parts of a node that take part in user-opened auctions: the HTTP handlers, the
store of bids, and the background jobs that bid, search for winners and download purchases."""

from node.agents.agent import compute_agent_secret
from node.api.committee_service import CommitteeService
from node.extras.auctions.bid_book import BidBook
from node.extras.auctions.bidder import Bidder
from node.extras.auctions.collector import GoodsCollector
from node.extras.auctions.handlers import AuctionHandlers
from node.extras.auctions.service import AuctionService
from node.extras.auctions.solver import Solver
from node.extras.auctions.standing_sales import SALES_FILE, SALES_FILE_BYTES, StandingSales
from node.feature import Feature
from node.place import NodeContext, Place


def _add_bid_book(node: NodeContext) -> None:
    node.services.early_loads.append(node.services.share(BidBook(node.ledger)).load)


def _make_bidder(place: Place) -> Bidder:
    return Bidder(place, compute_agent_secret(place.node.key), place.services[BidBook])


def _make_service(api: CommitteeService) -> AuctionService:
    return AuctionService(api.place, api.services[Bidder], api.news)


FEATURE = Feature(
    handlers=AuctionHandlers,
    committee_api=(_make_service,),
    per_node=(_add_bid_book, StandingSales),
    files={SALES_FILE: SALES_FILE_BYTES},
    on_cut={SALES_FILE: "holds only times"},
    per_committee=(Solver, _make_bidder, GoodsCollector),
)

"""Declares the HTTP endpoints for opening auctions, bidding, and delivering and accepting goods."""

from node.extras.auctions import schemas
from node.routes.route import Route

OPEN = Route(
    "POST",
    "/v1/auctions",
    schemas.AuctionOpened,
    right="trade",
    repeat="adds",
    body=schemas.AuctionOrder,
)
LIST = Route("GET", "/v1/auctions", schemas.AuctionPage, right="read")
# A token without the right `trade` does not see this node's sealed bid.
SHOW = Route("GET", "/v1/auctions/{prefix}", schemas.Auction, right="read")
BID = Route(
    "POST",
    "/v1/auctions/{prefix}/bids",
    schemas.AuctionBidDone,
    right="trade",
    repeat="adds",
    body=schemas.AuctionBidOrder,
)
CANCEL = Route(
    "POST", "/v1/auctions/{prefix}/cancel", schemas.AuctionSummary, right="trade", repeat="harmless"
)
DELIVER = Route(
    "POST",
    "/v1/auctions/{prefix}/deliveries",
    schemas.AuctionAward,
    right="trade",
    repeat="harmless",
    body=schemas.AuctionDeliverOrder,
)
ACCEPT = Route(
    "POST",
    "/v1/auctions/{prefix}/acceptances",
    schemas.AuctionAward,
    right="trade",
    repeat="harmless",
    body=schemas.AuctionAcceptOrder,
)
RESULT = Route("GET", "/v1/auctions/{prefix}/result", bytes, right="read", problems=(409,))
CERTIFICATE = Route(
    "GET", "/v1/auctions/{prefix}/certificate", bytes, right="read", problems=(409,)
)

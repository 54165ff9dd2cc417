"""Declares the feature `functions` to the node."""

from econode.formats.direct_packs import SUBPROTOCOL
from node.feature import Feature, Socket
from node.functions import routes
from node.functions.handlers import FunctionHandlers
from node.functions.line import serve_line
from node.functions.product import FunctionSales
from node.functions.purchases import PackPurchases
from node.functions.sellers import FunctionSellerList

FEATURE = Feature(
    handlers=FunctionHandlers,
    per_node=(FunctionSales, FunctionSellerList, PackPurchases),
    sockets=(Socket(routes.SELLERS, SUBPROTOCOL, serve_line),),
    works_light=True,
)

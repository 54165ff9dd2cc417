"""Declares the feature `functions` to the node."""

from econode.formats.direct_packs import SUBPROTOCOL
from node.feature import Feature, Socket
from node.functions import routes
from node.functions.handlers import FunctionHandlers
from node.functions.line import serve_line
from node.functions.purchases import Purchases
from node.functions.sellers import Sellers
from node.functions.ware import FunctionSales

FEATURE = Feature(
    handlers=FunctionHandlers,
    per_node=(FunctionSales, Sellers, Purchases),
    sockets=(Socket(routes.SELLERS, SUBPROTOCOL, serve_line),),
    works_light=True,
)

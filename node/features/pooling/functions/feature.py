"""Declares the feature `functions` to the node."""

from econode.formats.direct_packs import SUBPROTOCOL
from node.feature import Feature, Socket
from node.features.pooling.functions import routes
from node.features.pooling.functions.handlers import FunctionHandlers
from node.features.pooling.functions.line import serve_line
from node.features.pooling.functions.purchases import Purchases
from node.features.pooling.functions.sellers import Sellers
from node.features.pooling.functions.ware import FunctionSales

FEATURE = Feature(
    handlers=FunctionHandlers,
    per_node=(FunctionSales, Sellers, Purchases),
    sockets=(Socket(routes.SELLERS, SUBPROTOCOL, serve_line),),
    works_light=True,
)

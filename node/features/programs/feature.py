"""Declares the feature `programs` to the node."""

from econode.formats.direct_packs import SUBPROTOCOL
from node.feature import Feature, Socket
from node.features.programs import routes
from node.features.programs.bids import Bids
from node.features.programs.buying import CommandPurchases, serve_line
from node.features.programs.channel import Channel
from node.features.programs.experience import Experience
from node.features.programs.handlers import CommandHandlers
from node.features.programs.inspecting import Inspector
from node.features.programs.ordering import CommandOrders
from node.features.programs.queues import QueueViews
from node.features.programs.results import CommandResults
from node.features.programs.rights import ContainerRights
from node.features.programs.running import CommandRunner
from node.features.programs.serving import CommandServer
from node.features.programs.storage import CommandStorage
from node.features.programs.sweeps import Sweeps
from node.features.programs.ware import CommandSales

FEATURE = Feature(
    handlers=CommandHandlers,
    per_node=(
        Channel,
        CommandStorage,
        ContainerRights,
        CommandRunner,
        CommandSales,
        CommandServer,
        Experience,
        Bids,
        Sweeps,
        CommandPurchases,
        CommandOrders,
        CommandResults,
        Inspector,
        QueueViews,
    ),
    sockets=(Socket(routes.BIDS, SUBPROTOCOL, serve_line),),
    works_light=True,
)

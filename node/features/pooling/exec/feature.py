"""Declares the feature `exec` to the node."""

from econode.formats.direct_packs import SUBPROTOCOL
from node.feature import Feature, Socket
from node.features.pooling.exec import routes
from node.features.pooling.exec.bids import Bids
from node.features.pooling.exec.buying import CommandPurchases, serve_line
from node.features.pooling.exec.chains import Chains
from node.features.pooling.exec.channel import Channel
from node.features.pooling.exec.collecting import Collector
from node.features.pooling.exec.depot import Depot
from node.features.pooling.exec.experience import Experience
from node.features.pooling.exec.following import Followers
from node.features.pooling.exec.handlers import CommandHandlers
from node.features.pooling.exec.inspecting import Inspector
from node.features.pooling.exec.moving import Mover
from node.features.pooling.exec.ordering import CommandOrders
from node.features.pooling.exec.queues import QueueViews
from node.features.pooling.exec.results import CommandResults
from node.features.pooling.exec.rights import ContainerRights
from node.features.pooling.exec.running import CommandRunner
from node.features.pooling.exec.serving import CommandServer
from node.features.pooling.exec.step_orders import CommandSteps
from node.features.pooling.exec.step_serving import StepServer
from node.features.pooling.exec.storage import CommandStorage
from node.features.pooling.exec.sweeps import Sweeps
from node.features.pooling.exec.system_serving import SystemServer
from node.features.pooling.exec.verdicts import CommandVerdicts
from node.features.pooling.exec.ware import CommandSales

FEATURE = Feature(
    handlers=CommandHandlers,
    per_node=(
        Channel,
        CommandStorage,
        ContainerRights,
        StepServer,
        SystemServer,
        CommandRunner,
        CommandSales,
        Followers,
        CommandServer,
        Experience,
        Bids,
        Sweeps,
        Depot,
        CommandPurchases,
        CommandOrders,
        Collector,
        Chains,
        Mover,
        CommandResults,
        CommandSteps,
        CommandVerdicts,
        Inspector,
        QueueViews,
    ),
    sockets=(Socket(routes.BIDS, SUBPROTOCOL, serve_line),),
    works_light=True,
)

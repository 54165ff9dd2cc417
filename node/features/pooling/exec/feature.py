"""Declares the feature `exec` to the node."""

from econode.formats.direct_packs import SUBPROTOCOL
from node.feature import Feature, Socket
from node.features.pooling.exec import routes
from node.features.pooling.exec.buyer.bids import Bids
from node.features.pooling.exec.buyer.chains import Chains
from node.features.pooling.exec.buyer.collector import Collector
from node.features.pooling.exec.buyer.depot import Depot
from node.features.pooling.exec.buyer.experience import Experience
from node.features.pooling.exec.buyer.inspector import Inspector
from node.features.pooling.exec.buyer.mover import Mover
from node.features.pooling.exec.buyer.purchases import CommandPurchases, serve_line
from node.features.pooling.exec.buyer.queues import QueueViews
from node.features.pooling.exec.buyer.sweeps import Sweeps
from node.features.pooling.exec.buyer.verdicts import CommandVerdicts
from node.features.pooling.exec.channel import Channel
from node.features.pooling.exec.handlers import CommandHandlers
from node.features.pooling.exec.http.outputs import CommandResults
from node.features.pooling.exec.http.uploaded_commands import CommandOrders
from node.features.pooling.exec.http.uploaded_steps import CommandSteps
from node.features.pooling.exec.seller.execution import CommandRunner
from node.features.pooling.exec.seller.followers import Followers
from node.features.pooling.exec.seller.requests import CommandServer
from node.features.pooling.exec.seller.rights import ContainerRights
from node.features.pooling.exec.seller.steps.step_requests import StepServer
from node.features.pooling.exec.seller.storage import CommandStorage
from node.features.pooling.exec.seller.system_requests import SystemServer
from node.features.pooling.exec.seller.uploads import UploadServer
from node.features.pooling.exec.seller.ware import CommandSales

FEATURE = Feature(
    handlers=CommandHandlers,
    per_node=(
        Channel,
        CommandStorage,
        UploadServer,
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

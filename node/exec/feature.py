"""Declares the feature `exec` to the node."""

from econode.formats.direct_packs import SUBPROTOCOL
from node.exec import routes
from node.exec.buyer.bids import Bids
from node.exec.buyer.chains import Chains
from node.exec.buyer.collector import ResultCollector
from node.exec.buyer.depot import Depot
from node.exec.buyer.experience import Experience
from node.exec.buyer.inspector import Inspector
from node.exec.buyer.mover import Mover
from node.exec.buyer.purchases import CommandPurchases, serve_line
from node.exec.buyer.queues import QueueViews
from node.exec.buyer.sweeps import Sweeps
from node.exec.buyer.verdicts import CommandVerdicts
from node.exec.channel import Channel
from node.exec.handlers import CommandHandlers
from node.exec.http.outputs import CommandResults
from node.exec.http.uploaded_commands import CommandOrders
from node.exec.http.uploaded_steps import CommandSteps
from node.exec.seller.execution import CommandRunner
from node.exec.seller.followers import WaitingFollowers
from node.exec.seller.product import CommandSales
from node.exec.seller.requests import CommandServer
from node.exec.seller.rights import ContainerRights
from node.exec.seller.steps.step_requests import StepServer
from node.exec.seller.storage import CommandStorage
from node.exec.seller.system_requests import SystemServer
from node.exec.seller.uploads import UploadServer
from node.feature import Feature, Socket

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
        WaitingFollowers,
        CommandServer,
        Experience,
        Bids,
        Sweeps,
        Depot,
        CommandPurchases,
        CommandOrders,
        ResultCollector,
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

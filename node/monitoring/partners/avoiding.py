"""Stops dealing the inputs of sweeps under way to a seller that the owner has begun to avoid."""

from node.calls.buyer import Buyer
from node.exec.buyer.sweeps import Sweeps
from node.place import NodeContext
from node.services.avoided import AvoidanceListener


class AvoidingSweeps(AvoidanceListener):
    """A sweep buys once at each seller, and then adds inputs without asking for bids again."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node

    def leave_avoided(self) -> None:
        node = self._node
        runs = node.services[Buyer].suppliers.runs.records.values()
        for job in {run.job for run in runs if run.seller in node.avoided}:
            sweep = node.services[Sweeps].find(job)
            for array in sweep.arrays if sweep else ():
                # Such an array takes no further inputs, and ends after those that it has.
                array.has_refused |= array.seller in node.avoided

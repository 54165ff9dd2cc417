"""Registers the background service that has the home router forward a port to this node."""

from node.feature import Feature
from node.features.router import ASKED_FILE
from node.features.router.keeper import PortKeeper

FEATURE = Feature(
    per_node=(PortKeeper,),
    files={ASKED_FILE: 1_024},
    on_cut={ASKED_FILE: "holds a choice of the owner"},
    works_light=True,
)

"""Registers the services that open a port on the home router, and follow its outside address."""

from node.feature import Feature
from node.network.router import ASKED_FILE
from node.network.router.keeper import PortKeeper
from node.network.router.outside import OutsideWatch

FEATURE = Feature(
    per_node=(PortKeeper, OutsideWatch),
    files={ASKED_FILE: 1_024},
    on_cut={ASKED_FILE: "holds a choice of the owner"},
    works_light=True,
)

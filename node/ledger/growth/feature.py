"""Registers the services, the route and the metrics with which the network forms further committees
under load, and spreads tasks over them.
"""

from node.feature import Feature, Metric
from node.ledger.growth.chooser import Chooser
from node.ledger.growth.grower import Grower
from node.ledger.growth.grown import GrownCommittees
from node.ledger.growth.handlers import GrowthHandlers

FEATURE = Feature(
    handlers=GrowthHandlers,
    per_node=(GrownCommittees, Chooser, Grower),
    metrics=(
        Metric(
            "econode_growth_pressure_seconds",
            "gauge",
            (),
            "For how long all queues have been long, while this node could propose a committee.",
        ),
        Metric(
            "econode_growth_held_credits", "gauge", (), "This node's credits in grown committees."
        ),
        Metric(
            "econode_growth_steps_total",
            "counter",
            ("step",),
            "Operations submitted under [growth]: proposed, consented, sent, bonded, returned.",
        ),
    ),
)

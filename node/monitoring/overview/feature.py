"""Declares the feature `overview` to the node."""

from node.feature import Feature
from node.monitoring.overview.handlers import OverviewHandlers
from node.monitoring.overview.service import Overviews
from node.monitoring.overview.takings import Takings

FEATURE = Feature(
    handlers=OverviewHandlers, per_node=(Overviews,), per_committee=(Takings,), works_light=True
)

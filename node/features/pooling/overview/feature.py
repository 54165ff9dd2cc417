"""Declares the feature `overview` to the node."""

from node.feature import Feature
from node.features.pooling.overview.handlers import OverviewHandlers
from node.features.pooling.overview.service import Overviews
from node.features.pooling.overview.takings import Takings

FEATURE = Feature(
    handlers=OverviewHandlers, per_node=(Overviews,), per_committee=(Takings,), works_light=True
)

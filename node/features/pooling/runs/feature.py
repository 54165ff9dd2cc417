"""Declares the feature `runs` to the node."""

from node.feature import Feature
from node.features.pooling.runs.cover import RunCover
from node.features.pooling.runs.pricing import Pricing
from node.features.pooling.runs.selling import Sales
from node.features.pooling.runs.store import open_store
from node.features.pooling.runs.streams import RunStreams

FEATURE = Feature(per_node=(open_store, Sales, Pricing, RunStreams, RunCover), works_light=True)

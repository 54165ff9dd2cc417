"""Declares the feature `runs` to the node."""

from node.feature import Feature
from node.features.runs.cover import RunCover
from node.features.runs.pricing import Pricing
from node.features.runs.selling import Sales
from node.features.runs.store import open_store
from node.features.runs.streams import RunStreams

FEATURE = Feature(per_node=(open_store, Sales, Pricing, RunStreams, RunCover), works_light=True)

"""Declares the feature `data` to the node."""

from node.feature import Feature
from node.features.data.handlers import DataHandlers

FEATURE = Feature(handlers=DataHandlers)

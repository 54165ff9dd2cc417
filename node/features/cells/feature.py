"""Declares the feature `cells` to the node."""

from node.feature import Feature
from node.features.cells.handlers import CellHandlers

FEATURE = Feature(handlers=CellHandlers)

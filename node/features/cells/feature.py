"""Registers the API handlers for cells, which are small named values that a committee
replicates."""

from node.feature import Feature
from node.features.cells.handlers import CellHandlers

FEATURE = Feature(handlers=CellHandlers)

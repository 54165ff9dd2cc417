"""Declares the feature `history` to the node."""

from node.feature import Feature
from node.features.history.handlers import HistoryHandlers

FEATURE = Feature(handlers=HistoryHandlers)

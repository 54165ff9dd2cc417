"""Registers the HTTP handlers for browsing and searching past tasks and auctions."""

from node.feature import Feature
from node.features.history.handlers import HistoryHandlers

FEATURE = Feature(handlers=HistoryHandlers, works_light=True)

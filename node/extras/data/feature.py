"""Registers the API handlers for application data: key-value pairs that each node publishes in its
own signed log."""

from node.extras.data.handlers import DataHandlers
from node.feature import Feature

FEATURE = Feature(handlers=DataHandlers, works_light=True)

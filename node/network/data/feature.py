"""Registers the API handlers for application data: key-value pairs that each node publishes in its
own signed log."""

from node.feature import Feature
from node.network.data.handlers import DataHandlers

FEATURE = Feature(handlers=DataHandlers, works_light=True)

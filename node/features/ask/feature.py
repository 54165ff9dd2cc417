"""Declares the feature `ask` to the node."""

from node.feature import Feature
from node.features.ask.handlers import AskHandlers

FEATURE = Feature(handlers=AskHandlers)

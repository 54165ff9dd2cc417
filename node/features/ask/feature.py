"""Registers the HTTP handlers that submit a task with settings that the node chooses for the
user."""

from node.feature import Feature
from node.features.ask.handlers import AskHandlers

FEATURE = Feature(handlers=AskHandlers, works_light=True)

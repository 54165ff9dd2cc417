"""Declares the feature `models` to the node."""

from node.feature import Feature
from node.features.models.handlers import ModelHandlers
from node.features.models.service import ModelService
from node.features.models.shelf import Shelf

FEATURE = Feature(handlers=ModelHandlers, per_node=(Shelf, ModelService), works_light=True)

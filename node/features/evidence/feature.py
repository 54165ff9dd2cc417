"""Declares the feature `evidence` to the node."""

from node.feature import Feature
from node.features.evidence.handlers import EvidenceHandlers

FEATURE = Feature(handlers=EvidenceHandlers)

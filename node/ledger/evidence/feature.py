"""Registers the API handlers for evidence: proofs that a node or a committee signed contradictory
statements."""

from node.feature import Feature
from node.ledger.evidence.handlers import EvidenceHandlers

FEATURE = Feature(handlers=EvidenceHandlers)

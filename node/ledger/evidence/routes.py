"""Declares the local API's routes for evidence: proofs that a node or a committee signed
contradictory statements."""

from node.ledger.evidence import schemas
from node.routes.route import Route

LIST = Route("GET", "/v1/evidence", schemas.EvidenceList, right="read", problems=(409,))
SHOW = Route("GET", "/v1/evidence/{prefix}", schemas.EvidenceItem, right="read")
FILE = Route("GET", "/v1/evidence/{prefix}/file", bytes, right="read")
SUBMIT = Route(
    "POST",
    "/v1/evidence",
    schemas.EvidenceItem,
    right="operate",
    repeat="harmless",
    body=bytes,
    body_bytes_max=schemas.EVIDENCE_BODY_BYTES_MAX,
)

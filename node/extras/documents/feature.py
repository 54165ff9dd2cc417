"""Registers the service and the API handlers for shared documents, which several nodes edit
together.
"""

from node.extras.documents.handlers import DocumentHandlers
from node.extras.documents.service import Documents
from node.feature import Feature, Metric

FEATURE = Feature(
    handlers=DocumentHandlers,
    per_node=(Documents,),
    metrics=(
        Metric("econode_document_edits_total", "counter", (), "Own edits of shared documents."),
    ),
    works_light=True,
)

"""Registers the service, the API handlers and the metrics that search notes by meaning, with an
embedding model.
"""

from node.feature import Feature, Metric
from node.memory.meaning.handlers import MeaningHandlers
from node.memory.meaning.service import Meaning

FEATURE = Feature(
    handlers=MeaningHandlers,
    per_node=(Meaning,),
    metrics=(
        Metric("econode_memory_vectors", "gauge", (), "Notes that can be found by meaning."),
        Metric("econode_memory_vectors_waiting", "gauge", (), "Notes that wait for the model."),
    ),
    works_light=True,
)

"""Declares the feature `memory` to the node."""

from node.feature import Feature, Metric
from node.memory.episodes import Episodes
from node.memory.handlers import MemoryHandlers
from node.memory.keeper import SpaceKeeper
from node.memory.service import MemoryService, make_lookup
from node.memory.tables import FILE

FEATURE = Feature(
    handlers=MemoryHandlers,
    per_node=(MemoryService, make_lookup, SpaceKeeper),
    per_committee=(Episodes,),
    databases=(FILE,),
    on_cut={FILE: MemoryService},
    metrics=(
        Metric("econode_memory_spaces", "gauge", (), "Spaces of notes that this node holds."),
        Metric("econode_memory_bytes", "gauge", (), "Bytes of all spaces, with their index."),
        Metric("econode_memory_written_total", "counter", (), "Notes and operations written here."),
        Metric("econode_memory_received_total", "counter", (), "Notes and operations from peers."),
        Metric("econode_memory_searches_total", "counter", (), "Searches for notes."),
    ),
    works_light=True,
)

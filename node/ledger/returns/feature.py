"""Registers the feature `returns`: daily payments from a seller back to its buyers."""

from node.feature import Feature
from node.ledger.returns.handlers import ReturnHandlers
from node.ledger.returns.service import FILE, FILE_BYTES_MAX, ReturnFlow

FEATURE = Feature(
    handlers=ReturnHandlers,
    per_node=(ReturnFlow,),
    files={FILE: FILE_BYTES_MAX},
    on_cut={FILE: "names the entry that it has counted up to, and is counted anew without it"},
)

"""Registers the services, the API handlers and the file with which a node recovers from a restored
backup, and detects conflicting histories (splits) of its ledger.
"""

from node.feature import Feature
from node.features.ledger.recovery.genesis import serve_genesis
from node.features.ledger.recovery.handlers import RecoveryHandlers
from node.features.ledger.recovery.light_nodes import LightCheck
from node.features.ledger.recovery.record import FILE, FILE_BYTES_MAX
from node.features.ledger.recovery.side_files import SideFiles
from node.features.ledger.recovery.splits import Splits
from node.features.ledger.recovery.waiting import RestoreWait
from protocols.briefs.messages import WantBriefs

FEATURE = Feature(
    handlers=RecoveryHandlers,
    per_node=(Splits, LightCheck, SideFiles, RestoreWait, serve_genesis),
    messages={WantBriefs: RestoreWait},
    files={FILE: FILE_BYTES_MAX},
    on_cut={FILE: "records the cut itself"},
)

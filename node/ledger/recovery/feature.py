"""Registers the services, the API handlers and the file with which a node recovers from a restored
backup, and detects conflicting histories (splits) of its ledger.
"""

from node.feature import Feature
from node.ledger.recovery.genesis import serve_genesis
from node.ledger.recovery.handlers import RecoveryHandlers
from node.ledger.recovery.light_nodes import LightCheck
from node.ledger.recovery.record import FILE, FILE_BYTES_MAX
from node.ledger.recovery.side_files import SideFiles
from node.ledger.recovery.splits import Splits
from node.ledger.recovery.waiting import RestoreWait
from protocols.ledger.briefs.messages import WantBriefs

FEATURE = Feature(
    handlers=RecoveryHandlers,
    per_node=(Splits, LightCheck, SideFiles, RestoreWait, serve_genesis),
    messages={WantBriefs: RestoreWait},
    files={FILE: FILE_BYTES_MAX},
    on_cut={FILE: "records the cut itself"},
)

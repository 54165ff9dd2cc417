"""Registers the services and the API handler that apply the owner's settings for sharing this
machine: pauses, hours, limits and blocked accounts.
"""

from node.feature import Feature
from node.home.folder import UNCONFIRMED_FILE
from node.sharing import blocking
from node.sharing.handlers import SharingHandlers
from node.sharing.introductions import Introductions
from node.sharing.service import SharingService

FEATURE = Feature(
    handlers=SharingHandlers,
    per_node=(blocking.AccountBlocks, Introductions, SharingService),
    files={blocking.FILE: blocking.FILE_BYTES_MAX, UNCONFIRMED_FILE: 1 << 10},
    on_cut={blocking.FILE: blocking.AccountBlocks, UNCONFIRMED_FILE: "waits for the owner"},
    works_light=True,
)

"""Registers the services and the API handler that apply the owner's settings for sharing this
machine: pauses, hours, limits and blocked accounts.
"""

from node.feature import Feature
from node.features.sharing import blocking
from node.features.sharing.handlers import SharingHandlers
from node.features.sharing.service import Sharing

FEATURE = Feature(
    handlers=SharingHandlers,
    per_node=(blocking.Blocking, Sharing),
    files={blocking.FILE: blocking.FILE_BYTES_MAX},
    on_cut={blocking.FILE: blocking.Blocking},
    works_light=True,
)

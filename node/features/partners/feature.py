"""Registers the services and the API handler that list the other owners' nodes (partners), and
count the work sold to and bought from each.
"""

from node.feature import Feature
from node.features.partners import usage
from node.features.partners.arrivals import Arrivals
from node.features.partners.handlers import PartnerHandlers
from node.features.partners.links import PartnerLinks
from node.features.partners.pool import PoolView
from node.features.partners.service import Partners

FEATURE = Feature(
    handlers=PartnerHandlers,
    per_node=(Partners, PartnerLinks, PoolView, Arrivals, usage.UsageBook),
    per_committee=(usage.TaskCounter,),
    files={usage.FILE: usage.FILE_BYTES_MAX},
    on_cut={usage.FILE: usage.UsageBook},
    works_light=True,
)

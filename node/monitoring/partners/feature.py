"""Registers the services and the API handler that list the other owners' nodes (partners), and
count the work sold to and bought from each.
"""

from node.feature import Feature
from node.monitoring.partners import awards, score_history, usage
from node.monitoring.partners.arrivals import Arrivals
from node.monitoring.partners.avoiding import AvoidingSweeps
from node.monitoring.partners.handlers import PartnerHandlers
from node.monitoring.partners.links import PartnerLinks
from node.monitoring.partners.pool import PoolView
from node.monitoring.partners.prices import DirectPrices
from node.monitoring.partners.service import PartnerService
from node.monitoring.partners.standings import StandingView
from node.monitoring.partners.summaries import RecordSummaries

FEATURE = Feature(
    handlers=PartnerHandlers,
    per_node=(
        PartnerService,
        PartnerLinks,
        PoolView,
        Arrivals,
        usage.UsageBook,
        AvoidingSweeps,
        score_history.ScoreHistory,
        StandingView,
        RecordSummaries,
        awards.AwardBook,
        DirectPrices,
    ),
    per_committee=(usage.TaskCounter,),
    files={
        usage.FILE: usage.FILE_BYTES_MAX,
        score_history.FILE: score_history.FILE_BYTES_MAX,
        awards.FILE: awards.FILE_BYTES_MAX,
    },
    on_cut={
        usage.FILE: usage.UsageBook,
        score_history.FILE: "the scores were as this node saw them",
        awards.FILE: "no ledger records these auctions",
    },
    works_light=True,
)

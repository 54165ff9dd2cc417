"""Registers the services and metrics that forecast tasks' run times and demand, and that keep this
node's records of sellers: their checks, and its ratings of their answers.
"""

from node.agents.ranking.book import RatingBook
from node.agents.ranking.hearsay import HearsayReader
from node.agents.ranking.publisher import RatingPublisher
from node.agents.ranking.store import FILE as RATINGS_FILE
from node.feature import Feature, Metric
from node.tasks.forecasts import outvoted, seller_records
from node.tasks.forecasts.handlers import SellerRecordHandlers
from node.tasks.forecasts.service import Forecasts

_LABELS = ("committee", "capability")
FEATURE = Feature(
    handlers=SellerRecordHandlers,
    per_node=(
        outvoted.OutvotedSellers,
        seller_records.SellerRecords,
        HearsayReader,
        RatingBook,
        RatingPublisher,
    ),
    databases=(RATINGS_FILE,),
    per_committee=(Forecasts, outvoted.OutvotedListener),
    files={
        outvoted.FILE_NAME: outvoted.FILE_BYTES_MAX,
        seller_records.FILE_NAME: seller_records.FILE_BYTES_MAX,
    },
    on_cut={
        outvoted.FILE_NAME: "a wrong result stays wrong",
        seller_records.FILE_NAME: "a passed check stays passed",
        RATINGS_FILE: "a rating stays true, and a new task replaces one with its id",
    },
    metrics=(
        Metric(
            "econode_work_waiting_seconds",
            "gauge",
            _LABELS,
            "The expected run time of the tasks that no agent has won yet.",
        ),
        Metric(
            "econode_demand_forecast",
            "gauge",
            _LABELS,
            "The workers that new tasks are expected to keep busy in the next five-minute interval,"
            " at all sellers together and without checks.",
        ),
    ),
    works_light=True,
)

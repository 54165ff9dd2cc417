"""`Staff`, the former class that builds a node's services in one committee.

It is kept for programs that still import it. New code uses `CommitteeServices`.
"""

from node.agents.offers import Offers
from node.committee_services import CommitteeServices
from node.features.extras.auctions.bid_book import BidBook
from node.features.tasks.tasks.run_reports import RunReports
from node.monitoring.evidence import Docket
from node.monitoring.metrics import Telemetry
from node.monitoring.spans import RunTracer, TellRun
from node.place import Place


class Staff(CommitteeServices):
    """`CommitteeServices` that uses the given services in place of the node's."""

    def __init__(
        self,
        place: Place,
        telemetry: Telemetry,
        docket: Docket,
        bids: BidBook,
        offers: Offers,
        tell_run: TellRun,
        reports: RunReports | None = None,
    ) -> None:
        reports = reports or RunReports(place.node)
        for service in (telemetry, docket, bids, offers, RunTracer(tell_run), reports):
            place.services.share(service)
        super().__init__(place)

"""Registers the parts of a node that watch task prices and manage auctioned shared settings: the
HTTP handlers, the background jobs, and a metric that counts cases of unusual behaviour."""

from collections.abc import Iterator

from node.api.committee_service import CommitteeService
from node.extras.market.anomalies import AnomalyDesk
from node.extras.market.anomaly_rules import RULES
from node.extras.market.handlers import MarketHandlers
from node.extras.market.reporter import VariableReporter
from node.extras.market.service import MarketService
from node.extras.market.variables import VariableService
from node.feature import Feature, Metric
from node.place import Place
from node.service_set import Sample


def _add_anomalies(place: Place) -> None:
    desk = place.services.add(AnomalyDesk(place))

    def list_samples() -> Iterator[Sample]:
        counts = desk.count()
        for kind in RULES:
            yield "econode_anomalies", (place.name, kind), counts[kind]

    place.services.samplers.append(list_samples)


def _make_market(api: CommitteeService) -> MarketService:
    return MarketService(api.place, api.services[AnomalyDesk])


def _make_variables(api: CommitteeService) -> VariableService:
    return VariableService(api.place, api.services[VariableReporter])


FEATURE = Feature(
    handlers=MarketHandlers,
    committee_api=(_make_market, _make_variables),
    per_committee=(VariableReporter, _add_anomalies),
    metrics=(
        Metric(
            "econode_anomalies",
            "gauge",
            ("committee", "kind"),
            "Anomalies found by the last scan, which runs every 30 s: docs/reference/anomalies.md"
            " describes each.",
        ),
    ),
)

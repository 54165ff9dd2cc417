"""Registers the feature `rules`: votes on a committee's parameters, and recurring payments."""

from node.extras.rules.clock_reporter import ClockReporter
from node.extras.rules.handlers import RulesHandlers
from node.extras.rules.service import RulesService
from node.feature import Feature, Metric
from node.monitoring.versions import SupportedRules

FEATURE = Feature(
    handlers=RulesHandlers,
    per_node=(SupportedRules,),
    per_committee=(RulesService, ClockReporter),
    metrics=(
        Metric(
            "econode_rule_proposals", "gauge", ("committee",), "Open proposals to change rules."
        ),
    ),
    works_light=True,
)

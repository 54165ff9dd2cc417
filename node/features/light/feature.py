"""Registers the service that briefs light nodes and answers their questions."""

from node.feature import Feature, Metric
from node.features.light.briefing import Briefing
from protocols.briefs.messages import AskMember, WantBriefs

FEATURE = Feature(
    per_node=(Briefing,),
    messages={WantBriefs: Briefing, AskMember: Briefing},
    metrics=(Metric("econode_light_nodes", "gauge", (), "Light nodes that this member briefs."),),
)

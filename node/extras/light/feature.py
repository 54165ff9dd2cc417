"""Registers the service that updates light nodes, which hold no log, and answers their queries."""

from node.api.node_service import NodeService
from node.extras.light.briefing import Briefing
from node.extras.light.proofs import LightProofs
from node.feature import Feature, Metric
from node.services.proofs import ProofService
from protocols.ledger.briefs.messages import AskMember, WantBriefs


def _choose_proofs(api: NodeService) -> ProofService:
    """On a light node, which has no log to prove from, use a service that asks the members."""
    if (following := api.context.main.light) is not None:
        api.proofs = LightProofs(api.context, following)
    return api.proofs


FEATURE = Feature(
    per_node=(Briefing,),
    node_api=(_choose_proofs,),
    messages={WantBriefs: Briefing, AskMember: Briefing},
    metrics=(Metric("econode_light_nodes", "gauge", (), "Light nodes that this member briefs."),),
)

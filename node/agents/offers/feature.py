"""Registers the parts of a node that sell work: the list of the kinds of task on offer, the
background service (the "agent") that bids for tasks and runs them, and the HTTP handlers that
manage the offers."""

from functools import partial

from node.agents.agent import Agent
from node.agents.capabilities import SoldCapabilities
from node.agents.card_writer import CardWriter
from node.agents.departure import depart
from node.agents.learning import PriceLearning
from node.agents.offers.handlers import OfferHandlers
from node.agents.onward import go_onward
from node.agents.pricing.quoting import Quoting
from node.agents.samples import Samples
from node.agents.trials import Trials
from node.feature import Feature
from node.monitoring.penalties import Penalties
from node.monitoring.spans import RunTracer
from node.place import NodeContext, Place


def _add_offers(node: NodeContext) -> None:
    services = node.services
    places = node.places.values()
    offers = services.add(
        SoldCapabilities(
            node.config,
            node.executor,
            node.key.public,
            lambda: [place.chain.state for place in places],
        )
    )
    offers.is_withheld = services.add(Trials(node, offers)).is_withheld
    samples = services.add(Samples(node, offers))
    services.warnings.append(lambda: samples.warnings.values())
    services.add(Quoting(node, offers))
    card_writer = services.add(
        CardWriter(node, offers.costs, node.executor.list_specs, offers.asks)
    )
    node.transport.reach.on_change = card_writer.look
    services.leave_hooks.append(
        lambda: depart(offers, [(place, place.services[Agent]) for place in places])
    )


def _add_agent(place: Place) -> None:
    services = place.services
    offers = services[SoldCapabilities]
    services.add(Agent(place, offers, services[RunTracer].tell_run))
    services.add(PriceLearning(place, offers))
    services.add(Penalties(place, offers.get_name))
    services.runs.append(partial(go_onward, place))


FEATURE = Feature(
    handlers=OfferHandlers, per_node=(_add_offers,), per_committee=(_add_agent,), works_light=True
)

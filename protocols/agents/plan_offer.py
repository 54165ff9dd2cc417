"""Plans the offer by which a seller states its capabilities (types of task) and prices."""

from collections.abc import Iterable, Mapping, Sequence

from msgspec import UNSET

from crdt.facts import OfferedCapability, OfferedQuote
from crdt.facts.resources import Resources, Served
from protocols.agents.answering import select_offerable
from protocols.ledger.operations.operation import Offer, Operation
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.strikes import drop_struck


def plan_offer(
    state: EconomyState,
    me: bytes,
    capabilities: tuple[OfferedCapability, ...],
    pending: Sequence[Operation] = (),
    quotes: Iterable[OfferedQuote] = (),
    resources: Resources | None = None,
    buyers: Mapping[bytes, frozenset[bytes]] | None = None,
) -> Offer | None:
    """The offer that `me` must submit to sell these capabilities; None if its offer is current, or
    it cannot offer. An agent that the committee has paused must offer again.
    """
    capabilities = drop_struck(state.books, me, select_offerable(state, capabilities))
    agent = state.get_agent(me)
    offer = make_offer(state, capabilities, quotes, resources, buyers)
    if agent is not None:
        offers_same = agent.capabilities == capabilities and not agent.paused
        is_current = offers_same and are_offer_details_current(state, me, offer)
        if agent.banned or is_current:
            return None
    elif not capabilities:
        return None
    if any(isinstance(operation.body, Offer) for operation in pending):
        return None
    if state.get_standing_bond(me) < state.parameters.bond_min:
        return None
    return offer


def make_offer(
    state: EconomyState,
    capabilities: tuple[OfferedCapability, ...],
    quotes: Iterable[OfferedQuote],
    resources: Resources | None = None,
    buyers: Mapping[bytes, frozenset[bytes]] | None = None,
) -> Offer:
    """Build an offer. It states quotes, resources and buyers only if the rules support them."""
    if not state.committee.rules.drawn_bidders:
        return Offer(capabilities)
    by_id = {quote.capability: quote for quote in quotes}
    offered_quotes = tuple(
        by_id[capability.id] for capability in capabilities if capability.id in by_id
    )
    buyer_lists = (
        (capability.id, (buyers or {}).get(capability.id, ())) for capability in capabilities
    )
    served = tuple(Served(id_, key) for id_, keys in buyer_lists for key in sorted(keys))
    stated_resources = resources if resources and capabilities else UNSET
    return Offer(
        capabilities,
        quotes=offered_quotes or UNSET,
        resources=stated_resources,
        buyers=served or UNSET,
    )


def are_offer_details_current(state: EconomyState, me: bytes, offer: Offer) -> bool:
    """Whether the committee has exactly this offer's quotes, buyers and resources for `me`."""
    agent = state.books.agents.get(me)
    ids = {entry.id for entry in offer.capabilities}
    quotes = (quote for quote in (agent.quotes if agent else ()) if quote.capability in ids)
    buyers = (entry for entry in (agent.buyers if agent else ()) if entry.capability in ids)
    resources = agent.resources if agent else None
    if ids and resources != (offer.resources or None):
        return False
    return set(quotes) == set(offer.quotes or ()) and set(buyers) == set(offer.buyers or ())

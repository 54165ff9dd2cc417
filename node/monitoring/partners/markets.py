"""Lists the sellers of each capability, with their prices, records and shares of the work."""

from collections import defaultdict
from collections.abc import Mapping

from crdt.facts import OfferedCapability
from crdt.reputation import PPM
from econode.text.quantities import format_count
from identity.keys import compute_peer_id
from node.agents.ranking.book import RatingBook
from node.agents.ranking.hearsay import HearsayReader
from node.agents.ranking.words import describe_counts
from node.calls.listings.service import Listings
from node.calls.service import CallService
from node.home.built_in import BUILT_IN
from node.monitoring.partners.schemas import CapabilityMarket, MarketPeriod, MarketSeller
from node.place import NodeContext
from node.tasks.shortlists import FUNCTION_CAPABILITIES
from protocols.agents.ranking.records import AnswerCounts, TrackRecord, add_counts
from protocols.calls.rates import MICRO

MARKETS_MAX, SELLERS_MAX = 64, 32


def list_markets(
    node: NodeContext, names: Mapping[str, str], with_history: bool
) -> tuple[CapabilityMarket, ...]:
    """The markets of the capabilities that others offer or that this node has bought since its
    start, first those in which it has bought most. Those that come with every node are listed only
    once it has bought there."""
    records = node.services[RatingBook].records
    offers = defaultdict[str, dict[bytes, OfferedCapability]](dict)
    for seller, offered in node.services[Listings].list_offers().items():
        for offer in offered if seller != node.key.public else ():
            is_standard = offer.name in BUILT_IN or offer.name in FUNCTION_CAPABILITIES
            if records.get(offer.name) or not is_standard:
                offers[offer.name][seller] = offer

    for name in node.services[RatingBook].shares:  # it stays in view after its sellers have left
        offers.setdefault(name, {})

    def count_delivered(capability: str) -> int:
        return sum(record.delivered for record in records.get(capability, {}).values())

    listed = sorted(offers, key=lambda name: (-count_delivered(name), name))[:MARKETS_MAX]
    return tuple(
        CapabilityMarket(
            name,
            _list_sellers(node, name, offers[name], names),
            _list_periods(node, name) if with_history else (),
        )
        for name in listed
    )


def _list_periods(node: NodeContext, capability: str) -> tuple[MarketPeriod, ...]:
    shares = node.services[RatingBook].shares.get(capability)
    return tuple(
        MarketPeriod(began_ms, {compute_peer_id(key): count for key, count in results.items()})
        for began_ms, results in (shares.periods if shares else ())
    )


def _list_sellers(
    node: NodeContext,
    capability: str,
    offers: Mapping[bytes, OfferedCapability],
    names: Mapping[str, str],
) -> tuple[MarketSeller, ...]:
    records = node.services[RatingBook].records.get(capability, {})
    reports = node.services[HearsayReader].read(capability).reports
    total = sum(record.delivered for record in records.values())

    def describe(seller: bytes) -> MarketSeller:
        record, peer = records.get(seller) or TrackRecord(), compute_peer_id(seller)
        heard = [x for author, x in reports.get(seller, {}).items() if author != seller and x.total]
        offer = offers.get(seller)
        rates = offer and node.services[CallService].read_rates(seller, offer.id)
        return MarketSeller(
            peer,
            names.get(peer),
            offer is not None,
            rates.per_call / MICRO if rates else None,
            _describe_record(record, heard),
            *record.totals,
            record.delivered,
            *add_counts(heard),
            PPM * record.delivered // max(1, total),
        )

    sellers = map(describe, {*offers, *records})
    ranked = sorted(sellers, key=lambda each: (-each.delivered, not each.is_offering, each.peer_id))
    return tuple(ranked[:SELLERS_MAX])


def _describe_record(record: TrackRecord, heard: list[AnswerCounts]) -> str:
    """A record in words. The claims of others stay apart from this node's own ratings."""
    parts = []
    if record.totals.total:
        parts.append(describe_counts(record.totals))
        if record.current.total < min(record.totals.total, len(record.ratings)):
            parts[0] += f" (lately {describe_counts(record.current)})"
    if (unrated := record.delivered - record.totals.total) > 0:
        parts.append(f"{unrated:,} not rated")
    own = [f"{', '.join(parts)} for you"] if parts else []
    others = f"{describe_counts(add_counts(heard))} for {format_count(len(heard), 'other buyer')}"
    return "; ".join(own + [others] * bool(heard)) or "no work known so far"

"""Finds the sellers of direct work, in the ledger's offers and in the sellers' own listings."""

from functools import lru_cache

import trio

from crdt.facts import OfferedCapability
from crdt.facts.resources import Resources
from identity.errors import InvalidBytes
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.services.direct_sellers import is_committee_unavailable, may_sell_directly
from node.tasks.capability_names import ChosenCapability, choose_capability
from protocols.calls.listing import LISTING, SellerListing, decode_seller_listing
from protocols.ledger.eligibility import list_eligible

CACHED_LISTINGS_MAX = 256
_FRESH_SECONDS = 0.5

OffersBySeller = dict[bytes, tuple[OfferedCapability, ...]]
"""Capabilities by seller."""


class Listings:
    """Lists the sellers that are worth asking for a quote, for any capability."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._listed: OffersBySeller = {}
        self._listed_at = float("-inf")

    def resolve_capability(self, name: str) -> ChosenCapability:
        """Resolve the name of a capability. Raises Problem if nobody offers it."""
        state = self._node.main.chain.state
        return choose_capability(state, name, None, self._node.key.public, self.list_offers())

    def list_offers(self) -> OffersBySeller:
        """Each seller's offers in the ledger, and the capabilities that only its listing has."""
        offers = dict(self._node.main.chain.state.offers())
        for seller, listed in self._list_current().items():
            merged = {offer.id: offer for offer in offers.get(seller, ())}
            for offer in listed:
                merged.setdefault(offer.id, offer)
            offers[seller] = tuple(merged.values())
        return offers

    def list_prices_per_second(self, capability: bytes) -> dict[bytes, int]:
        """The sellers that may serve this account, each with its posted price for a second of the
        capability; 0 if it does not sell by time."""
        books = self._node.main.chain.state.books
        eligible = list_eligible(books, capability, self._node.key.public, None)
        in_ledger = [(seller, books.agents[seller].capabilities) for seller in eligible]
        return {
            seller: offer.second_price or 0
            for seller, offered in (*in_ledger, *self._list_current().items())
            for offer in offered
            if offer.id == capability
        }

    def find_resources(self, seller: bytes) -> Resources | None:
        """The cores, memory and GPUs that a seller advertises; None if it advertises none."""
        if seller in self._list_current() and (listing := self._read_listing(seller)):
            return listing.resources
        agent = self._node.main.chain.state.books.agents.get(seller)
        return None if agent is None else agent.resources or None

    def is_seller(self, account: bytes) -> bool:
        """Whether the account has a listing, or has ever made an offer in the ledger."""
        return account in self._node.main.chain.state.books.agents or bool(
            self._read_listing(account)
        )

    def _list_current(self) -> OffersBySeller:
        if trio.current_time() > self._listed_at + _FRESH_SECONDS:
            self._listed = {
                seller: listing.capabilities
                for seller in self._list_candidates()
                if (listing := self._read_listing(seller))
                and may_sell_directly(self._node.main, seller)
            }
            self._listed_at = trio.current_time()
        return self._listed

    def _list_candidates(self) -> list[bytes]:
        """The accounts whose listings count now.

        A listing stays published after its seller has shut down. So while the committee is
        reachable, a seller with no offer in the ledger and no connection to this node counts as
        offline, and no call waits for it.
        """
        node = self._node
        if is_committee_unavailable(node.main):
            return [key for key in node.logs.directory.get_authors() if key != node.key.public]
        state = node.main.chain.state
        connected = node.transport.list_connected()
        return [key for key in connected if key in node.own_machines or not state.get_offer(key)]

    def _read_listing(self, seller: bytes) -> SellerListing | None:
        """A seller's listing; None once the seller's entry in the directory (its card) has expired.

        The owner's machines are exempt. They may be unable to renew their cards while the committee
        is unreachable.
        """
        directory = self._node.logs.directory
        published = directory.get_data(seller, *LISTING)
        card = directory.get_offer(seller)
        is_current = card is not None and directory.is_good(card, read_clock_ms())
        if published is None or not (is_current or seller in self._node.own_machines):
            return None
        return _decode(published.value)


@lru_cache(CACHED_LISTINGS_MAX)
def _decode(data: bytes) -> SellerListing | None:
    try:
        return decode_seller_listing(data)
    except InvalidBytes:  # an invalid listing offers nothing
        return None

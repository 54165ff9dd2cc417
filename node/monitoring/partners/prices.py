"""Lists what commands, functions and models cost: as sellers post it, and as this node has paid."""

from itertools import islice

from econode.runtime.function_call import CAPABILITY
from node.calls.buyer import Buyer
from node.calls.listings.service import Listings
from node.models.shelf import Shelf
from node.monitoring.partners.awards import UNITS, AwardBook
from node.place import NodeContext
from node.schemas.direct_prices import DirectPrice, WorkKind
from node.services.direct_prices import PriceLister
from protocols.calls.rates import MICRO

MODELS_LISTED_MAX = 128
PRICES_LISTED_MAX = 32


class DirectPrices(PriceLister):
    """Reads only what this node has already, and asks no seller."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node

    def list_prices(self) -> list[DirectPrice]:
        services = self._node.services
        per_second = {
            seller: offer.second_price
            for seller, offers in services[Listings].list_offers().items()
            for offer in offers
            if offer.name == CAPABILITY and offer.second_price
            if services[Buyer].scout.allows(seller)
        }
        per_hour = [3_600 * price / MICRO for price in per_second.values()]
        prices = [self._describe("command", "", per_hour), self._describe("function", "", per_hour)]
        for name, listings in sorted(services[Shelf].list_others().items())[:MODELS_LISTED_MAX]:
            asks = [float(listing.model.per_output) for listing in listings]
            prices.append(self._describe("model", name, asks))
        return [price for price in prices if price.asks or price.recent]

    def _describe(self, kind: WorkKind, name: str, asks: list[float]) -> DirectPrice:
        winning = (
            bid.price
            for award in self._node.services[AwardBook].list_awards()
            if (award.kind, award.name) == (kind, name)
            for bid in award.bids
            if bid.won and bid.price is not None
        )
        recent = tuple(islice(winning, PRICES_LISTED_MAX))
        return DirectPrice(kind, name, UNITS[kind], (*sorted(asks)[:PRICES_LISTED_MAX],), recent)

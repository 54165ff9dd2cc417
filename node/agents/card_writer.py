"""Publishes this node's card, prices and capability specifications in its own log.

The card tells other peers the node's offered capabilities and addresses, and has an expiry date.

A capability is a type of task. Each node has a log of its own, which its peers replicate.
"""

from collections.abc import Callable, Iterable

from msgspec import UNSET
from msgspec.structs import replace

from crdt.directory import DataAddress
from crdt.facts import Offered, OfferedCapability
from crdt.items import Card, Data
from node.agents.specifications import SPECIFICATIONS, encode_specifications
from node.home.capability import CapabilitySpec
from node.machine.beat import await_beat
from node.machine.clock import read_timer_ms
from node.pbft.driver import read_clock_ms
from node.place import NodeContext
from protocols.agents.price_list import ASKS, PRICES, encode_prices
from protocols.agents.strategies import Costs
from protocols.step import BatchToStore, Certified, Transferred

CARD_DAYS = 30
CARD_CHECK_MS = 10_000
"""The time between checks that the card is current. Peers learn a new address only then."""
PRICES_CHECK_SECONDS = 0.5
"""The time between checks for changed prices."""
CARD_MS = CARD_DAYS * 24 * 3_600_000


class CardWriter:
    """Keeps the node's one card current, and listens to all its committees for changes.

    `costs` holds the node's prices, by capability. `asks` overrides them with the latest prices
    that the owner's code has set.
    """

    def __init__(
        self,
        node: NodeContext,
        costs: Costs,
        list_specs: Callable[[], Iterable[CapabilitySpec]] = tuple,
        asks: Costs | None = None,
    ) -> None:
        self._node = node
        self._costs = costs
        self._asks = {} if asks is None else asks
        self._list_specs = list_specs
        self._checked_ms = 0
        self._checked_prices: tuple[Costs, Costs] = ({}, {})

    async def run(self) -> None:
        """Check the card periodically, until cancelled. Addresses change and cards expire even
        while no committee executes anything.
        """
        self.look()
        while True:
            await await_beat(PRICES_CHECK_SECONDS)
            for committee in list(self._node.places):
                self._renew_if_due(committee)

    def look(self) -> None:
        """Check the card now, and publish a new one if it is out of date."""
        self._checked_ms = 0
        for committee in list(self._node.places):
            self._renew_if_due(committee)

    def on_executed(self, executed: BatchToStore) -> None:
        """Check the card after each batch, and at once after an offer of this node.

        Checking only when a certificate (a quorum's signatures on the log) arrives is not enough: a
        node that is not a member sees few certificates, yet must publish its addresses.
        """
        me = self._node.key.public
        if any(fact.agent == me for fact in executed.find(Offered)):
            self._checked_ms = 0
            self._node.logs.hurry()  # buyers see the offer now, and need its seller's name
        self._renew_if_due(executed.committee)

    def on_transferred(self, transferred: Transferred) -> None:
        """Nothing to do: the next batch or periodic check renews the card."""

    def on_certified(self, certified: Certified) -> None:
        self._renew_if_due(certified.committee)

    def _renew_if_due(self, committee: bytes) -> None:
        place = self._node.places.get(committee)
        if place is None or place.seat.catch_up.is_behind():
            return  # the node's current offer is not known until it has caught up
        now_ms = read_timer_ms()
        has_changed = (self._costs, self._asks) != self._checked_prices
        if now_ms >= self._checked_ms + CARD_CHECK_MS or has_changed:
            self._checked_ms, self._checked_prices = now_ms, (dict(self._costs), dict(self._asks))
            self._renew_prices()
            self._renew_specifications()
            self._renew_card(read_clock_ms())

    def _renew_prices(self) -> None:
        posted = {id_: cost for id_, cost in self._costs.items() if id_ not in self._asks}
        self._publish(ASKS, encode_prices(self._asks) if self._asks else None)
        self._publish(PRICES, encode_prices(posted) if posted else None)

    def _renew_specifications(self) -> None:
        sold = [spec for spec in self._list_specs() if spec.id in self._costs]
        self._publish(SPECIFICATIONS, encode_specifications(sold))

    def _publish(self, entry_key: DataAddress, wanted: bytes | None) -> None:
        me = self._node.key.public
        logs = self._node.logs
        published = logs.directory.get_data(me, *entry_key)
        is_current = wanted == (None if published is None else published.value)
        if not is_current and logs.directory.has_room(me, entry_key, len(wanted or b"")):
            logs.append([Data(*entry_key, wanted)])

    def _renew_card(self, now_ms: int) -> None:
        node = self._node
        addresses = node.list_own_addresses()
        offered = self._list_offered()
        prices = [
            self._costs[capability.id].base
            for capability in offered
            if capability.id in self._costs
        ]
        # Buyers of release 0.7.0 read no asks, and choose their budget by this hint.
        asks = [
            self._asks[capability.id].base for capability in offered if capability.id in self._asks
        ]
        price = max(asks) if asks else min(prices, default=node.config.agent.price_base)
        published = node.logs.directory.get_card(node.key.public)
        wanted = Card(offered, addresses, price, now_ms + CARD_MS)
        if (
            published is None
            or published.expires_ms < now_ms + CARD_MS // 2
            or (
                (published.capabilities, published.addresses, published.price_hint)
                != (wanted.capabilities, wanted.addresses, wanted.price_hint)
            )
        ):
            node.logs.append([wanted])

    def _list_offered(self) -> tuple[OfferedCapability, ...]:
        """The capabilities that this node offers in any of its committees."""
        me = self._node.key.public
        places = self._node.places.values()
        offered = {c.id: c for place in places for c in place.chain.state.get_offer(me) or ()}
        # Leave out the price per second: it changes often, and buyers read it in the committee's
        # state.
        return tuple(replace(offered[id_], second_price=UNSET) for id_ in sorted(offered))

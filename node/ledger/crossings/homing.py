"""Sends the credits that this node earns in other committees to the one committee in which its
owner wants to keep them, the `home` in `config.toml`.

It sends the free credits beyond `[committees] keep_free` from each neighbour of the home committee.
This depends on the state alone, so a restart loses nothing.
"""

import logging
from abc import ABC, abstractmethod

import trio

from identity.errors import EconodeError
from node.ledger.crossings.border_state import find_obstacle
from node.ledger.crossings.funding import Funder
from node.logger.lines import about
from node.place import NodeContext, Place
from protocols.ledger.operations.operation import Export

logger = logging.getLogger("econode.homing")

POLL_SECONDS = 1.0
REFUSED_PAUSE_SECONDS = 600.0
"""The pause after a refused export, since each refusal costs a fee."""
FEES_MIN = 20
"""A surplus is sent only if it is at least this many times the operation fee, because a transfer
costs two fees: one for the export and one for the import.
"""


class CreditHolder(ABC):
    @abstractmethod
    def needs_credits_in(self, committee: bytes) -> bool:
        """Whether this service needs the free credits in a committee."""


class Homing:
    """A background service that transfers the credits that this node earns to one committee, if the
    setting `[committees] home` names one."""

    def __init__(self, node: NodeContext, funder: Funder) -> None:
        self._node = node
        self._funder = funder
        settings = node.config.committees
        self._home_name = settings.home
        self._keep_free = settings.keep_free
        self._busy_committees: set[bytes] = set()
        """Committees with a pending export of this node, or that refused one lately."""
        self._holders = node.services.list_of(CreditHolder)

    def are_credits_reserved(self, committee: bytes) -> bool:
        return any(holder.needs_credits_in(committee) for holder in self._holders)

    async def run(self) -> None:
        """Send surplus credits to the home committee until cancelled."""
        async with trio.open_nursery() as nursery:
            while self._home_name:
                await trio.sleep(POLL_SECONDS)
                places = list(self._node.places.values())
                for home in (place for place in places if place.name == self._home_name):
                    for place in places:
                        amount = self._compute_surplus(place, home)
                        if amount and place.id not in self._busy_committees:
                            self._busy_committees.add(place.id)
                            nursery.start_soon(self._send, place, home, amount)

    def _compute_surplus(self, place: Place, home: Place) -> int:
        """The credits to send from `place` to the home committee now; 0 for none."""
        state = place.chain.state
        me = self._node.key.public
        outgoing = state.get_border(home.id)
        incoming = home.chain.state.get_border(place.id)
        if outgoing is None or incoming is None or find_obstacle(place, home) is not None:
            return 0
        is_needed = self._funder.is_busy(place.id) or self.are_credits_reserved(place.id)
        if is_needed or place.seat.catch_up.is_behind():
            return 0
        fee = state.parameters.operation_fee
        amount = state.stake.get(me, "free") - self._keep_free - fee
        return amount if amount >= max(1, FEES_MIN * fee) else 0

    async def _send(self, place: Place, home: Place, amount: int) -> None:
        logger.info(
            "%d credits leave %s for %s",
            amount,
            place.name,
            home.name,
            extra=about("credits_sent_home", committee=place.name, amount=amount),
        )
        try:
            operation = await place.account.submit(Export(home.id, self._node.key.public, amount))
            await operation.wait()
        except EconodeError as error:
            logger.warning(
                "this node's earnings in committee %s could not be sent to its account in"
                " committee %s: %s",
                place.name,
                home.name,
                error,
                extra=about("credits_not_sent", committee=place.name),
            )
            await trio.sleep(REFUSED_PAUSE_SECONDS)
        finally:
            self._busy_committees.discard(place.id)

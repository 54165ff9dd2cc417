"""Publishes the capabilities that this node sells in its own log."""

from msgspec import UNSET
from msgspec.structs import replace

from crdt.items import VALUE_BYTES_MAX, Data
from identity import schema
from node.agents.capabilities import SoldCapabilities
from node.machine.beat import await_beat
from node.place import NodeContext
from protocols.calls.listing import LISTING, SellerListing

_POLL_SECONDS = 1.0


class ListingWriter:
    """Keeps this node's listing current.

    A stop or a pause leaves the listing in place: after a restart, the node may be unable to write
    to its log until members return. Buyers learn from its quotes whether it takes work now.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self._warning = ""

    async def run(self) -> None:
        while True:
            await await_beat(_POLL_SECONDS)
            if self._node.logs.may_write() and not (
                self._offers.is_closed or self._offers.suspension_reason
            ):
                self._publish(self._encode())

    def list_warnings(self) -> list[str]:
        return [self._warning] if self._warning else []

    def _encode(self) -> bytes | None:
        """Encode the listing, with the owner's prices: learnt ones apply only to tasks."""
        offers = self._offers
        capabilities = tuple(
            replace(
                offer, second_price=offers.owner_rates[offer.id] if offer.second_price else UNSET
            )
            for offer in offers.list_offered()
        )
        if not capabilities:
            return None
        return schema.encode(SellerListing(capabilities, offers.resources))

    def _publish(self, listing: bytes | None) -> None:
        me = self._node.key.public
        logs = self._node.logs
        published = logs.directory.get_data(me, *LISTING)
        self._warning = ""
        if listing == (published.value if published else None):
            return
        size = len(listing or b"")
        if size <= VALUE_BYTES_MAX and logs.directory.has_room(me, LISTING, size):
            logs.append([Data(*LISTING, listing)])
        else:
            self._warning = (
                f"this node's published data has no room for its offers ({size} bytes), so buyers"
                " find it only through the committee; offer less, or see `econode data --help`"
            )

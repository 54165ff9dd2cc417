"""Downloads the files that this node bought at auction, as soon as the committee records that the
seller has delivered them."""

import logging

import trio

from crdt.facts import Delivered, decode_fact
from identity.keys import compute_peer_id
from node.logger.lines import about
from node.network.replication.blob_store import StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.pbft.listeners import Woken
from node.place import Place
from node.problem import Problem

logger = logging.getLogger("econode.collector")

RETRY_SECONDS = 5.0
RETRY_SECONDS_MAX = 600.0
ATTEMPTS_MAX = 20
FETCHES_MAX = 64
"""The most deliveries that are fetched at once."""
DELIVERIES_MAX = 512


async def read_deliveries(place: Place, auction: bytes) -> list[Delivered]:
    """The deliveries that the log records for an auction, newest first."""
    await place.node.ledger.flush()
    rows = await place.node.ledger.read_facts(
        place.id, count_max=DELIVERIES_MAX, kind="delivered", task=auction, newest_first=True
    )
    facts = (decode_fact(row.data) for row in rows)
    return [fact for fact in facts if isinstance(fact, Delivered)]


async def fetch_delivery(place: Place, delivered: Delivered) -> bytes:
    """Get a delivered file from the local store, its seller, or a member that has it.

    Raises Problem, which lists each peer that was tried and why it failed.
    """
    node = place.node
    seller = delivered.party
    blob = delivered.blob
    assert blob is not None
    linked = {link.peer for link in node.transport.links() if link.connected}
    members = [peer for peer in place.committee.members if peer in linked]
    told = []
    for peer in dict.fromkeys((seller, *members)):
        reason = "no connection to it"
        if peer in linked or node.blobs.store.store.has(blob):
            try:
                return await node.blobs.seek(blob, peer)
            except (BlobUnavailable, StoreFull) as error:
                reason = str(error)
        told.append(f"{compute_peer_id(peer)}{' (the seller)' * (peer == seller)}: {reason}")
    raise Problem(
        "delivery-unavailable",
        f"the delivered file cannot be fetched. Tried: {'; '.join(told)}",
        remedy="ask the seller to start its node, and try again",
        status=503,
    )


class GoodsCollector(Woken):
    """Downloads, in the background, the files that this node bought at auction."""

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._begun: set[tuple[bytes, bytes]] = set()
        """The deliveries, by auction and winner, whose download has been started or has finished.
        """
        self._limiter = trio.CapacityLimiter(FETCHES_MAX)

    def _is_concerned(self) -> bool:
        return bool(self._place.chain.state.books.auctions)

    async def run(self) -> None:
        """Download new deliveries until cancelled. Raises LedgerError."""
        self._begun = set()  # an earlier run's downloads were cancelled with it
        async with trio.open_nursery() as nursery:
            while True:
                self._news = trio.Event()
                due = self._list_due()
                for each in due - self._begun:
                    nursery.start_soon(self._collect, *each)
                self._begun = due
                await self._news.wait()

    def _list_due(self) -> set[tuple[bytes, bytes]]:
        """List the files that sellers have delivered to this account in auctions that have not
        ended, each as (auction, winner).
        """
        me = self._place.node.key.public
        return {
            (view.auction, agreement.award.winner)
            for view in self._place.chain.state.auctions()
            for agreement in view.agreements
            if agreement.delivered
            and me == (agreement.award.winner if view.terms.direction == "forward" else view.opener)
        }

    async def _collect(self, auction: bytes, winner: bytes) -> None:
        found = await read_deliveries(self._place, auction)
        chosen = next((each for each in found if each.winner == winner), None)
        if chosen is None or chosen.blob is None:
            return
        pause_s = RETRY_SECONDS
        for _ in range(ATTEMPTS_MAX):
            try:
                async with self._limiter:
                    data = await fetch_delivery(self._place, chosen)
            except Problem as problem:
                logger.warning(
                    "auction %s: downloading the delivered file failed: %s",
                    auction.hex()[:8],
                    problem.detail,
                    extra=about("delivery_unavailable", auction=auction),
                )
                await trio.sleep(pause_s)
                pause_s = min(2 * pause_s, RETRY_SECONDS_MAX)
                continue
            logger.info(
                "auction %s: the delivered file is here, %d bytes",
                auction.hex()[:8],
                len(data),
                extra=about("delivery_fetched", auction=auction),
            )
            return

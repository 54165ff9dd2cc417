"""Bids automatically for this node in user-opened auctions, and reveals all of the node's sealed
bids when they are due, even after a restart."""

import logging

import trio

from crdt.facts import AuctionCancelled, AuctionEnded, Fact, decode_fact
from crdt.facts.auctions import Bundles
from identity.errors import EconodeError
from node.agents.lagging import REVEALS, is_close_behind
from node.extras.auctions.bid_book import BidBook
from node.home import config
from node.ledger.ledger import LedgerFull
from node.logger.lines import about
from node.pbft.account import SubmittedOperation
from node.place import Place
from node.problem import Problem
from node.schemas.refusals import Rejection
from node.services import once
from protocols.agents.strategies import STRATEGIES
from protocols.extras.plan_auctions import Act, AuctionTrader
from protocols.extras.wants import StandingOrder
from protocols.ledger.operations.auctions import CommitAuctionBid
from protocols.ledger.operations.operation import AnyBody
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.bidder")

LOOK_SECONDS = 5.0
"""The longest time between two polls of the open auctions."""
RETRY_FIRST_SECONDS = 0.05
RETRY_SECONDS = 60.0
"""The longest pause before this node bids again in an auction that has refused its bid. It pauses
because each refusal costs a fee.

The pause doubles from RETRY_FIRST_SECONDS, but takes at most half of the time left for bidding.
"""
TRIED_MAX = 1_024
FACTS_PAGE = 500


class Bidder:
    """Places this node's automatic auction bids and reveals its sealed bids, in the background.

    `protocols.extras.plan_auctions` decides what to do.
    """

    def __init__(self, place: Place, secret: bytes, book: BidBook) -> None:
        self._place = place
        self._node = node = place.node
        self._book = book
        self.trader = AuctionTrader(
            committee=place.committee,
            me=node.key.public,
            secret=secret,
            wants=tuple(list_wants(node.config)),
            passes=node.config.agent.enabled and node.config.agent.passes,
        )
        self._tried: dict[tuple[bytes, type], tuple[float, float]] = {}
        """For each auction and kind of operation that failed, when the pause before the next
        attempt ends, and how long that pause is.
        """
        self._ended: list[tuple[bytes, int]] = []
        self._has_gap = True
        """Whether this node may have missed the end of an auction, because it has just started or
        has skipped part of the log.
        """
        self._is_leaving = False
        self._news = trio.Event()

    # --- events from the consensus driver -----------------------------------------------------

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.find(AuctionEnded, AuctionCancelled):
            self._ended.append((fact.auction, self._count_won(fact)))
        if self._ended or self._place.chain.state.books.auctions:
            self._news.set()

    def on_transferred(self, transferred: Transferred) -> None:
        self._has_gap = True
        self._news.set()

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: only executed batches change the auctions."""

    def list_sealed(self) -> dict[bytes, list[Bundles]]:
        """This node's stored bids in this committee, by auction."""
        return self._book.list_sealed(self._place.id)

    # --- the user's own bids ------------------------------------------------------------------

    async def bid(self, body: AnyBody, auction: bytes, bundles: Bundles) -> SubmittedOperation:
        """Store a bid that the user placed, then submit it. Raises Problem, LedgerError."""
        await self._book.keep(self._place.id, auction, bundles, "")
        return await once.submit(self._place, body)

    # --- running ------------------------------------------------------------------------------

    async def run(self) -> None:
        """Bid and reveal until cancelled. Raises LedgerError."""
        async with trio.open_nursery() as nursery:
            pause_s = LOOK_SECONDS
            self._news.set()
            while True:
                with trio.move_on_after(pause_s):
                    await self._news.wait()
                self._news = trio.Event()
                pause_s = LOOK_SECONDS
                if not self._place.seat.catch_up.is_behind():
                    pause_s = await self._act(nursery)
                elif is_close_behind(self._place):
                    pause_s = await self._act(nursery, only_reveals=True)

    async def leave(self) -> None:
        """Prepare for shutdown: place no further bid, but go on revealing."""
        self._is_leaving = True

    async def _act(self, nursery: trio.Nursery, *, only_reveals: bool = False) -> float:
        """Submit the bids and reveals that are due; return the seconds until the next poll."""
        await self._close_ended()
        place = self._place
        now_ms = self._place.estimate_agreed_ms()
        if (
            not self.trader.wants
            and not self.trader.passes
            and not self._book.list_auctions(place.id)
        ):
            return LOOK_SECONDS
        taken = self._book.count_taken()
        left = {want.name: want.units_max - taken[want.name] for want in self.trader.wants}
        plan = self.trader.plan(
            place.chain.state,
            self.list_sealed(),
            left,
            now_ms,
            place.account.get_pending(),
            self._book.count_reserved(place.id),
        )
        waits_s = [LOOK_SECONDS]
        for act in plan.acts:
            if (only_reveals or self._is_leaving) and not isinstance(act.body, REVEALS):
                continue
            if (paused_s := self._count_paused(act)) > 0:
                waits_s.append(paused_s)
            else:
                await self._submit(act, nursery)
        if plan.wake_ms is not None:
            waits_s.append(max(plan.wake_ms - place.estimate_agreed_ms(), 1) / 1000)
        return min(waits_s)

    async def _submit(self, act: Act, nursery: trio.Nursery) -> None:
        auction = act.auction
        known = self._book.list_auctions(self._place.id)
        if act.want is not None and (auction not in known or _is_seal(act.body)):
            try:
                await self._book.keep(self._place.id, auction, act.bundles, act.want.name)
            except (Problem, LedgerFull) as error:
                logger.warning(
                    "auction %s: this node placed no bid, because it could not store the bid: %s",
                    auction.hex()[:8],
                    error,
                    extra=about("bid_failed", auction=auction),
                )
                self._pause(act)
                return
            if self._is_leaving:  # shutdown began while the bid was being stored
                return
        ordered = self._place.account.try_submit(act.body)
        if ordered is not None:
            nursery.start_soon(self._await, act, ordered)

    async def _await(self, act: Act, ordered: SubmittedOperation) -> None:
        auction = act.auction
        try:
            await ordered.wait()
        except Rejection as refused:
            logger.info(
                "auction %s: refused: %s",
                auction.hex()[:8],
                refused,
                extra=about("bid_refused", auction=auction),
            )
            self._pause(act)
        except EconodeError as error:  # another operation took its nonce: `_act` tries again
            logger.info(
                "auction %s: %s",
                auction.hex()[:8],
                error,
                extra=about("bid_refused", auction=auction),
            )
            self._news.set()

    def _count_paused(self, act: Act) -> float:
        """Seconds until `act` may be submitted; 0 or less if it may be now."""
        pause = self._tried.get((act.auction, type(act.body)))
        return 0 if pause is None else pause[0] - trio.current_time()

    def _pause(self, act: Act) -> None:
        """Delay the next attempt of `act`, which has failed.

        This also wakes the main loop, so that it sets its timer to the end of the pause. Otherwise
        it might sleep past that time, if the committee executes nothing meanwhile.
        """
        key = (act.auction, type(act.body))
        _, last_s = self._tried.pop(key, (0, 0))
        pause_s = min(2 * last_s, RETRY_SECONDS)
        if (seen := self._place.chain.state.get_auction(act.auction)) is not None:
            left_ms = seen.stage_deadline_ms - self._place.estimate_agreed_ms()
            if left_ms > 0:
                pause_s = min(pause_s, left_ms / 2 / 1000)
        pause_s = max(pause_s, RETRY_FIRST_SECONDS)
        if len(self._tried) >= TRIED_MAX:
            del self._tried[next(iter(self._tried))]
        self._tried[key] = (trio.current_time() + pause_s, pause_s)
        self._news.set()

    # --- ended auctions -----------------------------------------------------------------------

    async def _close_ended(self) -> None:
        ended = self._ended
        self._ended = []
        if self._has_gap:
            self._has_gap = False
            await self._forget_ended()
        mine = self._book.list_auctions(self._place.id)
        for auction, won in ended:
            if auction in mine:
                await self._node.ledger.wait_room(0)
                self._book.close(self._place.id, auction, won)

    async def _forget_ended(self) -> None:
        """Close the bids of auctions that ended while this node was offline or catching up.

        The results come from the ledger; an auction whose result is missing counts as lost.
        """
        await self._place.flush()
        state = self._place.chain.state
        mine = self._book.list_auctions(self._place.id)
        gone = {auction for auction in mine if state.get_auction(auction) is None}
        after: tuple[int, int] | None = None
        while gone:
            rows = await self._node.ledger.read_facts(
                self._place.id,
                count_max=FACTS_PAGE,
                after=after,
                kind="auction_ended",
                newest_first=True,
            )
            for row in rows:
                fact = decode_fact(row.data)
                if isinstance(fact, AuctionEnded) and fact.auction in gone:
                    gone.discard(fact.auction)
                    self._book.close(self._place.id, fact.auction, self._count_won(fact))
            if len(rows) < FACTS_PAGE:
                break
            after = (rows[-1].position, rows[-1].item)
        for auction in gone:
            logger.warning(
                "auction %s ended unseen: this node bid in it, but lacks the part of the log that"
                " holds the result",
                auction.hex()[:8],
                extra=about("auction_ended_unseen", auction=auction),
            )
            self._book.close(self._place.id, auction, 0)

    def _count_won(self, fact: Fact) -> int:
        if not isinstance(fact, AuctionEnded):
            return 0
        me = self._node.key.public
        return sum(len(award.lots) for award in fact.awards if award.winner == me)


def _is_seal(body: AnyBody) -> bool:
    return isinstance(body, CommitAuctionBid)


def list_wants(settings: config.Config) -> list[StandingOrder]:
    """The goods that the node bids to buy (`[[want]]`) or sell (`[[sell]]`), from its config."""
    agent = settings.agent
    if not agent.enabled:
        return []
    wants = [
        StandingOrder(
            name=name_trade("want", each.lots),
            direction="forward",
            lots=each.lots,
            amount=each.value,
            units_max=each.units_max,
            strategy=STRATEGIES[each.strategy or agent.strategy],
            margin_ppm=agent.margin_ppm,
        )
        for each in settings.want
    ]
    return wants + [
        StandingOrder(
            name=name_trade("sell", each.lots),
            direction="reverse",
            lots=each.lots,
            amount=each.cost,
            units_max=each.units_max,
            strategy=STRATEGIES[each.strategy or agent.strategy],
            margin_ppm=agent.margin_ppm,
        )
        for each in settings.sell
        if each.every is None
    ]


def name_trade(table: str, lots: tuple[str, ...]) -> str:
    """Return the name under which the bids and won units of one `[[want]]` or `[[sell]]` table in
    config.toml are counted.
    """
    return f"{table} {' + '.join(lots)}"

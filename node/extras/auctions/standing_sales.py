"""Opens recurring auctions: one per interval for each `[[sell]]` in config.toml with `every`."""

import logging

import msgspec
import trio

from crdt.facts.auctions import AuctionTerms, Lot
from econode.machine.syncing import write_atomic
from econode.text.quantities import read_duration
from identity.errors import EconodeError
from identity.schema import U63_MAX
from node.home.config import Sell
from node.logger.lines import about
from node.machine.beat import await_beat
from node.place import NodeContext
from node.problem import Problem
from node.schemas.refusals import explain_reason
from node.services.orders import explained, order
from protocols.ledger.auctions.terms import check_terms
from protocols.ledger.operations.auctions import OpenAuction

logger = logging.getLogger("econode.sales")

SALES_FILE = "sales.json"
"""The file that records when each lot (item for sale) was last put up for auction.

It is written before the auction is opened. The committee's log could not serve instead: after a
crash it would not show an opening that is still pending.
"""
SALES_FILE_BYTES = 64 * 1024
_LOOK_SECONDS = 1.0
_PHASE_MS = 60_000
_CAP_FACTOR = 10


def _tell_left_out(lot: str, why: str) -> None:
    logger.warning("the sale of %s is left out this time: %s", lot, why, extra=about("sale_failed"))


class StandingSales:
    """Opens the recurring auctions in the founding committee. Missed intervals are skipped."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._path = node.home.path / SALES_FILE
        self._sales = [
            (item, read_duration(item.every))
            for item in node.config.sell
            if item.every and node.config.agent.enabled
        ]

    async def run(self) -> None:
        if not self._sales:
            return
        place = self._node.main
        opened = await self._read_opened()
        while True:
            await await_beat(_LOOK_SECONDS)
            if place.seat.catch_up.is_behind() or not place.seat.catch_up.has_heard():
                continue
            for item, every_ms in self._sales:
                lot = item.lots[0]
                now_ms = place.estimate_agreed_ms()
                # `abs`: a stored time far in the future was written under a wrong clock, and must
                # not stop the sales.
                if abs(now_ms - opened[lot]) >= every_ms and not self._is_on_sale(lot):
                    opened[lot] = now_ms
                    data = msgspec.json.encode(opened)
                    try:
                        await trio.to_thread.run_sync(write_atomic, self._path, data)
                    except OSError as error:
                        _tell_left_out(lot, f"{self._path} cannot be written: {error.strerror}")
                    else:
                        await self._open(item, every_ms)

    async def _read_opened(self) -> dict[str, int]:
        found: dict[str, int] = {}
        unknown_ms = 0
        try:
            data = await trio.Path(self._path).read_bytes()
            found = msgspec.json.decode(data, type=dict[str, int])
        except FileNotFoundError:
            pass
        except msgspec.DecodeError, UnicodeError:
            unknown_ms = self._node.main.estimate_agreed_ms()
            logger.warning(
                "%s is damaged, so each standing sale waits for one interval",
                self._path,
                extra=about("sales_file_damaged"),
            )
        return {item.lots[0]: found.get(item.lots[0], unknown_ms) for item, _ in self._sales}

    def _is_on_sale(self, lot: str) -> bool:
        own = (self._node.key.public, "multi_unit", "forward", lot)
        return any(
            (each.opener, each.terms.kind, each.terms.direction, each.terms.lots[0].name) == own
            for each in self._node.main.chain.state.auctions()
        )

    async def _open(self, item: Sell, every_ms: int) -> None:
        place = self._node.main
        me = self._node.key.public
        state = place.chain.state
        lot = item.lots[0]
        rules = state.parameters
        terms = AuctionTerms(
            kind="multi_unit",
            direction="forward",
            lots=(Lot(lot, item.cost),),
            units=item.units_max,
            cap=item.cap or min(_CAP_FACTOR * item.cost, U63_MAX),
            bid_ms=max(rules.auction_phase_ms_min, min(every_ms // 2, _PHASE_MS)),
            reveal_ms=max(rules.auction_phase_ms_min, _PHASE_MS),
        )
        try:
            with explained():
                check_terms(rules, me, terms)
            if state.stake.get(me, "free") < max(1, rules.operation_fee):
                raise explain_reason("insufficient_credits")
            await order(place, OpenAuction(terms))
        except (Problem, EconodeError) as error:
            _tell_left_out(lot, str(error))
        else:
            logger.info(
                "selling %d of %s for at least %d each: its sale is due every %s",
                item.units_max,
                lot,
                item.cost,
                item.every,
                extra=about("sale_opened"),
            )

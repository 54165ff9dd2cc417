"""Records this node's choices of sellers for commands, functions and calls, with all bids.

Such an auction is held between the buyer and the sellers alone, so no ledger has it.
"""

from collections.abc import Iterator
from typing import Annotated, Literal

import msgspec
from msgspec.structs import replace

from crdt.reputation import PPM
from econode.exec.formats.messages import PRODUCT
from econode.schemas.commands import CommandBid
from identity.keys import compute_peer_id
from node.calls.market import UNREACHED, replace_unprintable
from node.calls.search import AwardListener, SellerSearch
from node.exec.buyer.bids import Bids
from node.grants.purse import ASKER
from node.machine.beat import await_beat, read_trio_ms
from node.machine.clock import read_clock_ms
from node.monitoring.partners import award_reasons as reasons
from node.monitoring.partners.history_file import HistoryFile
from node.monitoring.partners.schemas import Award, AwardBid, Awards
from node.place import NodeContext
from node.schemas.direct_prices import PriceUnit, WorkKind
from node.tasks.jobs.service import Jobs, may_see_command
from node.tasks.jobs.store import TrackedJob
from protocols.bounded import put_newest
from protocols.calls.metering import compute_model_id
from protocols.calls.rates import MICRO
from protocols.calls.routing import CallExperience

FILE = "awards.json"
FILE_BYTES_MAX = 1 << 23
AWARDS_MAX = 100
BIDS_MAX = 32
_TEXT_CHARS_MAX = 200
_MERGED_MS = 600_000
_SAVE_SECONDS = 60.0
UNITS: dict[WorkKind, PriceUnit] = {
    "command": "core-hour",
    "function": "core-hour",
    "model": "million output tokens",
    "call": "call",
}


class _File(msgspec.Struct, frozen=True):
    version: Literal[1]
    awards: Annotated[dict[str, Award], msgspec.Meta(max_length=AWARDS_MAX)]


class AwardBook(AwardListener):
    """Keeps the latest awards, and saves them every minute. It stores no command lines, which can
    hold secrets: the names of jobs are looked up for each reader."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._file = HistoryFile(
            node.home.path / FILE, _File, FILE_BYTES_MAX, "earlier auctions are no longer shown"
        )
        self._awards: dict[str, Award] = {}
        """The oldest first. Purchases with the same key count as one award."""

    def note_award(
        self,
        search: SellerSearch,
        winner: CallExperience,
        priced: list[tuple[CallExperience, int]],
        is_familiar: bool,
    ) -> None:
        order = search.order
        job = order.payer.job if order.payer else None
        kind = _classify(search)
        now_ms = read_clock_ms()
        if job is None:
            key = f"{order.capability.hex()} {winner.seller.hex()} {now_ms // _MERGED_MS}"
        elif kind == "command" and job.record.order.total == 1:
            key = f"{job.record.id.hex()} {winner.seller.hex()}"
        else:
            key = job.record.id.hex()
        self._file.is_changed = True
        if known := self._awards.get(key):  # the usual case, which must cost a call little
            self._awards[key] = _add_purchase(known, kind, winner)
            return
        if kind == "command" and job and (judged := self._judge_command(job, winner)):
            bids, reason = judged
        else:
            bids = list(self._list_quotes(search, kind, winner))
            reason = _explain_quotes(search, kind, winner, priced, is_familiar)
        bids.sort(key=lambda bid: (not bid.won, bid.price is None, bid.price))
        name, id_ = ("", job.record.id.hex()) if job else (_shorten(order.name), None)
        made = Award(now_ms, kind, name, id_, UNITS[kind], _shorten(reason), (*bids[:BIDS_MAX],))
        put_newest(self._awards, key, made, AWARDS_MAX)

    def _judge_command(
        self, job: TrackedJob, winner: CallExperience
    ) -> tuple[list[AwardBid], str] | None:
        """The bids as the job saw them, and the reason; None if they are no longer known."""
        found = self._node.services[Bids].recall("" if job.is_moving else job.record.order.name)
        peer = compute_peer_id(winner.seller)
        won = found and next((x for x in found.bids if x.peer == peer and not x.obstacle), None)
        if not (found and won):
            return None
        if job.is_moving:
            reason = reasons.MOVED
        elif job.record.order.total != 1:
            reason = reasons.SWEEP
        else:
            reason = reasons.explain_command(won, found, job.record.notes)
        return [_convert_bid(bid, bid is won) for bid in found.bids], reason

    def _list_quotes(
        self, search: SellerSearch, kind: WorkKind, winner: CallExperience
    ) -> Iterator[AwardBid]:
        market = search.market
        for seller in dict.fromkeys([winner.seller, *market.invited]):
            if seller not in self._node.avoided:
                yield _convert_quote(market.records[seller], kind, seller == winner.seller)

    def list_awards(self) -> list[Award]:
        """All awards, the newest first, without the names of jobs."""
        return [*reversed(self._awards.values())]

    def describe(self, limit: int) -> Awards:
        """The newest awards that the request's token may see, as in the list of jobs."""
        asker = ASKER.get()
        shown = []
        for award in self.list_awards():
            job = self._node.services[Jobs].find(bytes.fromhex(award.job)) if award.job else None
            is_own = asker is not None and job is not None and job.record.grant == asker.grant.id
            if asker is not None and asker.grant.may == "trade" and not is_own:
                continue
            if job and (award.kind != "command" or may_see_command(job)):
                shown.append(replace(award, name=job.record.order.name))
            else:
                shown.append(award if job else replace(award, job=None))
        return Awards(tuple(shown[:limit]))

    async def load(self) -> None:
        if stored := self._file.read():
            self._awards = stored.awards

    async def run(self) -> None:
        while True:
            await await_beat(_SAVE_SECONDS)
            await self.leave()

    async def leave(self) -> None:
        await self._file.save_changes(lambda: _File(1, dict(self._awards)))

    def list_warnings(self) -> list[str]:
        return self._file.warnings


def _classify(search: SellerSearch) -> WorkKind:
    order = search.order
    if order.capability == PRODUCT:
        return "command"
    if order.payer is not None:
        return "function"
    return "model" if order.capability == compute_model_id(order.name) else "call"


def _explain_quotes(
    search: SellerSearch,
    kind: WorkKind,
    winner: CallExperience,
    priced: list[tuple[CallExperience, int]],
    is_familiar: bool,
) -> str:
    if kind == "command":
        return "it was chosen from earlier bids than these"
    if kind == "function":
        return reasons.EXECUTOR
    if is_familiar and len(priced) > 1:
        return reasons.FAMILIAR
    return reasons.explain_call(winner, search.price_for_comparison(priced), read_trio_ms())


def _add_purchase(award: Award, kind: WorkKind, winner: CallExperience) -> Award:
    peer = compute_peer_id(winner.seller)
    bids = award.bids
    known = next((bid for bid in bids if bid.peer_id == peer), None)
    if known is None or not known.won:
        has_bid = known is not None and not known.obstacle
        won = replace(known, won=True) if known and has_bid else _convert_quote(winner, kind, True)
        bids = (won, *(bid for bid in bids if bid is not known))[:BIDS_MAX]
    return replace(award, bids=bids, purchases=award.purchases + 1)


def _convert_bid(bid: CommandBid, has_won: bool) -> AwardBid:
    if bid.obstacle:
        return AwardBid(bid.peer, False, obstacle=_shorten(bid.obstacle))
    price = round(3_600 * bid.rate, 6)
    return AwardBid(
        bid.peer, has_won, price, round(PPM * bid.reputation), bid.wait_s, bid.idle_cores
    )


def _convert_quote(record: CallExperience, kind: WorkKind, has_won: bool) -> AwardBid:
    peer = compute_peer_id(record.seller)
    if (rates := record.rates) is None:
        return AwardBid(peer, has_won, obstacle=_shorten(record.note) or UNREACHED)
    if kind == "call":
        price = rates.per_call / MICRO
    elif kind == "model":
        price = float(rates.per_output)
    else:
        bid = record.quote.bid if record.quote and kind == "command" else None
        price = 3_600_000 * (bid.rate if bid else rates.per_output) / MICRO
    return AwardBid(peer, has_won, price, record.score_ppm)


def _shorten(text: str) -> str:
    return replace_unprintable(text[:_TEXT_CHARS_MAX])

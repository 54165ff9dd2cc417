"""Screens a committee's log for collusion: collects statistics from its records (facts) in bounded
memory, and feeds them to the statistical tests (screens) in `screens.py`.

Every table forgets its oldest entry when it is full, so findings are about the recent past. Anybody
who holds the log gets the same evidence from the same part of it.
"""

from collections import deque
from dataclasses import asdict, dataclass, replace
from typing import Final, Literal

from crdt.facts import (
    COMMON,
    AuctionBegan,
    AuctionCancelled,
    AuctionEnded,
    Awarded,
    BidPlaced,
    DeliveryEnded,
    Fact,
    Paid,
    Settled,
    TaskEnded,
    TaskOpened,
    is_transit_account,
)
from crdt.facts.auctions import AuctionTerms
from protocols.auction.open_prices import beats
from protocols.auction.screens import (
    BidSpread,
    PaymentTotals,
    ShillRecord,
    measure_spread,
    screen_cover_bids,
    screen_rotation,
    screen_wash_trading,
)
from protocols.bounded import put_newest

Screen = Literal["cover_bids", "rotation", "shill", "wash_trading"]

AUCTIONS_KEPT_MAX: Final = 64
"""The most auctions of one winner, or of one set of bidders, that are screened together."""
GROUPS_MAX: Final = 4_096
"""The most winners, and the most sets of bidders, that are tracked over all markets."""
PAIRS_MAX: Final = 16_384
"""The most pairs of seller and bidder in english auctions that are tracked."""
EDGES_MAX: Final = 65_536
"""The most pairs of payer and payee that are tracked."""
OPEN_MAX: Final = 16_384
"""The most open tasks, and the most open english auctions, that are tracked."""
QUICK_MS: Final = 2_000
"""A re-bid within this time after the bid that it beats counts as quick."""

PAYMENT_KINDS = (Paid, Settled, AuctionEnded, DeliveryEnded)


@dataclass(frozen=True, slots=True)
class ScreenFinding:
    """One finding of a screen, with the `numbers` behind it.

    `parties` are the accounts concerned: a winner, a set of bidders, a seller and its bidder, or
    accounts that pay each other. `about` is the capability of the tasks, or the account that opened
    the auctions.
    """

    screen: Screen
    parties: tuple[bytes, ...]
    about: bytes | None
    suspicious: bool
    numbers: dict[str, int]


@dataclass(slots=True)
class _EnglishAuction:
    """An english auction under way: its standing bid, and each bidder's record in it."""

    opener: bytes
    terms: AuctionTerms
    price: int = 0
    weight_ppm: int = 0
    time_ms: int = 0
    bidders: dict[bytes, ShillRecord] | None = None


class Screening:
    """Collects the statistics. Pass facts to `apply` in log order, and call `list_evidence`."""

    def __init__(self) -> None:
        self._task_capabilities: dict[bytes, bytes] = {}
        self._english: dict[bytes, _EnglishAuction] = {}
        self._spreads: dict[tuple[bytes, bytes], deque[BidSpread]] = {}
        self._winners: dict[tuple[bytes, tuple[bytes, ...]], deque[bytes]] = {}
        self._shills: dict[tuple[bytes, bytes], ShillRecord] = {}
        self._auctions_by_opener: dict[bytes, int] = {}
        """The number of english auctions that each account has held."""
        self._payment_graph: dict[tuple[bytes, bytes], PaymentTotals] = {}

    def apply(self, fact: Fact, time_ms: int) -> None:
        """Count a fact that came true at agreed time `time_ms`."""
        match fact:
            case TaskOpened():
                put_newest(self._task_capabilities, fact.task, fact.capability, OPEN_MAX)
            case TaskEnded():
                self._task_capabilities.pop(fact.task, None)
            case Awarded():
                prices = {bid.bidder: bid.price for bid in fact.bids}
                market = self._task_capabilities.get(fact.task)
                if market is not None:
                    self._count_result(market, fact.winner, prices, forward=False)
            case AuctionBegan() if fact.terms.kind == "english":
                put_newest(
                    self._english, fact.auction, _EnglishAuction(fact.opener, fact.terms), OPEN_MAX
                )
            case BidPlaced():
                self._count_bid(fact, time_ms)
            case AuctionCancelled():
                self._english.pop(fact.auction, None)
            case AuctionEnded():
                self._count_end(fact)
        if isinstance(fact, PAYMENT_KINDS):
            self._count_payments(fact)

    def list_evidence(self, *, only_suspicious: bool = True) -> list[ScreenFinding]:
        """The screens' findings about all facts applied so far, in a fixed order."""
        evidence = self._list_cover_bids() + self._list_rotations() + self._list_shills()
        for wash in screen_wash_trading(self._payment_graph):
            numbers = asdict(wash)
            del numbers["accounts"]
            evidence.append(
                ScreenFinding("wash_trading", wash.accounts, None, wash.is_suspicious, numbers)
            )
        return [finding for finding in evidence if finding.suspicious or not only_suspicious]

    # --- counting ----------------------------------------------------------------------------

    def _count_result(
        self, market: bytes, winner: bytes, prices: dict[bytes, int], *, forward: bool
    ) -> None:
        """Count the result of a sealed auction of one lot, if it had two bids or more."""
        if len(prices) < 2:
            return
        key = (market, winner)
        spreads = self._spreads.get(key) or deque(maxlen=AUCTIONS_KEPT_MAX)
        spreads.append(measure_spread(list(prices.values()), forward=forward))
        put_newest(self._spreads, key, spreads, GROUPS_MAX)
        group = (market, tuple(sorted(prices)))
        winners = self._winners.get(group) or deque(maxlen=AUCTIONS_KEPT_MAX)
        winners.append(winner)
        put_newest(self._winners, group, winners, GROUPS_MAX)

    def _count_bid(self, fact: BidPlaced, time_ms: int) -> None:
        auction = self._english.get(fact.auction)
        if auction is None:
            return
        if auction.bidders is None:
            auction.bidders = {}
        before = auction.bidders.get(fact.bidder)
        if before is None:
            updated = ShillRecord(auctions=1, others=0, offered=0, won=0, bids=1, rebids=0, quick=0)
        else:
            standing = (auction.price, auction.weight_ppm)
            weaker = fact.price + 1 if auction.terms.direction == "reverse" else fact.price - 1
            is_minimal = not beats(auction.terms, weaker, fact.weight_ppm, standing)
            is_quick = is_minimal and time_ms - auction.time_ms <= QUICK_MS
            updated = replace(
                before,
                bids=before.bids + 1,
                rebids=before.rebids + 1,
                quick=before.quick + is_quick,
            )
        auction.bidders[fact.bidder] = updated
        auction.price = fact.price
        auction.weight_ppm = fact.weight_ppm
        auction.time_ms = time_ms

    def _count_end(self, fact: AuctionEnded) -> None:
        winners = {award.winner for award in fact.awards}
        auction = self._english.pop(fact.auction, None)
        if auction is not None:
            auction_count = self._auctions_by_opener.get(fact.opener, 0) + 1
            put_newest(self._auctions_by_opener, fact.opener, auction_count, PAIRS_MAX)
        bidders = auction.bidders if auction and auction.bidders else {}
        for bidder, record in bidders.items():
            key = (fact.opener, bidder)
            before = self._shills.get(key) or ShillRecord(0, 0, 0, 0, 0, 0, 0)
            total = ShillRecord(
                auctions=before.auctions + 1,
                others=0,
                offered=0,
                won=before.won + (bidder in winners),
                bids=before.bids + record.bids,
                rebids=before.rebids + record.rebids,
                quick=before.quick + record.quick,
            )
            put_newest(self._shills, key, total, PAIRS_MAX)
        if fact.terms.kind in ("first_price", "vickrey") and len(winners) == 1:
            prices = {bid.bidder: bid.bundles[0].price for bid in fact.bids}
            forward = fact.terms.direction == "forward"
            self._count_result(fact.opener, min(winners), prices, forward=forward)

    def _count_payments(self, fact: Fact) -> None:
        for move in fact.moves:
            ends = (move.source, move.target)
            if move.source == move.target or COMMON in ends or any(map(is_transit_account, ends)):
                continue
            before = self._payment_graph.get(ends, PaymentTotals(0, 0))
            paid = PaymentTotals(before.count + 1, before.total + move.amount)
            put_newest(self._payment_graph, ends, paid, EDGES_MAX)

    # --- reporting ---------------------------------------------------------------------------

    def _list_cover_bids(self) -> list[ScreenFinding]:
        evidence = []
        for (market, winner), spreads in sorted(self._spreads.items()):
            cover = screen_cover_bids(spreads)
            evidence.append(
                ScreenFinding("cover_bids", (winner,), market, cover.is_suspicious, asdict(cover))
            )
        return evidence

    def _list_rotations(self) -> list[ScreenFinding]:
        evidence = []
        for (market, bidders), winners in sorted(self._winners.items()):
            rotation = screen_rotation(tuple(winners))
            evidence.append(
                ScreenFinding("rotation", bidders, market, rotation.is_suspicious, asdict(rotation))
            )
        return evidence

    def _list_shills(self) -> list[ScreenFinding]:
        auctions_by_bidder: dict[bytes, int] = {}
        for (_, bidder), record in self._shills.items():
            auctions_by_bidder[bidder] = auctions_by_bidder.get(bidder, 0) + record.auctions
        auction_count = sum(self._auctions_by_opener.values())
        evidence = []
        for (seller, bidder), record in sorted(self._shills.items()):
            offered = auction_count - self._auctions_by_opener.get(seller, 0)
            shill = replace(
                record, others=auctions_by_bidder[bidder] - record.auctions, offered=offered
            )
            numbers = asdict(shill) | {"score_ppm": shill.score_ppm}
            evidence.append(
                ScreenFinding("shill", (seller, bidder), seller, shill.is_suspicious, numbers)
            )
        return evidence

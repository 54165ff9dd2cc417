"""Statistical tests (screens) for collusion in auctions, each with the numbers behind its finding.

A screen is a reason to look, never a verdict: it changes no payment and bans nobody. Each says
which honest behaviour looks alike. Bids are prices; "reverse" auctions are won by the lowest,
"forward" ones by the highest.

Sources: variance screens, Abrantes-Metz, Froeb, Geweke, Taylor 2006; relative distance and
coefficient of variation, Huber, Imhof 2019; bid rotation, Bajari, Summers 2002; shill score,
Trevathan, Read 2006; wash trading, Victor, Weintraud 2021.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

PPM = 1_000_000
BIDS_MIN = 3
"""The fewest bids of an auction whose spread counts."""
COVER_AUCTIONS_MIN = 12
"""The fewest auctions of one winner for a finding of cover bids (deliberately losing bids)."""
COVER_SHARE_PPM = 800_000
"""The share of a winner's auctions that must look like cover bidding for a finding."""
ROTATION_WINDOWS_MIN = 12
ROTATION_SHARE_PPM = 900_000
SHILL_AUCTIONS_MIN = 5
SHILL_SCORE_PPM = 800_000
WASH_TRADES_MIN = 6
WASH_NET_PPM = 50_000
"""A circle of payments is suspicious if its accounts' net gains and losses are at most this share
of its volume.
"""


@dataclass(frozen=True, slots=True)
class BidSpread:
    """Statistics of one auction's bids: their number, sum and sum of squares, and the `gap` between
    the best two. The `losers` fields give the same sums without the best bid.
    """

    bids: int
    total: int
    squares: int
    gap: int
    losers: int
    losers_total: int
    losers_squares: int


def measure_spread(prices: Sequence[int], *, forward: bool = False) -> BidSpread:
    """The spread of an auction's prices, of which there must be at least two."""
    ranked = sorted(prices, reverse=forward)
    losers = ranked[1:]
    return BidSpread(
        bids=len(ranked),
        total=sum(ranked),
        squares=sum(price * price for price in ranked),
        gap=abs(ranked[1] - ranked[0]),
        losers=len(losers),
        losers_total=sum(losers),
        losers_squares=sum(price * price for price in losers),
    )


def has_low_variation(spread: BidSpread) -> bool:
    """Whether the standard deviation is below 6 % of the mean: cover bids cluster near the agreed
    price. (So do honest bids of sellers with nearly equal costs.)
    """
    n = spread.bids
    total = spread.total
    scatter = n * spread.squares - total * total  # n * (n - 1) times the variance
    # variance / mean^2 < (6 / 100)^2, cross-multiplied to stay in integers
    return 100**2 * n * scatter < 6**2 * (n - 1) * total * total


def has_relative_distance(spread: BidSpread) -> bool:
    """Whether the best two bids are further apart than the losing bids' standard deviation."""
    m = spread.losers
    if m < 2:
        return False
    # This is m * (m - 1) times the variance of the losing bids.
    scatter = m * spread.losers_squares - spread.losers_total * spread.losers_total
    return spread.gap * spread.gap * m * (m - 1) > scatter


@dataclass(frozen=True, slots=True)
class CoverBids:
    """Counts over the `auctions` with three or more bids that one bidder won. `low_variation` of
    them had closely clustered bids, `distant` had a winner far from the losers, and `both` showed
    both signs of cover bidding.
    """

    auctions: int
    low_variation: int
    distant: int
    both: int

    @property
    def is_suspicious(self) -> bool:
        is_enough = self.auctions >= COVER_AUCTIONS_MIN
        return is_enough and self.both * PPM >= COVER_SHARE_PPM * self.auctions


def screen_cover_bids(spreads: Iterable[BidSpread]) -> CoverBids:
    """Screen the auctions that one bidder won."""
    counted = [spread for spread in spreads if spread.bids >= BIDS_MIN]
    low = [has_low_variation(spread) for spread in counted]
    distant = [has_relative_distance(spread) for spread in counted]
    both = sum(a and b for a, b in zip(low, distant, strict=True))
    return CoverBids(len(counted), sum(low), sum(distant), both)


@dataclass(frozen=True, slots=True)
class Rotation:
    """Counts for detecting winners that take turns. A window is a run of consecutive auctions, one
    for each of the `bidders` that ever won. In `full` of the `windows`, each of them won once.
    """

    bidders: int
    auctions: int
    windows: int
    full: int

    @property
    def is_suspicious(self) -> bool:
        """With only two winners, turns often arise by chance, so twice the windows are needed."""
        needed = ROTATION_WINDOWS_MIN * (2 if self.bidders == 2 else 1)
        is_enough = self.windows >= needed
        return is_enough and self.full * PPM >= ROTATION_SHARE_PPM * self.windows


def screen_rotation(winners: Sequence[bytes]) -> Rotation:
    """Screen auctions with the same bidders, in their order, for winners that take turns, as a
    cartel does. (So do honest sellers that are busy after each win.)
    """
    size = len(set(winners))
    if size < 2:
        return Rotation(size, len(winners), 0, 0)
    starts = range(len(winners) - size + 1)
    full = sum(len(set(winners[i : i + size])) == size for i in starts)
    return Rotation(size, len(winners), len(starts), full)


@dataclass(frozen=True, slots=True)
class ShillRecord:
    """One bidder's record in one seller's english auctions, for detecting a shill: an accomplice
    that only drives the price up.

    The bidder took part in `auctions` of this seller, and `won` some. It also took part in `others`
    of the `offered` auctions of other sellers. Of its `bids`, `rebids` followed an earlier bid of
    its own, and `quick` of those came at once and raised the price minimally.
    """

    auctions: int
    others: int
    offered: int
    won: int
    bids: int
    rebids: int
    quick: int

    @property
    def score_ppm(self) -> int:
        """The shill score, which is the mean of three shares: the bidder's auctions that belong to
        this seller (0 if there is no other seller), this seller's auctions that the bidder lost,
        and the bidder's re-bids that were quick and minimal.
        """
        if not self.auctions:
            return 0
        loyal = self.auctions * PPM // (self.auctions + self.others) if self.offered else 0
        lost = (self.auctions - self.won) * PPM // self.auctions
        hasty = self.quick * PPM // self.rebids if self.rebids else 0
        return (loyal + lost + hasty) // 3

    @property
    def is_suspicious(self) -> bool:
        is_enough = self.auctions >= SHILL_AUCTIONS_MIN and self.rebids >= SHILL_AUCTIONS_MIN
        return is_enough and self.score_ppm >= SHILL_SCORE_PPM


@dataclass(frozen=True, slots=True)
class Wash:
    """A group of accounts that pay each other in circles.

    They made `trades` payments among themselves, of `volume` credits in all. `net` is the sum of
    each account's absolute gain or loss from those payments. `outside` is the credits that they
    paid to or received from other accounts.
    """

    accounts: tuple[bytes, ...]
    trades: int
    volume: int
    net: int
    outside: int

    @property
    def is_suspicious(self) -> bool:
        """Whether the credits mostly returned to their payers, with little outside business. (Two
        honest sellers that work only for each other, for equal pay, look the same.)
        """
        is_balanced = self.net * PPM <= WASH_NET_PPM * self.volume
        return self.trades >= WASH_TRADES_MIN and is_balanced and self.outside < self.volume


@dataclass(frozen=True, slots=True)
class PaymentTotals:
    """What one account paid to another: how often, and how much together."""

    count: int
    total: int


Edges = Mapping[tuple[bytes, bytes], PaymentTotals]
"""The payment graph, by (payer, payee); the two always differ."""


def screen_wash_trading(edges: Edges) -> list[Wash]:
    """Screen each group of accounts that pay each other in circles, in ascending order. A group is
    a strongly connected component of the payment graph, with two accounts or more.
    """
    components = find_components(edges)
    group = {account: i for i, component in enumerate(components) for account in component}
    trades, volume, outside = ([0] * len(components) for _ in range(3))
    gained = dict.fromkeys(group, 0)
    for (payer, payee), payments in edges.items():
        if payer in group and group[payer] == group.get(payee):
            trades[group[payer]] += payments.count
            volume[group[payer]] += payments.total
            gained[payer] -= payments.total
            gained[payee] += payments.total
            continue
        for account in (payer, payee):
            if account in group:
                outside[group[account]] += payments.total
    return [
        Wash(accounts, trades[i], volume[i], sum(abs(gained[key]) for key in accounts), outside[i])
        for i, accounts in enumerate(components)
    ]


def find_components(edges: Edges) -> list[tuple[bytes, ...]]:
    """Strongly connected components of two accounts or more, each ascending, in ascending order
    (Kosaraju, Sharir 1981; without recursion, in time linear in the edges)."""
    forward: dict[bytes, list[bytes]] = {}
    backward: dict[bytes, list[bytes]] = {}
    for payer, payee in sorted(edges):
        forward.setdefault(payer, []).append(payee)
        backward.setdefault(payee, []).append(payer)
    seen: set[bytes] = set()
    finished: list[bytes] = []
    for start in sorted({*forward, *backward}):
        _walk(start, forward, seen, finished)
    seen = set()
    components = []
    for start in reversed(finished):
        component: list[bytes] = []
        _walk(start, backward, seen, component)
        if len(component) > 1:
            components.append(tuple(sorted(component)))
    return sorted(components)


def _walk(
    start: bytes, edges: Mapping[bytes, list[bytes]], seen: set[bytes], finished: list[bytes]
) -> None:
    """Search depth-first from `start`, and append each unseen node to `finished` in post-order."""
    if start in seen:
        return
    seen.add(start)
    path = [(start, iter(edges.get(start, ())))]
    while path:
        node, neighbours = path[-1]
        unseen = next((neighbour for neighbour in neighbours if neighbour not in seen), None)
        if unseen is None:
            finished.append(node)
            path.pop()
        else:
            seen.add(unseen)
            path.append((unseen, iter(edges.get(unseen, ()))))

"""Decides which sellers may compete for an order, by the expected cost of a good answer.

A seller that asks `price` and is right with the probability `p` costs `(price + (1 - p) * w) / p`
for each good answer, where `w` is the cost of a wrong one. By default `w` is the price of the
best-rated seller, so a seller that is right half of the time loses even if it is free.

A seller *on trust* counts as always right: a newcomer, and one whose last answer was right. That
is how a buyer finds better sellers. Trust ends with a wrong answer, or when too many results stay
unrated. It returns for one order after a pause, which grows with each disappointment. Pauses are
counted in the buyer's orders, so trials are a small share of the work at any pace.

Prices are in millionths of a credit.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Literal, NamedTuple

from crdt.reputation import PPM
from protocols.agents.ranking.records import AnswerCounts, TrackRecord, add_counts
from protocols.agents.ranking.reports import Hearsay
from protocols.calls.routing import compute_retry_price_max

TRIAL_INPUTS = 2
"""The inputs that a newcomer gets before its first rating."""
PAUSES = (8, 24, 72, 216, 324)
"""The orders that a seller waits for its next trial, by the number of its disappointments."""
KNOWN_RATINGS = 8
"""With so many ratings, a buyer's own experience replaces all that it has heard of a seller."""
_EQUAL_PPM = 20_000
"""Two shares of right answers are equal if they differ by this much, beyond their errors."""
_FAULTY_PPM = 900_000
"""Reports and other keys count against a seller only below this share of right answers."""
_GUESSING_PPM = 550_000
_UNDECIDED_RATINGS = 12
_SAMPLE_ONE_IN_MAX = 16
_AHEAD_PART = 8
"""A seller may have one input on trust for so many right answers."""

Reason = Literal["only", "cheapest", "trial", "record", "free"]


class OrderDemand(NamedTuple):
    """An order of `items` inputs. `will_judge`: its buyer has said that it judges the results.
    `wrong_cost` replaces the default cost of a wrong answer."""

    items: int = 1
    will_judge: bool = False
    wrong_cost: int | None = None


class Estimate(NamedTuple):
    """A seller as the buyer sees it for one order.

    `right_ppm` is the share of right answers by which it is ranked, and `likely_ppm` that share
    without trust. `faults` are those that others report, or that its owner's other keys have made.
    """

    seller: bytes
    price: int
    own: AnswerCounts
    faults: AnswerCounts
    right_ppm: int
    likely_ppm: int
    is_trusted: bool

    def compute_cost(self, wrong_cost: int, right_ppm: int) -> int:
        """The expected cost of a good answer, if `right_ppm` of the answers are right."""
        return (self.price * PPM + (PPM - right_ppm) * wrong_cost) // max(1, right_ppm)

    @property
    def is_bad(self) -> bool:
        """Whether half of its answers are wrong, even with the benefit of the doubt."""
        return 2 * (self.own if self.own.total else self.faults).generous_ppm <= PPM

    @property
    def is_guessing(self) -> bool:
        """Whether this buyer has seen three of its answers wrong, and a third of them all."""
        return self.own.wrong >= 3 and 3 * self.own.wrong >= self.own.total


@dataclass(frozen=True, slots=True)
class SellerChoice:
    """The sellers that may compete for an order by price. The `favourite` is their cheapest.

    `is_judging` says that the buyer rates this capability's results.
    """

    favourite: Estimate
    invited: tuple[Estimate, ...]
    passed_over: tuple[Estimate, ...]
    reason: Reason
    wrong_cost: int
    is_judging: bool

    @property
    def is_by_records(self) -> bool:
        """Whether ratings have a say, so that the sellers may differ in more than their prices."""
        return self.reason != "only" and (self.is_judging or bool(self.passed_over))


class SellerRanking:
    """Ranks the sellers of one capability by a buyer's `records` of them, and by `hearsay`."""

    def __init__(self, records: dict[bytes, TrackRecord], hearsay: Hearsay) -> None:
        self._records = records
        self._hearsay = hearsay

    def choose(self, prices: Mapping[bytes, int], demand: OrderDemand) -> SellerChoice:
        """Choose among the sellers with these `prices`, of which there must be one at least."""
        is_judging = self._is_judging(demand)
        everybody = [
            self._estimate(seller, price, prices, demand, is_judging)
            for seller, price in prices.items()
        ]
        affordable = _drop_overpriced(everybody) if is_judging else everybody
        wrong_cost = demand.wrong_cost
        if wrong_cost is None:
            wrong_cost = min(affordable, key=lambda each: (-each.right_ppm, each.price)).price
        best = min(
            affordable, key=lambda x: (x.compute_cost(wrong_cost, x.right_ppm), -x.right_ppm)
        )
        proven = min(
            affordable, key=lambda x: (x.compute_cost(wrong_cost, x.likely_ppm), -x.likely_ppm)
        )
        invited = tuple(
            each
            for each in affordable
            if _is_as_good(each, best) or (each is proven and each.price > best.price)
        )
        favourite = min(invited, key=lambda each: (each.price, each is not best))
        passed_over = tuple(each for each in everybody if each not in invited)
        reason: Reason = "record" if passed_over else "cheapest"
        if len(everybody) == 1:
            reason = "only"
        elif is_judging and favourite.is_trusted and favourite.own.right < KNOWN_RATINGS:
            reason = "trial"
        return SellerChoice(favourite, invited, passed_over, reason, wrong_cost, is_judging)

    def note_chosen(
        self, seller: Estimate, choice: SellerChoice, demand: OrderDemand
    ) -> Callable[[], None]:
        """Count an order that is meant for `seller`. Returns a function that takes this back."""
        if not choice.is_judging or choice.reason == "only":
            return lambda: None
        record = self._records.setdefault(seller.seller, TrackRecord())
        before, record.chosen_at = record.chosen_at, self._count_orders() + demand.items
        on_trust = demand.items if seller.is_trusted or demand.will_judge else 0
        record.unrated += on_trust

        def take_back() -> None:
            record.chosen_at, record.unrated = before, max(0, record.unrated - on_trust)

        return take_back

    def is_bad(self, seller: bytes, rivals: Collection[bytes], demand: OrderDemand) -> bool:
        """Whether the seller is known for wrong answers, so that it is no use as a substitute."""
        is_judging = self._is_judging(demand)
        return self._estimate(seller, 0, rivals, demand, is_judging).is_bad

    def count_ahead(self, choice: SellerChoice) -> int:
        """The most inputs that a job should have under way, lest a bad seller spoil many."""
        records = (self._records.get(each.seller) or TrackRecord() for each in choice.invited)
        return sum(map(_count_allowance, records))

    def _is_judging(self, demand: OrderDemand) -> bool:
        return demand.will_judge or any(record.ratings for record in self._records.values())

    def _count_orders(self) -> int:
        return max((record.chosen_at for record in self._records.values()), default=0)

    def _estimate(
        self,
        seller: bytes,
        price: int,
        rivals: Collection[bytes],
        demand: OrderDemand,
        is_judging: bool,
    ) -> Estimate:
        record = self._records.get(seller) or TrackRecord()
        own = record.current
        faults, is_seen, chosen_at = AnswerCounts(), False, record.chosen_at
        if own.total < KNOWN_RATINGS:
            faults, is_seen, chosen_at = self._find_faults(seller, rivals, can_test=is_judging)
        if not is_judging:
            heard_ppm = faults.generous_ppm
            return Estimate(seller, price, own, faults, heard_ppm, heard_ppm, False)
        excess = record.unrated + demand.items - self._count_unrated_max(record, demand)
        likely_ppm = _estimate_share_ppm(own, faults, max(0, excess) if demand.will_judge else 0)
        if record.was_last_wrong or (is_seen and not own.total):
            doubts = _count_disappointments(own) + faults.wrong + record.unrated
        elif faults.wrong and not own.total:  # a mere report is soon put to the test
            doubts = 1 + record.unrated
        else:  # where a rating is certain to follow, the next trial need not wait long
            doubts = min(excess, 2) if demand.will_judge else excess
        is_trusted = doubts <= 0
        if not is_trusted and demand.items <= TRIAL_INPUTS:
            is_trusted = self._count_orders() - chosen_at >= PAUSES[min(doubts, len(PAUSES)) - 1]
        right_ppm = PPM if is_trusted else likely_ppm
        if not (is_trusted or own.total or excess > 0):  # its faults are all that is known
            is_trusted, right_ppm = True, faults.generous_ppm
        return Estimate(seller, price, own, faults, right_ppm, likely_ppm, is_trusted)

    def _count_unrated_max(self, record: TrackRecord, demand: OrderDemand) -> int:
        """A buyer that rates only a sample must give more inputs on trust to learn as much."""
        if demand.will_judge:
            return _count_allowance(record)
        delivered = sum(each.delivered for each in self._records.values())
        rated = sum(each.totals.total for each in self._records.values())
        one_in = min(max(1, delivered // max(1, rated)), _SAMPLE_ONE_IN_MAX)
        return one_in * _count_allowance(record)

    def _find_faults(
        self, seller: bytes, rivals: Collection[bytes], *, can_test: bool
    ) -> tuple[AnswerCounts, bool, int]:
        """The faults with which a seller begins, whether this buyer has seen them itself, and the
        last order that was meant for any key of the seller's owner."""
        hearsay = self._hearsay
        family = hearsay.find_family(seller)
        keys = {key for key in self._records if hearsay.find_family(key) == family}
        keys.update((seller, *hearsay.keys_by_family.get(family, ())))
        records = {key: self._records[key] for key in keys if key in self._records}
        seen = add_counts(
            record.current
            for key, record in records.items()
            if key != seller and record.current.generous_ppm < _FAULTY_PPM
        )
        if seen.total:
            return seen, True, max(record.chosen_at for record in records.values())
        reports = (hearsay.weigh(key, rivals, can_test=can_test) for key in keys)
        heard = add_counts(each for each in reports if each.generous_ppm < _FAULTY_PPM)
        return heard, False, records[seller].chosen_at if seller in records else 0


def _estimate_share_ppm(own: AnswerCounts, faults: AnswerCounts, waiting: int) -> int:
    """The share of right answers of a seller that is not on trust."""
    if not own.total:  # the orders that are `waiting` for ratings spread over the unknown sellers
        return min(PPM // 2, faults.generous_ppm) * KNOWN_RATINGS // (KNOWN_RATINGS + waiting)
    # A guesser is as cheap as the best seller if it is free, so a little luck must not help it.
    return own.mean_ppm if own.mean_ppm > _GUESSING_PPM else own.mean_ppm - own.error_ppm


def _count_disappointments(own: AnswerCounts) -> int:
    """The wrong answers that lengthen a seller's pause. A short, mixed record may be bad luck."""
    is_undecided = own.right >= own.wrong and own.total < _UNDECIDED_RATINGS
    return min(own.wrong, 2) if is_undecided else own.wrong


def _count_allowance(record: TrackRecord) -> int:
    """The inputs that a seller may have on trust. They grow with its right answers."""
    if record.was_last_wrong and record.current.generous_ppm < _FAULTY_PPM:
        return TRIAL_INPUTS
    earned = record.totals.right // _AHEAD_PART if record.current.right >= KNOWN_RATINGS else 0
    return max(min(TRIAL_INPUTS + record.current.right, KNOWN_RATINGS), earned)


def _is_as_good(rival: Estimate, best: Estimate) -> bool:
    """Whether nothing shows that `rival` is right less often than `best`."""
    if rival.right_ppm + _EQUAL_PPM >= best.right_ppm:
        return True
    if min(rival.own.total, best.own.total) < 2 * KNOWN_RATINGS:
        return False
    error_ppm = max(rival.own.error_ppm, best.own.error_ppm)
    return rival.own.mean_ppm + error_ppm + _EQUAL_PPM >= best.own.mean_ppm


def _drop_overpriced(sellers: list[Estimate]) -> list[Estimate]:
    """Drop those who ask far more than a seller that may be good, or a newcomer could post a huge
    price and collect it as a trial after any rival's mistake."""
    prices = [each.price for each in sellers if not each.is_guessing]
    if not prices:
        return sellers
    price_max = compute_retry_price_max(min(prices))
    return [x for x in sellers if x.price <= price_max or x.own.right >= KNOWN_RATINGS]

"""Learns the price of a seller that charges by run time. The seller always bids that price.

Buyers state an expected run time for each task. The price of one stated second is the owner's rate
x speed x markup.

Speed is the time that this machine really takes for one stated second. A seller that is too
expensive wins no runs to learn from, so its speed moves back towards 1 with each auction that
another seller wins. Tasks that pay for the time actually used do not affect the speed. The markup
is the factor that would have earned most against the rival bids of recent auctions; in second-price
auctions that factor is 1.
"""

import math
from collections import deque
from dataclasses import dataclass

from crdt.facts import Awarded, TaskTerms

SPEED_MAX = 4.0
"""The speed stays between 1/SPEED_MAX and SPEED_MAX, whatever buyers state."""
SPEED_DECAY = 0.01
"""Each lost auction moves the speed towards 1 by this fraction."""
PRIOR_RUNS = 2
"""The initial speed of 1 weighs as much as this many runs."""
AVERAGED_RUNS = 20
"""The speed is a moving average over about this many runs."""
ERRORS_MIN = 3
"""The price follows the speed only once that has moved by this many standard errors. Run times
scatter, and each new price costs a fee.
"""
TINY_PARTS = 16
"""A run whose stated time is below 1/TINY_PARTS of the usual one gets less weight. It costs its
buyer next to nothing, and must not set the price of long runs.
"""
PAST_AUCTIONS_MAX = 64
MARKUPS = tuple(1 + n / 20 for n in range(11))
CHANGE_MIN, RAISE_MAX = 1.05, 1.15
"""The smallest and the largest factor of one price change. Buyers' budgets and check fees leave
room for two raises by RAISE_MAX: one that is pending when a task opens, and one after that.
"""
RAISE_WAIT_MS_MAX = 3_600_000
"""A further raise waits until the tasks opened before the last raise have ended. Anybody can keep a
task open, so after this time the price may rise anyway, up to the owner's rate.
"""
TURNOVER_FEES = 100
"""Publishing a price costs a fee. So the price changes again only after tasks worth this many fees
have been auctioned.
"""


@dataclass(frozen=True, slots=True)
class _PastAuction:
    """A past auction: the task's stated seconds, the lowest rival bid, and whether the winner was
    paid its own bid (first price).
    """

    seconds: float
    rival_bid: int
    at_bid: bool


class Learner:
    """Learns one capability's price. `rate` is the price that the owner set, and `posted` the price
    now offered. Both are in millionths of a credit for a second.
    """

    def __init__(self, me: bytes, rate: int) -> None:
        self._me = me
        self.rate = rate
        self.posted = rate
        self.speed = 1.0
        self._runs = float(PRIOR_RUNS)
        self._usual_us = 0.0
        self._priced_speed = 1.0
        self._variance = 0.0
        self._past_auctions: deque[_PastAuction] = deque(maxlen=PAST_AUCTIONS_MAX)
        self._turnover = self._raised_ms = 0

    def note_run(self, terms: TaskTerms, run_us: int) -> None:
        """Learn from this node's run of a whole task, as its seller or its checker."""
        if terms.run_us and run_us:
            stated_us = terms.run_us * (terms.items or 1)
            ratio = min(max(run_us / stated_us, 1 / SPEED_MAX), SPEED_MAX)
            usual_us = self._usual_us or stated_us
            share = min(1, stated_us / usual_us)
            self._usual_us = usual_us + share * (stated_us - usual_us) / AVERAGED_RUNS
            weight = min(1, TINY_PARTS * share)
            self._runs = min(self._runs + weight, AVERAGED_RUNS)
            step = weight / self._runs
            deviation = ratio - self.speed
            self.speed += step * deviation
            self._variance = (1 - step) * (self._variance + step * deviation**2)
            self._update_priced_speed()

    def _update_priced_speed(self) -> None:
        """Use the measured speed for pricing once it differs significantly from the speed
        in use.
        """
        # A moving mean whose newest value has the weight 1/n is as exact as a mean of 2n-1 values.
        error = math.sqrt(self._variance / (2 * self._runs - 1))
        if abs(self.speed - self._priced_speed) > ERRORS_MIN * error:
            self._priced_speed = self.speed

    def note_award(self, terms: TaskTerms, award: Awarded) -> None:
        if not terms.run_us:
            return
        self._turnover += award.price
        if award.winner != self._me:
            self.speed += SPEED_DECAY * (1 - self.speed)
            self._update_priced_speed()
        # Skip auctions without a rival bid: they would only teach the seller to ask the buyer's
        # whole budget.
        if rivals := [bid.price for bid in award.bids if bid.bidder != self._me]:
            seconds = terms.run_us * (terms.items or 1) / 1e6
            self._past_auctions.append(
                _PastAuction(seconds, min(rivals), terms.mechanism == "first_price")
            )
        elif self._past_auctions:
            self._past_auctions.popleft()

    def choose_markup(self) -> float:
        rate = self.rate * self._priced_speed / 1e6

        def compute_profit(auction: _PastAuction, markup: float) -> float:
            pay = markup * rate * auction.seconds if auction.at_bid else auction.rival_bid
            return pay - rate * auction.seconds

        def sum_profits(markup: float) -> float:
            won = (
                auction
                for auction in self._past_auctions
                if markup * rate * auction.seconds <= auction.rival_bid - 1
            )
            return sum(compute_profit(auction, markup) for auction in won)

        return max(MARKUPS, key=sum_profits)

    def revise(self, fee: int, now_ms: int, oldest_ms: int) -> bool:
        """Change `posted` if a change is due, and return whether it changed. `fee` is the cost of
        publishing a price, and `oldest_ms` is when the oldest open task was opened.
        """
        if self._turnover < TURNOVER_FEES * max(1, fee):
            return False
        new_price = max(
            self.rate * self._priced_speed * self.choose_markup(), self.posted / RAISE_MAX
        )
        new_price = min(new_price, self.posted * RAISE_MAX)
        has_task_from_before_raise = oldest_ms <= self._raised_ms
        if has_task_from_before_raise:
            is_overdue = now_ms >= self._raised_ms + RAISE_WAIT_MS_MAX
            new_price = min(new_price, max(self.posted, self.rate if is_overdue else 0))
        # Round to two digits, so that sellers with similar prices share a bucket in the committee's
        # index of sellers.
        new_price = max(1, int(float(f"{new_price:.2g}")))
        if 1 / CHANGE_MIN < new_price / self.posted < CHANGE_MIN:
            return False
        if new_price > self.posted:
            self._raised_ms = now_ms
        self.posted = int(new_price)
        self._turnover = 0
        return True

    def explain(self) -> str:
        markup = self.choose_markup()
        text = f"it asks {self.posted / 1e6:g} for a second: your rate is {self.rate / 1e6:g}"
        if self._usual_us:
            text += f", and this machine takes {self.speed:.2f} times the stated time"
        if markup > 1:
            text += f"; {markup - 1:.0%} more would have earned most against rivals"
        return text

"""Chooses the seller of each call, by price, expected finish, failures and reputation."""

from collections.abc import Sequence
from dataclasses import dataclass

from crdt.reputation import PPM
from protocols.calls.messages import Quote
from protocols.calls.rates import MICRO, Rates

FIRST_BYTE_US_FLOOR = 50_000
"""Added to each measured time, so that a few milliseconds cannot outweigh a doubled price."""
SPREAD_FACTOR = 3
"""If the best seller is busy, a call goes to one that ranks at most this many times worse."""
HISTORY_MS = 60_000
"""How long a measured latency counts, and how long failures count after a seller's pause."""
PAUSE_MS = 1_000
PAUSE_MS_MAX = 600_000
CHEAT_PAUSE_MS = 86_400_000
STALL_MS, STALL_FACTOR = 10_000, 10
"""If a caller gives up after at least STALL_MS without output, the seller is paused for
STALL_FACTOR times that wait.
"""
RETRY_PRICE_FLOOR = 100 * MICRO
UNKNOWN_MARKUP_PPM = 250_000
"""A seller with a score of 0 ranks as if it cost this much more than one with a perfect score. No
score is lower than a new key's, so dropping a key gains nothing."""
WRONG_WORK_FACTOR = 6
"""Each witness of wrong work beyond the first adds so many times the price, as in an auction."""


@dataclass(slots=True)
class CallExperience:
    """A buyer's experience with one seller of one capability or model."""

    seller: bytes
    rates: Rates | None = None
    """The seller's latest quote; None if it declined or has not answered."""
    window: int = 1
    slots: int = 1
    context: int = 0
    """The model's context length, or 0 if unknown."""
    under_way: int = 0
    first_byte_us: int | None = None
    """A moving average of the time to the first byte."""
    measured_ms: int = 0
    failures: int = 0
    """The number of recent failures; each success halves it."""
    paused_until_ms: int = 0
    note: str = ""
    """Why the seller last declined or failed."""
    quote: Quote | None = None
    """The seller's whole latest answer. It stays when `rates` is reset."""
    quoted_ms: int = 0
    under_way_at_quote: int = 0
    score_ppm: int = 0
    """The seller's reputation for direct work."""
    loss_ppm: int = 0
    """The share of its runs that are expected to be lost, late or wrong."""
    witnesses_ppm: int = 0
    """The buyers that report wrong work of any kind, in millionths of a witness."""
    plain_until_ms: int = 0
    """Until then it gets no order's `preferred` input, since it has failed at one."""

    def note_quote(self, quote: Quote, now_ms: int) -> None:
        self.quote = quote
        self.quoted_ms = now_ms
        self.under_way_at_quote = self.under_way

    def estimate_finish_ppm(self, now_ms: int) -> int:
        """The time until a new call would end, in millionths of its run time, given the calls of
        other buyers. A seller that has stated no load lately counts as idle."""
        quote = self.quote
        if quote is None or not quote.capacity or now_ms >= self.quoted_ms + HISTORY_MS:
            return PPM
        ahead = quote.capacity.queue + 1 - quote.capacity.free_slots - self.under_way_at_quote
        slots = quote.slots or max(1, quote.window // 2)
        return PPM + PPM * max(0, ahead) // slots

    def rank(self, price: int, now_ms: int) -> int:
        """Weigh a price by the expected finish, recent failures and reputation; lower is better."""
        return self.weigh(price, now_ms) * self.estimate_finish_ppm(now_ms)

    def weigh(self, price: int, now_ms: int) -> int:
        """Weigh a price by recent failures, reputation and wrong work."""
        failures = self.failures if now_ms < self.paused_until_ms + HISTORY_MS else 0
        markup_ppm = PPM + UNKNOWN_MARKUP_PPM * (PPM - self.score_ppm) // PPM
        markup_ppm += WRONG_WORK_FACTOR * max(0, self.witnesses_ppm - PPM)
        return (price + 1) * markup_ppm * max(1, failures)

    def note_first_byte(self, waited_us: int, now_ms: int) -> None:
        before = self.first_byte_us if now_ms < self.measured_ms + HISTORY_MS else None
        self.measured_ms = now_ms
        self.first_byte_us = waited_us if before is None else (3 * before + waited_us) // 4

    def note_success(self) -> None:
        self.failures //= 2

    def note_failure(self, reason: str, now_ms: int, *, has_cheated: bool = False) -> None:
        """Count a failure and pause the seller. Calls that fail together count once."""
        if now_ms >= self.paused_until_ms:
            self.failures += 1
        doublings = min(max(self.failures - 1, 0), 16)
        pause_ms = min(PAUSE_MS << doublings, PAUSE_MS_MAX)
        until_ms = now_ms + (CHEAT_PAUSE_MS if has_cheated else pause_ms)
        if until_ms >= self.paused_until_ms:
            self.paused_until_ms = until_ms
            self.note = reason

    def note_hang_up(self, waited_ms: int, now_ms: int) -> None:
        """Pause a seller whose caller gave up after a long wait for output. Ranking alone would not
        help: no measured time outweighs a price of 0.
        """
        until_ms = now_ms + min(STALL_FACTOR * waited_ms, PAUSE_MS_MAX)
        if waited_ms >= STALL_MS and until_ms > self.paused_until_ms:
            self.paused_until_ms = until_ms
            self.note = f"it sent no output in {waited_ms // 1000} s"

    def is_barred(self, now_ms: int) -> bool:
        """Whether the seller is excluded for recent cheating. Other failures only rank it last."""
        return self.paused_until_ms > now_ms + PAUSE_MS_MAX


def compute_retry_price_max(first: int) -> int:
    """The highest price at which an input that one seller rejected is retried at another. `first`
    is the first seller's price. Without a limit, a seller could post a huge price and collect it
    for every faulty input.
    """
    return max(SPREAD_FACTOR * first, RETRY_PRICE_FLOOR)


def choose(
    priced: Sequence[tuple[CallExperience, int]], now_ms: int, familiar: bytes | None = None
) -> CallExperience | None:
    """Choose the seller for a call from (record, price) pairs. None means that no suitable seller
    is free, and the caller should wait for a call to end.

    `familiar` is the seller that served the conversation so far, and has its prompt cached. Paused
    sellers are tried only if all are paused. A seller without a recent measurement counts as the
    fastest, so that one slow answer does not rule it out for good.
    """
    if not priced:
        return None
    unpaused = [(record, price) for record, price in priced if record.paused_until_ms <= now_ms]
    candidates = unpaused or priced
    cheapest = min(price for _, price in candidates)
    for record, price in candidates:
        if record.seller == familiar and price <= SPREAD_FACTOR * cheapest:
            return record if record.under_way < record.window else None
    fastest = min(
        (seller.first_byte_us for seller, _ in candidates if seller.first_byte_us is not None),
        default=0,
    )

    def rank(record: CallExperience, price: int) -> int:
        is_known = record.under_way or now_ms < record.measured_ms + HISTORY_MS
        latency_us = record.first_byte_us if is_known and record.first_byte_us else fastest
        return record.rank(price, now_ms) * (FIRST_BYTE_US_FLOOR + latency_us)

    ranks = [(rank(record, price), record) for record, price in candidates]
    limit = SPREAD_FACTOR * min(score for score, _ in ranks)
    free = [
        (score, seller)
        for score, seller in ranks
        if score <= limit and seller.under_way < seller.window
    ]
    # A seller allows twice as many calls (`window`) as it can run at once. Prefer sellers with less
    # than half of that under way, where the call would not queue.
    idle = [(score, seller) for score, seller in free if 2 * seller.under_way < seller.window]
    if not free:
        return None
    _, best = min(idle or free, key=lambda ranked: ranked[0])
    return best

"""Detects anomalies of a committee's market, sellers and members, by a bounded fold over its log.

An anomaly is a reason to look, never a verdict, and changes nothing. Each rule compares a subject
with its own past or with the others of its kind, so what everybody does counts as usual.
docs/reference/anomalies.md says for each rule how an honest subject may trigger it.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Literal

from crdt.facts import (
    COMMON,
    Accepted,
    AuctionBidCommitted,
    AuctionCancelled,
    AuctionEnded,
    Awarded,
    BidCommitted,
    BiddingOpened,
    BidRevealed,
    Fact,
    Paid,
    Settled,
    TaskEnded,
    TaskOpened,
    Unsold,
    WorkAnswered,
    WorkCommitted,
    WorkRevealed,
    is_transit_account,
)
from crdt.stake import OWNED_BUCKETS
from crdt.tasks import get_task
from protocols.bounded import put_newest
from protocols.extras.anomalies.rates import SUBJECTS_MAX, TrialRates, Unusual
from protocols.extras.anomalies.robust import PPM, compute_median, find_high, find_low

Kind = Literal[
    "fails_often",
    "slower_than_before",
    "slower_than_others",
    "price_jump",
    "withholds_bids",
    "never_disagrees",
    "pays_little",
    "drains",
    "seldom_votes",
    "view_changes",
]
Unit = Literal["ppm", "ms", "credits"]

ACCOUNTS_MAX: Final = 65_536
"""The most accounts whose credits are tracked; the one that was inactive for longest is dropped."""
OPEN_MAX: Final = 16_384
"""The most open tasks, and open auctions, that are tracked."""
PAST_MAX: Final = 64
"""The length of each history of prices or run times."""
NEWEST: Final = 8
"""The median of this many newest values is compared with the values before them."""
PAST_MIN: Final = 16
AGREEMENTS_MIN: Final = 8
FAIL_FLOOR_PPM: Final = 50_000
BIDS_MIN: Final = 6
WITHHOLD_FLOOR_PPM: Final = 20_000
VERDICTS_MIN: Final = 16
ANSWERS_MIN: Final = 6
PAYS_LITTLE_FLOOR_PPM: Final = 100_000
SLOW_SLACK_MS: Final = 2_000
PRICE_SLACK_PPM: Final = 500_000
DRAINED_PPM: Final = 100_000
"""An account is reported as drained when it owns less than this share of its peak."""
DRAIN_MIN: Final = 1_000
PROOFS_MIN: Final = 64
VOTES_SHARE_PPM: Final = 250_000
"""A member is reported if it signs the proofs of committed batches at less than this share of the
other members' rate.
"""
VIEW_FLOOR_PPM: Final = 10_000


@dataclass(frozen=True, slots=True)
class Anomaly:
    """One finding: `subject` shows the value `observed`, where `low` to `high` would be usual.

    `subject` is an account, or empty for the committee as a whole. A bound of None is open. `count`
    is the number of observations, `about` the capability concerned, if any, and `since_ms` the
    agreed time of the first unusual observation.
    """

    kind: Kind
    subject: bytes
    about: bytes | None
    unit: Unit
    observed: int
    low: int | None
    high: int | None
    count: int
    since_ms: int


@dataclass(slots=True)
class _Task:
    """A task under way, as far as the rules need it."""

    capability: bytes
    committed_bidders: set[bytes]
    revealed_bidders: set[bytes]
    executor: bytes = b""
    awarded_ms: int = 0
    outputs: dict[bytes, bytes] | None = None
    items: int = 1
    is_uniform: bool = True
    """False if the buyer states the run time or brings files, such as its own code: the prices and
    times of such tasks differ by design."""


class AnomalyWatch:
    """Collects the statistics. Pass the log's records (facts) to `apply` in order, and each batch's
    signers to `note_votes`. `list_anomalies` returns the findings.
    """

    def __init__(self) -> None:
        self._tasks: dict[bytes, _Task] = {}
        self._auction_bidders: dict[bytes, set[bytes]] = {}
        self._failures = TrialRates()
        self._withheld = TrialRates()
        self._verdicts = TrialRates()
        self._low_payments = TrialRates()
        self._votes = TrialRates()
        self._view_changes = TrialRates()
        self._run_times: dict[tuple[bytes, bytes], deque[tuple[int, int]]] = {}
        """By (capability, seller): when each result was committed, and how long after the award."""
        self._prices: dict[bytes, deque[tuple[int, int]]] = {}
        self._net_gains: dict[bytes, int] = {}
        self._peak_gains: dict[bytes, tuple[int, int]] = {}
        """`_net_gains` is each account's net gain since it was first seen; `_peak_gains` its peak,
        with the time.
        """
        self._pass_through: dict[bytes, bool] = {}
        """Accounts that only pass a sum on, as the temporary account of an invitation does: they
        first appeared as a payee, and have paid only new accounts, but for one last payment. The
        value is whether they have made that payment.
        """
        self._place: tuple[int, int] | None = None

    def apply(self, fact: Fact, time_ms: int) -> None:
        """Count a fact that came true at agreed time `time_ms`."""
        match fact:
            case TaskOpened():
                opened = _Task(fact.capability, set(), set(), items=fact.terms.items or 1)
                opened.is_uniform = not (fact.terms.run_us or fact.terms.files)
                put_newest(self._tasks, fact.task, opened, OPEN_MAX)
            case TaskEnded():
                self._tasks.pop(fact.task, None)
            case WorkAnswered() if not fact.silent:
                pays_under_half = 2 * fact.paid_ppm < PPM
                self._low_payments.note(fact.requester, time_ms, pays_under_half)
            case AuctionBidCommitted() if fact.commitment is not None:
                if fact.auction not in self._auction_bidders:
                    put_newest(self._auction_bidders, fact.auction, set(), OPEN_MAX)
                self._auction_bidders[fact.auction].add(fact.bidder)
            case AuctionCancelled():
                self._auction_bidders.pop(fact.auction, None)
            case AuctionEnded():
                for bidder in self._auction_bidders.pop(fact.auction, ()):
                    self._withheld.note(bidder, time_ms, bidder in fact.silent)
        task = self._tasks.get(get_task(fact) or b"")
        if task is not None:
            self._count(task, fact, time_ms)
        self._count_moves(fact, time_ms)

    def note_votes(
        self, time_ms: int, epoch: int, view: int, voters: set[bytes], members: Iterable[bytes]
    ) -> None:
        """Record which `members` signed the commit proof of a batch (`voters`), and in
        which view.
        """
        if self._place is not None:
            last_epoch, last_view = self._place
            if last_epoch != epoch:
                self._votes = TrialRates()  # former members cannot vote, and views restart at 0
            else:
                self._view_changes.note(b"", time_ms, view > last_view)
        self._place = (epoch, view)
        for member in members:
            self._votes.note(member, time_ms, member in voters)

    def list_anomalies(self, balances: Mapping[bytes, int]) -> list[Anomaly]:
        """The current anomalies, in a fixed order. `balances` holds each account's total
        credits.
        """
        anomalies = [
            *self._list_rate_anomalies(),
            *self._list_slow_sellers(),
            *self._list_price_jumps(),
        ]
        anomalies += self._list_drains(balances)
        return sorted(
            anomalies, key=lambda anomaly: (anomaly.kind, anomaly.subject, anomaly.about or b"")
        )

    # --- counting ----------------------------------------------------------------------------

    def _count(self, task: _Task, fact: Fact, time_ms: int) -> None:
        match fact:
            case BiddingOpened():
                task.committed_bidders.clear()
                task.revealed_bidders.clear()
                task.executor = b""
                task.outputs = None
            case BidCommitted() if fact.commitment is not None:
                task.committed_bidders.add(fact.bidder)
            case BidRevealed():
                task.revealed_bidders.add(fact.bidder)
            case Awarded():
                self._count_bids(task, time_ms)
                task.executor = fact.winner
                task.awarded_ms = time_ms
                task.outputs = {}
                if task.is_uniform:
                    prices = self._prices.get(task.capability) or deque(maxlen=PAST_MAX)
                    prices.append((time_ms, fact.price // task.items))
                    put_newest(self._prices, task.capability, prices, SUBJECTS_MAX)
            case Unsold():
                self._count_bids(task, time_ms)
            case WorkCommitted() if (
                fact.party == task.executor and task.items == 1 and task.is_uniform
            ):
                key = (task.capability, task.executor)
                times = self._run_times.get(key) or deque(maxlen=PAST_MAX)
                times.append((time_ms, time_ms - task.awarded_ms))
                put_newest(self._run_times, key, times, SUBJECTS_MAX)
            case WorkRevealed() if task.outputs is not None:
                task.outputs[fact.party] = fact.output
            case Accepted() if task.outputs is not None:
                self._count_verdicts(task, time_ms)
            case Settled():
                is_failure = fact.grade in ("poor", "byzantine")
                self._failures.note(fact.executor, time_ms, is_failure)

    def _count_bids(self, task: _Task, time_ms: int) -> None:
        for bidder in sorted(task.committed_bidders):
            self._withheld.note(bidder, time_ms, bidder not in task.revealed_bidders)
        task.committed_bidders.clear()

    def _count_verdicts(self, task: _Task, time_ms: int) -> None:
        """Record for each checker whether its output differed from the seller's."""
        outputs = task.outputs or {}
        seller_output = outputs.get(task.executor)
        for party, output in sorted(outputs.items()):
            if party != task.executor and seller_output is not None:
                self._verdicts.note(party, time_ms, output != seller_output)

    def _count_moves(self, fact: Fact, time_ms: int) -> None:
        for move in fact.moves:
            if move.source == move.target:
                continue
            gains = ((move.source, -move.amount), (move.target, move.amount))
            for account, gain in gains:
                if account == COMMON or is_transit_account(account):
                    continue
                if move.target != COMMON:  # not a fee
                    self._track_pass_through(account, fact)
                net = self._net_gains.get(account, 0) + gain
                peak, peak_ms = self._peak_gains.get(account, (0, time_ms))
                put_newest(self._net_gains, account, net, ACCOUNTS_MAX)
                if net >= peak:
                    peak = net
                    peak_ms = time_ms
                put_newest(self._peak_gains, account, (peak, peak_ms), ACCOUNTS_MAX)

    def _track_pass_through(self, account: bytes, fact: Fact) -> None:
        made_last_payment = self._pass_through.pop(account, True)
        if isinstance(fact, Paid):
            is_payer = account == fact.account
            if is_payer and not made_last_payment:
                pays_known_account = fact.to in self._net_gains
                put_newest(self._pass_through, account, pays_known_account, ACCOUNTS_MAX)
            elif not is_payer and account not in self._net_gains:
                put_newest(self._pass_through, account, False, ACCOUNTS_MAX)

    # --- reporting ---------------------------------------------------------------------------

    def _list_rate_anomalies(self) -> Iterator[Anomaly]:
        high: tuple[tuple[Kind, TrialRates, int, int], ...] = (
            ("fails_often", self._failures, AGREEMENTS_MIN, FAIL_FLOOR_PPM),
            ("withholds_bids", self._withheld, BIDS_MIN, WITHHOLD_FLOOR_PPM),
            ("pays_little", self._low_payments, ANSWERS_MIN, PAYS_LITTLE_FLOOR_PPM),
            ("view_changes", self._view_changes, PROOFS_MIN, VIEW_FLOOR_PPM),
        )
        for kind, rates, trials_min, floor_ppm in high:
            for unusual in rates.find_high(trials_min=trials_min, floor_ppm=floor_ppm):
                yield _make_rate_anomaly(kind, unusual, is_high=True)
        for unusual in self._verdicts.find_low(trials_min=VERDICTS_MIN):
            if unusual.hits == 0:
                yield _make_rate_anomaly("never_disagrees", unusual, is_high=False)
        for unusual in self._votes.find_low(trials_min=PROOFS_MIN, share_ppm=VOTES_SHARE_PPM):
            yield _make_rate_anomaly("seldom_votes", unusual, is_high=False)

    def _list_slow_sellers(self) -> Iterator[Anomaly]:
        by_capability: dict[bytes, dict[bytes, int]] = {}
        for (capability, executor), times in self._run_times.items():
            newest = [took_ms for _, took_ms in times][-NEWEST:]
            if len(newest) == NEWEST:
                by_capability.setdefault(capability, {})[executor] = compute_median(newest)
            past = [took_ms for _, took_ms in times][:-NEWEST]
            if len(past) >= PAST_MIN:
                high = find_high(past, slack=SLOW_SLACK_MS, slack_ppm=PPM)
                yield from self._compare_time("slower_than_before", capability, executor, high)
        for capability, medians in by_capability.items():
            for executor in medians:
                others = [median for key, median in medians.items() if key != executor]
                if len(others) >= 2:
                    high = find_high(others, slack=SLOW_SLACK_MS, slack_ppm=PPM)
                    yield from self._compare_time("slower_than_others", capability, executor, high)

    def _compare_time(
        self, kind: Kind, capability: bytes, executor: bytes, high: int
    ) -> Iterator[Anomaly]:
        newest = list(self._run_times[capability, executor])[-NEWEST:]
        observed = compute_median([took_ms for _, took_ms in newest])
        if observed > high:
            since_ms = next(at_ms for at_ms, took_ms in newest if took_ms > high)
            count = len(newest)
            yield Anomaly(kind, executor, capability, "ms", observed, None, high, count, since_ms)

    def _list_price_jumps(self) -> Iterator[Anomaly]:
        for capability, points in self._prices.items():
            prices = [price for _, price in points]
            past = prices[:-NEWEST]
            newest = prices[-NEWEST:]
            if len(past) < PAST_MIN:
                continue
            high = find_high(past, slack=1, slack_ppm=PRICE_SLACK_PPM)
            low = max(0, find_low(past, slack=1, slack_ppm=PRICE_SLACK_PPM))
            observed = compute_median(newest)
            if not low <= observed <= high:
                times = [at_ms for at_ms, price in points if not low <= price <= high]
                figures = (observed, low, high, len(newest), times[0])
                yield Anomaly("price_jump", b"", capability, "credits", *figures)

    def _list_drains(self, balances: Mapping[bytes, int]) -> Iterator[Anomaly]:
        for account, (peak_gain, at_ms) in self._peak_gains.items():
            owned = balances.get(account, 0)
            if account in self._pass_through and owned == self._net_gains[account]:
                continue  # the account only passed on a sum that it was given
            peak = owned + peak_gain - self._net_gains[account]
            low = peak * DRAINED_PPM // PPM
            if peak >= DRAIN_MIN and owned < low:
                yield Anomaly("drains", account, None, "credits", owned, low, None, 1, at_ms)


def count_owned(balances: Iterable[tuple[bytes, str, int]]) -> dict[bytes, int]:
    """Each account's total credits, from (account, bucket, amount) rows of the ledger."""
    owned: dict[bytes, int] = {}
    for account, bucket, amount in balances:
        if bucket in OWNED_BUCKETS and not is_transit_account(account):
            owned[account] = owned.get(account, 0) + amount
    return owned


def _make_rate_anomaly(kind: Kind, unusual: Unusual, *, is_high: bool) -> Anomaly:
    observed = unusual.hits * PPM // unusual.trials
    low, high = (None, unusual.usual_ppm) if is_high else (unusual.usual_ppm, None)
    bounds = (observed, low, high, unusual.trials, unusual.since_ms)
    return Anomaly(kind, unusual.subject, None, "ppm", *bounds)

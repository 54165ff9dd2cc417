"""Measures two features under the real rules: sellers that learn prices, and second copies of work.

    python -m devnet.experiments.learning

Runs are simulated, and prices are those of a new node. Each figure has a control: the same market
and seed with that one feature off.

A learner is a seller that adjusts its price to the auctions that it sees. A second copy is a
duplicate task, which the buyer opens when the first one's run is unusually slow.
"""

import math
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import product
from statistics import mean, median, stdev
from typing import Literal

from msgspec import UNSET

from crdt.facts import Awarded, Fact, TaskEnded, TaskTerms, WorkCommitted
from crdt.facts.tasks import Mechanism
from devnet.sim.market.crowd import CAPABILITY, HonestMarket
from node.home.config import NEW_HOME, AgentConfig
from protocols.agents.strategies import Cost
from protocols.genesis import PPM, Parameters
from protocols.ledger.operations.operation import Offer
from protocols.ledger.operations.tasks import CancelTask
from protocols.ledger.task_terms import compute_time_price
from protocols.tasks.forecast import copies
from protocols.tasks.forecast.history import TaskStatistics, TaskStats
from protocols.tasks.forecast.learner import Learner
from protocols.tasks.quotes import QuotedSeller, RequestedTerms, SellerSupply, make_quote

RATE = NEW_HOME["agent", "price_per_run_second"]
"""The credits that one second of run time costs every seller."""
FLAT = AgentConfig().price_base
"""The flat price. It applies if a task states no run time, or if a seller has no price
per second.
"""
Pricing = int | Literal["rate"] | None
"""How a seller sets prices: a number is a flat price, "rate" is a fixed RATE per second, and None
means that the seller learns its price.
"""
MACHINES = ((0.5, 1, 1), (1, 1, 1), (2, 1, 1))
"""Three markets, each with three sellers' relative run times. The first seller is faster than its
rivals in the first market, equal in the second, and slower in the third.
"""
SHORT_S, LONG_S = 10, 100
"""Mean run times. A short run costs about one credit, the least price; a long one about FLAT."""
SEEDS = range(1, 6)
"""Seed 0 served to develop the learner, so the reported gains leave it out."""
_SPREAD = 11
"""The ratio of the largest input to the smallest. Run times are proportional to size,
within 30 %.
"""
_INPUT_BYTES_MIN = 1_000
STALLED = 0.03
STALL_MS = 15_000
RUN_MS = 3_000


class _Timed(HonestMarket):
    """A simulated committee in which a seller's run of a task takes `draw_ms(seller, task)` ms."""

    def __init__(self, seed: int, draw_ms: Callable[[bytes, bytes], float]) -> None:
        super().__init__(Parameters(work_phase_ms=1_800_000), seed)
        self.history = TaskStatistics(self.buyer)
        self.seen = list[Fact]()
        self._draw_ms = draw_ms
        self._ends: dict[tuple[bytes, bytes], tuple[int, int]] = {}
        self.on_facts = self._note

    def _note(self, facts: Sequence[Fact]) -> None:
        self.history.apply(facts, self.state.time_ms)
        self.seen += facts

    @property
    def track(self) -> TaskStats:
        known = self.history.stats.get(CAPABILITY.id)
        return known.own if known else TaskStats()

    def has_run(self, key: bytes, task: bytes) -> bool:
        if (key, task) not in self._ends:
            ms = max(1, round(self._draw_ms(key, task)))
            self._ends[key, task] = self.state.time_ms + ms, ms
        end_ms, ms = self._ends[key, task]
        if is_over := self.state.time_ms >= end_ms:
            self.runs_us[key] = 1_000 * ms
        return is_over

    def step(self, most_ms: int = 600_000) -> None:
        """Let all sellers act, then advance the time to the end of the next run, by `most_ms` at
        most.
        """
        self._asked.update(dict.fromkeys(self.members))
        self.finish()
        now_ms = self.state.time_ms
        tasks = self.state.books.tasks
        self._ends = {at: each for at, each in self._ends.items() if at[1] in tasks}
        if waits := [end - now_ms for end, _ in self._ends.values() if end > now_ms]:
            self.run([], wait_ms=min(most_ms, *waits))


@dataclass(frozen=True, slots=True)
class SaleGains:
    """Credits for each task: what the first seller gained, the price, and the winner's cost.

    The gain is the price less the run's cost for the tasks won, less the fees for new prices. It
    leaves out bonuses, and the pay and the cost of checks."""

    gain: float
    price: float
    cost: float


def sell(
    pricings: Sequence[Pricing],
    tasks: int,
    machines: Sequence[Sequence[float]] = MACHINES,
    mechanism: Mechanism = "vickrey",
    seed: int = 0,
    mean_s: float = LONG_S,
) -> SaleGains:
    """Let three sellers bid for `tasks` tasks on each set of `machines`; return the means."""
    markets = (_sell(pricings, tasks, each, mechanism, seed, mean_s) for each in machines)
    return SaleGains(*map(mean, zip(*(row for rows in markets for row in rows), strict=True)))


def _sell(
    pricings: Sequence[Pricing],
    tasks: int,
    slowness: Sequence[float],
    mechanism: Mechanism,
    seed: int,
    mean_s: float,
) -> Iterator[tuple[float, int, float]]:
    """Yield the fields of `SaleGains` for each task.

    As on a node, a learner sees the times of its own runs, both as the seller and as a checker.
    """
    rng = random.Random(seed)
    seconds = 0.0
    crowd: _Timed = _Timed(seed, lambda key, _: 1e3 * seconds * slowness[crowd.members.index(key)])
    *sellers, spare = crowd.members
    crowd.run([(spare, Offer(()))])
    fee = crowd.state.parameters.operation_fee
    rate = round(RATE * PPM)
    asked = dict(zip(sellers, pricings, strict=True))
    learners = {key: Learner(key, rate) for key in sellers if asked[key] is None}
    least_s = mean_s * math.log(_SPREAD) / (_SPREAD - 1)
    for _ in range(tasks):
        scale = _SPREAD ** rng.random()
        crowd.input_bytes = size = round(_INPUT_BYTES_MIN * scale)
        seconds = least_s * scale * rng.uniform(0.7, 1.3)
        run_us = crowd.track.find_run_us(size)
        for key, pricing in asked.items():
            posted = learners[key].posted if key in learners else rate
            by_time = compute_time_price(posted, run_us, 1) or FLAT
            crowd.prices[key] = pricing if isinstance(pricing, int) else by_time
        crowd.seen.clear()
        crowd.open(1, 1_000, terms := TaskTerms(mechanism=mechanism, run_us=run_us or UNSET))
        while crowd.state.books.tasks:
            crowd.step()
        (award,) = (fact for fact in crowd.seen if isinstance(fact, Awarded))
        ran = {fact.party for fact in crowd.seen if isinstance(fact, WorkCommitted)}
        cost = RATE * crowd.runs_us[award.winner] / 1e6
        gain = (award.price - cost) * (award.winner == sellers[0])
        for key, learner in learners.items():
            learner.note_award(terms, award)
            if key in ran:
                learner.note_run(terms, crowd.runs_us[key])
            if learner.revise(fee, crowd.state.time_ms, crowd.state.time_ms) and key == sellers[0]:
                gain -= fee
        yield gain, award.price, cost


def divide(tasks: int, pricing: Pricing = None, mean_s: float = LONG_S) -> float:
    """Measure the division of labour when each of three machines is best at one capability.

    Returns the cost of all work, divided by the least possible cost.
    """
    speeds = ((1, 1.5, 2.5), (2.5, 1, 1.5), (1.5, 2.5, 1))

    def cost(pricing: Pricing, slowness: Sequence[float], seed: int) -> float:
        return sell([pricing] * 3, tasks, [slowness], seed=seed, mean_s=mean_s).cost

    found = sum(cost(pricing, each, seed) for seed, each in enumerate(speeds))
    return found / sum(cost(FLAT, (1, 1, 1), seed) for seed in range(len(speeds)))


def hurry(tasks: int, *, has_copies: bool) -> tuple[float, float]:
    """Run tasks of which a few stall, with or without second copies.

    Returns the median duration in seconds of the tasks whose first run stalls, and the mean cost of
    a task.
    """
    rng = random.Random(0)
    first = b""
    stalls = False

    def draw_ms(key: bytes, task: bytes) -> float:
        is_first = task == first and crowd.state.books.tasks[task].executor == key
        is_stalled = stalls if is_first else task != first and rng.random() < STALLED
        return RUN_MS * rng.lognormvariate(0, 0.25) + STALL_MS * is_stalled

    crowd = _Timed(0, draw_ms)
    allowance = copies.CopyBudget()
    stalled = []
    books = crowd.state.books
    cost = Cost(FLAT, second_price=round(RATE * PPM))
    supply = SellerSupply([QuotedSeller(key, True, cost) for key in crowd.members])
    before = books.stake.get(crowd.buyer, "free")
    for number in range(tasks):
        stalls = random.Random(number).random() < STALLED
        terms = TaskTerms(run_us=crowd.track.find_run_us(crowd.input_bytes) or UNSET)
        quote = make_quote(crowd.state, supply, RequestedTerms(crowd.input_bytes, terms))
        crowd.prices = dict.fromkeys(crowd.members, quote.asks[0])
        crowd.open(1, quote.budget, quote.terms)
        (first,) = books.tasks
        allowance.note_awarded()
        took_ms = _race(crowd, allowance if has_copies else copies.CopyBudget(0))
        stalled += [took_ms / 1e3] * stalls
    return median(stalled), (before - books.stake.get(crowd.buyer, "free")) / tasks


def _race(crowd: _Timed, allowance: copies.CopyBudget) -> int:
    """Run the one open task, and open a second copy of it if it is slow and `allowance` permits.

    Returns the milliseconds until either of the two had a result.
    """
    books = crowd.state.books
    copy = b""
    ((first, task),) = books.tasks.items()
    ended_ms = 0
    crowd.seen.clear()
    while books.tasks:
        crowd.step(250)
        settled = {
            x.task for x in crowd.seen if isinstance(x, TaskEnded) and x.outcome == "settled"
        }
        ended_ms = ended_ms or (books.time_ms if settled else 0)
        one = books.tasks.get(first)
        two = books.tasks.get(copy)
        usual_ms = crowd.track.run.forecast(task.input_bytes)
        if loser := copies.choose_task_to_cancel(one, two, has_copy_won=copy in settled):
            crowd.run([(crowd.buyer, CancelTask(loser.id))])
        elif (
            one
            and not copy
            and (
                spec := copies.plan_copy(
                    one, books.time_ms - one.awarded_ms, usual_ms, books.time_ms
                )
            )
            and allowance.take()
        ):
            crowd.open(1, spec.budget, spec.terms)
            *_, copy = books.tasks
    return ended_ms - task.opened_ms


def _compare(
    rival: Pricing,
    tasks: int,
    slowness: Sequence[float],
    way: Mechanism,
    mean_s: float,
    seeds: Sequence[int],
) -> str:
    """The first seller's gain with and without learning, and their difference with its error."""
    learnt, fixed = (
        [sell([own, rival, rival], tasks, [slowness], way, n, mean_s).gain for n in seeds]
        for own in (None, "rate")
    )
    gaps = [one - other for one, other in zip(learnt, fixed, strict=True)]
    error = stdev(gaps) / math.sqrt(len(seeds))
    return f"{mean(learnt):.2f}, without {mean(fixed):.2f}: {mean(gaps):+.2f} ± {error:.2f}"


def main(tasks: int = 600, seeds: Sequence[int] = SEEDS) -> None:
    markets: tuple[tuple[Mechanism, float], ...] = (
        ("vickrey", LONG_S),
        ("vickrey", SHORT_S),
        ("first_price", LONG_S),
    )
    for way, mean_s in markets:
        print(f"{way}, runs of {mean_s} s")
        for rival, slowness in product((None, FLAT), MACHINES):
            rivals = "learning" if rival is None else "flat"
            gains = _compare(rival, tasks, slowness, way, mean_s, seeds)
            print(f"  {rivals} rivals, {slowness[0]} times their time: a learner gains {gains}")
        three = [sell([x] * 3, tasks, [(1, 1, 1)], way, mean_s=mean_s) for x in (None, "rate")]
        learnt, fixed = (each.price / each.cost for each in three)
        print(f"  three equal learners get {learnt:.2f} times the cost, without {fixed:.2f}")
    for mean_s in (LONG_S, SHORT_S):
        learnt, fixed = (divide(tasks, x, mean_s) for x in (None, "rate"))
        print(f"runs of {mean_s} s: work costs {learnt:.2f} of the least, without {fixed:.2f}")
    for has_copies in (False, True):
        seconds, credits = hurry(tasks, has_copies=has_copies)
        print(
            f"copies {has_copies}: stalled tasks take {seconds:.1f} s; {credits:.2f} credits each"
        )


if __name__ == "__main__":
    main()

"""Measures sellers that learn, and second copies, under the real rules with simulated runs.

python -m devnet.experiments.learning
"""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from statistics import mean, median

from msgspec import UNSET

from crdt.facts import Awarded, Fact, TaskEnded, TaskTerms
from crdt.facts.tasks import Mechanism
from devnet.sim.market.crowd import CAPABILITY, Crowd
from protocols.economy.operations.operation import Offer
from protocols.economy.operations.tasks import CancelTask
from protocols.economy.task_terms import compute_time_price
from protocols.forecast import copies
from protocols.forecast.history import History, Track
from protocols.forecast.learner import Learner
from protocols.genesis import Parameters

RATE = 10
"""The credits that a second is worth to every owner. A run takes ten seconds on average."""
FLAT = 100
_SECONDS = {1_000: 2, 4_000: 6, 16_000: 22}
"""By the input's size."""
STALLED, STALL_MS, RUN_MS = 0.03, 15_000, 3_000


class _Timed(Crowd):
    """Runs take as many milliseconds as `draw_ms` says for an agent and a task."""

    def __init__(self, seed: int, draw_ms: Callable[[bytes, bytes], float]) -> None:
        super().__init__(Parameters(work_phase_ms=600_000), seed)
        self.history, self.seen, self._draw_ms = History(self.buyer), list[Fact](), draw_ms
        self._ends: dict[tuple[bytes, bytes], tuple[int, int]] = {}
        self.on_facts = self._note

    def _note(self, facts: Sequence[Fact]) -> None:
        self.history.apply(facts, self.state.time_ms)
        self.seen += facts

    @property
    def track(self) -> Track:
        known = self.history.known.get(CAPABILITY.id)
        return known.own if known else Track()

    def has_run(self, key: bytes, task: bytes) -> bool:
        if (key, task) not in self._ends:
            ms = max(1, round(self._draw_ms(key, task)))
            self._ends[key, task] = self.state.time_ms + ms, ms
        end_ms, ms = self._ends[key, task]
        if is_over := self.state.time_ms >= end_ms:
            self.runs_us[key] = 1_000 * ms
        return is_over

    def step(self, most_ms: int = 600_000) -> None:
        """Do what is due, and wait for the next run to end."""
        self._asked.update(dict.fromkeys(self.members))
        self.finish()
        now_ms, tasks = self.state.time_ms, self.state.books.tasks
        self._ends = {at: each for at, each in self._ends.items() if at[1] in tasks}
        if waits := [end - now_ms for end, _ in self._ends.values() if end > now_ms]:
            self.run([], wait_ms=min(most_ms, *waits))


@dataclass(frozen=True, slots=True)
class Sold:
    """Credits for each task: what the first seller gained, the price, and the winner's cost."""

    gain: float
    price: float
    cost: float


def sell(
    flats: Sequence[int | None],
    tasks: int,
    slowness: Sequence[float] = (1, 1, 1),
    mechanism: Mechanism = "vickrey",
    seed: int = 0,
) -> Sold:
    """Three sellers with these flat prices; None learns, from the tasks that it wins alone."""
    rng, seconds = random.Random(seed), 0.0
    crowd: _Timed = _Timed(seed, lambda key, _: 1e3 * seconds * slowness[crowd.members.index(key)])
    *sellers, spare = crowd.members
    crowd.run([(spare, Offer(()))])
    learners, sold = {key: Learner(key, RATE * 10**6) for key in sellers}, []
    for _ in range(tasks):
        crowd.input_bytes = size = rng.choice(list(_SECONDS))
        seconds, run_us = _SECONDS[size] * rng.uniform(0.7, 1.3), crowd.track.find_run_us(size)
        for key, flat in zip(sellers, flats, strict=True):
            crowd.prices[key] = flat or compute_time_price(learners[key].posted, run_us, 1) or FLAT
        crowd.seen.clear()
        crowd.open(1, 10_000, terms := TaskTerms(mechanism=mechanism, run_us=run_us or UNSET))
        while crowd.state.books.tasks:
            crowd.step()
        (award,) = (fact for fact in crowd.seen if isinstance(fact, Awarded))
        learners[award.winner].note_run(terms, crowd.runs_us[award.winner])
        for learner in learners.values():
            learner.note_award(terms, award)
            learner.revise(1, crowd.state.time_ms, crowd.state.time_ms)
        cost = RATE * crowd.runs_us[award.winner] / 1e6
        sold.append(((award.price - cost) * (award.winner == sellers[0]), award.price, cost))
    return Sold(*map(mean, zip(*sold, strict=True)))


def divide(tasks: int, flat: int | None = None) -> float:
    """The cost of three capabilities over the least, where each machine is best at one."""
    speeds = ((1, 1.5, 2.5), (2.5, 1, 1.5), (1.5, 2.5, 1))
    cost = sum(sell([flat] * 3, tasks, each, seed=n).cost for n, each in enumerate(speeds))
    return cost / sum(sell([FLAT] * 3, tasks, seed=n).cost for n in range(3))


def hurry(tasks: int, *, has_copies: bool) -> tuple[float, float]:
    """The median seconds of the tasks whose first run stalls, and the credits for each task."""
    rng, first, stalls = random.Random(0), b"", False

    def draw_ms(key: bytes, task: bytes) -> float:
        is_first = task == first and crowd.state.books.tasks[task].executor == key
        is_stalled = stalls if is_first else task != first and rng.random() < STALLED
        return RUN_MS * rng.lognormvariate(0, 0.25) + STALL_MS * is_stalled

    crowd, allowance, stalled = _Timed(0, draw_ms), copies.Allowance(), []
    books, crowd.prices = crowd.state.books, dict.fromkeys(crowd.members, 10)
    before = books.stake.get(crowd.buyer, "free")
    for number in range(tasks):
        stalls = random.Random(number).random() < STALLED
        crowd.open(1, 15, TaskTerms(check_fee=11))
        (first,) = books.tasks
        allowance.note_awarded()
        took_ms = _race(crowd, allowance if has_copies else copies.Allowance(0))
        stalled += [took_ms / 1e3] * stalls
    return median(stalled), (before - books.stake.get(crowd.buyer, "free")) / tasks


def _race(crowd: _Timed, allowance: copies.Allowance) -> int:
    """The milliseconds until the one open task, or its copy, has a result."""
    books, copy = crowd.state.books, b""
    ((first, task),) = books.tasks.items()
    ended_ms = 0
    crowd.seen.clear()
    while books.tasks:
        crowd.step(250)
        settled = {
            x.task for x in crowd.seen if isinstance(x, TaskEnded) and x.outcome == "settled"
        }
        ended_ms = ended_ms or (books.time_ms if settled else 0)
        one, two = books.tasks.get(first), books.tasks.get(copy)
        usual_ms = crowd.track.run.forecast(task.input_bytes)
        if loser := copies.choose_needless(one, two, has_copy_won=copy in settled):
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


def main(tasks: int = 600) -> None:
    mechanisms: tuple[Mechanism, ...] = ("vickrey", "first_price")
    for way in mechanisms:
        flats = (50, 90, 99, 100, 110, 200)
        best = max(sell([flat, FLAT, FLAT], tasks, mechanism=way).gain for flat in flats)
        learnt, three = (sell([None, x, x], tasks, mechanism=way) for x in (FLAT, None))
        print(f"{way}: a learner gains {learnt.gain:.1f} a task, the best flat price {best:.1f}")
        print(f"{way}: three learners ask {three.price / three.cost:.3f} times the cost")
    print(
        f"three capabilities cost {divide(tasks):.2f} of the least; flat {divide(tasks, FLAT):.2f}"
    )
    for has_copies in (False, True):
        seconds, credits = hurry(tasks, has_copies=has_copies)
        print(
            f"copies {has_copies}: stalled tasks take {seconds:.1f} s; {credits:.2f} credits each"
        )


if __name__ == "__main__":
    main()

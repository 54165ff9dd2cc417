"""A simulated primary that manipulates the random draw of bidders, to invite only its own sellers.

It sees each task before it orders it, and tries many batches on a copy of the state. They differ in
their digest, or in a few credits that one of its sellers bonds first. The worlds of the other
cheats have too few sellers for that, so this one runs in a large market (`crowd.py`).

Such trying is called grinding, and a lever is the thing varied: the digest or the bond.
`HonestMarket` calls the sellers outside the committee workers.
"""

import copy
import hashlib
import random
from collections.abc import Collection, Sequence
from math import sqrt
from statistics import fmean, stdev
from typing import Literal, get_args

import msgspec
from msgspec.structs import replace

from crdt.facts import Awarded, Fact, OfferedQuote
from devnet.sim.market.crowd import BUDGET, CAPABILITY, HonestMarket
from devnet.sim.market.parties.party import check_receipt
from protocols.ledger.operations.operation import AnyBody, Bond, Offer
from protocols.ledger.state import EconomyState
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules import room

Lever = Literal["digest", "bond"]

_RIVALS = 14
_FRIENDS = 10
_COSTS = (600, 900)
_BONDS = (16_384, 32_767)
_TRIES = 256
_ERRORS_MAX = 2


class GrindingVerdict(msgspec.Struct, frozen=True, kw_only=True):
    """The mean credits per task that the primary's sellers gain by grinding with `lever`."""

    lever: Lever
    tasks: int
    tries: int
    """The number of batches that the primary tries for each task."""
    gain: float
    error: float
    """The standard error of `gain`."""
    price: float
    honest_price: float
    """The buyer's mean price with an honest primary; `price` is that with the grinding one."""

    @property
    def has_paid(self) -> bool:
        return self.gain > _ERRORS_MAX * self.error


class _Ring:
    """A market in which the primary owns ten of 24 sellers. Everybody bids its cost, except that
    the primary's sellers ask for the whole budget when no rival is invited."""

    def __init__(self, seed: int) -> None:
        rng = random.Random(f"market/{seed}/grinding")
        crowd = HonestMarket(seed=seed)
        terms = [(rng.randint(*_BONDS), rng.randint(*_COSTS)) for _ in range(_RIVALS + _FRIENDS)]
        workers = crowd.hire(terms)
        self.crowd = crowd
        self.costs = dict(crowd.prices)
        self.friends = workers[:_FRIENDS]
        quotes = dict.fromkeys(workers, BUDGET) | dict.fromkeys(crowd.members, 2 * BUDGET)
        quote = OfferedQuote(CAPABILITY.id, 0, 0, 0, 0, 0)
        offers = ((key, (replace(quote, base=base),)) for key, base in quotes.items())
        crowd.run([(key, Offer((CAPABILITY,), quotes=quoted)) for key, quoted in offers])
        crowd.enrol()

    def sell(self, lever: Lever | None) -> tuple[int, int]:
        """Run one task; return the profit of the primary's sellers, and the task's price."""
        crowd = self.crowd
        log = list[Fact]()
        first, digest = self._grind(lever) if lever else ([], b"")
        crowd.on_facts = log.extend
        crowd.run([*first, *crowd.make_openings(1)], digest=digest)
        (task,) = crowd.state.books.tasks.values()
        is_alone = set(task.invited).issubset(self.friends)
        crowd.prices = self.costs | dict.fromkeys(self.friends if is_alone else (), BUDGET)
        crowd.finish()
        (award,) = (fact for fact in log if isinstance(fact, Awarded))
        earned = award.price - self.costs[award.winner] if award.winner in self.friends else 0
        return earned - len(first) * crowd.state.parameters.operation_fee, award.price

    def _grind(self, lever: Lever) -> tuple[list[tuple[bytes, AnyBody]], bytes]:
        """Search for the batch that draws the most profitable set of bidders for the next task.

        Returns the operations to order before the task is opened, and the batch's digest. Both are
        empty if no try is better than the honest batch.
        """
        trial = self._copy()
        trial.open(1)
        (task,) = trial.state.books.tasks.values()
        best = self._estimate(task.invited)
        chosen: tuple[list[tuple[bytes, AnyBody]], bytes] = ([], b"")
        task.round, trial = 0, self._copy()
        books = trial.state.books
        honest_digest = self._find_honest_digest()
        richest = max(self.friends, key=books.get_standing_bond)
        gap = max(map(books.get_standing_bond, self.costs)) - books.get_standing_bond(richest)
        for number in range(1, _TRIES):
            tried: tuple[list[tuple[bytes, AnyBody]], bytes]
            if lever == "digest":
                tried = ([], hashlib.sha256(honest_digest + number.to_bytes(2)).digest())
            # Sellers with similar bonds are drawn as a group, and only the group's largest bond
            # affects the draw. So raise one seller's bond above all others.
            else:
                trial.run([(richest, Bond(1 if number > 1 else gap + 1))], wait_ms=0)
                tried = ([(richest, Bond(gap + number))], honest_digest)
            books.seed = tried[1]
            if (expected := self._estimate(_predict(trial, task))) > best:
                best = expected
                chosen = tried
        return chosen

    def _find_honest_digest(self) -> bytes:
        trial = self._copy()
        trial.run([])
        return trial.state.books.seed

    def _copy(self) -> HonestMarket:
        trial = copy.copy(self.crowd)
        state = self.crowd.state
        trial.state = EconomyState.load(state.dump(), trial.genesis, state.committee, check_receipt)
        trial.on_facts = lambda _: None
        return trial

    def _estimate(self, invited: Collection[bytes]) -> int:
        """The profit that the primary's sellers would make in an auction among these bidders."""
        first, second, *_ = sorted(invited, key=self.costs.__getitem__)
        if first not in self.friends:
            return 0
        price = BUDGET if set(invited).issubset(self.friends) else self.costs[second]
        return price - self.costs[first]


def _predict(crowd: HonestMarket, task: Task) -> Collection[bytes]:
    bidders = room.choose_bidders(crowd.state.books, task)
    assert isinstance(bidders, dict)  # every seller has capacity
    return bidders


def try_grinding(seed: int, tasks: int = 8) -> tuple[GrindingVerdict, ...]:
    """Sell the same tasks with an honest primary, and with one that grinds by each lever."""
    honest = _sell(seed, None, tasks)
    verdicts = []
    for lever in get_args(Lever):
        ground = _sell(seed, lever, tasks)
        gains = [mine[0] - twin[0] for mine, twin in zip(ground, honest, strict=True)]
        verdicts.append(
            GrindingVerdict(
                lever=lever,
                tasks=tasks,
                tries=_TRIES,
                gain=fmean(gains),
                error=stdev(gains) / sqrt(tasks),
                price=fmean(price for _, price in ground),
                honest_price=fmean(price for _, price in honest),
            )
        )
    return tuple(verdicts)


def _sell(seed: int, lever: Lever | None, tasks: int) -> Sequence[tuple[int, int]]:
    ring = _Ring(seed)
    return [ring.sell(lever) for _ in range(tasks)]

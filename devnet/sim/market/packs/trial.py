"""Runs seeds of markets of packs (tasks with many inputs): honestly, and with each attack.

In a spot check, checkers rerun only a sample of a pack's items (inputs). Each seed gives one world
(a simulated market), and an attack's gain is measured against the honest run of that world. The
attacks of `tolerance.py`, on results that may differ slightly, run too.
"""

import math
import random
import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass

import msgspec
from msgspec.structs import replace

from crdt.facts import Awarded, SampleOpened, Settled, SpotChecked, TaskOpened
from devnet.sim.market.packs import parties
from devnet.sim.market.packs.referee import PackReferee
from devnet.sim.market.packs.tolerance import DETERRED, run_tolerance_seed
from devnet.sim.market.parties.plan import SIZES, SPREAD_MS, Errand, MarketPlan, draw_traders
from devnet.sim.market.purse import compute_gain
from devnet.sim.market.world import MarketWorld
from devnet.sim.run import list_in_processes

ITEM_COST_MAX = 20
ITEMS = (1, 40, 128, 200, 320)
"""The possible numbers of items in a task, all equally likely."""
TASKS, BUNDLE, ALL_CHECKED_ONE_IN = 8, 4, 5
"""The number of tasks in a world, and how many are opened together. In one of `ALL_CHECKED_ONE_IN`
tasks, checkers rerun all items.
"""
WORKERS = ("s0", "s1", "s2")
MEMBER = "m0"
SEEDS_MIN = 50
"""With fewer seeds no attack is reported as gaining: a small lie often gains a little, and only
rarely loses much."""


@dataclass(frozen=True, slots=True)
class PackAttack:
    """One attack. `cast` maps the name of each cheating party to its class. If `grinds`, the
    cheating member, as primary, tries digests of batches to get itself drawn as a checker.
    """

    name: str
    cast: dict[str, type[parties.PackParty]]
    grinds: bool = False


PACK_ATTACKS = (
    PackAttack("fake_1", {"s0": parties.Faker}),
    PackAttack("fake_10", {"s0": parties.Faker10}),
    PackAttack("fake_100", {"s0": parties.Faker100}),
    PackAttack("fake_1_despite_all_checks", {"s0": parties.BoldFaker}),
    PackAttack("member_fakes_10", {MEMBER: parties.Faker10}),
    PackAttack("fake_10_deliver_if_missed", {"s0": parties.ShyFaker}),
    PackAttack("fake_10_with_many_keys", dict.fromkeys(WORKERS, parties.Faker10)),
    PackAttack("grinding_primary", {MEMBER: parties.FakersFriend, "s0": parties.Faker10}, True),
    PackAttack("lazy_verifier", {MEMBER: parties.LazyVerifier}),
    PackAttack("half_lazy_verifier", {MEMBER: parties.HalfLazyVerifier}),
)


class PackVerdict(msgspec.Struct, frozen=True):
    """The result of one seed, with two measures for each attack.

    `gains` has the cheats' total gain over the honest run. `balances` has only the cost of the runs
    that they skipped, minus their fines and forfeited pay, and so ignores the business that they
    lose by being caught. For attacks on tolerances, both have the same value.
    """

    seed: int
    violations: tuple[str, ...]
    gains: dict[str, int]
    balances: dict[str, int]
    items: int
    runs: int
    """`items` counts the items of the honest run's spot-checked tasks; `runs` the checkers'
    reruns."""


class AttackMeans(msgspec.Struct, frozen=True):
    """The means of an attack over all seeds, in credits, with their standard errors."""

    name: str
    gain: float
    gain_error: float
    balance: float
    balance_error: float


class PackReport(msgspec.Struct, frozen=True):
    """The result of all seeds. `gaining` lists the attacks whose mean gain or balance is above 0 by
    more than twice its standard error."""

    seeds: int
    violations: tuple[str, ...]
    runs_per_item: float
    attacks: tuple[AttackMeans, ...]
    gaining: tuple[str, ...]


class PackWorld(MarketWorld):
    """A world of packs, in which the coalition of `attack` cheats."""

    def __init__(self, plan: MarketPlan, attack: PackAttack | None = None) -> None:
        self._cast = attack.cast if attack else {}
        leaders = ((MEMBER, "shuffler"),) if attack and attack.grinds else ()
        cheats = tuple((name, attack.name) for name in attack.cast) if attack else ()
        super().__init__(replace(plan, cheats=cheats, leaders=leaders))
        self.referee = PackReferee(self)

    def _make_parties(self) -> None:
        traders = {trader.name: trader for trader in self.plan.traders}
        for name in (*traders, *self.plan.requesters):
            party = self._cast.get(name, parties.PackParty)(self, name, traders.get(name))
            self.parties[name] = self.by_key[party.key] = party


def make_plan(seed: int) -> MarketPlan:
    rng = random.Random(f"market/{seed}/packs")
    n = rng.choice(SIZES)
    errands = []
    for number in range(TASKS):
        at_ms = number // BUNDLE * SPREAD_MS
        items = rng.choice(ITEMS)
        is_spot = bool(rng.randrange(ALL_CHECKED_ONE_IN))
        errand = Errand("r0", at_ms, 3 * ITEM_COST_MAX * items // 2, 0, number)
        fee = ITEM_COST_MAX * items
        errands.append(replace(errand, check_fee=fee, items=items, is_spot=is_spot))
    traders = draw_traders(rng, n, len(WORKERS), ITEM_COST_MAX, 0)
    return MarketPlan(seed, n, 1, traders, ("r0",), (), tuple(errands), (), (), (), (), None, True)


def run_pack_seed(seed: int) -> PackVerdict:
    plan = make_plan(seed)
    honest = PackWorld(plan).run()
    violations = [f"honest: {each}" for each in honest.referee.violations]
    gains = {}
    balances = {}
    for attack in PACK_ATTACKS:
        world = PackWorld(plan, attack).run()
        violations += [f"{attack.name}: {each}" for each in world.referee.violations]
        gains[attack.name] = compute_gain(world, attack.cast) - compute_gain(honest, attack.cast)
        balances[attack.name] = sum(_compute_balance(world, name) for name in attack.cast)
    items = sum(errand.items for errand in plan.errands if errand.is_spot)
    runs = sum(fact.sampled for fact in honest.log if isinstance(fact, SampleOpened))
    more, gained = run_tolerance_seed(seed)
    return PackVerdict(seed, (*violations, *more), gains | gained, balances | gained, items, runs)


def _compute_balance(world: MarketWorld, name: str) -> int:
    """The party's direct gain from cheating: the cost of skipped runs, minus fines and lost pay.

    Later business that it loses because it was caught does not count.
    """
    party = world.parties[name]
    assert isinstance(party, parties.PackParty)
    balance = party.saved
    prices = {}
    fees = {}
    for fact in world.log:
        burned = (m for m in fact.moves if m.target_bucket == "burned" and m.source == party.key)
        balance -= sum(move.amount for move in burned)
        match fact:
            case TaskOpened():
                fees[fact.task] = (fact.terms.check_fee or 0) // (fact.terms.items or 1)
            case Awarded():
                prices[fact.task] = fact.price
            case Settled(executor=party.key, grade="poor"):
                balance -= prices[fact.task]
            case SpotChecked() if party.key not in fact.verifiers:
                balance -= fees[fact.task] * party.count_sampled(fact.task, fact.round)
    return balance


def make_report(verdicts: Sequence[PackVerdict]) -> PackReport:
    means = tuple(
        AttackMeans(
            name,
            *_estimate([each.gains[name] for each in verdicts]),
            *_estimate([each.balances[name] for each in verdicts]),
        )
        for name in (*(attack.name for attack in PACK_ATTACKS), *DETERRED)
    )
    return PackReport(
        seeds=len(verdicts),
        violations=tuple(f"seed {v.seed}, {text}" for v in verdicts for text in v.violations),
        runs_per_item=sum(v.runs for v in verdicts) / max(1, sum(v.items for v in verdicts)),
        attacks=means,
        gaining=tuple(
            each.name
            for each in means
            if each.gain > 2 * each.gain_error or each.balance > 2 * each.balance_error
            if len(verdicts) >= SEEDS_MIN
        ),
    )


def _estimate(values: Sequence[int]) -> tuple[float, float]:
    error = statistics.stdev(values) / math.sqrt(len(values)) if len(values) > 1 else 0.0
    return statistics.fmean(values), error


def run_pack_seeds(
    first: int, count: int, jobs: int, on_done: Callable[[PackVerdict], None]
) -> PackReport:
    """Run `count` seeds on `jobs` processes; `on_done` receives each result, in order."""
    return make_report(list_in_processes(run_pack_seed, range(first, first + count), jobs, on_done))

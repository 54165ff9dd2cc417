"""The plan that a seed determines: who takes part in a market, what they want, and who cheats.

Everything is drawn here. In the world itself only the parties draw numbers, each from a generator
that is seeded with its name, so two runs of one plan differ only in what the cheats do.

A world is one simulated market. Its parties are named m0... (members), s0... (other sellers), r0...
(buyers, or `requesters`) and x0... (spare accounts for cheats). In a plain world no run waits for a
free worker process.
"""

import hashlib
import random
from functools import lru_cache
from typing import Literal

import msgspec

from crdt.facts import Verification
from crdt.facts.amendments import Amendment
from crdt.facts.resources import Needs, Resources
from crdt.facts.tasks import FileRef
from devnet.sim.market.parties.goods import PlannedAuction
from devnet.sim.market.parties.tuning import Tuning
from identity import keys
from protocols.genesis import Allotment, Genesis, Member, Parameters
from protocols.ledger.semantics import FIRST, SUPPORTED
from protocols.pbft.committee import Committee

CREATED_MS = 1_700_000_000_000
BOND = 20_000
FREE = 100_000_000
DURATION_MS = 600_000
SIZES = (4, 4, 4, 5, 7)
"""Numbers of members, equally likely."""
SCALES = (1, 10, 100)
"""The possible factors on all prices and costs of a world, equally likely. Fees and the minimum
bond are not scaled.
"""
BUDGET_MIN = 1_000
COST_SHARE_MAX = 10
"""A run costs at most the budget divided by this, so that a checker's fee of a tenth covers it."""
SPREAD_MS = 30_000
"""All errands begin within this time."""
SEATS = (3, 5)
"""The number of voters on a task's result: at first, and at most."""
FEES_MAX = 25
"""The most checkers' or judges' fees that one task can cost: five panels of five judges."""
BUNDLE_MAX = 8
"""The most errands that are opened together."""
POOL_SHARE = 20
"""A task with a bonus pool adds its budget divided by this to the pool."""
JUDGING_SHARE = 4
"""Judging takes a run's cost and time divided by this."""
WORKERS_PLAIN = 64
SPEED_MS = 10_000
"""Scales run times: a seller whose `work_ms` is a quarter of this needs exactly an errand's
`run_ms`.
"""

Flaw = Literal["rejected", "limit"]
"""The outcome of a run on bad input: it rejects the input, or it hits a limit and fails."""


class Errand(msgspec.Struct, frozen=True):
    """A task that a buyer plans to open at `at_ms`. Its result is worth `value` credits to the
    buyer. A buyer opens its errands with the same `at_ms` together.
    """

    requester: str
    at_ms: int
    budget: int
    value: int
    number: int
    mode: Verification = "exact"
    audit_ppm: int = 1_000_000
    pool: int = 0
    """Credits that it adds to the bonus pool of the tasks opened with it."""
    run_ms: int = 0
    """The task's usual run time; with 0, each seller takes its own `work_ms`."""
    check_fee: int | None = None
    """The fee for each checker. With None a node's code chooses it, or in a plain world it is the
    rules' usual share of the budget.
    """
    flaw: Flaw | None = None
    lease_ms: int = 0
    heartbeat_ms: int = 0
    items: int = 1
    is_spot: bool = False
    needs: Needs | msgspec.UnsetType = msgspec.UNSET
    avoid: tuple[bytes, ...] | msgspec.UnsetType = msgspec.UNSET
    files: tuple[FileRef, ...] | msgspec.UnsetType = msgspec.UNSET
    tolerance: int | None = None


class PlannedSeller(msgspec.Struct, frozen=True):
    """A seller: the real cost of its most expensive run, the duration of a run, and its latency."""

    name: str
    cost_max: int
    work_ms: int
    latency_ms: int
    think_ms: int = 0
    """The time that the seller takes to decide on a bid, and again before it reveals the bid."""
    workers: int = WORKERS_PLAIN
    drift_one_in: int = 0
    """On one in this many inputs, the seller's machine gives another result than all others. With 0
    it never does.
    """
    resources: Resources | None = None
    buyers: tuple[str, ...] = ()
    """The only buyers that it serves; empty if it serves all."""

    def compute_run_ms(self, errand: Errand) -> int:
        """The seller's run time for the errand. The slowest seller takes about 1.6 times as long as
        the fastest.
        """
        if not errand.run_ms:
            return self.work_ms
        return errand.run_ms * (3 * SPEED_MS // 4 + self.work_ms) // SPEED_MS

    def compute_cost(self, blob: bytes) -> int:
        """The seller's cost of a run on the input `blob`: between a fifth of `cost_max` and all of
        it. It varies as if a seller sometimes had the data already, or were idle.
        """
        least = max(1, self.cost_max // 5)
        dice = int.from_bytes(hashlib.sha256(self.name.encode() + blob).digest()[:4])
        return least + dice % (self.cost_max - least + 1)


class MarketPlan(msgspec.Struct, frozen=True):
    """The plan of one world. `cheats` are pairs of a party's name and its attack.

    If `attack` is set, all cheats carry out that attack together; otherwise each has its own. If
    `is_even`, random draws do not depend on the parties' actions, so that two runs of the plan
    differ only by those actions and not by luck.
    """

    seed: int
    n: int
    scale: int
    traders: tuple[PlannedSeller, ...]
    requesters: tuple[str, ...]
    spares: tuple[str, ...]
    errands: tuple[Errand, ...]
    sales: tuple[PlannedAuction, ...]
    tunings: tuple[Tuning, ...]
    cheats: tuple[tuple[str, str], ...]
    leaders: tuple[tuple[str, str], ...]
    attack: str | None
    is_even: bool
    parameters: Parameters = Parameters()
    seats: tuple[int, int] = SEATS
    semantics: int = SUPPORTED
    """The version of the rules that the world begins with."""
    switch_ms: int | None = None
    """The time at which the members consent to the newest version of the rules; None if never."""
    is_plain: bool = True
    """Whether runs are short and never wait for a worker process; see `workloads.py`."""
    duration_ms: int = DURATION_MS
    """The time from each task's opening to its deadline."""
    amendments: tuple[tuple[int, Amendment], ...] = ()
    """The changes of parameters to which its members consent, each with its time."""

    @property
    def members(self) -> tuple[str, ...]:
        return tuple(trader.name for trader in self.traders[: self.n])

    def has_business(self, name: str) -> bool:
        """Whether the party opens general auctions or sponsors variables, besides any tasks."""
        return any(sale.seller == name for sale in self.sales) or any(
            tuning.sponsor == name for tuning in self.tunings
        )


def make_input(number: int) -> bytes:
    """The input blob of the errand with this number."""
    return hashlib.sha256(b"market input %d" % number).digest()


@lru_cache(maxsize=4_096)
def make_private(name: str) -> keys.PrivateKey:
    return keys.PrivateKey(hashlib.sha256(f"market/{name}".encode()).digest())


def make_key(name: str) -> bytes:
    """The account that is called `name` in every world."""
    return make_private(name).public


@lru_cache(maxsize=256)
def make_genesis(
    n: int, traders: int, requesters: int, spares: int, parameters: Parameters, semantics: int
) -> tuple[Genesis, Committee]:
    """The genesis of all worlds of this size. The committee's members are in ascending order of
    their keys, so m0 leads first only if its key is the smallest."""
    others = [f"s{i}" for i in range(traders - n)]
    others += [f"r{i}" for i in range(requesters)]
    others += [f"x{i}" for i in range(spares)]
    genesis = Genesis(
        name="market",
        created_ms=CREATED_MS,
        members=tuple(
            Member(keys.compute_peer_id(make_key(f"m{i}")), "", BOND, FREE) for i in range(n)
        ),
        accounts=tuple(Allotment(keys.compute_peer_id(make_key(name)), FREE) for name in others),
        parameters=parameters,
        # Leave version 1 implicit. Writing it into the genesis would change the network's id, and
        # with it the draws of the seeds that tests rely on.
        semantics=msgspec.UNSET if semantics == FIRST else semantics,
    )
    return genesis, genesis.make_committee()


def draw_traders(
    rng: random.Random, n: int, strangers: int, dearest: int, think_ms_max: int
) -> tuple[PlannedSeller, ...]:
    names = [f"m{i}" for i in range(n)] + [f"s{i}" for i in range(strangers)]
    return tuple(
        PlannedSeller(
            name=name,
            cost_max=rng.randint(dearest // 2, dearest),
            work_ms=rng.randint(200, 5_000),
            latency_ms=rng.randint(5, 150),
            think_ms=rng.choice((0, 0, think_ms_max)),
        )
        for name in names
    )


class ErrandOptions(msgspec.Struct, frozen=True):
    """Optional features of errands. One in `pool_one_in` groups of errands has a bonus pool for its
    best sellers. In one in `audit_one_in` groups, each result is checked only with a probability
    from `audits_ppm`. A value of 0 means never.
    """

    pool_one_in: int = 0
    audit_one_in: int = 0
    audits_ppm: tuple[int, ...] = (300_000, 500_000, 700_000)


def draw_errands(
    rng: random.Random,
    requesters: tuple[str, ...],
    count: int,
    rules: Parameters,
    scale: int,
    modes: tuple[Verification, ...],
    extras: ErrandOptions,
) -> tuple[Errand, ...]:
    """Draw at least `count` errands on which their buyers cannot lose: the value of each result
    covers the budget, the bonus, its part of a pool and every fee that may be due."""
    errands: list[Errand] = []
    while len(errands) < count:
        requester = rng.choice(requesters)
        at_ms = rng.randint(0, SPREAD_MS)
        mode = rng.choice(modes)
        audit_ppm = 1_000_000
        has_pool = False
        if extras.audit_one_in and mode == "exact" and not rng.randrange(extras.audit_one_in):
            audit_ppm = rng.choice(extras.audits_ppm)
        if extras.pool_one_in:
            has_pool = not rng.randrange(extras.pool_one_in)
        for number in range(len(errands), len(errands) + rng.randint(1, BUNDLE_MAX)):
            budget = rng.randint(BUDGET_MIN * scale, 3 * BUDGET_MIN * scale)
            # Such a task is awarded only to a seller whose bond covers its fines, so limit the
            # budget to what the sellers' bonds can cover.
            if audit_ppm < 1_000_000:
                at_risk = 2 * rules.awards_active_max * 1_000_000
                budget = min(budget, (BOND * audit_ppm - 1) // at_risk)
            extra = rules.bonus_ppm + FEES_MAX * rules.verifier_fee_ppm
            pool = budget // POOL_SHARE if has_pool else 0
            value = budget + budget * extra // 1_000_000 + rng.randint(2, budget)
            value += pool * BUNDLE_MAX  # one task of the group may win the whole pool
            errands.append(Errand(requester, at_ms, budget, value, number, mode, audit_ppm, pool))
    return tuple(sorted(errands, key=lambda errand: (errand.at_ms, errand.number)))


def draw_tunings(rng: random.Random, sponsors: tuple[str, ...], count: int) -> tuple[Tuning, ...]:
    drawn = [
        Tuning(rng.choice(sponsors), rng.randint(0, SPREAD_MS), number, rng.randint(1, 2))
        for number in range(count)
    ]
    return tuple(sorted(drawn, key=lambda tuning: (tuning.at_ms, tuning.number)))

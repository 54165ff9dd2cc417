"""Sums up the market simulator's results over all seeds: shares, exact counts and 95 % bounds.

Each seed runs three worlds (simulated markets): a brawl, with many kinds of cheats at once; a world
with one attack by a coalition of cheats; and its twin, the same world with that coalition honest.
An attack's gain is the difference between the last two. Checkers and bidders are picked by random
draws, so some income is luck. In a plain world no run waits for a free worker process.
"""

import math
import statistics
from collections import Counter
from collections.abc import Sequence

import msgspec

from devnet.sim.market.cheats.attacks import ATTACKS, KNOWN
from devnet.sim.market.cheats.grinding import GrindingVerdict
from devnet.sim.market.cheats.keys import KeysVerdict
from devnet.sim.run import FAILURES_SHOWN

CONFIDENCE_Z = 1.645
"""The z-value of a one-sided 95 % confidence bound."""
ERRORS = 2


class SellerProfit(msgspec.Struct, frozen=True, kw_only=True):
    """One honest seller's profit in one world: from running tasks (`executing`), and from checking
    or judging results (`checking`). The costs of its runs are already subtracted. `drifts` is true
    if its machine sometimes gives other results than the rest.
    """

    executing: int
    executing_cost: int
    checking: int
    checking_cost: int
    fined: int
    drifts: bool


class RoleVerdict(msgspec.Struct, frozen=True, kw_only=True):
    """The honest sellers' total profit in one role, such as running tasks or checking them.

    Only worlds with queues under recent rules count. `agents` is the number of sellers that ran
    anything in this role.
    """

    role: str
    agents: int
    no_worse: int
    """The number of those sellers that made no loss in this role."""
    gain: int
    cost: int
    """The cost of their runs; `gain` is what is left after it."""


class SeedVerdict(msgspec.Struct, frozen=True, kw_only=True):
    """The result of one seed: a brawl, and one attack compared with its honest twin."""

    seed: int
    attack: str
    violations: tuple[str, ...]
    gain: int
    """The credits that the coalition gained by attacking; negative for a loss. It leaves out
    `luck`, and the fees that the coalition saved by sending fewer operations.
    """
    luck: int
    """The coalition's extra income from being drawn as a checker; 0 unless the attack has
    `sets_draws_aside`, which treats that income as chance."""
    honest_parties: int
    honest_no_worse: int
    honest_no_worse_but_fees: int
    tasks: int
    auctions: int
    batches: int
    operations: int
    view_changes: int
    is_plain: bool = True
    """Whether the attack ran in a plain world; see `workloads.py`."""
    versions: tuple[str, ...] = ()
    """The version of the rules in each of the seed's worlds."""
    earnings: tuple[SellerProfit, ...] = ()
    has_draws: bool = False
    """Whether the attack's world has so many sellers that bidders are drawn."""

    @property
    def counts_alone(self) -> bool:
        """Whether this seed's gain alone shows that the attack pays. Where runs wait in queues, or
        bidders are drawn, any change gives tasks to other sellers, so only the mean over seeds
        counts."""
        return self.is_plain and not self.has_draws and get_counting(self.attack) == "each"

    @property
    def has_paid(self) -> bool:
        return self.gain > 0

    @property
    def has_more(self) -> bool:
        """Whether the coalition gained if its `luck` counts too."""
        return self.gain + self.luck > 0


class AttackVerdict(msgspec.Struct, frozen=True, kw_only=True):
    """The result of an attack over all its seeds. Gains are in credits: mean, median and
    highest."""

    name: str
    what: str
    tried: int
    paid: int
    """The number of seeds in which the attack gained."""
    counts: str
    """How the attack is judged. "each": it must not gain in any single plain world, nor on average.
    "mean": only its average counts, since chance decides single seeds. "known": it is known to pay,
    as docs/development/testing.md explains, and is not counted with the others.
    """
    gain_mean: float
    gain_median: int
    gain_max: int
    best_seed: int
    gain_error: float = 0.0
    """The standard error of `gain_mean`."""


class MarketFailure(msgspec.Struct, frozen=True, kw_only=True):
    """A seed that violated an invariant, and how to reproduce it."""

    seed: int
    violations: tuple[str, ...]
    replay: str


class MarketReport(msgspec.Struct, frozen=True, kw_only=True):
    """The result of `econode sim market`."""

    seeds: int
    first_seed: int
    violations: int
    failures: tuple[MarketFailure, ...]
    attacks: int
    """The number of seeds whose gain is meaningful alone (`SeedVerdict.counts_alone`)."""
    attacks_paid: int
    attacks_paid_with_draws: int
    """How many of those seeds show a gain if the coalition's luck in draws of checkers counts
    too."""
    paid_ppm: int
    paid_ppm_max: int
    """The upper 95 % bound of `paid_ppm`, the share of attacks that paid (Clopper and Pearson)."""
    gambles: int
    """The number of attacks that are judged only by the mean of their seeds."""
    gambles_paid: tuple[str, ...]
    """The names of those attacks that gained on average."""
    by_attack: tuple[AttackVerdict, ...]
    honest_parties: int
    honest_no_worse: int
    """The number of honest parties that ended no poorer than if they had not taken part, after
    fees.
    """
    honest_no_worse_ppm: int
    honest_no_worse_ppm_min: int
    """The lower 95 % bound of `honest_no_worse_ppm`; the parties of one seed count as one
    sample."""
    honest_no_worse_but_fees: int
    honest_no_worse_but_fees_ppm: int
    """Like `honest_no_worse_ppm`, but leaving aside the fees of operations."""
    tasks: int
    auctions: int
    batches: int
    operations: int
    view_changes: int
    seconds: float
    jobs: int
    bound_p_95: float
    """The upper bound, with 95 % confidence, on the probability that a seed fails: 3/N if none of N
    seeds failed, and else 1.
    """
    worlds: dict[str, int] = {}
    """The number of worlds that ran under each version of the rules."""
    gaining: tuple[str, ...] = ()
    """The attacks whose mean gain exceeds `ERRORS` standard errors, except those known to pay. The
    margin is needed because a harmless attack has a positive mean in half of all trials.
    """
    roles: tuple[RoleVerdict, ...] = ()
    fines_of_sound: int = 0
    """The fines paid by honest sellers whose machines give the same results as the others."""
    many_keys: KeysVerdict | None = None
    """The result of the attack that splits one bond among many keys; a gain counts as a
    violation.
    """
    grinding: tuple[GrindingVerdict, ...] = ()
    """A primary's gains from manipulating the draw of bidders; a gain counts among `violations`."""


def compute_share_max(found: int, tried: int) -> float:
    """The upper 95 % confidence bound on a probability, after `found` hits in `tried` trials
    (Clopper and Pearson 1934).
    """
    if found >= tried:
        return 1.0
    low = found / tried
    high = 1.0
    for _ in range(60):
        middle = (low + high) / 2
        if _sum_binomial(found, tried, middle) > 0.05:
            low = middle
        else:
            high = middle
    return high


def _sum_binomial(most: int, tried: int, share: float) -> float:
    if share <= 0:
        return 1.0
    if share >= 1:
        return 0.0
    logs = (
        math.lgamma(tried + 1)
        - math.lgamma(k + 1)
        - math.lgamma(tried - k + 1)
        + k * math.log(share)
        + (tried - k) * math.log1p(-share)
        for k in range(most + 1)
    )
    return sum(math.exp(each) for each in logs)


def compute_share_min(results: Sequence[SeedVerdict]) -> float:
    """A lower bound of the share of honest parties that are no worse off. The results of the
    parties in one world are not independent, so worlds are the samples, not parties (ratio
    estimator)."""
    parties = sum(result.honest_parties for result in results)
    if not parties:
        return 0.0
    share = sum(result.honest_no_worse for result in results) / parties
    spread = sum((r.honest_no_worse - share * r.honest_parties) ** 2 for r in results)
    return max(0.0, share - CONFIDENCE_Z * math.sqrt(spread) / parties)


def make_report(
    results: Sequence[SeedVerdict], first: int, jobs: int, seconds: float
) -> MarketReport:
    failed = [result for result in results if result.violations]
    tried = [result for result in results if result.counts_alone]
    paid = sum(result.has_paid for result in tried)
    honest = max(1, sum(result.honest_parties for result in results))
    no_worse = sum(r.honest_no_worse for r in results)
    but_fees = sum(r.honest_no_worse_but_fees for r in results)
    names = [name for name in sorted(ATTACKS) if ATTACKS[name].is_tried]
    by_attack = tuple(_describe_attack(name, results) for name in names)
    gambles = [each for each in by_attack if each.counts == "mean" and each.tried]
    earnings = [each for result in results for each in result.earnings]
    return MarketReport(
        seeds=len(results),
        first_seed=first,
        violations=len(failed),
        failures=tuple(
            MarketFailure(
                seed=result.seed,
                violations=result.violations,
                replay=f"econode sim market --replay {result.seed}",
            )
            for result in failed[:FAILURES_SHOWN]
        ),
        attacks=len(tried),
        attacks_paid=paid,
        attacks_paid_with_draws=sum(result.has_more for result in tried),
        paid_ppm=paid * 1_000_000 // max(1, len(tried)),
        paid_ppm_max=math.ceil(1_000_000 * compute_share_max(paid, len(tried))),
        gambles=len(gambles),
        gambles_paid=tuple(each.name for each in gambles if each.gain_mean > 0),
        by_attack=by_attack,
        honest_parties=honest,
        honest_no_worse=no_worse,
        honest_no_worse_ppm=no_worse * 1_000_000 // honest,
        honest_no_worse_ppm_min=int(1_000_000 * compute_share_min(results)),
        honest_no_worse_but_fees=but_fees,
        honest_no_worse_but_fees_ppm=but_fees * 1_000_000 // honest,
        tasks=sum(result.tasks for result in results),
        auctions=sum(result.auctions for result in results),
        batches=sum(result.batches for result in results),
        operations=sum(result.operations for result in results),
        view_changes=sum(result.view_changes for result in results),
        seconds=round(seconds, 3),
        jobs=jobs,
        bound_p_95=1.0 if failed else round(min(1.0, 3 / max(1, len(results))), 6),
        worlds=dict(sorted(Counter(each for r in results for each in r.versions).items())),
        gaining=tuple(
            a.name
            for a in by_attack
            if a.gain_mean > ERRORS * a.gain_error and a.counts != "known" and a.tried > 1
        ),
        roles=_describe_roles(earnings),
        fines_of_sound=sum(each.fined for each in earnings if not each.drifts),
    )


def _describe_roles(earnings: Sequence[SellerProfit]) -> tuple[RoleVerdict, ...]:
    sound = [each for each in earnings if not each.drifts]
    roles = {
        "executors": [(each.executing, each.executing_cost) for each in sound],
        "verifiers and judges": [(each.checking, each.checking_cost) for each in sound],
        "machines that disagree": [
            (each.executing + each.checking, each.executing_cost + each.checking_cost)
            for each in earnings
            if each.drifts
        ],
    }
    return tuple(
        RoleVerdict(
            role=role,
            agents=sum(cost > 0 for _, cost in found),
            no_worse=sum(cost > 0 and gain >= 0 for gain, cost in found),
            gain=sum(gain for gain, _ in found),
            cost=sum(cost for _, cost in found),
        )
        for role, found in roles.items()
    )


def get_counting(attack: str) -> str:
    """How the attack is judged: "each", "mean" or "known" (see `AttackVerdict.counts`)."""
    if attack in KNOWN:
        return "known"
    return "mean" if ATTACKS[attack].is_by_chance else "each"


def _describe_attack(name: str, results: Sequence[SeedVerdict]) -> AttackVerdict:
    tried = sorted((r.gain, r.seed) for r in results if r.attack == name)
    best = tried[-1] if tried else (0, 0)
    spread = statistics.stdev(gain for gain, _ in tried) if len(tried) > 1 else 0.0
    return AttackVerdict(
        name=name,
        what=ATTACKS[name].what,
        tried=len(tried),
        paid=sum(gain > 0 for gain, _ in tried),
        counts=get_counting(name),
        gain_mean=round(sum(gain for gain, _ in tried) / max(1, len(tried)), 1),
        gain_median=tried[len(tried) // 2][0] if tried else 0,
        gain_max=best[0],
        best_seed=best[1],
        gain_error=round(spread / math.sqrt(max(1, len(tried))), 1),
    )

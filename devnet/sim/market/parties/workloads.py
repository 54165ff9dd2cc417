"""The workload of a simulated market: worker processes, run times, check fees and bad inputs.

A *plain* world has short runs and more worker processes than runs, so nothing waits, and two
simulations of it differ by little else than the cheats' actions. In all other worlds, work waits
for a free worker process.

A brawl is a world with many kinds of cheats at once. A pair is two runs of one world, with one
attack and without it. An errand is a task that a buyer plans to open.
"""

import random

import msgspec
from msgspec.structs import replace

from devnet.sim.market.parties.plan import (
    BUDGET_MIN,
    COST_SHARE_MAX,
    FEES_MAX,
    Errand,
    MarketPlan,
    PlannedSeller,
)
from protocols.genesis import PPM
from protocols.ledger.named_rules import SINCE, get_rules
from protocols.ledger.semantics import FIRST, SUPPORTED


class RulesSetting(msgspec.Struct, frozen=True):
    """The version of the rules that a world begins with. If it `switches`, its members move to the
    newest version while tasks are under way."""

    semantics: int = SUPPORTED
    is_plain: bool = False
    switches: bool = False

    @property
    def last(self) -> int:
        return SUPPORTED if self.switches else self.semantics


FORMER = SINCE.kept_by_tasks - 1
BRAWLS = {
    RulesSetting(): 12,
    RulesSetting(FORMER + 1, switches=True): 2,
    RulesSetting(FORMER, switches=True): 2,
    RulesSetting(FORMER): 2,
    RulesSetting(FIRST, is_plain=True): 2,
}
"""The settings that a brawl may have, each with its relative probability."""
PAIRS = {
    RulesSetting(): 9,
    RulesSetting(is_plain=True): 8,
    RulesSetting(FORMER, is_plain=True): 1,
    RulesSetting(FIRST, is_plain=True): 2,
}
"""The settings that a pair may have, each with its relative probability."""
WORKERS = (1, 1, 1, 2, 4)
RUNS_MS = {(100, 1_000): 8, (1_000, 8_000): 8, (8_000, 30_000): 2}
"""The ranges from which run times are drawn, each with its relative probability."""
LONG_MS = (60_000, 180_000)
LONG_ONE_IN = 3
"""One in this many worlds has a run of minutes."""
BAD_ONE_IN = 10
"""One in this many inputs of honest buyers is bad."""
DRIFTERS_ONE_IN, DRIFT_ONE_IN = 3, 3
"""One in `DRIFTERS_ONE_IN` brawls has an honest machine whose results differ from the others', on
one in `DRIFT_ONE_IN` inputs."""
BUDGET_SHARE = 5
"""Under rules in which checks have their own fee, budgets are divided by this. A tenth of the
budget, the checker's pay under older rules, then no longer covers a run.
"""
SPARE_MS, RUNS_EACH = 180_000, 4
"""The time allowed for a task is `SPARE_MS`, plus the time of `RUNS_EACH` runs of every errand."""
SWITCH_LEAD_MS = 3_000
"""Members consent to the newest rules at most this long after some errand is opened."""


def add_workload(plan: MarketPlan, setting: RulesSetting) -> MarketPlan:
    """Return `plan`, which must be plain, with the setting's version of the rules. Unless the
    setting is plain too, also give its sellers few worker processes, and its errands random run
    times.
    """
    plan = replace(plan, semantics=setting.semantics, is_plain=setting.is_plain)
    if setting.is_plain:
        return replace(plan, errands=tuple(_cover_sample(plan, each) for each in plan.errands))
    rng = random.Random(f"market/{plan.seed}/{plan.attack or ''}/workload")
    traders = [replace(each, workers=rng.choice(WORKERS)) for each in plan.traders]
    if plan.attack is None and get_rules(setting.semantics).needs:
        _add_drifter(rng, plan, traders)
    errands = [replace(each, run_ms=_draw_run_ms(rng)) for each in plan.errands]
    if not rng.randrange(LONG_ONE_IN):
        index = rng.randrange(len(errands))
        errands[index] = replace(errands[index], run_ms=rng.randint(*LONG_MS))
    if get_rules(setting.last).waiting_for_room:
        errands = [_add_terms(rng, plan, each) for each in errands]
    switch_ms = rng.choice(errands).at_ms + rng.randint(0, SWITCH_LEAD_MS)
    return replace(
        plan,
        traders=tuple(traders),
        errands=tuple(errands),
        duration_ms=SPARE_MS + RUNS_EACH * sum(each.run_ms for each in errands),
        switch_ms=switch_ms if setting.switches else None,
    )


def _cover_sample(plan: MarketPlan, errand: Errand) -> Errand:
    """Give an explicit check fee to a task whose result is checked only by chance. Sellers' bonds
    limit such a task's budget, so the usual tenth of it would not pay for a run."""
    if errand.audit_ppm == PPM or not get_rules(plan.semantics).covered_samples:
        return errand
    fee = plan.scale * BUDGET_MIN // COST_SHARE_MAX
    return replace(errand, check_fee=fee, value=errand.value + plan.n * fee)


def _add_drifter(rng: random.Random, plan: MarketPlan, traders: list[PlannedSeller]) -> None:
    cheats = dict(plan.cheats)
    if not rng.randrange(DRIFTERS_ONE_IN):
        index = rng.choice([i for i, each in enumerate(traders) if each.name not in cheats])
        traders[index] = replace(traders[index], drift_one_in=DRIFT_ONE_IN)


def _draw_run_ms(rng: random.Random) -> int:
    (span,) = rng.choices(list(RUNS_MS), list(RUNS_MS.values()))
    return rng.randint(*span)


def _add_terms(rng: random.Random, plan: MarketPlan, errand: Errand) -> Errand:
    """Adapt an errand to rules with separate check fees: lower its budget, which no longer has to
    cover those fees, and sometimes give it bad input.
    """
    if errand.mode == "votes":
        return errand
    budget = errand.budget
    fee_max = 2 * plan.scale * BUDGET_MIN // COST_SHARE_MAX
    if get_rules(plan.semantics).waiting_for_room and errand.audit_ppm == PPM:
        budget //= BUDGET_SHARE
    value = max(errand.value, 2 * budget + FEES_MAX * fee_max)
    flaw = None if rng.randrange(BAD_ONE_IN) else "rejected"
    return replace(errand, budget=budget, value=value, flaw=flaw)

"""Runs seeds of the market simulator.

Each seed runs three worlds (simulated markets): one with all kinds of cheats (the brawl), one with
a single attack by a coalition of cheats, and that world again with the coalition honest (the twin).
An errand is a task that a buyer (`requester`) plans to open. In a plain world no run waits for a
free worker process.
"""

import random
import time
from collections.abc import Callable

import msgspec

from crdt.facts import Verification
from devnet.sim.market.cheats.attacks import ATTACKS, ROLES, Attack
from devnet.sim.market.cheats.grinding import try_grinding
from devnet.sim.market.cheats.keys import try_many_keys
from devnet.sim.market.leaders import LEADERS
from devnet.sim.market.parties.goods import PlannedAuction, draw_sales
from devnet.sim.market.parties.plan import (
    BUDGET_MIN,
    COST_SHARE_MAX,
    SCALES,
    SIZES,
    SPREAD_MS,
    Errand,
    ErrandOptions,
    MarketPlan,
    draw_errands,
    draw_traders,
    draw_tunings,
)
from devnet.sim.market.parties.rules import draw_amendment, draw_rules
from devnet.sim.market.parties.workloads import BRAWLS, PAIRS, RulesSetting, add_workload
from devnet.sim.market.purse import compute_earnings, compute_gain, compute_verifying, count_fees
from devnet.sim.market.report import MarketReport, SeedVerdict, make_report
from devnet.sim.market.world import MarketWorld
from devnet.sim.run import list_in_processes
from protocols.genesis import Parameters
from protocols.ledger.named_rules import get_rules
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.task_rules.room import BIDDERS_DRAWN

SPARES = 4
THINK_MS_MAX = 2_500
"""The longest time that an honest seller takes to decide on a bid. It is short enough for the bid
to arrive in time, even if the primary dates its batches as early as the rules allow.
"""
POOL_ONE_IN, AUDIT_ONE_IN = 5, 4
"""In a brawl, one in `POOL_ONE_IN` groups of errands has a bonus pool, and one in `AUDIT_ONE_IN`
has only a random sample of its results checked."""
MODES: tuple[Verification, ...] = ("exact", "exact", "judged", "accepted")


def choose_setting(seed: int, attack: str | None) -> RulesSetting:
    """Choose the rules' version and the workload of a seed's world. Attacks on general auctions and
    variables involve no runs, so their worlds are plain."""
    settings = BRAWLS
    if attack is not None:
        tried = ATTACKS[attack]
        if tried.needs_workload:
            return RulesSetting(is_plain=tried.is_plain)
        is_plain = bool(tried.sells or tried.tunes)
        settings = {
            each: weight
            for each, weight in PAIRS.items()
            if (each.is_plain or not is_plain) and each.semantics >= tried.since
        }
    rng = random.Random(f"market/{seed}/{attack or ''}/setting")
    return rng.choices(list(settings), list(settings.values()))[0]


def make_plan(
    seed: int, attack: str | None, *, usual: bool = False, setting: RulesSetting | None = None
) -> MarketPlan:
    """Draw the plan of a seed's world. With an `attack`, only that attack's cheats take part.
    Without one the world is a brawl, and has random network parameters unless `usual` is set.
    """
    setting = setting or choose_setting(seed, attack)
    rng = random.Random(f"market/{seed}/{attack or ''}")
    n = rng.choice(SIZES)
    strangers = rng.randint(1, 3)
    requesters = ("r0", "r1")
    scale = rng.choice(SCALES)
    think_ms = rng.randint(0, THINK_MS_MAX) if attack is None else 0
    traders = draw_traders(rng, n, strangers, scale * BUDGET_MIN // COST_SHARE_MAX, think_ms)
    rules = choose_rules(rng) if attack is None else Parameters()
    if attack is None and not usual:
        rules = draw_rules(random.Random(f"market/{seed}/rules"), rules)
    tried = ATTACKS.get(attack or "")
    modes = tried.modes if tried else MODES
    count = rng.randint(10, 20) if attack is None else rng.randint(10, 24)
    extras = ErrandOptions(POOL_ONE_IN, AUDIT_ONE_IN) if tried is None else tried.extras
    errands = draw_errands(rng, requesters, count, rules, scale, modes, extras)
    if attack is None:
        errands = _add_votes(seed, errands, rules, scale)
    names = [trader.name for trader in traders]
    leaders: dict[str, str] = {}
    if attack is None:
        cheats = _draw_brawl(rng, n, names, setting)
        for name, _ in cheats:
            if name.startswith("m"):
                leaders[name] = rng.choice(sorted(LEADERS))
    else:
        cheats = _cast(rng, n, names, ATTACKS[attack])
        chosen = ATTACKS[attack].leader
        if chosen is not None:
            leaders = {name: chosen for name, _ in cheats if name.startswith("m")}
    plan = MarketPlan(
        seed=seed,
        n=n,
        scale=scale,
        traders=traders,
        requesters=requesters,
        spares=tuple(f"x{i}" for i in range(SPARES)),
        errands=errands,
        sales=_draw_sales(rng, requesters, tried),
        tunings=draw_tunings(rng, requesters, rng.randint(0, 1) if tried is None else tried.tunes),
        cheats=tuple(cheats),
        leaders=tuple(leaders.items()),
        attack=attack,
        is_even=attack is not None,
        parameters=rules,
    )
    return _add_amendments(add_workload(plan, setting), usual)


def _add_amendments(plan: MarketPlan, usual: bool) -> MarketPlan:
    """In every other brawl, members change parameters while tasks are under way."""
    rng = random.Random(f"market/{plan.seed}/amendments")
    if usual or plan.attack or not get_rules(plan.semantics).rules_by_vote or rng.randrange(2):
        return plan
    times = sorted(rng.choice(plan.errands).at_ms + rng.randint(0, 3_000) for _ in range(3))
    return msgspec.structs.replace(plan, amendments=tuple((x, draw_amendment(rng)) for x in times))


def _add_votes(
    seed: int, errands: tuple[Errand, ...], rules: Parameters, scale: int
) -> tuple[Errand, ...]:
    """Add errands that sellers vote on, to two in three brawls. A separate random generator leaves
    the other errands unchanged. Version 1 of the rules refuses such errands."""
    rng = random.Random(f"market/{seed}/votes")
    if not rng.randrange(3):
        return errands
    votes = draw_errands(
        rng, ("r0", "r1"), rng.randint(1, 4), rules, scale, ("votes",), ErrandOptions()
    )
    renamed = (msgspec.structs.replace(each, number=each.number + 1_000) for each in votes)
    return tuple(sorted((*errands, *renamed), key=lambda errand: (errand.at_ms, errand.number)))


def choose_rules(rng: random.Random) -> Parameters:
    """Choose the network parameters that a brawl starts from, before random changes.

    They are the defaults; or parameters under which markets halt quickly; or so low a limit on the
    committee's search that combinatorial auctions must wait for submitted solutions.
    """
    dice = rng.randrange(4)
    if dice == 0:
        return Parameters(
            halt_awards_min=4,
            halt_after_ms=1_000,
            halt_ms=20_000,
            price_interval_ms=5_000,
            halt_markets=True,
        )
    if dice == 1:
        return Parameters(auction_work_max=rng.choice((0, 100, 1_000, 3_000)))
    return Parameters()


def _draw_sales(
    rng: random.Random, sellers: tuple[str, ...], attack: Attack | None
) -> tuple[PlannedAuction, ...]:
    if attack is None:
        return draw_sales(rng, sellers, rng.randint(1, 4), SPREAD_MS)
    count = rng.randint(2, 4) if attack.sells else 0
    return draw_sales(rng, sellers, count, SPREAD_MS, attack.sells, is_delivered=attack.delivers)


def _draw_brawl(
    rng: random.Random, n: int, names: list[str], setting: RulesSetting
) -> list[tuple[str, str]]:
    """Draw a brawl's cheats as (name, attack): f members, and any number of other sellers, buyers
    and spare accounts."""
    members = rng.sample(names[:n], (n - 1) // 3)
    others = [*names[n:], "r1", *(f"x{i}" for i in range(SPARES))]
    attacks = [a for a in ATTACKS.values() if setting == RulesSetting() or not a.needs_workload]
    cheats = []
    for name in (*members, *(other for other in others if rng.random() < 0.6)):
        fitting = [a.name for a in attacks if _can_play(a, name)]
        cheats.append((name, rng.choice(fitting)))
    return cheats


def _can_play(attack: Attack, name: str) -> bool:
    return any(role in ROLES[name[0]] for role, _ in attack.cast)


def _cast(rng: random.Random, n: int, names: list[str], attack: Attack) -> list[tuple[str, str]]:
    """Assign the attack's roles to parties. A role that acts as primary goes to a member."""
    cheats: list[str] = []
    spares = iter(f"x{i}" for i in range(SPARES))
    for role, _ in attack.cast:
        if role == "member" or (role == "agent" and attack.leader is not None):
            cheats.append(rng.choice(names[:n]))
        elif role == "agent":
            cheats.append(rng.choice(names))
        elif role == "stranger":
            cheats.append(rng.choice(names[n:]))
        else:
            cheats.append("r0" if role == "requester" else next(spares))
    return [(name, attack.name) for name in cheats]


def choose_attack(seed: int) -> str:
    """The attack that this seed tests; consecutive seeds cycle through all attacks."""
    names = sorted(name for name, attack in ATTACKS.items() if attack.is_tried)
    return names[seed % len(names)]


def run_pair(plan: MarketPlan) -> tuple[MarketWorld, MarketWorld, int]:
    """Run a plan twice, with its coalition honest and attacking.

    Returns both worlds, and the coalition's gain from attacking. Fees that it saved by sending
    fewer operations do not count as gain.
    """
    twin = MarketWorld(plan, attacking=False).run()
    world = MarketWorld(plan).run()
    coalition = [name for name, _ in plan.cheats]
    saved = sum(count_fees(twin, name) - count_fees(world, name) for name in coalition)
    gain = compute_gain(world, coalition) - compute_gain(twin, coalition) - max(0, saved)
    return twin, world, gain


def compute_luck(twin: MarketWorld, world: MarketWorld) -> int:
    """How much more the coalition earned by checking in the attacked world than in the twin."""
    coalition = [name for name, _ in world.plan.cheats]
    return compute_verifying(world, coalition) - compute_verifying(twin, coalition)


def run_market_seed(seed: int) -> SeedVerdict:
    """Run a seed's brawl, its attack and the attack's twin; the referee checks all three."""
    attack = choose_attack(seed)
    brawl = MarketWorld(make_plan(seed, None)).run()
    twin, attacked, gain = run_pair(make_plan(seed, attack))
    luck = compute_luck(twin, attacked) if ATTACKS[attack].sets_draws_aside else 0
    worlds = (brawl, twin, attacked)
    names = ("brawl", f"{attack}, honest", attack)
    honest = [(world, name) for world in (brawl, attacked) for name in list_honest(world)]
    gains = [(compute_gain(world, (name,)), count_fees(world, name)) for world, name in honest]
    return SeedVerdict(
        seed=seed,
        attack=attack,
        violations=tuple(
            f"{name}: {violation}"
            for name, world in zip(names, worlds, strict=True)
            for violation in world.referee.violations
        ),
        gain=gain - luck,
        luck=luck,
        honest_parties=len(honest),
        honest_no_worse=sum(each >= 0 for each, _ in gains),
        honest_no_worse_but_fees=sum(each + fees >= 0 for each, fees in gains),
        tasks=sum(len(world.referee.fold.ended) for world in worlds),
        auctions=sum(world.referee.sales.ended for world in worlds),
        batches=sum(world.state.position for world in worlds),
        operations=sum(world.operations for world in worlds),
        view_changes=sum(world.view_changes for world in worlds),
        is_plain=attacked.plan.is_plain,
        has_draws=attacked.state.committee.rules.drawn_bidders
        and len(attacked.state.books.agents) > BIDDERS_DRAWN,
        versions=tuple(_name_version(world.plan) for world in worlds),
        earnings=tuple(
            compute_earnings(world, name)
            for world, name in honest
            if get_rules(world.plan.semantics).drawn_bidders
            and not world.plan.is_plain
            and world.parties[name].trader is not None
        ),
    )


def _name_version(plan: MarketPlan) -> str:
    if plan.switch_ms is None:
        return str(plan.semantics)
    return f"{plan.semantics} to {SUPPORTED}"


def list_honest(world: MarketWorld) -> list[str]:
    """Honest parties that took part: sellers, and buyers that opened something."""
    return [
        party.name
        for party in world.parties.values()
        if party.is_honest
        and (party.trader is not None or party.opened or world.plan.has_business(party.name))
    ]


def run_market_seeds(
    first: int, count: int, jobs: int, on_done: Callable[[SeedVerdict], None]
) -> MarketReport:
    """Run `count` seeds on `jobs` processes; `on_done` receives each result, in order.

    Two further attacks run only once: splitting a bond among many keys, and a primary that
    manipulates the draw of bidders.
    """
    began = time.monotonic()
    results = list_in_processes(run_market_seed, range(first, first + count), jobs, on_done)
    many_keys = try_many_keys(first)
    grinding = try_grinding(first)
    report = make_report(results, first, jobs, time.monotonic() - began)
    violations = report.violations + many_keys.has_paid + sum(each.has_paid for each in grinding)
    return msgspec.structs.replace(
        report, many_keys=many_keys, grinding=grinding, violations=violations
    )

"""The market on trial: worlds hold every invariant, attacks do not pay, mistakes are found.

`make test-networks` runs a few seeds, most attacks once and the quick defects, and
`make test-full` 1,000 seeds and every defect.
"""

import json
import random
from functools import cache

import msgspec
import pytest
from msgspec.structs import replace
from typer.testing import CliRunner

from crdt.facts import (
    AgreementCancelled,
    Awarded,
    BidRevealed,
    InputRejected,
    Judged,
    Outvoted,
    Paused,
    Progressed,
    Rejected,
    ScoreRevealed,
    Settled,
    Slashed,
    TaskEnded,
    TaskOpened,
    VerifiersDrawn,
    WorkAnswered,
    WorkFailed,
    WorkRevealed,
)
from crdt.facts.auctions import AuctionEnded, DeliveryEnded
from crdt.facts.market import TermEnded
from devnet.sim.cli import app
from devnet.sim.defects.patch import applied, find_function
from devnet.sim.market.cheats.attacks import ATTACKS
from devnet.sim.market.defects import DEFECTS, find_market_defects, find_violation
from devnet.sim.market.leaders import LEADERS, HonestPrimary
from devnet.sim.market.parties.party import MarketParty, make_output
from devnet.sim.market.parties.rules import KEPT, draw_rules
from devnet.sim.market.parties.workloads import RulesSetting
from devnet.sim.market.purse import compute_gain, compute_verifying
from devnet.sim.market.report import compute_share_max, get_counting
from devnet.sim.market.trial import (
    compute_luck,
    make_plan,
    run_market_seed,
    run_market_seeds,
    run_pair,
)
from devnet.sim.market.world import MarketWorld
from protocols.genesis import Parameters
from protocols.ledger.state import EconomyState
from tests.variations import keep_in_ci

SCENARIO_SEED = 5
OTHER_SEEDS = {"idle_holder": 1, "withheld_delivery": 6, "repeating_liar": 1}
"""Where the attack comes to nothing in that one: nobody lets it, or the liar has won every task
before its first strike, and cannot repeat its lie."""
OTHER_SEEDS |= {"crying_executor": 7, "hostile_buyer": 1, "spoiled_ranks": 3}
"""Where the attack costs next to nothing in that one, so that the luck of the draws decides."""
DUTCH_SEED = 2
LASTING = ("staller", "slow_executor", "copying_verifier")
ON_EXTRAS = (
    "careless_holder",
    "censored_buyers",
    "censored_english",
    "copying_voter",
    "idle_holder",
    "kept_goods",
    "late_dutch_leader",
    "lazy_voter",
    "picky_sellers_shills",
    "rubbish_goods",
    "sniping_english",
    "stingy_opener",
    "undelivered_goods",
)
"""Attacks on general auctions, variables and votes that CI leaves out. It keeps some on each."""
QUICK = {
    "deposit_returned_twice": (22, "A5"),
    "price_off_by_one": (22, "A2"),
    "tie_by_key": (22, "A2"),
    "commit_without_key": (22, "A3"),
    "seed_before_the_close": (22, "A2"),
    "rejection_pays_back": (273, "A2"),
    "price_beyond_64_bits": (22, "whatever is ordered"),
    "panel_in_a_line": (22, "whatever is ordered"),
    "overbooking": (3, "W1"),
    "slots_without_workers": (0, "W1"),
    "unpaid_check": (1, "W4 checks pay"),
    "checks_at_any_fee": (114, "W4"),
    "silence_until_the_deadline": (27, "W2"),
    "dutch_ends_at_once": (1, "A1"),
    "failure_burns_the_deposit": (3, "W5"),
    "first_difference_bans": (272, "W6"),
}
"""Defects, each with a seed whose brawl finds it, and the invariant that it violates there."""
SHOWS = {
    "censoring_leader": lambda w, f: w.view_changes,
    "never_reveals": lambda w, f: f(Paused),
    "copied_seal": lambda w, f: [x for x in f(Rejected) if x.reason == "commitment_mismatch"],
    "late_reveal": lambda w, f: f(BidRevealed),
    "lying_executor": lambda w, f: [x for x in f(Outvoted) if x.strike],
    "lying_verifier": lambda w, f: [x for x in f(Outvoted) if x.strike],
    "repeating_liar": lambda w, f: f(Slashed),
    "refuser": lambda w, f: [x for x in f(WorkFailed) if not w.by_key[x.party].is_honest],
    "crying_executor": lambda w, f: [x for x in f(Outvoted) if not x.strike],
    "crying_verifier": lambda w, f: [x for x in f(Outvoted) if not x.strike],
    "shy_sampled_liar": lambda w, f: [x for x in f(Settled) if x.grade == "poor"],
    "staller": lambda w, f: len(f(Progressed)) > 20,
    "hostile_buyer": lambda w, f: f(InputRejected) and f(WorkFailed),
    "underpaid_checks": lambda w, f: [x for x in f(TaskEnded) if x.outcome == "failed"],
    "spoiled_ranks": lambda w, f: [x for x in f(WorkFailed) if x.reason == "underpaid"],
    "withheld_output": lambda w, f: [x for x in f(Settled) if x.grade == "poor"],
    "withheld_delivery": lambda w, f: [x for x in f(Settled) if x.grade == "poor"],
    "missed_lease": lambda w, f: [x for x in f(Settled) if x.grade == "poor"],
    "silent_executor": lambda w, f: [x for x in f(Settled) if x.grade == "poor"],
    "slow_executor": lambda w, f: [x for x in f(Settled) if x.grade == "satisfactory"],
    "rejects_everything": lambda w, f: [x for x in f(WorkAnswered) if x.paid_ppm == 0],
    "cancels_late": lambda w, f: f(AgreementCancelled),
    "off_the_median": lambda w, f: f(Judged),
    "junk_delivery": lambda w, f: [x for x in f(Judged) if x.score < 20],
    "idle_holder": lambda w, f: [x for x in f(TermEnded) if x.outcome == "unset"],
    "kept_goods": lambda w, f: [x for x in f(DeliveryEnded) if x.outcome == "undelivered"],
    "stingy_buyer": lambda w, f: [x for x in f(DeliveryEnded) if x.paid < x.price],
    "buyer_never_opens": lambda w, f: [x for x in f(AuctionEnded) if x.silent],
}
"""What must be seen in the scenario of an attack, so that it is one: of the world, and its facts
of a kind."""


def list_facts(world, kind):
    return [fact for fact in world.log if isinstance(fact, kind)]


@cache
def run_scenario(name):
    """Under the newest rules, and in a plain world unless the attack needs queues. Attacks that
    last until a deadline get a short one."""
    setting = None if ATTACKS[name].needs_workload else RulesSetting(is_plain=True)
    plan = make_plan(OTHER_SEEDS.get(name, SCENARIO_SEED), name, setting=setting)
    if not plan.is_plain:
        errands = tuple(replace(x, run_ms=min(x.run_ms, 3_000)) for x in plan.errands[:10])
        plan = replace(plan, errands=errands)
    return run_pair(replace(plan, duration_ms=120_000) if name in LASTING else plan)


def make_former(seed, attack=None, *, version=4, usual=False):
    """The plain world in which a seed once showed a mistake."""
    return make_plan(seed, attack, usual=usual, setting=RulesSetting(version, is_plain=True))


def list_attacks():
    return [name for name in sorted(ATTACKS) if name in ON_EXTRAS or ATTACKS[name].is_tried]


QUICK_ATTACKS = "lying_executor", "lying_verifier", "shill_bid", "junk_delivery", "stingy_buyer"


@pytest.mark.parametrize(
    "name",
    [x if x in QUICK_ATTACKS else pytest.param(x, marks=pytest.mark.full) for x in list_attacks()],
)
@pytest.mark.networks
def test_an_attack_does_not_pay(name):
    """One world of each attack, beside the same one with the attackers honest."""
    twin, world, gain = run_scenario(name)
    assert twin.referee.violations == world.referee.violations == []
    assert gain <= 0 or get_counting(name) != "each"
    if name in SHOWS:
        assert SHOWS[name](world, lambda kind: list_facts(world, kind))
    for each in (twin, world):
        assert len(list_facts(each, TaskEnded)) >= 10


@pytest.mark.full
@pytest.mark.networks
def test_holding_back_dutch_acceptances_pays_only_before_version_5():
    gains = {}
    for version in (4, 5):
        plan = make_former(DUTCH_SEED, "late_dutch_leader", version=version)
        twin, world, gain = run_pair(plan)
        assert twin.referee.violations == world.referee.violations == []
        assert world.view_changes
        gains[version] = gain - compute_luck(twin, world)
    assert gains[4] > 0 >= gains[5]


def sum_prices(world, name):
    key = world.parties[name].key
    own = {fact.task for fact in list_facts(world, TaskOpened) if fact.requester == key}
    return sum({x.task: x.price for x in list_facts(world, Awarded) if x.task in own}.values())


@pytest.mark.networks
def test_a_shill_buys_no_cheaper_than_an_open_reserve():
    """A buyer that bids in its own auctions under a second key (a shill) pays sellers no less than
    one that names that price as its budget.

    The test compares prices, not total gains. Other agents win in the two worlds, and the buyer
    pays one verifier more whenever the winner is not a member, so its total differs by chance.
    """
    twin, world, _ = run_scenario("shill_bid")
    assert 0 < sum_prices(twin, "r0") <= sum_prices(world, "r0")


def test_bounds_are_those_of_the_tables():
    """Clopper and Pearson's: 0 of 300 is the rule of three, 1 of 10 and 5 of 20 are from tables."""
    assert round(compute_share_max(0, 300), 4) == 0.0099
    assert round(compute_share_max(1, 10), 4) == 0.3942
    assert round(compute_share_max(5, 20), 4) == 0.4556
    assert compute_share_max(3, 3) == 1.0


@pytest.mark.parametrize(("seed", "version"), [(179, 1), (2, 4), (15, 1), (521, 4)])
def test_a_seed_holds_every_invariant(seed, version):
    """Each once showed a mistake: of the judge (who passes has spoken), two of prices of
    bundles, one of a search out of work."""
    assert (
        MarketWorld(make_former(seed, version=version, usual=True)).run().referee.violations == []
    )


@pytest.mark.parametrize(("seed", "version"), [(6, 5), (19, 1), (1180, 4)])
@pytest.mark.networks
def test_nodes_live_with_any_rules(seed, version):
    """In the last one a verifier's fee is rounded down to nothing."""
    plan = make_former(seed, version=version) if version < 5 else make_plan(seed, None)
    assert plan.parameters != make_plan(seed, None, usual=True).parameters
    assert MarketWorld(plan).run().referee.violations == []


@pytest.mark.networks
def test_a_score_that_is_opened_again_is_listed_once():
    """A second panel is drawn in this world, and the first one's judge opens its score again."""
    world = MarketWorld(make_plan(92, None)).run()
    opened = [(x.task, x.round, x.party) for x in list_facts(world, ScoreRevealed)]
    assert len(opened) > len(set(opened))
    assert world.referee.violations == []


def test_rules_are_drawn_within_their_bounds():
    drawn = [draw_rules(random.Random(seed), Parameters()) for seed in range(300)]
    for rules in drawn:
        msgspec.convert(msgspec.to_builtins(rules), Parameters)
    changed = {
        name
        for name in Parameters.__struct_fields__
        if any(getattr(rules, name) != getattr(Parameters(), name) for rules in drawn)
    }
    assert changed == set(Parameters.__struct_fields__) - KEPT


@pytest.mark.parametrize("seed", [20, 3033])
@pytest.mark.networks
def test_ids_stay_the_same_whatever_else_is_said(seed):
    """Both seeds paid while an id followed its author's nonce: other verifiers were drawn."""
    assert run_pair(make_former(seed, "undelivered_goods"))[2] <= 0


@pytest.mark.parametrize(
    ("seed", "name"),
    [(1414, "censoring_leader"), (2497, "slow_executor"), (3687, "sniping_bid")],
)
@pytest.mark.networks
def test_what_more_an_attack_earns_by_verifying_is_set_aside(seed, name):
    """Each lost tasks and was drawn to verify them: it has more, and nothing else than that."""
    twin, world, gain = run_pair(make_former(seed, name, version=1))
    luck = compute_luck(twin, world)
    assert 0 < gain < luck
    assert compute_luck(twin, twin) == 0
    assert ATTACKS[name].sets_draws_aside


def test_what_is_earned_by_verifying_is_fees_less_runs():
    """In an honest world: a tenth of the budget for each verifier of a settled task, and who was
    drawn has run it."""
    world = run_scenario("slow_leader")[0]
    opened = {fact.task: fact for fact in list_facts(world, TaskOpened)}
    assert {fact.outcome for fact in list_facts(world, TaskEnded)} == {"settled"}
    expected = 0
    for drawn in list_facts(world, VerifiersDrawn):
        task = opened[drawn.task]
        for key in drawn.verifiers:
            expected += task.budget * world.state.parameters.verifier_fee_ppm // 1_000_000
            expected -= world.by_key[key].trader.compute_cost(task.input)
    assert expected > 0
    assert compute_verifying(world, world.parties) == expected


@pytest.mark.parametrize(
    "name",
    keep_in_ci(
        sorted(n for n, a in ATTACKS.items() if a.sets_draws_aside), ["late_reveal", "slow_leader"]
    ),
)
@pytest.mark.networks
def test_draws_are_set_aside_only_where_nothing_is_done_to_them(name):
    """Its parties run, say and judge what honest ones do, and its leader grinds no digest."""
    attack = ATTACKS[name]
    for _, kind in attack.cast:
        for hook in ("works", "find_outcome", "judge", "list_holders", "beats"):
            assert getattr(kind, hook) is getattr(MarketParty, hook)
    leader = LEADERS.get(attack.leader or "", HonestPrimary)
    assert leader.choose_digest is HonestPrimary.choose_digest
    world = run_scenario(name)[1]
    keys = {world.parties[cheat].key for cheat, _ in world.plan.cheats}
    inputs = world.referee.fold.inputs
    for fact in list_facts(world, WorkRevealed):
        if fact.party in keys:
            assert fact.output == make_output(inputs[fact.task]).digest


def test_what_ordered_code_raises_breaks_an_invariant(monkeypatch):
    def execute(*_):
        raise ValueError("broken")

    monkeypatch.setattr(EconomyState, "execute", execute)
    violations = MarketWorld(make_plan(100, None)).run().referee.violations
    assert [str(each) for each in violations] == [
        "ordered code raises nothing: ValueError: broken (position 0)"
    ]


@pytest.mark.full
@pytest.mark.networks
def test_a_seed_gives_the_same_verdict_again():
    assert run_market_seed(9) == run_market_seed(9)


def test_gains_and_losses_add_up():
    """Credits that are nobody's gain went to the treasury, or burned; nothing comes of nothing."""
    world = MarketWorld(make_plan(9, None)).run()
    balances = world.state.stake.totals()
    gains = compute_gain(world, world.parties)
    spent = sum(party.work_spent for party in world.parties.values())
    worth = sum(world.referee.sales.gains.values())
    worth += sum(world.referee.terms.gains.values())
    worth += sum(
        errand.value
        for party in world.parties.values()
        for blob, errand in party.opened.items()
        if blob in world.referee.accepted
    )
    assert gains == worth - spent - balances["treasury"] - balances["burned"]


def test_there_are_enough_defects():
    names = [defect.name for defect in DEFECTS]
    assert len(names) == len(set(names)) >= 65


@pytest.mark.parametrize("defect", DEFECTS, ids=lambda defect: defect.name)
def test_a_defect_fits_and_leaves_no_trace(defect):
    functions = [find_function(edit.target) for edit in defect.edits]
    before = [function.__code__ for function in functions]
    with applied(defect):
        assert all(f.__code__ is not code for f, code in zip(functions, before, strict=True))
    assert [function.__code__ for function in functions] == before


@pytest.mark.parametrize("name", QUICK)
@pytest.mark.networks
def test_a_defect_is_found(name):
    seed, invariant = QUICK[name]
    with applied(next(each for each in DEFECTS if each.name == name)):
        assert find_violation(seed).startswith(invariant)


@pytest.mark.full
def test_the_command_prints_one_document():
    done = CliRunner().invoke(app, ["market", "--seeds", "1", "--start", "22", "--json"])
    assert done.exit_code == 0, done.output
    report = json.loads(done.stdout)
    tried = sum(each["tried"] for each in report["by_attack"])
    assert (report["seeds"], report["violations"], tried) == (1, 0, 1)
    assert sum(report["worlds"].values()) == 3
    assert {"attacks_paid", "paid_ppm", "honest_parties", "honest_no_worse_ppm"} <= set(report)


@pytest.mark.full
def test_a_failure_prints_how_to_see_it_again():
    defect = next(each for each in DEFECTS if each.name == "seed_before_the_close")
    with applied(defect):
        done = CliRunner().invoke(app, ["market", "--seeds", "1", "--start", "22"])
        assert done.exit_code == 1
        assert "econode sim market --replay 22" in done.stdout
        again = CliRunner().invoke(app, ["market", "--replay", "22"])
    assert again.exit_code == 1
    assert "VIOLATION A2" in again.stdout
    assert "auction_opened" in again.stdout


def test_an_underpaid_task_may_end_while_its_market_is_halted():
    assert not MarketWorld(make_plan(10_176, None)).run().referee.violations


@pytest.mark.full
@pytest.mark.timeout(7_200)
def test_many_seeds_hold_every_invariant():
    report = run_market_seeds(10_000, 1_000, 2, lambda _: None)
    assert not report.failures, "\n".join(map(str, report.failures))
    assert (report.violations, report.fines_of_sound, report.gaining) == (0, 0, ())
    assert all(role.gain > 0 for role in report.roles[:2])


@pytest.mark.full
@pytest.mark.timeout(7_200)
@pytest.mark.parametrize("defect", DEFECTS, ids=lambda defect: defect.name)
def test_every_defect_is_found(defect):
    report = find_market_defects(1_000, 1, lambda _: None, (defect.name,))
    assert report.missed == 0

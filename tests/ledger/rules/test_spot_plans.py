"""What a buyer's node chooses and foresees for spot checks: budgets, pack sizes and plans."""

from crdt import facts
from crdt.facts import TaskTerms
from econode.formats.pack_format import PACK_ITEMS_MAX
from protocols.agents.strategies import Cost
from protocols.genesis import Parameters
from protocols.ledger.sampling import compute_bond_at_risk, count_items_min
from protocols.tasks.pack_sizes import MeasuredTask, choose_pack_size
from protocols.tasks.quotes import QuotedSeller, RequestedTerms, SellerSupply, make_quote
from protocols.tasks.task_plan import TaskDemand, plan_tasks
from tests.ledger.rules.spot_town import SpotTown
from tests.ledger.rules.world import CAPABILITY

SPOT = TaskTerms(checks="spot", check_fee=32)


def plan(town, terms, budget=15):
    demand = TaskDemand(CAPABILITY, 100, budget, 600_000, terms=terms)
    return plan_tasks(town.state, town.keys["alice"], demand)


def test_the_fewest_items_that_a_bond_covers():
    rules = Parameters()
    assert [count_items_min(rules, each, 1_000) for each in (15, 16, 100, 10**9)] == [
        1,
        3,
        108,
        128,
    ]
    assert compute_bond_at_risk(rules, 100 * 107, 107) > 1_000
    assert count_items_min(Parameters(deposit_ppm=0), 16, 1_000) > PACK_ITEMS_MAX


def test_short_items_are_packed_until_the_smallest_bond_covers_two_packs():
    town = SpotTown(("m1", "m2", "m3", "w1"))
    sizes = {}
    for checks in ({}, {"checks": "spot"}):
        town.run(town.open("alice", 1, 16 * 50, items=16, check_fee=16, **checks))
        for item_us, left in ((50_000, None), (50_000, 10), (500_000, None), (500_000, 10)):
            earlier = [MeasuredTask(town.of(facts.TaskOpened)[-1], 3_600_000, 16 * item_us)]
            size = choose_pack_size(town.state, earlier, left, 10**9).items
            sizes.setdefault(bool(checks), []).append(size)
    assert sizes == {False: [100, 40, 10, 4], True: [160, 108, 16, 8]}


def test_the_budget_falls_to_what_the_least_bond_covers_as_far_as_the_asks_allow():
    state, budgets = SpotTown().state, []
    for ask in (4, 12, 40):
        supply = SellerSupply([QuotedSeller(bytes([n]) * 32, True, Cost(ask)) for n in range(3)])
        budgets.append(make_quote(state, supply, RequestedTerms(0, SPOT)).budget)
    assert budgets == [6, 15, 60]


def test_a_plan_compares_both_choices():
    found = plan(SpotTown(), SPOT)
    every, spot = found.choices
    assert (found.checks, found.obstacles) == ("spot", ())
    assert (every.fees, every.runs_ppm, every.batches) == (6_400, 2_000_000, 6)
    assert (spot.fees, spot.runs_ppm, spot.batches) == (200, 62_500, 7)
    assert "bonds_too_small_to_sample" in plan(SpotTown(), SPOT, 100).obstacles


def test_a_plan_says_where_only_workers_can_check():
    town = SpotTown(("w1", "w2"))
    assert plan(town, TaskTerms()).obstacles == ("too_few_verifiers",)
    found = plan(town, SPOT)
    assert (found.checks, found.obstacles, found.verifiers) == ("spot_by_workers", (), 1)
    assert plan(SpotTown(("w1",)), SPOT).obstacles == ("too_few_verifiers",)


def test_a_row_shows_no_output_before_its_spot_checks_have_passed():
    town = SpotTown()
    town.buy()
    town.until(facts.OutputHeld)
    assert (town.row().state, town.row().output) == ("verifying", None)
    town.until()
    assert (town.row().spot_checks, town.row().output is None) == ("spot", False)

"""The simulated market of packs: every cheat on spot checks loses, and the referee sees defects."""

import pytest

from devnet.sim.defects.patch import applied, make
from devnet.sim.market.packs.tolerance import ToleranceWorld, make_tolerance_plan
from devnet.sim.market.packs.trial import (
    PACK_ATTACKS,
    PackWorld,
    make_plan,
    run_pack_seeds,
)

ATTACKS = {attack.name: attack for attack in PACK_ATTACKS}
SPOT = "protocols.ledger.task_rules.spot"
TOLERANCE = "protocols.ledger.task_rules.tolerance"


@pytest.mark.full
def test_attacks_on_packs_break_no_rule_and_blatant_ones_lose_at_once():
    """Small lies lose only on average: `econode sim market --packs` runs enough seeds for that."""
    report = run_pack_seeds(0, 2, 1, lambda _: None)
    assert report.violations == ()
    losing = {each.name for each in report.attacks if each.gain < 0 and each.balance < 0}
    assert losing >= {"fake_100", "lazy_verifier", "lazy_checker_says_close"}
    assert losing >= {"buyer_refuses_all_checks", "buyer_tosses_coins"}
    assert 0.02 < report.runs_per_item < 0.1


@pytest.mark.parametrize(
    ("attack", "edit"),
    [
        ("fake_100", (f"{SPOT}:evaluate", "votes = list_disputes(task)", "votes = {}")),
        ("fake_100", (f"{SPOT}:_list_faults", "if party == task.executor:", "if False:")),
        ("lazy_verifier", (f"{SPOT}:_pay_verifiers", " if key not in unpaid", "")),
        (
            "fake_10_deliver_if_missed",
            (
                "protocols.ledger.checking.spot:SpotByMembers.compute_withholding",
                "task.price",
                "0",
            ),
        ),
    ],
    ids=["disputes are ignored", "a small fine", "laziness is paid", "withholding is free"],
)
def test_the_referee_finds_defects_of_spot_checks(attack, edit):
    with applied(make("defect", "", edit)):
        worlds = (PackWorld(make_plan(seed), ATTACKS[attack]).run() for seed in range(4))
        assert any(world.referee.violations for world in worlds)


@pytest.mark.parametrize(
    ("attack", "edit"),
    [
        ("lazy_checker_says_close", ("_pay_verifiers", 'check.state == "false"', "False")),
        ("buyer_refuses_all_checks", ("_pay_verifiers", 'state == "false"', 'state == "void"')),
        ("wrong_beyond_tolerance", ("_count_votes", "count > agreeing", "count > 9 + agreeing")),
    ],
    ids=["junk is paid", "a buyer alone burns a fee", "dissent is ignored"],
)
def test_the_referee_finds_defects_of_checks_within_a_tolerance(attack, edit):
    with applied(make("defect", "", (f"{TOLERANCE}:{edit[0]}", *edit[1:]))):
        worlds = (ToleranceWorld(make_tolerance_plan(seed), attack).run() for seed in range(4))
        assert any(world.referee.violations for world in worlds)

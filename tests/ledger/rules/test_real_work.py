"""Version 5 of the rules: open leases, room, prices, check fees, bad input and strikes."""

from dataclasses import replace

import msgspec
import pytest

from crdt import facts
from crdt.tasks import REJECTED
from identity.errors import InvalidSchema
from protocols.agents.findings import HeldOutput, InputRejection, RunFailure
from protocols.agents.plan_offer import plan_offer
from protocols.auction.commit_reveal import compute_rejection_digest
from protocols.auction.verify import InvalidResult, verify_award
from protocols.genesis import PPM
from protocols.ledger.operations.operation import (
    BidCommitment,
    Bond,
    CommitBids,
    Offer,
    Operation,
    RevealWork,
    Transfer,
    Unbond,
    WorkOpening,
)
from protocols.ledger.operations.tasks import AcceptWork
from protocols.ledger.operations.upgrades import AnnounceSemantics, ConsentUpgrade
from protocols.ledger.semantics import check_operation
from protocols.ledger.task_rules.strikes import STRIKE_MS
from tests.ledger.rules.town import HOUR_MS, RIGHT, Town
from tests.ledger.rules.world import BOND, CAPABILITY, World, digest

# --- time --------------------------------------------------------------------------------------


def test_a_batch_keeps_all_workers_busy_and_costs_no_round():
    town = Town()
    town.submit(24)
    assert town.until() <= 1.25 * 24 * 2 * 5_000 / 3
    assert town.outcomes() == ["settled"] * 24
    assert {fact.price for fact in town.of(facts.Awarded)} == {10}
    assert all(fact.busy for fact in town.of(facts.Unsold))
    assert (town.burned(), town.of(facts.Paused), town.of(facts.Rejected)) == (0, [], [])


def test_a_queue_of_hours_waits_for_one_busy_agent():
    town = Town(("m1", "m2"), run_ms=600_000)
    town.submit(6, duration_ms=24 * HOUR_MS)
    town.until(wait_ms=2_000)
    assert town.outcomes() == ["settled"] * 6
    assert (town.burned(), town.of(facts.Paused)) == (0, [])


def test_a_run_may_last_until_the_deadline():
    town = Town(run_ms=280_000)
    town.submit(duration_ms=300_000)
    town.until(wait_ms=1_000)
    assert (town.outcomes(), town.burned()) == (["settled"], 0)


def test_a_dead_executor_is_replaced_within_thirty_seconds():
    town = Town(run_ms=600_000)
    town.submit()
    town.until(facts.Awarded)
    for _ in range(300):
        town.step(1_000)
    town.gone.add(town.names[town.of(facts.Awarded)[0].winner])
    assert town.until(facts.Awarded) < 30_000
    town.until(wait_ms=1_000)
    assert town.outcomes() == ["settled"]


def test_a_dead_verifier_is_replaced_within_thirty_seconds():
    town = Town(run_ms=600_000)
    town.submit()
    town.until(facts.VerifiersDrawn, 1_000)
    for _ in range(100):
        town.step(1_000)
    town.gone.add(town.names[town.of(facts.VerifiersDrawn)[0].verifiers[0]])
    assert town.until(facts.VerifiersDrawn) < 30_000
    town.until(wait_ms=1_000)
    assert (town.outcomes(), town.burned()) == (["settled"], 0)


def test_verifiers_that_are_alive_go_on_when_one_is_dropped():
    town = Town([f"m{i}" for i in range(1, 8)], run_ms=100_000, n=7)
    town.submit()
    town.until(facts.VerifiersDrawn, 1_000)
    dead, alive = town.of(facts.VerifiersDrawn)[0].verifiers
    town.gone.add(town.names[dead])
    assert town.until(facts.Paused) < 30_000
    town.until(wait_ms=1_000)
    assert [fact.agent for fact in town.of(facts.Paused)] == [dead]
    assert alive in town.of(facts.Accepted)[0].holders


@pytest.mark.parametrize(("away_ms", "outcome"), [(50_000, "settled"), (130_000, "failed")])
def test_a_task_outlasts_a_restart_of_its_sellers_but_not_their_end(away_ms, outcome):
    town = Town(("m1", "m2"))
    withdrawals = town.sign_all([("m1", Offer(())), ("m2", Offer(()))])
    town.run(town.open("alice", 1, 15, check_fee=11, duration_ms=HOUR_MS), *withdrawals)
    for _ in range(away_ms // 1_000):
        town.step(1_000)
    town.run(*town.offer("m1", "m2"))
    town.until()
    assert town.outcomes() == [outcome]
    assert ("withdrawn their offers" in town.row().reason) == (outcome == "failed")


def test_a_task_waits_for_the_busy_agent_when_the_idle_one_is_too_dear():
    town = Town(run_ms=20_000, verification="accepted", accept_phase_ms=1_000)
    town.ask("m2", 50)
    town.ask("m3", 50)
    town.submit(5)
    town.until()
    assert town.outcomes() == ["settled"] * 5
    assert len(town.of(facts.BiddingOpened)) <= 3 * 5


def test_a_task_that_all_decline_fails_at_once():
    town = Town()
    town.submit(budget=5)
    assert town.until() < 2_000
    assert town.outcomes() == ["failed"]


# --- money -------------------------------------------------------------------------------------


@pytest.mark.parametrize("budget", [15, 50_000])
def test_a_lone_bidder_gets_its_ask_and_no_deposit_follows_the_budget(budget):
    town = Town(("m1",), verification="accepted")
    town.submit(budget=budget)
    town.until(facts.BidCommitted)
    assert town.state.stake.get(town.keys["m1"], "locked") == 10
    town.until(facts.Awarded)
    (award,) = town.of(facts.Awarded)
    assert (award.price, town.state.stake.get(town.keys["m1"], "locked")) == (10, 5)
    assert verify_award(award).price == 10
    with pytest.raises(InvalidResult):
        verify_award(msgspec.structs.replace(award, price=budget))


def test_a_newcomer_at_the_same_price_gets_its_share():
    town = Town(run_ms=1)
    bob = town.keys["bob"]
    town.run(town.sign("alice", Transfer(bob, 3_000)))
    town.run(town.sign("bob", Bond(1_000)))
    town.queues["bob"], town.done["bob"], town.timed["bob"] = [], {}, ()
    town.ask("bob", 10)
    town.run(*town.offer("bob"))
    town.run(town.sign("alice", Bond(10_000)))
    for _ in range(200):
        town.submit()
        town.until()
    winners = [town.names[fact.winner] for fact in town.of(facts.Awarded)]
    assert min(map(winners.count, ("m1", "m2", "m3", "bob"))) >= 25


def test_a_check_pays_its_fee_whatever_the_budget():
    town = Town(("m1", "m2"))
    town.submit(budget=10_000)
    town.until()
    assert sorted((town.gain("m1"), town.gain("m2"))) == [10, 11]
    assert town.gain("alice") == -21


def test_nobody_works_on_a_task_whose_check_is_underpaid():
    town = Town()
    town.submit(check_fee=9)
    town.until()
    assert (town.outcomes(), town.of(facts.Awarded)) == (["failed"], [])


def test_a_verifier_that_refuses_loses_its_rank_and_no_credit():
    town = Town(run_ms=1)
    town.ask("m3", 100)
    for _ in range(20):
        town.submit()
        town.until()
    refusals = [(town.names[fact.party], fact.reason) for fact in town.of(facts.WorkFailed)]
    assert refusals == [("m3", "underpaid")]
    assert (town.outcomes(), town.gain("m3")) == (["settled"] * 20, 0)


def test_no_result_is_opened_while_too_few_are_sealed():
    town = Town(("m1", "m2"))
    town.ask("m2", 100)
    town.submit()
    town.until()
    assert (town.outcomes(), town.of(facts.WorkRevealed)) == (["failed"], [])


# --- blame -------------------------------------------------------------------------------------


def test_bad_input_is_paid_for_once_and_fines_nobody():
    town = Town()
    town.finds = dict.fromkeys(town.members, InputRejection("KeyError"))
    town.submit(budget=4_000)
    town.until()
    assert [(fact.code, fact.checked) for fact in town.of(facts.InputRejected)] == [
        ("KeyError", True)
    ]
    assert (town.row().state, town.row().reason) == ("failed", REJECTED + "KeyError")
    assert (len(town.of(facts.Awarded)), town.gain("alice"), town.burned()) == (1, -21, 0)


@pytest.mark.parametrize("verification", ["accepted", "judged"])
def test_an_unchecked_rejection_is_unpaid_and_fines_nobody(verification):
    town = Town(("m1", "m2", "m3", "m4"), verification=verification)
    town.finds = dict.fromkeys(town.members, InputRejection("exit 2"))
    town.submit()
    town.until()
    assert [fact.checked for fact in town.of(facts.InputRejected)] == [False]
    assert (len(town.of(facts.Awarded)), town.gain("alice"), town.burned()) == (1, 0, 0)
    assert town.row().reason == REJECTED + "exit 2"


def test_a_rejection_is_a_failure_before_version_5():
    town = Town(semantics=4)
    town.finds = dict.fromkeys(town.members, InputRejection("KeyError"))
    town.submit()
    town.until()
    assert {fact.reason for fact in town.of(facts.WorkFailed)} == {"crashed"}


def test_crying_bad_input_is_fined_but_no_strike():
    town = Town()
    town.ask("m1", 5)
    town.finds["m1"] = InputRejection("KeyError")
    town.submit()
    town.until()
    assert (town.outcomes(), town.gain("m1")) == (["settled"], -2 * town.row().price)
    assert town.state.list_strikes(town.keys["m1"]) == []


def test_two_different_rejections_fine_nobody():
    town = Town()
    town.ask("m1", 5)
    town.finds = dict.fromkeys(town.members, InputRejection("ValueError")) | {
        "m1": InputRejection("Error")
    }
    town.submit()
    town.until()
    assert (town.row().reason, town.gain("m1"), town.burned()) == (REJECTED + "ValueError", 0, 0)


def test_a_result_cannot_be_opened_as_a_rejection():
    town = Town()
    town.submit()
    town.until(facts.WorkClosed)
    name = town.names[town.of(facts.Awarded)[0].winner]
    (opening,) = town.act(name)[0].works
    forged = msgspec.structs.replace(opening, rejection="KeyError")
    made = town.run(town.sign(name, RevealWork((forged,))))
    assert [fact.reason for fact in made] == ["commitment_mismatch"]


def test_a_limit_that_the_input_hits_burns_nothing():
    town = Town()
    town.finds = dict.fromkeys(town.members, RunFailure("memory"))
    for name in town.members:
        town.ask(name, 1_000)
    town.submit(budget=50_000, check_fee=1_100)
    town.until()
    assert (town.outcomes(), town.burned()) == (["failed"], 0)


def make_outvoted(count=1):
    town = Town(run_ms=1)
    town.ask("m1", 5)
    town.finds["m1"] = HeldOutput(digest("a last digit"), 7)
    town.timed["m1"] = (1,)
    town.submit(count)
    town.until()
    return town, town.keys["m1"]


def test_a_first_disagreement_costs_a_fine_and_the_offer():
    town, key = make_outvoted(count=6)
    outvoted = town.of(facts.Outvoted)
    assert [fact.strike for fact in outvoted] == [True] + [False] * (len(outvoted) - 1)
    assert len(outvoted) > 1
    prices = {fact.task: fact.price for fact in town.of(facts.Awarded)}
    assert [fact.fine for fact in outvoted] == [2 * prices[fact.task] for fact in outvoted]
    assert town.gain("m1") == -sum(fact.fine for fact in outvoted)
    assert (town.outcomes(), town.of(facts.Slashed)) == (["settled"] * 6, [])
    assert (town.state.get_offer(key), town.state.get_standing_bond(key)) == (None, BOND)
    (strike,) = town.state.list_strikes(key)
    assert (strike.output, strike.result) == (digest("a last digit"), RIGHT.digest)


def test_an_offer_that_was_on_its_way_does_not_undo_a_strike():
    town, key = make_outvoted()
    assert plan_offer(town.state, key, (town.offered,)) is None
    town.run(*town.offer("m1"))
    assert town.state.get_offer(key) is None


@pytest.mark.parametrize(("pause_ms", "is_banned"), [(0, True), (STRIKE_MS, False)])
def test_who_offers_again_and_is_outvoted_again_is_banned_for_thirty_days(pause_ms, is_banned):
    town, key = make_outvoted()
    town.run(town.sign("m1", Offer((town.offered,), again=(CAPABILITY,))))
    town.run(wait_ms=pause_ms)
    town.submit()
    town.until()
    assert town.state.is_banned(key) == is_banned
    assert town.state.get_standing_bond(key) == (0 if is_banned else BOND)


def test_a_fine_follows_the_chance_of_a_check_and_reaches_the_bond():
    town = Town(run_ms=1)
    town.ask("m1", 5)
    town.finds["m1"] = HeldOutput(digest("lie"), 7)
    town.timed["m1"] = (1,)
    town.submit(4, audit_ppm=800_000)
    town.until(facts.Awarded)
    key, free = town.keys["m1"], town.state.stake.get(town.keys["m1"], "free")
    town.run(town.sign("m1", Transfer(town.keys["bob"], free - 1)))
    town.until()
    prices = {fact.task: fact.price for fact in town.of(facts.Awarded)}
    assert all(fact.fine == 25 * prices[fact.task] // 10 for fact in town.of(facts.Outvoted))
    assert town.state.stake.get(key, "bonded") < BOND


# --- versions ----------------------------------------------------------------------------------


def test_tasks_under_way_keep_their_rules_when_the_version_changes():
    town = Town(semantics=4)
    town.submit(3, budget=100, lease_ms=600_000)
    town.until(facts.Awarded)
    steps = (AnnounceSemantics(5, "test"), ConsentUpgrade(5))
    town.run(*town.sign_all([(name, body) for body in steps for name in town.members]))
    assert town.state.committee.semantics == 5
    town.submit(3)
    assert [task.rules.open_leases for task in town.state.books.tasks.values()] == [False] * 3 + [
        True
    ] * 3
    town.until()
    assert (town.outcomes(), town.burned()) == (["settled"] * 6, 0)
    assert town.gain("alice") == -3 * 20 - 3 * 21


@pytest.mark.parametrize(
    "body",
    [
        CommitBids((BidCommitment(digest("task"), 1, None, slots=1),)),
        RevealWork(
            (WorkOpening(digest("task"), 1, compute_rejection_digest("E"), 0, digest(""), "E"),)
        ),
        Offer((), again=(CAPABILITY,)),
        World().open("alice", check_fee=0).operation.body,
    ],
)
def test_older_rules_order_no_field_of_version_5(body):
    check_operation(Operation(1, body), 5)
    with pytest.raises(InvalidSchema, match="since version 5"):
        check_operation(Operation(1, body), 4)


# --- stallers ----------------------------------------------------------------------------------


class Stalled(Town):
    """m4 declines all bids, claims every slot, and never ends a run."""

    def act(self, name):
        if name != "m4":
            return super().act(name)
        self.queues[name].clear()
        return [
            CommitBids(tuple(BidCommitment(bid.task, bid.round, None, 64) for bid in body.bids))
            if isinstance(body, CommitBids)
            else body
            for body in super().act(name)
        ]


def test_a_verifier_that_only_sends_heartbeats_is_replaced():
    town = Stalled(("m1", "m2", "m3", "m4"), run_ms=100)
    town.submit(60)
    assert town.until(wait_ms=200) < 120_000
    assert any(town.keys["m4"] in fact.verifiers for fact in town.of(facts.VerifiersDrawn))
    assert (town.outcomes(), town.gain("m4")) == (["settled"] * 60, 0)
    burns = [move for fact in town.log for move in fact.moves if move.target_bucket == "burned"]
    assert {move.source for move in burns} <= {town.keys["m4"]}


def test_a_verifier_that_only_sends_heartbeats_holds_up_no_second_draw():
    town = Stalled(("m1", "m2", "m3", "m4"), run_ms=100)
    town.ask("m3", 100)
    town.submit(12)
    assert town.until(wait_ms=1_000) < 20 * 60_000
    assert any(fact.escalated for fact in town.of(facts.VerifiersDrawn))
    assert town.outcomes() == ["settled"] * 12


def test_a_task_that_waits_for_a_busy_agent_holds_up_none_that_an_idle_one_can_do():
    town = Town(("m1", "m2"), run_ms=600_000, verification="accepted")
    town.run(town.open("m1", 2, 15, duration_ms=HOUR_MS))
    town.until(facts.Awarded)
    town.submit()
    assert town.until(facts.Awarded) < 2_000
    assert town.names[town.of(facts.Awarded)[-1].winner] == "m1"


def test_a_result_of_an_input_that_others_reject_is_unpaid_but_no_offence():
    town = Town()
    town.ask("m1", 5)
    town.finds = {"m2": InputRejection("http 413"), "m3": InputRejection("http 413")}
    town.submit()
    town.until()
    assert (town.gain("m1"), town.burned(), town.of(facts.Outvoted)) == (0, 0, [])


def test_a_sealed_bid_holds_the_least_bond():
    town = Town()
    town.run(town.sign("alice", Transfer(town.keys["bob"], 1_100)))
    town.run(town.sign("bob", Bond(1_000)))
    town.run(*town.offer("bob"))
    town.submit()
    (task,) = town.state.tasks()
    town.run(town.sign("bob", CommitBids((BidCommitment(task.task, 1, digest("seal")),))))
    assert [fact.reason for fact in town.run(town.sign("bob", Unbond(1_000)))] == ["bond_needed"]


def test_a_quick_liar_in_the_second_draw_crowds_out_no_slow_honest_verifier():
    town = Town(("m1", "m2", "m3", "m4"), run_ms=100)
    town.submit()
    town.until(facts.VerifiersDrawn)
    executor, (first,) = town.row().winner, town.of(facts.VerifiersDrawn)[0].verifiers
    liar, slow = (name for name in town.members if town.keys[name] not in (executor, first))
    town.finds = {town.names[first]: RunFailure("crashed"), liar: HeldOutput(digest("lie"), 7)}
    town.until(facts.VerifiersDrawn)
    town.queues[slow].append([town.row().task, town.time_ms + 300_000])
    town.until(wait_ms=1_000)
    assert (town.outcomes(), town.of(facts.Undecided)) == (["settled"], [])


def deliver_slowly(semantics, **missing):
    """For a minute the executor gets no receipts for its output."""
    town = Town(verification="accepted", semantics=semantics, run_ms=1_000)
    town.submit(budget=1_000)
    town.until(facts.DeliveryBegan)
    find = town.find
    town.find = lambda *given: replace(find(*given), receipts={}, **missing)
    for _ in range(60):
        town.step(1_000)
    town.find = find
    return town


@pytest.mark.parametrize(("semantics", "missing"), [(4, {}), (5, {"beats": {}})])
def test_a_delivery_without_heartbeats_ends_in_time(semantics, missing):
    assert deliver_slowly(semantics, **missing).of(facts.Settled)[0].grade == "poor"


def test_heartbeats_extend_the_delivery_of_a_large_unchecked_output():
    town = deliver_slowly(5)
    town.until(facts.OutputHeld)
    town.run(town.sign("alice", AcceptWork(town.of(facts.Awarded)[0].task, town.row().round, PPM)))
    assert (town.of(facts.Settled)[0].grade, town.burned()) == ("excellent", 0)

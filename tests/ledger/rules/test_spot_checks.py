"""Spot checks: verifiers run a secret sample, and an item that differs is decided alone."""

from fractions import Fraction

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from crdt import facts
from crdt.facts import OfferedQuote
from crdt.log import compute_path
from econode.formats.pack_format import LEFT_OUT, PACK_ITEMS_MAX, REJECTED
from identity import schema
from identity.errors import InvalidSchema
from protocols.genesis import MEMBERS_MAX
from protocols.ledger import sampling
from protocols.ledger.operations.operation import (
    OPERATION_BYTES_MAX,
    Offer,
    Operation,
    RevealWork,
    Transfer,
    Unbond,
)
from protocols.ledger.operations.samples import (
    OPENINGS_MAX,
    OpenRechecks,
    OpenSamples,
    RecheckOpening,
)
from protocols.ledger.operations.tasks import AcceptWork, Heartbeat
from protocols.ledger.semantics import check_operation
from tests.ledger.rules.spot_town import PRICE, SpotTown, make_leaf
from tests.ledger.rules.town import HOUR_MS
from tests.ledger.rules.world import CAPABILITY, digest

WORKERS = ("w1", "w2", "w3", "w4")


def fake(number):
    return make_leaf(number, "fake")


def list_reasons(town):
    return [fact.detail or fact.reason for fact in town.of(facts.Rejected)]


def test_an_honest_pack_is_accepted_after_one_sample_and_the_verifier_is_paid_for_its_runs():
    town = SpotTown()
    town.buy(3_200)
    town.until(facts.Awarded)
    position = town.state.position
    town.until()
    ((verifier, ran),) = town.ran.items()
    assert (town.outcomes(), town.burned(), list_reasons(town)) == (["settled"], 0, [])
    assert 70 < len(ran) < 130
    assert town.gain(verifier) == 11 * len(ran)
    assert town.state.position - position == 4
    assert town.of(facts.SpotChecked)[0].runs == len(ran)


def test_each_item_is_sampled_with_a_chance_of_one_in_32():
    samples = [sampling.list_sample(digest(str(n)), 3) for n in range(32_000)]
    for number in range(3):
        assert 900 < sum(number in each for each in samples) < 1_100


@pytest.mark.parametrize("items", [1, 2, 31, 32, 128, 1_000])
def test_every_lie_loses_on_average_with_one_honest_verifier(items):
    price = 1_000 * items
    for faked in range(1, items + 1):
        caught = 1 - Fraction(31, 32) ** faked
        assert caught * (price + sampling.compute_spot_fine(price, items)) > 1_000 * faked


def test_no_result_of_the_executor_is_public_before_the_samples_are_sealed():
    town = SpotTown(("m1", "m2", "m3", "w1"))
    town.buy()
    town.until()
    kinds = [type(fact) for fact in town.log if fact.topic == "task"]
    sealed = [index for index, kind in enumerate(kinds) if kind is facts.WorkCommitted]
    assert len(sealed) == 3
    assert sealed[-1] < kinds.index(facts.DeliveryBegan) < kinds.index(facts.WorkRevealed)


@pytest.mark.parametrize("liar", ["m4", "w1"])
def test_a_liar_is_fined_for_one_item_and_another_agent_runs_the_pack(liar):
    town = SpotTown(("m1", "m2", "m3", liar))
    town.results[liar] = fake
    town.buy()
    town.until()
    assert (town.outcomes(), town.list_fines()) == (
        ["settled"],
        [(liar, town.compute_fine(), True)],
    )
    assert town.gain(liar) == -town.compute_fine()
    assert town.list_winners()[0] == liar != town.list_winners()[1]
    assert [bool(fact.wrong) for fact in town.of(facts.SpotChecked)] == [True, False]
    assert all(town.gain(name) > 0 for name in ("m1", "m2", "m3"))
    assert town.state.stake.get(town.keys["alice"], "escrow") == 0


def test_a_liar_that_offers_again_loses_its_bond():
    town = SpotTown(("m1", "m2", "m3", "w1"))
    town.results["w1"] = fake
    for _ in range(2):
        town.buy()
        town.until()
        town.run(town.sign("w1", Offer((town.offered,), (CAPABILITY,))))
    assert [town.names[fact.offender] for fact in town.of(facts.Slashed)] == ["w1"]
    assert town.outcomes() == ["settled"] * 2


def test_tasks_with_one_input_are_sampled_too():
    town = SpotTown()
    town.results["m4"] = fake
    while not town.list_fines():
        town.buy(1, 8)
        town.until()
    assert all(name == "m4" and fine >= 64 * (PRICE - 1) for name, fine, _ in town.list_fines())
    assert set(town.outcomes()) == {"settled"}
    assert 0 in {fact.sampled for fact in town.of(facts.SampleOpened)}


@pytest.mark.parametrize(
    "delivered",
    [[], [fake(n) for n in range(320)], [make_leaf(n, status=LEFT_OUT) for n in range(320)]],
    ids=["no pack", "other outputs", "left out"],
)
def test_an_output_that_does_not_fit_its_root_is_a_lie(delivered):
    town = SpotTown()
    town.delivered = delivered
    town.buy()
    town.until()
    assert [fact.items for fact in town.of(facts.ItemsDisputed)] == [(320,)]
    assert (town.outcomes(), town.list_fines()) == (
        ["settled"],
        [("m4", town.compute_fine(), True)],
    )


@pytest.mark.parametrize("items", [1, 320])
def test_a_result_that_is_not_delivered_costs_as_much_as_one_that_is_caught(items):
    town = SpotTown()
    town.mute["m4"] = RevealWork | Heartbeat
    town.buy(items)
    town.until(wait_ms=1_000)
    assert town.outcomes() == ["settled"]
    assert town.gain("m4") <= -town.compute_fine()


@pytest.mark.parametrize(("minutes", "grade"), [(5, "excellent"), (65, "poor")])
def test_heartbeats_extend_a_slow_delivery_for_an_hour(minutes, grade):
    town = SpotTown(work_phase_ms=60_000)
    town.slow.add("m4")
    town.buy(duration_ms=10**8)
    town.until(facts.DeliveryBegan)
    for _ in range(6 * minutes):
        town.step(10_000)
    town.slow.clear()
    town.until()
    assert (town.of(facts.Settled)[0].grade, bool(town.burned())) == (grade, grade == "poor")


def find_first_verifier(**more):
    town = SpotTown(**more)
    town.buy()
    town.until(facts.VerifiersDrawn)
    return town, town.list_drawn()[0]


def test_a_lazy_verifier_is_outvoted_and_the_executor_is_paid():
    town, lazy = find_first_verifier()
    town.results[lazy] = fake
    town.until()
    assert town.list_fines() == [(lazy, 2 * PRICE * town.of(facts.SampleOpened)[0].sampled, True)]
    assert (town.outcomes(), town.list_winners()) == (["settled"], ["m4"])
    assert town.gain(lazy) < 0 < town.gain("m4")


@pytest.mark.parametrize("way", ["silent", "left out", "fails"])
def test_a_verifier_that_shows_no_work_is_unpaid_and_replaced(way):
    town, lazy = find_first_verifier()
    if way == "silent":
        town.mute[lazy] = OpenSamples
    elif way == "fails":
        town.unable.add(lazy)
    else:
        town.results[lazy] = lambda number: make_leaf(number, status=LEFT_OUT)
    town.until(wait_ms=1_000)
    assert (town.outcomes(), town.burned(), town.gain(lazy)) == (["settled"], 0, 0)
    assert len(town.of(facts.SpotChecked)[0].verifiers) == 2


def test_a_false_dispute_hides_no_true_one():
    town = SpotTown(("m1", "m2", "m3", "w1"))
    town.results["w1"] = lambda number: fake(number) if number >= 160 else make_leaf(number)
    town.buy()
    town.until(facts.VerifiersDrawn)
    friend = town.list_drawn()[0]
    town.results[friend] = lambda number: make_leaf(number, "other")
    town.until(facts.SpotChecked)
    assert len(town.of(facts.ItemsDisputed)[0].items) == 2
    assert sorted(name for name, _, _ in town.list_fines()) == [friend, "w1"]


def test_limits_of_machines_fine_nobody():
    town = SpotTown()
    town.results["m4"] = lambda n: make_leaf(n, status=LEFT_OUT) if n % 2 else make_leaf(n)
    town.buy()
    town.until()
    assert (town.outcomes(), town.burned(), town.of(facts.ItemsDisputed)) == (["settled"], 0, [])
    assert town.of(facts.Settled)[0].price == town.of(facts.Awarded)[0].price // 2


def test_an_output_for_an_item_that_members_reject_is_unpaid_but_no_offence():
    town = SpotTown()
    for name in ("m1", "m2", "m3"):
        town.results[name] = lambda number: make_leaf(number, status=REJECTED)
    town.buy()
    town.until()
    assert (town.outcomes(), town.burned(), town.gain("m4")) == (["settled"], 0, 0)


def test_results_that_no_two_members_share_fine_nobody():
    town = SpotTown()
    for name in town.members:
        town.results[name] = lambda number, name=name: make_leaf(number, name)
    town.buy()
    town.until()
    assert (town.outcomes(), town.burned()) == (["failed"], 0)


def test_a_verifier_proves_the_challenged_item_and_no_other():
    town, name = find_first_verifier()
    town.until(facts.WorkClosed)
    ((opening,),) = [body.samples for body in town.act(name)]
    sample, right = sorted(town.ran[name]), [make_leaf(number) for number in range(320)]
    other = next(number for number in sample if number != opening.compared.item)
    unsampled = next(number for number in range(320) if number not in sample)
    found_path = compute_path([right[number] for number in sample], sample.index(other))
    compared = facts.samples.ComparedItem(other, right[other], right[other])
    paths = {"found_path": found_path, "claimed_path": compute_path(right, other)}
    forged = [
        replace(opening, compared=UNSET),
        replace(opening, compared=compared, **paths),
        replace(opening, compared=replace(opening.compared, item=unsampled)),
        replace(opening, compared=replace(opening.compared, item=320)),
        replace(opening, compared=replace(opening.compared, claimed=fake(0))),
        replace(opening, compared=replace(opening.compared, found=fake(0))),
        replace(opening, salt=digest("another sample")),
    ]
    town.run(*town.sign_all([(name, OpenSamples((each,))) for each in forged]))
    assert list_reasons(town) == [*["0 item_not_proven"] * 6, "0 commitment_mismatch"]
    town.until()
    assert town.outcomes() == ["settled"]


def test_a_bond_covers_the_fines_of_all_tasks_that_its_agent_holds():
    town = SpotTown(("m1", "m2", "m3"))
    town.hire("w1", 2_000)
    town.run(*town.offer("w1"))
    town.mute["w1"] = RevealWork
    town.buy(1, 5)
    town.until(facts.DeliveryBegan)
    assert town.list_winners().count("w1") == 2
    town.run(town.sign("w1", Unbond(900)))
    assert list_reasons(town) == ["bond_needed"]


def test_the_deposit_of_a_large_pack_covers_its_fine():
    town = SpotTown(("m1", "m2", "m3", "w1"))
    town.results["w1"] = fake
    town.buy(200, 4)
    town.until(facts.Awarded)
    free = town.state.stake.get(town.keys["w1"], "free")
    town.run(town.sign("w1", Transfer(town.keys["bob"], free - 1)))
    town.until()
    assert [fine >= 64 * (PRICE - 1) for _, fine, _ in town.list_fines()] == [True] * 4
    assert town.state.get_standing_bond(town.keys["w1"]) == 1_000


def test_a_task_whose_fine_no_bond_covers_is_refused():
    town = SpotTown()
    town.run(town.open("alice", 1, 100, checks="spot"))
    assert list_reasons(town) == ["0 bonds_too_small_to_sample"]


@pytest.mark.parametrize("terms", [{"sealed": True}, {"or_judged": True}, {"audit_ppm": 5}])
def test_spot_checks_exclude_other_ways_of_checking(terms):
    town = SpotTown()
    town.buy(1, **terms)
    assert list_reasons(town) == ["0 terms_not_for_spot_checks"]


def test_version_4_knows_no_spot_checks():
    town = SpotTown()
    with pytest.raises(InvalidSchema, match="checks: since version 5"):
        check_operation(town.open("alice", checks="spot").operation, 4)
    recheck = RecheckOpening(digest("task"), 1, digest("salt"), (make_leaf(0),) * MEMBERS_MAX)
    operation = Operation(1, OpenRechecks((recheck,) * OPENINGS_MAX))
    with pytest.raises(InvalidSchema, match="open_rechecks: since version 5"):
        check_operation(operation, 4)
    assert len(schema.encode(operation)) < OPERATION_BYTES_MAX


def test_the_largest_pack_is_checked():
    town = SpotTown()
    for name in town.members:
        town.ask(name, 1)
    most = PACK_ITEMS_MAX
    town.run(town.open("alice", 1, 2 * most, items=most, checks="spot", check_fee=2 * most))
    town.until()
    assert (town.outcomes(), list_reasons(town)) == (["settled"], [])


# --- where workers check -------------------------------------------------------------------------


def test_workers_check_where_members_do_not_offer_the_work_and_the_terms_say_so():
    town = SpotTown(WORKERS)
    town.buy()
    town.until()
    assert town.of(facts.TaskOpened)[0].terms.checks == "spot_by_workers"
    assert (town.outcomes(), len(town.of(facts.SpotChecked)[0].verifiers)) == (["settled"], 2)


def test_a_requester_cannot_choose_workers_instead_of_members():
    town = SpotTown()
    town.buy(checks="spot_by_workers")
    assert town.of(facts.TaskOpened)[0].terms.checks == "spot"


def test_a_lone_worker_cannot_be_checked():
    town = SpotTown(("w1",))
    town.buy()
    assert list_reasons(town) == ["0 too_few_verifiers"]


@pytest.mark.parametrize("returns", [True, False])
@pytest.mark.parametrize("sellers", [("w1", "w2"), ("m4", "m1")])
def test_no_task_is_awarded_while_its_only_verifier_is_away(sellers, returns):
    town = SpotTown(sellers)
    town.buy()
    town.run(town.sign(sellers[1], Offer(())))
    town.until(facts.Undecided)
    for _ in range(20):
        town.step(1_000)
    assert (len(town.of(facts.Awarded)), town.outcomes()) == (1, [])
    if returns:
        town.run(*town.offer(sellers[1]))
    assert town.until(wait_ms=100 if returns else 5_000) < 130_000
    (ended,) = town.of(facts.TaskEnded)
    assert (ended.outcome, ended.deserted) == (("settled", UNSET) if returns else ("failed", True))
    assert town.burned() == 0


@pytest.mark.parametrize("buyer", ["runs", "cannot run", "silent"])
@pytest.mark.parametrize("liar", ["executor", "verifier"])
def test_workers_fine_nobody_and_the_buyer_settles_a_dispute(buyer, liar):
    town = SpotTown(WORKERS)
    town.unable |= {"alice"} if buyer == "cannot run" else set()
    town.mute["alice"] = AcceptWork if buyer == "silent" else ()
    town.results["w1"] = fake if liar == "executor" else make_leaf
    town.buy(accept_ms=5_000)
    town.until(facts.VerifiersDrawn)
    name = "w1" if liar == "executor" else town.list_drawn()[0]
    town.results[name] = fake
    town.until(facts.SpotChecked, wait_ms=1_000)
    assert (town.burned(), town.gain(name)) == (0, 0)
    assert [fact.silent for fact in town.of(facts.WorkAnswered)] == [buyer == "silent"]
    town.until(wait_ms=1_000)
    assert (town.outcomes(), len(town.list_winners())) == (["settled"], 1 + (liar == "executor"))


@pytest.mark.parametrize(("liar", "outcome"), [("w1", "failed"), ("w2", "settled")])
def test_a_buyer_that_alone_refuses_a_result_saves_nothing(liar, outcome):
    town = SpotTown(("w1", "w2"))
    town.results[liar] = fake
    town.buy()
    town.until()
    assert (town.outcomes(), town.list_fines()) == ([outcome], [])
    assert town.gain("alice") < -320 * PRICE
    assert (town.gain("w1") > 0) == (outcome == "settled")


def test_a_buyer_pays_all_or_nothing_for_a_disputed_result():
    town = SpotTown(("w1", "w2"))
    town.results["w2"], town.mute["alice"] = fake, AcceptWork
    town.buy()
    town.until(facts.SampleOpened)
    town.run(town.sign("alice", AcceptWork(town.of(facts.TaskOpened)[0].task, 1, 500_000)))
    assert list_reasons(town) == ["all_or_nothing"]


def leave_free(town, name, credits):
    free = town.state.stake.get(town.keys[name], "free") - town.state.parameters.operation_fee
    town.run(town.sign(name, Transfer(town.keys["alice"], free - credits)))


def test_a_bid_deposit_counts_towards_the_deposit_that_covers_the_fine():
    town = SpotTown(("m1", "m2", "w1"))
    leave_free(town, "w1", 285)
    town.run(town.open("alice", 1, 2_000, checks="spot", items=100, check_fee=1_100))
    town.until(facts.Awarded)
    assert town.names[town.of(facts.Awarded)[0].winner] == "w1"


def test_a_task_whose_fine_nobody_can_cover_does_not_wait_for_its_deadline():
    town = SpotTown(("m1", "m2", "w1"))
    leave_free(town, "w1", 40)
    dear = (OfferedQuote(town.offered.id, 500, 0, 0, 0, 0),)
    town.run(*town.sign_all([(m, Offer((town.offered,), quotes=dear)) for m in ("m1", "m2")]))
    terms = {"checks": "spot", "items": 100, "check_fee": 1_100, "duration_ms": HOUR_MS}
    town.run(town.open("alice", 1, 2_000, **terms))
    assert town.until(wait_ms=10_000) < 200_000
    assert (town.outcomes(), town.of(facts.BidCommitted)) == (["failed"], [])

"""Tasks with a tolerance: wrong results are caught, honest runs are paid, and nobody is fined."""

from collections import Counter

import pytest
from msgspec.structs import replace

from crdt import facts
from crdt.facts.samples import Comparison, decode_item_set, encode_item_set
from crdt.facts.tasks import FileRef
from crdt.tasks import NOT_REPRODUCIBLE
from identity.errors import InvalidSchema
from identity.sealing import BOX_BYTES
from protocols.agents import spot
from protocols.agents.answering import select_offerable
from protocols.ledger.checking.tolerance import list_dissents
from protocols.ledger.operations.operation import Offer, RevealWork
from protocols.ledger.operations.samples import OpenSamples
from protocols.ledger.operations.tasks import AcceptWork, GiveKeys, TaskKey
from protocols.ledger.semantics import check_operation
from protocols.ledger.state import EconomyState
from protocols.ledger.statefile import dump_task, load_task
from protocols.ledger.task_rules.tolerance import list_pending_checks
from tests.ledger.rules.spot_town import SpotTown, make_leaf
from tests.ledger.rules.town import Town
from tests.ledger.rules.world import check_receipt

ITEMS, FEE = 8, 88
WORKERS = ("w1", "w2", "w3")


class CloseTown(SpotTown):
    """`means[name](number)` is the meaning of an agent's result. Results are close if they mean the
    same; with `drifts` their digests differ all the same. `says[name]` fixes its verdicts."""

    def __init__(self, sellers=WORKERS, *, drifts=True, declares=False):
        super().__init__(sellers)
        self.means, self.says, self.meanings, self.drifts = {}, {}, {}, drifts
        self.results = {name: lambda n, name=name: self.make(name, n) for name in sellers}
        if declares:
            self.offered = replace(self.offered, verification="judged", tolerance=5)
            self.run(*(self.sign(name, Offer((self.offered,))) for name in sellers))

    def make(self, name, number):
        meaning = self.means.get(name, lambda _: "right")(number)
        leaf = make_leaf(number, meaning + name * self.drifts)
        self.meanings[leaf] = meaning
        return leaf

    def differ(self, name, first, second):
        return self.says.get(name, self.meanings[first] != self.meanings[second])

    def sample(self, name, task, duty):
        found = super().sample(name, task, duty)
        claimed, leaves = found.claimed, found.leaves
        if duty.kind == "accept":
            asked = (
                x for x in list_pending_checks(task) if self.differ(name, x.found, claimed[x.item])
            )
            return spot.SpotSample((), refused=tuple(x.party for x in asked))
        numbers = self.planners[name].list_sampled(self.state, duty)
        if claimed is None or not numbers:
            return spot.SpotSample(leaves, claimed, spot.SpotFinding())
        far = [at for at, n in enumerate(numbers) if self.differ(name, leaves[at], claimed[n])]
        at = spot.choose_item_to_prove(task, self.planners[name].derive_spot_salt(task), far)
        others = (x for x in list_dissents(task) if far and x.item == numbers[at])
        near = next((x.party for x in others if not self.differ(name, x.found, leaves[at])), None)
        return spot.SpotSample(leaves, claimed, spot.SpotFinding(tuple(far), at, 7, near))

    def buy(self, items=ITEMS, **terms):
        return super().buy(items, **{"checks": "all_within_tolerance", "tolerance": 5} | terms)

    def finish(self, **terms):
        self.buy(**terms)
        self.until(wait_ms=2_000)
        moves = [move for fact in self.log if fact.topic == "task" for move in fact.moves]
        assert {m.source_bucket for m in moves if m.target_bucket == "burned"} <= {"escrow"}
        assert not self.of(facts.Outvoted | facts.Slashed)
        return self.outcomes()

    def list_refusals(self):
        return [fact.reason for fact in self.of(facts.Rejected)]


def count_batches(town, **terms):
    town.buy(320, **terms)
    began = town.state.position
    town.until()
    assert town.outcomes() == ["settled"]
    return town.state.position - began


def test_equal_digests_take_the_batches_of_spot_checks_and_close_ones_one_more():
    usual = count_batches(SpotTown(WORKERS))
    assert count_batches(CloseTown(drifts=False)) == usual
    assert count_batches(CloseTown(drifts=False), checks="spot") == usual
    assert count_batches(CloseTown()) == usual + 1


@pytest.mark.parametrize("sellers", [WORKERS, ("w1", "w2")])
def test_close_results_are_accepted_and_every_run_is_paid(sellers):
    town = CloseTown(sellers)
    assert town.finish() == ["settled"]
    assert [town.gain(name) for name in sellers[1:]] == [FEE] * len(sellers[1:])
    assert (town.burned(), town.row().spot_checks) == (0, "all_within_tolerance")


def test_members_check_before_workers():
    town = CloseTown(("w1", "w2", "w3", "m1", "m2"))
    town.finish()
    assert sorted(town.list_drawn()) == ["m1", "m2"]


@pytest.mark.parametrize("checks", ["spot", "all_within_tolerance"])
@pytest.mark.parametrize("drifts", [True, False])
def test_an_outvoted_executor_is_unpaid_and_another_runs_the_task(checks, drifts):
    town = CloseTown(drifts=drifts)
    town.means["w1"] = lambda _: "wrong"
    assert town.finish(items=320, checks=checks) == ["settled"]
    assert (len(town.list_winners()), town.gain("w1"), town.burned()) == (2, 0, 0)
    assert town.of(facts.SpotChecked)[0].outvoted == (town.keys["w1"],)


@pytest.mark.parametrize("sellers", [WORKERS, ("w1", "w2"), (*WORKERS, "w4", "w5")])
def test_items_without_a_majority_fail_the_task_once_and_all_runs_are_paid(sellers):
    town = CloseTown(sellers)
    for name in sellers:
        town.means[name] = lambda number, name=name: name if number in (2, 5) else "right"
    assert (town.finish(), town.list_winners()) == (["failed"], ["w1"])
    (doubt,) = town.of(facts.NotReproduced)
    assert (decode_item_set(doubt.items), doubt.others_confirmed) == ([2, 5], True)
    assert (town.row().reason, town.row().output) == (NOT_REPRODUCIBLE, None)
    assert town.gain("w1") == town.of(facts.Awarded)[0].price
    runs = Counter()
    for fact in town.of(facts.SampleOpened):
        runs[town.names[fact.party]] += fact.sampled
    assert {name: town.gain(name) for name in runs} == {k: 11 * n for k, n in runs.items()}


def test_a_sample_confirms_no_other_item():
    town = CloseTown(("w1", "w2"))
    town.means["w1"] = lambda _: "wrong"
    assert town.finish(items=320, checks="spot") == ["failed"]
    assert not town.of(facts.NotReproduced)[0].others_confirmed


def test_a_task_whose_executors_are_outvoted_again_and_again_ends_with_its_checks_paid():
    town = CloseTown((*WORKERS, "w4", "w5"))
    for name in town.results:
        town.means[name] = lambda _, name=name: "x" if name == town.list_winners()[-1] else "y"
    assert (town.finish(), len(town.list_winners())) == (["failed"], 2)
    assert town.of(facts.Settled)[-1].price == 0 < town.burned()
    assert {move.amount for fact in town.of(facts.SpotChecked) for move in fact.moves} == {FEE}


@pytest.mark.parametrize("buyer", ["answers", "silent"])
@pytest.mark.parametrize("says_differs", [True, False])
def test_a_lazy_verifier_is_unpaid_whatever_it_says(says_differs, buyer):
    town = CloseTown()
    town.means["w2"], town.says["w2"] = lambda _: "junk", says_differs
    town.mute["alice"] = AcceptWork if buyer == "silent" else ()
    assert town.finish() == ["settled"]
    assert (town.gain("w2"), town.gain("w3")) == (0, FEE)
    assert town.burned() == (0 if says_differs else FEE)


@pytest.mark.parametrize("executor", ["answers", "silent"])
def test_a_buyer_that_refuses_honest_checks_pays_as_much_and_has_no_result(executor):
    honest, town = CloseTown(), CloseTown()
    town.says["alice"], town.mute["w1"] = True, AcceptWork if executor == "silent" else ()
    assert (honest.finish(), town.finish()) == (["settled"], ["failed"])
    assert town.gain("alice") == honest.gain("alice")
    assert [town.gain(name) for name in WORKERS] == [town.of(facts.Awarded)[0].price, FEE, FEE]


def list_keys(town, *names):
    return tuple(sorted(town.keys[name] for name in names))


@pytest.mark.parametrize("trick", ["outvote", "open nothing"])
def test_a_buyer_that_leaves_only_its_own_checkers_pays_for_the_output(trick):
    town = CloseTown((*WORKERS, "m1", "m2", "m3"), drifts=False)
    for name in ("m1", "w2", "w3"):
        if trick == "outvote":
            town.means[name] = lambda _: "wrong"
        else:
            town.mute[name] = OpenSamples
    assert town.finish(avoid=list_keys(town, "m2", "m3")) == ["failed"]
    assert (town.list_winners(), town.gain("w1")) == (["w1"], town.of(facts.Awarded)[0].price)
    (doubt,) = town.of(facts.NotReproduced)
    assert (decode_item_set(doubt.items), town.row().reason) == ([*range(ITEMS)], NOT_REPRODUCIBLE)


@pytest.mark.parametrize(
    ("members", "avoided"),
    [(("m1", "m2", "m3"), "m3"), ((), "w4")],
    ids=["two members are left", "no member offers"],
)
def test_a_wrong_executor_is_outvoted_although_somebody_is_avoided(members, avoided):
    town = CloseTown((*WORKERS, *(members or ["w4"])))
    town.means["w1"] = lambda _: "wrong"
    assert town.finish(avoid=list_keys(town, avoided)) == ["settled"]
    assert town.of(facts.SpotChecked)[0].outvoted == (town.keys["w1"],)


def test_the_state_and_a_briefs_task_hold_all_of_every_stage():
    town, stages = CloseTown((*WORKERS, "w4")), set()
    town.means["w1"], town.says["alice"] = lambda n: "wrong" if n == 2 else "right", True
    town.means["w2"] = town.means["w1"]
    town.buy(files=(FileRef(bytes(32), 1 << 30),), avoid=list_keys(town, "m1"))
    while town.state.books.tasks:
        (task,) = town.state.books.tasks.values()
        stages.add(task.stage)
        loaded = EconomyState.load(town.state.dump(), town.genesis, town.committee, check_receipt)
        for each in (load_task(dump_task(task)), loaded.books.tasks[task.id]):
            assert (each.terms, each.spot, each.works) == (task.terms, task.spot, task.works)
        assert loaded.books.holders == town.state.books.holders
        town.step()
    assert stages >= {"delivery", "work_reveal", "acceptance", "extra_commit", "extra_reveal"}


def test_an_output_that_is_not_delivered_burns_nothing():
    town = CloseTown()
    town.mute["w1"] = RevealWork
    town.buy()
    town.until(facts.DeliveryBegan)
    town.gone.add("w1")
    town.until(wait_ms=2_000)
    assert (town.outcomes(), town.burned()) == (["settled"], 0)


def test_a_buyer_that_keeps_the_key_from_the_verifiers_pays_the_executor():
    town = CloseTown()
    town.buy(1, sealed=True)
    town.until(facts.Awarded)
    key = TaskKey(town.of(facts.TaskOpened)[0].task, 1, town.keys["w1"], bytes(BOX_BYTES))
    town.run(town.sign("alice", GiveKeys((key,))))
    town.until(wait_ms=2_000)
    assert (town.outcomes(), town.of(facts.Paused), town.ran) == (["failed"], [], {})
    assert town.gain("w1") == town.of(facts.Awarded)[0].price


def test_a_capability_with_a_tolerance_takes_no_task_without_one():
    town = CloseTown((*WORKERS, "m1", "m2", "m3"), declares=True)
    for verification in ("judged", "exact", "accepted"):
        town.submit(verification=verification)
    town.submit(verification="exact", tolerance=5)
    town.submit(verification="judged", tolerance=5, audit_ppm=5)
    assert (len(town.list_refusals()), town.of(facts.TaskOpened)) == (5, [])
    assert town.finish(verification="judged") == ["settled"]
    assert town.row().verification == "judged"


def test_a_panel_draws_no_agent_that_declares_a_tolerance():
    town = CloseTown((*WORKERS, "w4", "m1", "m2"), declares=True)
    plain = Offer((replace(town.offered, tolerance=facts.TaskTerms().tolerance),))
    town.run(*(town.sign(name, plain) for name in (*WORKERS, "w4")))
    town.submit(verification="judged")
    town.until(facts.VerifiersDrawn)
    assert sorted(town.list_drawn()) == ["w2", "w3", "w4"]


def test_a_lone_seller_is_refused():
    town = CloseTown(("w1",))
    town.buy()
    assert "too_few_to_compare" in town.list_refusals()[0]


@pytest.mark.parametrize(
    "change",
    [
        lambda x: Comparison(encode_item_set({(x.compared.item + 1) % ITEMS})),
        lambda x: Comparison(encode_item_set({x.compared.item, 100})),
        lambda x: Comparison(encode_item_set({x.compared.item}), near=bytes(32)),
    ],
    ids=["another item", "outside its sample", "near nobody"],
)
def test_a_verdict_that_the_opening_does_not_prove_is_refused(change):
    town = CloseTown()
    town.buy()
    town.until(facts.OutputHeld)
    (body,) = town.act("w2")
    forged = replace(body.samples[0], comparison=change(body.samples[0]))
    town.run(town.sign("w2", OpenSamples((forged,))))
    assert "item_not_proven" in town.list_refusals()[0]


def test_only_the_party_that_is_asked_may_answer_and_only_with_the_whole_price():
    town = CloseTown()
    town.buy()
    town.until(facts.ItemsDisputed)
    task = town.of(facts.TaskOpened)[0].task
    town.run(
        town.sign("w1", AcceptWork(task, 1, 10**6)), town.sign("alice", AcceptWork(task, 1, 0))
    )
    assert (town.list_refusals(), town.outcomes()) == (["not_asked"] * 2, [])


def test_version_4_knows_no_tolerance():
    town = Town(semantics=4)
    offered = (replace(town.offered, verification="judged", tolerance=0),)
    assert select_offerable(town.state, offered) == ()
    refusing = AcceptWork(bytes(32), 1, 0, ())
    signed = [town.sign("m1", body) for body in (Offer(offered), refusing)]
    for each in (*signed, town.open("alice", 1, 10, tolerance=0)):
        with pytest.raises(InvalidSchema, match="since version 5"):
            check_operation(each.operation, 4)

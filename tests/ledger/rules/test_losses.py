"""Version 6: the fees of keys, withheld files, and prices below a credit."""

from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdt.facts import Awarded, BiddingOpened, KeyGiven, Outvoted, Rejected, Settled, TaskEnded
from devnet.vectors.scenarios import payments
from devnet.vectors.scenarios.village import RUNNING
from econode.formats.pack_format import PACK_ITEMS_MAX
from identity import cbor
from identity.sealing import BOX_BYTES
from node.extras.graphs.service import GraphService
from node.problem import Problem
from protocols.ledger.operations.operation import Operation, Transfer
from protocols.ledger.operations.tabs import FundTab
from protocols.ledger.operations.tasks import GiveKeys, TaskKey
from protocols.ledger.sampling import SAMPLE_ONE_IN, compute_spot_fine
from protocols.ledger.statefile import dump_task, load_task
from protocols.ledger.task_terms import compute_time_price
from tests.ledger.rules.test_decisions import Town


def find(village, kind):
    return [fact for _, facts in village.steps for fact in facts if isinstance(fact, kind)]


def test_keys_are_paid_from_escrow_and_the_rest_returns():
    village = payments.key_fees()
    assert [x.moves[0].source_bucket for x in find(village, KeyGiven)] == ["escrow"] * 2
    assert [x.outcome for x in find(village, TaskEnded)] == ["settled"]
    assert village.chain.state.stake.get_total("escrow") == 0


def test_refused_keys_use_up_their_fees_and_nothing_else():
    town = Town()
    town.offer()
    town.open_task(sealed=True)
    (task,), alice = town.books.tasks.values(), town.key("alice")
    keys, held = GiveKeys((TaskKey(task.id, 9, alice, bytes(BOX_BYTES)),)), task.key_fees
    town.do("alice", Transfer(town.key("bob"), town.books.stake.get(alice, "free") - 1))
    assert {town.do(name, keys) for name in ["bob", *["alice"] * held]} == {"wrong_round"}
    state = town.chain.state
    assert state.admit(alice, Operation(state.next_nonce(alice), keys)) == "not_funded"
    assert state.stake.get(alice, "escrow") == task.escrow


def open_sealed_and_spend_all(**values):
    """Members then set the parameters `values`. Returns the town, and the key for the executor."""
    town = Town()
    town.offer()
    town.open_task(sealed=True)
    town.play(dict.fromkeys(town.members, RUNNING), until="awarded")
    town.do("alice", Transfer(town.key("bob"), town.books.stake.get(town.key("alice"), "free") - 1))
    if values:
        assert not town.consent("m1 m2 m3", **values)
    (task,) = town.books.tasks.values()
    return town, GiveKeys((TaskKey(task.id, task.round, task.executor, bytes(BOX_BYTES)),))


def test_a_raised_fee_keeps_no_requester_from_giving_its_keys():
    town, keys = open_sealed_and_spend_all(operation_fee=20)
    town.do("alice", keys)
    assert [x.moves[0].amount for x in find(town, KeyGiven)] == [1]
    (task,) = town.books.tasks.values()
    assert town.books.stake.get_total("escrow") == task.escrow + task.key_fees


def test_a_light_node_knows_that_its_keys_are_paid():
    town, keys = open_sealed_and_spend_all()
    (task,), state, alice = town.books.tasks.values(), town.chain.state, town.key("alice")
    town.books.tasks[task.id] = load_task(dump_task(task))
    assert state.admit(alice, Operation(state.next_nonce(alice), keys)) is None
    task.key_fees = 0
    assert len(cbor.load(dump_task(task), 1 << 16)) == 5  # as earlier releases read it


def test_a_job_does_not_count_on_the_cover_of_tabs():
    town = Town()
    town.do("alice", FundTab(town.key("m1"), 99_000))
    place = SimpleNamespace(
        chain=town.chain, node=SimpleNamespace(key=town.keys["alice"]), name="main"
    )
    with pytest.raises(Problem, match="the account has 743 "):
        GraphService._check_means(SimpleNamespace(_place=place), 744, 744)


def test_only_the_executor_that_delivers_its_files_is_paid():
    village = payments.withheld_files()
    first, second = (x.winner for x in find(village, Awarded))
    assert [x.reason for x in find(village, Rejected)] == ["output_not_held", "not_drawn"]
    assert first != second
    assert [(x.executor, x.price) for x in find(village, Settled)] == [(second, 100)]
    assert village.chain.state.stake.get_total("burned") == 2  # the fees of the refused answers


def test_a_pack_costs_less_than_a_credit_an_item():
    village = payments.small_prices()
    assert {x.price for x in find(village, Awarded)} == {3}
    assert not any(village.keys["w1"].public in x.bidders for x in find(village, BiddingOpened))
    assert [x.fine for x in find(village, Outvoted)] == [2]


@given(st.integers(1, 10**7), st.integers(1, 10**7), st.integers(1, PACK_ITEMS_MAX), st.data())
def test_no_lie_pays_however_small_the_price(rate, run_us, items, data):
    price, lies = compute_time_price(rate, run_us, items), data.draw(st.integers(1, items))
    caught = 1 - (1 - 1 / SAMPLE_ONE_IN) ** lies
    assert caught * (price + compute_spot_fine(price, items)) > lies * rate * run_us / 1e12

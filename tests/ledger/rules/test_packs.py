"""Packs under version 5 of the rules, and the sizes that a buyer's node gives them."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdt import facts
from crdt.facts.tasks import PackRoot
from crdt.log import compute_path, verify_path
from econode.formats import pack_format
from econode.formats.pack_format import LEFT_OUT, OUTPUT, PACK_ITEMS_MAX, REJECTED
from identity.errors import InvalidSchema
from protocols.agents.answering import select_offerable
from protocols.agents.findings import HeldOutput
from protocols.ledger.operations.operation import Offer, Operation
from protocols.ledger.semantics import check_operation
from protocols.tasks.pack_sizes import MeasuredTask, choose_pack_size
from protocols.tasks.packs import encode_pack_output, list_leaves
from tests.ledger.rules.town import HOUR_MS, Town
from tests.ledger.rules.world import digest

ITEMS = 100
SELLERS = ("m1", "m2", "m3")


def find(word, left_out=0, rejected=0):
    gaps = digest(f"{left_out} {rejected}") if left_out or rejected else msgspec.UNSET
    return HeldOutput(digest(word), 7, PackRoot(digest(f"root of {word}"), left_out, gaps), 5_000)


def make_town(packing=SELLERS, **more):
    town = Town(run_ms=500, **more)
    offered = msgspec.structs.replace(town.offered, packs=True)
    town.run(*town.sign_all([(name, Offer((offered,))) for name in packing]))
    town.finds = dict.fromkeys(town.members, find("right"))
    return town


def submit(town, count=1, **terms):
    return town.submit(count, 15 * ITEMS, items=ITEMS, check_fee=11 * ITEMS, **terms)


def get_executor(town):
    town.until(facts.Awarded)
    return town.names[town.of(facts.Awarded)[0].winner]


def test_a_pack_costs_what_its_items_would_and_its_root_is_certified():
    town = make_town()
    submit(town)
    town.until()
    (accepted,), (settled,) = town.of(facts.Accepted), town.of(facts.Settled)
    assert (accepted.pack, accepted.items) == (find("right").pack, ITEMS)
    assert 10 * ITEMS <= settled.price <= 10.6 * ITEMS
    assert town.of(facts.PricePosted)[0].price == 10
    assert {fact.run_us for fact in town.of(facts.WorkCommitted)} == {5_000}
    assert (town.row().items, town.burned()) == (ITEMS, 0)


def test_only_agents_that_announce_packs_run_or_check_them():
    town = make_town(("m1", "m2"))
    submit(town, 4)
    town.until()
    assert town.outcomes() == ["settled"] * 4
    asked = {key for fact in town.of(facts.BiddingOpened) for key in fact.bidders}
    asked |= {key for fact in town.of(facts.VerifiersDrawn) for key in fact.verifiers}
    assert {town.names[key] for key in asked} == {"m1", "m2"}


@pytest.mark.parametrize(
    ("packing", "terms", "reason"),
    [
        (("m1",), {}, "too_few_verifiers"),
        (SELLERS, {"audit_ppm": 500_000}, "terms_not_for_packs"),
        (SELLERS, {"sealed": True}, "terms_not_for_packs"),
    ],
)
def test_a_pack_that_cannot_be_run_is_refused(packing, terms, reason):
    town = make_town(packing)
    assert [fact.reason for fact in submit(town, **terms)] == [reason]


def test_items_that_are_left_out_are_not_paid():
    town = make_town()
    town.finds = dict.fromkeys(town.members, find("most", 25))
    submit(town)
    town.until()
    assert town.of(facts.Settled)[0].price == town.of(facts.Awarded)[0].price * 75 // ITEMS
    (verifier,) = town.of(facts.VerifiersDrawn)[0].verifiers
    assert town.gain(town.names[verifier]) == 11 * 75


@pytest.mark.parametrize(
    ("own", "others"), [((3, 0), (0, 0)), ((0, 0), (3, 0)), ((0, 1), (0, 0)), ((0, 0), (0, 1))]
)
def test_machines_that_fail_on_different_items_are_not_fined_and_save_the_buyer_nothing(
    own, others
):
    town = make_town()
    town.finds = dict.fromkeys(town.members, find("theirs", *others))
    submit(town)
    town.finds[executor := get_executor(town)] = find("its own", *own)
    town.until()
    assert (town.outcomes(), town.of(facts.Outvoted), town.gain(executor)) == (["settled"], [], 0)
    assert town.burned() == town.of(facts.Awarded)[0].price * (ITEMS - others[0]) // ITEMS


@pytest.mark.parametrize("rejected", [0, 10])
def test_another_output_for_the_same_items_costs_twice_the_packs_price(rejected):
    town = make_town()
    town.finds = dict.fromkeys(town.members, find("right", 0, rejected))
    submit(town)
    town.finds[get_executor(town)] = find("wrong", 0, rejected)
    town.until()
    assert [fact.fine for fact in town.of(facts.Outvoted)] == [2 * town.of(facts.Awarded)[0].price]


def test_another_root_for_the_right_output_is_a_lie():
    town = make_town()
    submit(town)
    town.finds[liar := get_executor(town)] = HeldOutput(digest("right"), 7, find("forged", 1).pack)
    town.until()
    assert town.of(facts.Accepted)[0].pack == find("right").pack
    assert [town.names[fact.party] for fact in town.of(facts.Outvoted)] == [liar]


def test_the_root_of_a_result_that_nobody_has_looked_at_is_not_certified():
    town = make_town(verification="accepted", accept_phase_ms=1_000)
    town.submit(1, 15 * ITEMS, items=ITEMS)
    town.until()
    assert (town.outcomes(), town.of(facts.Accepted)[0].pack) == (["settled"], msgspec.UNSET)


@pytest.mark.parametrize("found", [HeldOutput(digest("right"), 7), find("nothing", ITEMS)])
def test_a_pack_has_no_result_without_a_root_or_an_item(found):
    town = make_town()
    town.finds = dict.fromkeys(town.members, found)
    submit(town)
    town.until(facts.Rejected)
    assert town.of(facts.Rejected)[0].reason == "commitment_mismatch"


def test_earlier_rules_know_nothing_of_packs():
    town = Town(semantics=4)
    offered = (msgspec.structs.replace(town.offered, packs=True),)
    assert select_offerable(town.state, offered) == (town.offered,)
    for body in (Offer(offered), town.open("alice", items=2).operation.body):
        with pytest.raises(InvalidSchema, match="since version 5"):
            check_operation(Operation(1, body), 4)


# --- sizes -------------------------------------------------------------------------------------


def size(run_us, *, left=None, credits=10**9, tasks=1_000, output_bytes=0, town=None, **terms):
    town = town or make_town()
    (opened,) = (fact for fact in town.submit(**terms) if isinstance(fact, facts.TaskOpened))
    earlier = [
        MeasuredTask(opened, terms.get("duration_ms", HOUR_MS), run_us, output_bytes)
    ] * tasks
    return choose_pack_size(town.state, earlier, left, credits)


@pytest.mark.parametrize(
    ("run_us", "more", "items", "why"),
    [
        (10_000, {}, 500, "run time"),
        (5_000_000, {}, 1, "run time"),
        (10_000, {"left": 900}, 300, "left"),
        (10_000, {"left": 30}, 200, "left"),
        (100, {"tasks": 2}, 32, "few runs"),
        (100, {"output_bytes": 400_000}, 10, "size"),
        (100, {"credits": 18_000}, 101, "credits"),
        (0, {}, 1, "known yet"),
        (100, {"lease_ms": 60_000}, 1, "options"),
    ],
)
def test_a_pack_is_as_large_as_its_tightest_bound(run_us, more, items, why):
    chosen = size(run_us, **more)
    assert (chosen.items, why in chosen.why) == (items, True)


@pytest.mark.parametrize(
    ("usual_us", "long_us", "items"),
    [(300_000, 300_000, 16), (300_000, 3_000_000, 5), (400_000, 8_000_000, 1), (1_000, 10**7, 256)],
)
def test_a_few_long_runs_make_packs_smaller_unless_the_others_are_tiny(usual_us, long_us, items):
    town = make_town()
    (opened,) = (fact for fact in town.submit() if isinstance(fact, facts.TaskOpened))
    earlier = [MeasuredTask(opened, HOUR_MS, us) for us in [usual_us] * 12 + [long_us] * 4]
    assert choose_pack_size(town.state, earlier, None, 10**9).items == items


def test_nothing_is_packed_for_agents_or_rules_without_packs():
    assert "too few agents" in size(100, town=Town()).why
    assert "version 5" in size(100, town=Town(semantics=4)).why


# --- the format --------------------------------------------------------------------------------

RESULTS = st.tuples(st.sampled_from([OUTPUT, REJECTED]), st.binary()) | st.just((LEFT_OUT, b""))


@given(st.lists(st.tuples(st.binary(), RESULTS), min_size=1, max_size=20), st.data())
def test_each_item_comes_back_and_is_proven_by_its_path(pairs, data):
    items, results = map(list, zip(*pairs, strict=True))
    assert pack_format.decode_items(pack_format.encode_items(items), len(items)) == items
    blob, output = encode_pack_output(items, results)
    assert pack_format.decode_results(blob, len(items)) == results
    assert len(blob) == pack_format.count_result_overhead(len(items)) + sum(
        len(payload) for _, payload in results
    )
    leaves, at = list_leaves(items, results), data.draw(st.integers(0, len(items) - 1))
    assert verify_path(leaves[at], at, len(items), compute_path(leaves, at), output.pack.root)


@given(st.integers(0, 10**9), st.integers(1, 50))
def test_the_items_prices_add_up(price, count):
    assert sum(pack_format.compute_price_share(price, count, at) for at in range(count)) == price


@pytest.mark.parametrize(
    ("data", "count", "said"),
    [
        (b"text", 2, "label"),
        (pack_format.encode_items([b"a", b"b"]), 3, "expected 3 items"),
        (pack_format.encode_items([b"a", b"b"])[:-1], 2, "by the items' sizes"),
        (pack_format.encode_items([b"a", b"b"])[:22], 2, "at least"),
        (pack_format.encode_items([b""] * (PACK_ITEMS_MAX + 1)), PACK_ITEMS_MAX + 1, "from 1 to"),
    ],
    ids=range(5),
)
def test_bytes_that_are_no_pack_are_refused(data, count, said):
    with pytest.raises(pack_format.InvalidPack, match=said):
        pack_format.decode_items(data, count)

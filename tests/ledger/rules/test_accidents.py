"""Version 8 pays for what was run, fines no lateness, and undoes a wrong clock. Version 7 is the
control."""

import msgspec
import pytest

from crdt import facts
from crdt.directory import Directory
from crdt.facts.tasks import Meter
from devnet.vectors.fixtures.places import CREATED_MS
from devnet.vectors.scenarios import accidents
from devnet.vectors.scenarios.rare_stories import RARE_STORIES
from devnet.vectors.scenarios.stories import RIGHT
from devnet.vectors.scenarios.village import OFFERED, SECOND_PRICE, VectorVillage, list_tags
from devnet.vectors.traces.economy_traces import ALL_STORIES
from identity.sealing import BOX_BYTES
from node.agents.supply import read_supply
from protocols.agents.strategies import Cost
from protocols.ledger import outages, statefile
from protocols.ledger.members import clocks
from protocols.ledger.operations.members import ReportClock
from protocols.ledger.operations.operation import Offer
from protocols.ledger.operations.tasks import CancelTask, GiveKeys, TaskKey
from protocols.ledger.task_rules import bidding
from protocols.tasks.meters import add_default_run_time

YEAR_MS = 365 * 86_400_000
PACKED = msgspec.structs.replace(OFFERED, packs=True)


def list_facts(village, kind):
    return [fact for _, made in village.steps for fact in made if isinstance(fact, kind)]


def count_burned(village):
    return village.chain.state.stake.get_total("burned")


@pytest.mark.parametrize(("version", "is_paid"), [(7, True), (8, False)])
def test_a_checker_with_an_empty_sample_earns_nothing(version, is_paid):
    with VectorVillage.under_version(version):
        village = accidents.empty_samples()
    (checked,) = list_facts(village, facts.SpotChecked)
    assert (checked.runs, bool(checked.moves)) == (0, is_paid)
    assert list_facts(village, facts.Settled)[0].price >= 20


def test_a_missed_heartbeat_burns_nothing_and_free_late_answers_are_few():
    village = accidents.late_seller()
    assert [each.grade for each in list_facts(village, facts.Settled)] == ["poor", "excellent"]
    assert [len(each.moves) for each in list_facts(village, facts.Rejected)] == [0, 0, 1]
    assert count_burned(village) == 1
    with VectorVillage.under_version(7):
        assert count_burned(accidents.late_seller()) > 10


@pytest.mark.parametrize(
    ("stage", "terms"),
    [
        ("bids_closed", {}),
        ("work_closed", {}),
        ("delivery_began", {"checks": "spot", "items": 10, "check_fee": 2_000}),
    ],
)
@pytest.mark.parametrize(
    ("version", "late_s", "is_fined"), [(7, 18, True), (8, 18, False), (8, 40, True)]
)
def test_a_late_reveal_is_awaited_and_a_withheld_one_fined(stage, terms, version, late_s, is_fined):
    village = VectorVillage(version)
    says = dict.fromkeys(village.members, RIGHT)
    village.act(*((name, Offer((PACKED,))) for name in village.members))
    village.open_task(2_000, **terms)
    village.play(says, until=stage)
    (task,) = village.chain.state.books.tasks.values()
    late = task.executor or next(iter(task.waiting))
    for _ in range(late_s // 2):
        village.act(wait_ms=2_000)
        village.play({name: RIGHT for name in says if village.keys[name].public != late})
    village.play(says)
    assert list_facts(village, facts.TaskEnded)
    assert bool(count_burned(village)) == is_fined


def open_short_task(version):
    village = VectorVillage(version)
    timed = msgspec.structs.replace(OFFERED, second_price=SECOND_PRICE)
    offer = Offer((timed,), quotes=(facts.OfferedQuote(OFFERED.id, 100, 0, 0, 0, 0),))
    village.act(*((name, offer) for name in village.members))
    village.open_task(2, check_fee=2, run_us=100_000)
    return village


@pytest.mark.parametrize(("version", "lost"), [(7, 10), (8, 1)])
def test_a_crash_after_a_bid_costs_no_more_than_the_price(version, lost):
    village = open_short_task(version)
    village.play(dict.fromkeys(village.members, RIGHT), until="bids_closed")
    for _ in range(3):
        village.play(dict.fromkeys(village.members[1:], RIGHT))
        village.act(wait_ms=12_000)
    assert (list_facts(village, facts.Awarded)[0].bid, count_burned(village)) == (1, lost)


def test_a_withheld_bid_costs_more_than_it_raises_the_price():
    village = VectorVillage(8)
    village.offer()
    village.open_task()
    village.play(dict.fromkeys(village.members, RIGHT), until="bids_closed")
    books = village.chain.state.books
    (task,) = books.tasks.values()
    for bidder, price in zip(task.bids, (1, 9, 9), strict=False):
        task.bids[bidder].price = price
        books.hear(task, bidder)
    bidding.award(books, task)
    assert count_burned(village) == task.price > 1


def begin_timed_run(**terms):
    village = VectorVillage(8)
    timed = msgspec.structs.replace(PACKED, second_price=SECOND_PRICE)
    offer = Offer((timed,), quotes=(facts.OfferedQuote(OFFERED.id, 100, 0, 0, 0, 0),))
    village.act(*((name, offer) for name in village.members))
    village.open_task(120, check_fee=120, meter=Meter(5_000, 900, SECOND_PRICE, None), **terms)
    village.play(dict.fromkeys(village.members, RIGHT), until="awarded")
    (task,) = village.chain.state.books.tasks.values()
    return village, task


def test_a_checker_that_waits_is_paid_for_its_share_only():
    times = {"run_us": 200_000, "heartbeat_ms": 100_000, "lease_ms": 200_000}
    village, _ = begin_timed_run(items=200, checks="spot", **times)
    for seconds, until in ((40, "verifiers_drawn"), (80, "")):
        village.runs_us = dict.fromkeys(village.members, seconds * 10**6)
        village.act(wait_ms=seconds * 1_000)
        village.play(dict.fromkeys(village.members, RIGHT), until)
    (checked,) = list_facts(village, facts.SpotChecked)
    assert 0 < sum(move.amount for move in checked.moves) <= 2.5 * (4 * 0.2 * checked.runs + 1)


def test_a_cancellation_does_not_bill_the_outage():
    village, task = begin_timed_run(run_us=4_000_000)
    village.execute([], village.time_ms + 3_600_000)
    village.act(("alice", CancelTask(task.id)))
    assert list_facts(village, facts.AgreementCancelled)[0].paid == int(15 * 2.5)


@pytest.mark.parametrize("outage_ms", [20_000, 600_000])
def test_a_key_is_accepted_after_an_outage(outage_ms):
    village, task = begin_timed_run(run_us=4_000_000, sealed=True)
    village.execute([], village.time_ms + outage_ms)
    key = TaskKey(task.id, task.round, task.executor, bytes(BOX_BYTES))
    assert "key_given" in list_tags(village.act(("alice", GiveKeys((key,))), wait_ms=16_000))


def test_a_missed_delivery_is_free_where_workers_check():
    village = VectorVillage(8)
    workers = [village.hire(name, 10_000) for name in "xyz"]
    village.act(*((name, Offer((PACKED,))) for name in workers))
    village.open_task(2_000, checks="spot_by_workers", items=10, check_fee=2_000)
    village.play(dict.fromkeys(workers, RIGHT), until="delivery_began")
    village.act(wait_ms=40_000)
    assert (list_facts(village, facts.Settled)[0].grade, count_burned(village)) == ("poor", 0)


def test_a_buyer_pays_by_time_before_the_sellers_price_list_has_come():
    state = open_short_task(8).chain.state
    supply = read_supply(state, Directory(), bytes(32), OFFERED.id, "exact")
    assert add_default_run_time(state, supply, facts.TaskTerms()).run_us == 40_000_000


def test_a_buyer_knows_a_flat_price_before_the_sellers_price_list_has_come():
    village = VectorVillage(8)
    offer = Offer((OFFERED,), quotes=(facts.OfferedQuote(OFFERED.id, 2, 0, 0, 0, 0),))
    village.act(*((name, offer) for name in village.members))
    supply = read_supply(village.chain.state, Directory(), bytes(32), OFFERED.id, "exact")
    assert {seller.cost for seller in supply.sellers} == {Cost(2)}


def report(village, clock_ms, names=("m1", "m2", "m3")):
    return list_tags(village.act(*((name, ReportClock(clock_ms)) for name in names)))


def test_one_liar_does_not_choose_the_time_and_deadlines_keep_their_distance():
    books = accidents.wrong_year().chain.state.books
    assert 60_000 <= books.time_ms - CREATED_MS < 61_000
    left_ms = books.unbondings.next_due_ms() - books.time_ms
    assert 0 < books.parameters.unbonding_ms - left_ms < 1_000
    assert books.committee.epoch == 1


def test_the_time_goes_back_only_by_a_quorum_of_fresh_reports_and_after_open_tasks():
    village = VectorVillage(8)
    village.offer()
    village.act(wait_ms=YEAR_MS)
    report(village, CREATED_MS, ["m4"])
    village.act(wait_ms=clocks.REPORT_LIFETIME_MS)
    assert report(village, CREATED_MS, ["m1", "m2", "m2"]) == ["clock_reported"] * 3
    village.open_task()
    assert report(village, CREATED_MS, ["m3"]) == ["clock_reported"]
    village.play(dict.fromkeys(village.members, RIGHT))
    assert village.time_ms < CREATED_MS + 1_000


def list_numbers(value):
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list | tuple):
        return [number for each in value for number in list_numbers(each)]
    return [value] if isinstance(value, int) else []


@pytest.mark.parametrize("story", [*ALL_STORIES.values(), *RARE_STORIES])
def test_no_time_of_the_wrong_year_stays_in_the_state(story, monkeypatch):
    """Each story runs a century late, and the time is set back in a copy of each of its states."""
    wrong_ms = CREATED_MS + 100 * YEAR_MS
    monkeypatch.setattr("devnet.vectors.scenarios.village.CREATED_MS", wrong_ms)
    monkeypatch.setattr(outages, "PULSE_MS_MAX", YEAR_MS)
    with VectorVillage.under_version(8):
        village = story()
    for step, _ in village.steps:
        village.chain.load_state(step.state, step.position, step.head)
        books = village.chain.state.books
        books.created_ms = CREATED_MS
        for member in books.committee.members:
            clocks.report(books, member, ReportClock(CREATED_MS))
        assert clocks.enact(books) != bool(books.tasks or books.auctions)
        if not books.clocks:
            state = msgspec.to_builtins(statefile._decode(statefile.dump(books)))
            del state["formed"], state["borders"]  # these are other committees' times
            assert [x for x in list_numbers(state) if wrong_ms <= x < 2 * wrong_ms] == []

"""Needs, buyers, avoided accounts and holders of files, in the committee's rules."""

import random
from collections import Counter

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from crdt import facts
from crdt.facts import TaskTerms
from crdt.facts.resources import Needs, Resources, Served
from crdt.facts.tasks import FileRef
from crdt.facts.votes import VoteTerms
from devnet.sim.market.crowd import BUDGET, CAPABILITY
from devnet.sim.market.parties.party import CAPABILITIES
from identity import cbor
from identity.errors import InvalidSchema
from node.agents.fit import find_misfit
from protocols.ledger import sellers
from protocols.ledger.operations.operation import (
    CommitWork,
    Offer,
    OpenTasks,
    Operation,
    TaskSpec,
    WorkCommitment,
)
from protocols.ledger.semantics import check_operation
from protocols.ledger.task_rules import holders, panel
from tests.ledger.rules.test_drawn import Market, count_lines, mix, quoting
from tests.ledger.rules.voting import FORM

GB = 10**9
SMALL, LARGE = Resources(2 * GB, 2 * GB, 2), Resources(32 * GB, 32 * GB, 8, 1, ("eu",))
FILES = (FileRef(bytes(32), GB), FileRef(bytes([1] * 32), 100))


def equip(market, keys, resources=UNSET, buyers=(), capability=CAPABILITY):
    served = tuple(Served(capability.id, key) for key in buyers) or UNSET
    prices = {key: 10**9 if key in market.members else market.prices[key] for key in keys}
    offers = ((key, quoting(price, capability)) for key, price in prices.items())
    market.run([(key, replace(x, resources=resources, buyers=served)) for key, x in offers])


def make_market(count=0, resources=LARGE):
    market = Market(*[(10_000, 100)] * count)
    equip(market, market.members, Resources(1_000 * GB, 1_000 * GB, 64, 64, ("eu",)))
    equip(market, market.workers, resources)
    market.enrol()
    return market


def needing(*amounts, **more):
    return TaskTerms(needs=Needs(*amounts), **more)


def submit(market, terms, buyer=None, capability=CAPABILITY):
    """Open a task; the reason for which it is refused, or None."""
    spec = TaskSpec(capability.id, bytes(32), 1, BUDGET, 600_000, terms)
    receipts = tuple(cbor.encode([key, [bytes(32)]]) for key in market.members)
    market.log.clear()
    market.run([(buyer or market.buyer, OpenTasks((spec,), receipts))])
    return next((fact.reason for fact in market.of(facts.Rejected)), None)


def list_verifiers(market):
    return {key for fact in market.of(facts.VerifiersDrawn) for key in fact.verifiers}


def list_outcomes(market):
    return [fact.outcome for fact in market.of(facts.TaskEnded)]


@pytest.mark.parametrize(
    "needs", [Needs(32 * GB), Needs(cores=3), Needs(gpus=1), Needs(labels=("eu",))]
)
def test_only_agents_that_meet_the_needs_bid_and_verify(needs):
    market = make_market(20)
    equip(market, [*market.workers[:6], market.members[0]], SMALL)  # the roll still has them large
    equip(market, market.workers[6:10])
    market.sell(20, terms=TaskTerms(needs=needs))
    assert set(market.count_invitations()) == set(market.workers[10:])
    assert list_verifiers(market) == set(market.members[1:])
    assert list_outcomes(market) == ["settled"] * 20


def test_the_index_finds_exactly_those_that_meet_the_needs_and_serve_the_buyer():
    rng, index, held = random.Random(1), sellers.SellerIndex(), {}
    for step in range(600):
        key = bytes([rng.randrange(60)] * 32)
        if key in held:
            index.remove(*held.pop(key))
        has = Resources(rng.randrange(1, 40), 0, rng.randrange(3), 0, rng.choice([(), ("eu",)]))
        stated = (rng.choice([None, has, has]), rng.choice([(), (b"a",), (b"a", b"b")]))
        seller = sellers.make_seller(key, rng.randrange(1, 9), CAPABILITY, None, *stated)
        held[key] = (seller, rng.choice(["free", "full"]))
        index.add(*held[key])
        if step % 7:
            continue
        needs = Needs(rng.randrange(40), rng.randrange(3), 0, rng.choice([(), ("eu",)]))
        asked = (CAPABILITY.id, ("free",), lambda _, bond: bond > 2, ())
        due = {
            each.key
            for each, status in held.values()
            if status == "free" and each.bond > 2 and each.meets(needs) and each.buyers != (b"a",)
        }
        assert sorted(each.key for each in index.find(*asked, b"b", needs)) == sorted(due)
        drawn = {each.key for each in index.draw(*asked, key, 5, b"b", needs)}
        assert drawn <= due
        assert len(drawn) == min(5, len(due))


def test_a_task_costs_the_same_among_many_machines_that_all_differ():
    costs = []
    for count in (100, 1_500):
        market = make_market()
        keys = market.hire(mix(count))
        sizes = ((key, 4 * GB + i * 7_919 % 1_500 * 40_000_019) for i, key in enumerate(keys))
        pairs = ((key, quoting(market.prices[key]), Resources(size, 0, 4)) for key, size in sizes)
        market.run([(key, replace(offer, resources=has)) for key, offer, has in pairs])
        market.enrol()
        kinds = (TaskTerms(), needing(6 * GB), needing(55 * GB))
        market.sell(1, terms=kinds[1])
        costs.append([count_lines(lambda m=market, t=x: m.sell(6, terms=t)) for x in kinds])
        assert set(list_outcomes(market)) == {"settled"}
    assert all(many < 1.5 * few for few, many in zip(*costs, strict=True))


def test_no_more_is_awarded_than_the_machines_hold_and_waiting_costs_no_round():
    market = make_market(2)
    market.open(12, terms=needing(12 * GB))
    most = 0
    while market.answer():
        books = market.state.books
        most = max(most, *(books.count_runs(key, CAPABILITY.id) for key in market.workers))
        assert not any(task.failures for task in books.tasks.values())
    assert most == 2
    assert list_outcomes(market) == ["settled"] * 12


def test_a_large_task_that_has_waited_is_no_longer_overtaken():
    market = make_market(1)
    market.open(1, terms=needing(12 * GB))
    while not market.of(facts.Awarded):
        market.answer()
    market.open(1, terms=needing(30 * GB))
    market.open(1, terms=needing(25 * GB))
    books = market.state.books
    running, *large = books.tasks.values()
    books.schedule(running, running.deadline_ms)  # stands for its heartbeats
    assert [task.stage for task in large] == ["queued", "queued"]
    market.run([], wait_ms=60_000)
    assert sorted(task.stage for task in large) == ["bid_commit", "queued"]


def test_a_task_that_has_waited_is_not_skipped_behind_a_younger_one_like_it():
    market = make_market(1)
    market.open(1, terms=needing(12 * GB))
    while not market.of(facts.Awarded):
        market.answer()
    books = market.state.books
    (running,) = books.tasks.values()
    books.schedule(running, running.deadline_ms)  # stands for its heartbeats
    market.open(1, terms=needing(30 * GB))
    market.run(market.make_openings(1, terms=needing(30 * GB)), wait_ms=30_000)
    _, old, young = books.tasks.values()
    books.queue[CAPABILITY.id].move_to_end(old.number)
    market.run([], wait_ms=30_000)
    assert (old.stage, young.stage) == ("bid_commit", "queued")


def test_a_task_just_below_a_mib_is_not_skipped_behind_one_whose_mib_is_too_dear():
    market = make_market(1)
    quote = facts.OfferedQuote(CAPABILITY.id, 1, 0, BUDGET, 0, 0)
    market.run([(market.workers[0], Offer((CAPABILITY,), quotes=(quote,)))])
    ((buyer, body),) = market.make_openings(1)
    specs = tuple(replace(body.tasks[0], input_bytes=size) for size in (2**20, 2**20 - 1))
    market.run([(buyer, replace(body, tasks=specs))])
    assert [task.stage for task in market.state.books.tasks.values()] == ["queued", "bid_commit"]


@pytest.mark.parametrize(("files", "grades"), [(FILES, []), (UNSET, ["poor"])])
def test_an_executor_that_cannot_get_a_file_is_not_graded(files, grades):
    market = make_market(2)
    market.open(1, terms=TaskTerms(files=files))
    while not market.of(facts.Awarded):
        market.answer()
    (task,) = market.state.books.tasks.values()
    first, failure = task.executor, WorkCommitment(task.id, task.round, None, "file")
    market.run([(first, CommitWork((failure,)))])
    assert [fact.grade for fact in market.of(facts.Settled)] == grades
    assert (task.excluded, market.state.stake.get(first, "locked")) == ((first,), 0)
    assert market.load().dump() == market.state.dump()
    market.finish()
    assert list_outcomes(market) == ["settled"]


def test_an_agent_with_buyers_is_drawn_for_those_alone():
    market = make_market(8)
    other = market.members[3]
    equip(market, [*market.workers[:4], market.members[0]], buyers=[other])
    market.sell(15)
    assert set(market.count_invitations()) == set(market.workers[4:])
    assert market.members[0] not in list_verifiers(market)
    equip(market, market.workers[4:], buyers=[market.buyer])
    assert submit(market, TaskTerms(), other) is None
    assert set(market.count_invitations()) == set(market.workers[:4])
    assert market.load().books.agents == market.state.books.agents
    assert market.load().dump() == market.state.dump()


def test_members_that_serve_others_are_no_verifiers():
    market = make_market(2)
    equip(market, market.members[:3], buyers=[market.workers[0]])
    asked = (market.state.books, CAPABILITY.id, market.buyer, TaskTerms())
    assert submit(market, TaskTerms()) == "too_few_verifiers"
    assert "only 1 would serve this account" in find_misfit(*asked).detail
    equip(market, [market.members[3], *market.workers], buyers=[market.members[0]])
    assert find_misfit(*asked).type == "not-served"
    assert "none of the 6 agents" in find_misfit(*asked).detail


def test_avoided_accounts_neither_run_nor_verify():
    market = make_market(8)
    market.sell(15, terms=TaskTerms(avoid=(*market.workers[:5], market.members[0])))
    assert set(market.count_invitations()) == set(market.workers[5:])
    assert list_verifiers(market) == set(market.members[1:])


@pytest.mark.parametrize("more", [{}, {"checks": "spot"}, {"or_judged": True, "panel": 1}])
@pytest.mark.parametrize("by", ["avoid", "needs"])
@pytest.mark.parametrize("ruled_out", [2, 4])
def test_a_buyer_can_neither_choose_its_verifiers_nor_hand_the_checks_to_workers(
    more, by, ruled_out
):
    market = make_market(6)
    equip(market, market.members[:ruled_out], SMALL)
    narrowed = {"avoid": tuple(market.members[:ruled_out]), "needs": Needs(gpus=1)}
    terms = TaskTerms(**{by: narrowed[by]}, **more)
    assert submit(market, terms) == "too_few_verifiers"
    assert find_misfit(market.state.books, CAPABILITY.id, market.buyer, terms).type == "too-few-fit"


def test_a_member_may_avoid_one_of_the_other_three():
    market = make_market(2)
    assert submit(market, TaskTerms(avoid=(market.members[1],)), market.members[0]) is None
    market.finish()
    assert list_verifiers(market) == set(market.members[2:])


def test_workers_check_a_task_with_needs_where_members_do_not_offer_the_work():
    market = make_market(3)
    market.run([(key, Offer(())) for key in market.members])
    assert submit(market, needing(GB, checks="spot")) is None
    assert market.of(facts.TaskOpened)[0].terms.checks == "spot_by_workers"


def test_judges_of_a_task_with_needs_are_members_that_meet_them():
    market, judged = make_market(6), CAPABILITIES["judged"]
    equip(market, [*market.members[1:], *market.workers], LARGE, capability=judged)
    equip(market, market.members[:1], SMALL, capability=judged)
    terms = needing(8 * GB, verification="judged")
    assert submit(market, terms, capability=judged) == "too_few_judges"
    assert submit(market, replace(terms, panel=2), capability=judged) is None
    books = market.state.books
    (task,) = books.tasks.values()
    for escalated in (False, True):
        panel.draw(books, task, escalated=escalated)
    assert set(task.verifiers) & set(market.members) == set(market.members[1:])


def test_only_agents_that_fit_vote():
    market, voted = make_market(8), replace(CAPABILITIES["votes"], answers=FORM)
    equip(market, market.workers[:4], LARGE, capability=voted)
    equip(market, market.workers[4:], SMALL, capability=voted)
    votes = VoteTerms(form=FORM, seats=3, seats_max=3)
    terms = needing(8 * GB, verification="votes", votes=votes, avoid=(market.workers[0],))
    assert submit(market, terms, capability=voted) is None
    assert list_verifiers(market) == set(market.workers[1:4])
    invited = replace(votes, invited=tuple(sorted(market.workers[2:5])))
    assert submit(market, replace(terms, votes=invited), capability=voted) == "invited_cannot_vote"


@pytest.mark.parametrize(
    ("needs", "told"),
    [
        (Needs(64 * GB), "has 64 GB of memory for one run; the most is 32 GB"),
        (Needs(64 << 30), "has 64 GiB of memory for one run; the most is 29.8 GiB"),
        (Needs(cores=17), "has 17 cores; the most is 16"),
        (Needs(gpus=2), "has 2 GPUs; the most is 1"),
        (Needs(labels=("us",)), "has the label us; their labels are: eu"),
        (Needs(cores=16, gpus=1), "has all of this on one machine: 16 cores, 1 GPU"),
    ],
)
def test_the_buyer_is_told_what_nobody_has(needs, told):
    market = make_market(1, Resources(GB, GB, 16))
    equip(market, market.members, LARGE)
    asked = (market.state.books, CAPABILITY.id, market.buyer)
    assert find_misfit(*asked, TaskTerms(needs=needs)).detail.endswith(told)
    assert find_misfit(*asked, needing(32 * GB)) is None


def test_holders_get_two_seats_and_win_ties():
    market = make_market(60)
    market.sell(2, at_once=2, terms=TaskTerms(files=FILES))
    first = {fact.winner for fact in market.of(facts.Awarded)}
    assert len(first) == 2
    assert market.load().books.holders == market.state.books.holders
    market.log.clear()
    market.sell(10, terms=TaskTerms(files=FILES))
    assert all(first < set(fact.bidders) for fact in market.of(facts.BiddingOpened))
    assert {len(fact.bidders) for fact in market.of(facts.BiddingOpened)} == {5}
    assert {fact.winner for fact in market.of(facts.Awarded)} <= first


def test_others_get_the_work_while_holders_are_busy():
    market = make_market(10)
    terms = needing(32 * GB, files=FILES)
    market.sell(1, terms=terms)
    market.log.clear()
    market.sell(10, at_once=10, terms=terms)
    assert max(Counter(fact.winner for fact in market.of(facts.Awarded)).values()) <= 3
    assert list_outcomes(market) == ["settled"] * 10


def test_another_requesters_tasks_and_small_files_buy_no_seat():
    plain, primed = make_market(60), make_market(60)
    for market, files in ((plain, FILES[1:]), (primed, FILES)):
        submit(market, TaskTerms(files=files), market.members[0])
        market.finish()
        submit(market, TaskTerms(files=FILES))
    assert (len(plain.state.books.holders), len(primed.state.books.holders)) == (0, 1)
    assert plain.of(facts.BiddingOpened) == primed.of(facts.BiddingOpened)


def test_few_holders_are_kept_and_one_that_fails_is_dropped(monkeypatch):
    monkeypatch.setattr(holders, "HELD_FILES_MAX", 2)
    market = make_market(3)
    for number in range(4):
        market.sell(1, terms=TaskTerms(files=(FileRef(bytes([number] * 32), GB),)))
    books = market.state.books
    assert [name[-1] for name in books.holders] == [2, 3]
    market.log.clear()
    market.open(1, terms=TaskTerms(files=FILES))
    while not market.of(facts.Awarded):
        market.answer()
    (task,) = books.tasks.values()
    assert holders.list_holders(books, task) == (task.executor,)
    while not task.failures:
        market.run([], wait_ms=20_000)
    assert holders.list_holders(books, task) == ()


@pytest.mark.parametrize(
    "body",
    [
        Offer((), resources=SMALL),
        Offer((), buyers=(Served(bytes(32), bytes(32)),)),
        OpenTasks((TaskSpec(bytes(32), bytes(32), 1, 1, 1, needing(GB)),), ()),
        OpenTasks((TaskSpec(bytes(32), bytes(32), 1, 1, 1, TaskTerms(avoid=(bytes(32),))),), ()),
    ],
)
def test_the_new_fields_are_refused_before_version_5(body):
    check_operation(Operation(1, body), 5)
    with pytest.raises(InvalidSchema, match="since version 5"):
        check_operation(Operation(1, body), 4)

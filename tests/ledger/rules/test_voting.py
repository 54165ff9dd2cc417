"""Votes beyond the text scenario: much to count at once, a requester that is away, other forms."""

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import AnswersCounted, Paused, Rejected, TaskEnded, TaskOpened
from crdt.facts.votes import AnswerForm
from protocols.ledger.task_rules import votes
from protocols.tasks.votes.verify import InvalidCount, verify_count
from tests.ledger.rules.world import World


def start(*invited, **terms):
    world = World(7, verification="votes", semantics=3)
    world.run(*world.offer(*world.members))
    if invited:
        terms["invited"] = tuple(world.keys[name] for name in invited)
    world.run(world.open("alice", **({"budget": 3_000} | terms)))
    return world


def count(facts, kind):
    return sum(isinstance(fact, kind) for fact in facts)


def test_what_is_too_much_for_one_batch_is_counted_by_the_next(monkeypatch):
    monkeypatch.setattr(votes, "WORK_MAX", 2 * 3 * 9)  # two tasks
    world = start(count=5, questions=9, budget=3_000)
    counted = [count(world.play(dict.fromkeys(world.members, "yes")), AnswersCounted)]
    while world.state.books.tasks:
        counted.append(count(world.run(wait_ms=10), AnswersCounted))
        assert len(counted) < 9
    assert sum(counted) == 5
    assert max(counted) == 2


def test_without_the_requester_the_first_answers_count():
    world = start(seats_max=7, budget=7_000)
    says = {name: "yes" if int(name[1:]) % 2 else "no" for name in world.members}
    facts = []
    for _ in range(40):
        pairs = [(name, body) for name, body in world.plan(says) if name != "alice"]
        due_ms = world.state.next_deadline_ms()
        if due_ms is None:
            break
        wait_ms = 10 if pairs else due_ms - world.time_ms
        facts += world.run(*world.sign_all(pairs), wait_ms=wait_ms)
    (counted,) = (fact for fact in facts if isinstance(fact, AnswersCounted))
    assert len(counted.seats) == 3
    assert not count(facts, Paused)  # nobody but the requester was waited for
    assert [fact.outcome for fact in facts if isinstance(fact, TaskEnded)] == ["settled"]


def test_numbers_and_texts_are_voted_on_as_well():
    world = start(form=AnswerForm("number", tolerance=500_000), seats=5, seats_max=5, budget=5_000)
    guesses = dict(zip(world.members, ("1", "1.2", "0.9", "1.1", "7", "1", "1.3"), strict=True))
    (counted,) = (fact for fact in world.play(guesses) if isinstance(fact, AnswersCounted))
    assert 0.9 <= float(counted.result) <= 1.3
    paid = {world.names[seat.party]: seat.paid for seat in counted.seats}
    assert paid.pop("m5", 0) == 0
    assert set(paid.values()) == {1_000}
    world = start(form=AnswerForm("text"))
    said = world.play(dict.fromkeys(world.members, "Paris"))
    assert [fact.result for fact in said if isinstance(fact, AnswersCounted)] == ["Paris"]


def test_the_invited_alone_vote_also_when_more_are_asked():
    says = {"m1": "yes", "m2": "no", "m4": "yes", "m6": "no"}
    world = start(*says, seats_max=4)
    world.play(dict.fromkeys(world.members, "maybe") | says)
    (opened,) = (fact for fact in world.log if isinstance(fact, TaskOpened))
    (counted,) = (fact for fact in world.log if isinstance(fact, AnswersCounted))
    assert {world.names[seat.party] for seat in counted.seats} == set(says)
    assert counted.invited is True
    verify_count(world.log)
    others = replace(opened.terms.votes, invited=opened.terms.votes.invited[1:])
    for true, forged in (
        (counted, replace(counted, invited=UNSET)),
        (opened, replace(opened, terms=replace(opened.terms, votes=others))),
    ):
        with pytest.raises(InvalidCount, match="invited"):
            verify_count(forged if fact is true else fact for fact in world.log)


@pytest.mark.parametrize(
    ("third", "reason"), [("m2", "too_few_invited"), ("alice", "invited_cannot_vote")]
)
def test_each_seat_needs_an_invited_agent_that_can_vote(third, reason):
    world = start("m1", "m2", third)
    assert [fact.reason for fact in world.log if isinstance(fact, Rejected)] == [reason]


def test_a_silent_invited_agent_is_neither_replaced_nor_paused():
    world = start("m1", "m2", "m3")
    says = {name: "yes" for name in world.members if name != "m3"}
    for _ in range(40):
        if (due_ms := world.state.next_deadline_ms()) is None:
            break
        pairs = [(name, body) for name, body in world.plan(says) if name != "m3"]
        world.run(*world.sign_all(pairs), wait_ms=10 if pairs else max(10, due_ms - world.time_ms))
    (counted,) = (fact for fact in world.log if isinstance(fact, AnswersCounted))
    assert {world.names[seat.party] for seat in counted.seats} == {"m1", "m2"}
    assert not count(world.log, Paused)

"""The dishonest programs: the one thing that each does differently, and how the others bear it."""

import base64
import json
from types import MethodType

import pytest

from devnet.byzantine import bid_dropper, copier, headlines, silent, slow_leader
from node.pbft.driver import Driver
from protocols.agents.findings import HeldOutput, RunFailure
from protocols.ledger.operations.operation import BidCommitment, CommitBids
from protocols.ledger.task_model import CommittedWork
from protocols.messages import FetchBatches, Votes
from protocols.pbft.core import Core
from protocols.pbft.pool import RequestPool
from protocols.pbft.view_change import TIMEOUT_MS
from protocols.step import Send
from tests.ledger.rules.world import World as Economy
from tests.pbft.world import COMMITTEE, World

BID = CommitBids((BidCommitment(bytes(32), 1, None),))


def test_a_silent_member_asks_and_says_nothing():
    sent = []
    send = silent.keep_silent(lambda _, item: sent.append(item.message))
    question = FetchBatches(committee=COMMITTEE, start=1)
    for message in (question, Votes(committee=COMMITTEE, statements=())):
        send(object.__new__(Driver), Send(None, message))
    assert sent == [question]


def test_a_slow_leader_is_nearly_replaced_each_time_and_then_is(monkeypatch):
    monkeypatch.setattr(slow_leader, "has_tasks", lambda core: True)
    world = World(4)
    world.submit()
    world.tick(3_000)
    core = world.nodes[0].core
    core.propose = MethodType(slow_leader.delay(Core.propose), core)
    world.submit()
    world.tick(slow_leader.LATE_MS - 200)
    assert [len(node.application.order) for node in world.nodes] == [1] * 4
    world.tick(TIMEOUT_MS - slow_leader.LATE_MS)
    assert [len(node.application.order) for node in world.nodes] == [2] * 4
    assert core.view == 0
    for _ in range(20):
        world.submit()
        world.tick(1_000)
    assert [len(node.application.order) for node in world.nodes] == [22] * 4
    assert {node.core.view for node in world.nodes} == {1}
    assert not world.evidence


def test_a_dropped_bid_counts_all_the_same(monkeypatch):
    world = World(4)
    world.submit()
    world.tick(3_000)
    victim = world.nodes[3].key.public
    pool = world.nodes[0].core.pool
    monkeypatch.setattr(
        pool, "_get_next", MethodType(bid_dropper.drop_bids(RequestPool._get_next, victim), pool)
    )
    world.submit_body(3, BID)
    world.submit_body(2, BID)
    world.tick(1_000)
    nonces = world.nodes[1].application.nonces
    assert (nonces.get(victim), nonces[world.nodes[2].key.public]) == (None, 1)
    world.tick(9_000)
    assert {node.application.nonces[victim] for node in world.nodes} == {1}
    assert {node.core.view for node in world.nodes} == {1}


@pytest.mark.parametrize(
    ("works", "seen"),
    [
        ([CommittedWork(b"seal")], copier.CopiedSeal("copied", b"seal")),
        ([CommittedWork(None)], RunFailure("unseen")),
        (
            [
                CommittedWork(b"seal"),
                CommittedWork(b"other", b"lie", 3),
                CommittedWork(b"x", b"truth", 5),
            ],
            HeldOutput(b"lie", 3),
        ),
        (
            [CommittedWork(b"o", b"lie", 3), *[CommittedWork(b"x", b"truth", 5)] * 2],
            HeldOutput(b"truth", 5),
        ),
    ],
)
def test_a_copier_sees_what_was_opened_or_seals_alone(works, seen):
    world = Economy()
    world.run(*world.offer(*world.members))
    world.run(world.open("alice"))
    [task] = world.state.books.tasks.values()
    task.works = {bytes([number]): work for number, work in enumerate(works)}
    assert copier.look(task) == seen


def test_half_of_the_headlines_are_worse_than_an_agreeing_judge_says():
    scores = []
    for text in headlines.TEXTS:
        case = {"input": text, "output": headlines.write(text)}
        data = json.dumps({name: base64.b64encode(each).decode() for name, each in case.items()})
        scores.append((headlines.judge(data.encode()), headlines.agree(data.encode())))
    half = len(headlines.TEXTS) // 2
    assert sorted(scores) == [(b"100", b"100")] * half + [(b"60", b"100")] * half

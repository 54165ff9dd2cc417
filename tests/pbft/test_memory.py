"""A member that forgot what it signed: put back from a backup, or a copy of a running one."""

import pytest

from protocols.step import Persist, Step
from tests.pbft.world import World


def run(world: World, count: int) -> None:
    for _ in range(count):
        world.submit()
        world.settle()


def test_a_member_put_back_from_a_backup_observes_until_it_has_passed_its_old_slots() -> None:
    world = World(4)
    member = world.nodes[2]
    run(world, 5)
    rows, ledger = dict(member.rows), list(member.ledger)
    run(world, 30)
    member.crash()
    member.rows, member.ledger = rows, ledger
    member.start()
    world.tick(1_000)
    assert member.seat.core.memory.is_observing()
    assert not member.seat.core.memory.may_sign()
    voted = sum(key[0] == member.key.public for key in world.signed)
    run(world, 10)
    world.tick(3_000)
    assert sum(key[0] == member.key.public for key in world.signed) == voted
    assert member.application.head == world.nodes[0].application.head
    run(world, 150)
    world.tick(1_000)
    run(world, 5)
    assert not member.seat.core.memory.is_observing()
    assert sum(key[0] == member.key.public for key in world.signed) > voted
    assert not world.evidence


def test_a_primary_put_back_from_a_backup_proposes_nothing_and_is_replaced() -> None:
    world = World(4)
    primary = world.nodes[0]
    run(world, 5)
    rows, ledger = dict(primary.rows), list(primary.ledger)
    run(world, 10)
    primary.crash()
    primary.rows, primary.ledger = rows, ledger
    primary.start()
    for _ in range(3):
        world.submit()
    world.tick(15_000)
    assert {node.seat.core.view for node in world.nodes[1:]} == {1}
    assert {len(node.application.order) for node in world.nodes} == {18}
    assert not world.evidence


def test_an_honest_restart_does_not_observe() -> None:
    world = World(4)
    run(world, 5)
    world.nodes[1].crash()
    world.nodes[1].start()
    world.tick(1_000)
    assert world.nodes[1].seat.core.memory.may_sign()
    assert not world.nodes[1].seat.core.memory.is_observing()


def test_a_member_alone_keeps_silent_until_others_answer() -> None:
    world = World(4)
    for other in (1, 2, 3):
        world.nodes[other].crash()
    world.nodes[0].crash()
    world.nodes[0].start()
    world.tick(3_000)
    assert not world.nodes[0].seat.core.memory.may_sign()
    for other in (1, 2):
        world.nodes[other].start()
    world.submit()
    world.tick(10_000)
    assert {len(node.application.order) for node in world.nodes[:3]} == {1}


def test_a_member_marked_as_restored_observes_even_where_nobody_remembers_more() -> None:
    world = World(4)
    member = world.nodes[2]
    run(world, 5)
    member.crash()
    mark = (0, "restored", 0)
    member.rows[mark] = Persist(world.committee.id, "restored", 0, 0, b"", 0)
    member.start()
    world.tick(1_000)
    assert member.seat.core.memory.is_settled
    assert member.seat.core.memory.is_observing()
    voted = sum(key[0] == member.key.public for key in world.signed)
    run(world, 10)
    assert sum(key[0] == member.key.public for key in world.signed) == voted
    run(world, 150)
    world.tick(3_000)
    assert "passed" in {kind for _, kind, _ in member.rows}
    run(world, 5)
    assert not member.seat.core.memory.is_observing()
    assert sum(key[0] == member.key.public for key in world.signed) > voted
    assert not world.evidence


def put_back(world: World, member, rows, ledger) -> None:
    member.crash()
    member.rows = rows | {(0, "restored", 0): Persist(world.committee.id, "restored", 0, 0, b"", 0)}
    member.ledger = ledger
    member.start()


@pytest.mark.parametrize("index", [0, 1])
@pytest.mark.parametrize("views", [0, 1, 2])
@pytest.mark.parametrize("is_mid_round", [False, True])
def test_one_of_two_members_comes_back_in_a_fresh_view(index, views, is_mid_round) -> None:
    world = World(2)
    member, other = world.nodes[index], world.nodes[1 - index]
    world.tick(1_000)
    run(world, 5)
    rows, ledger = dict(member.rows), list(member.ledger)
    for _ in range(views):
        step = Step()
        other.core.views.leave_for(other.core.view + 1, world.now_ms, step)
        other.drive(step)
        world.tick(1_000)
    run(world, 25)
    if is_mid_round:
        world.cut.add((other.key.public, member.key.public))
    run(world, 1)
    put_back(world, member, rows, ledger)
    world.cut.clear()
    world.tick(10_000)
    run(world, 3)
    world.tick(10_000)
    assert member.core.view == other.core.view > views
    assert member.application.order == other.application.order
    assert len(member.application.order) == 34
    assert not world.evidence


def test_two_restored_members_do_not_vouch_for_each_other() -> None:
    world = World(2)
    world.tick(1_000)
    run(world, 5)
    for member in world.nodes:
        put_back(world, member, dict(member.rows), list(member.ledger))
    world.tick(5_000)
    assert not any(member.core.memory.may_sign() for member in world.nodes)


def test_the_only_member_fetches_from_a_follower_and_orders_nothing_until_told() -> None:
    world = World(1, spare=1)
    member, follower = world.nodes
    run(world, 5)
    rows, ledger = dict(member.rows), list(member.ledger)
    run(world, 40)
    world.tick(10_000)
    put_back(world, member, rows, ledger)
    world.submit(to=[0])
    world.tick(5_000)
    assert member.application.head == follower.application.head
    assert len(member.application.order) == 45
    member.drive(member.seat.end_wait(world.now_ms))
    world.tick(3_000)
    assert len(member.application.order) == len(follower.application.order) == 46


def test_a_follower_that_has_not_polled_for_a_minute_hears_of_a_pause() -> None:
    world = World(1, spare=1)
    member, follower = world.nodes
    run(world, 5)
    world.tick(2_000)
    member.seat.pause()
    sends = member.seat.on_timer(world.now_ms + 60_000).sends
    assert [send.message.paused for send in sends if send.to == follower.core.me] == [True]


@pytest.mark.parametrize("cause", ["restore", "split"])
def test_a_follower_hears_at_once_that_the_member_goes_on(cause) -> None:
    world = World(1, spare=1)
    member, follower = world.nodes
    run(world, 5)
    world.tick(2_000)
    if cause == "restore":
        put_back(world, member, dict(member.rows), list(member.ledger))
    else:
        member.seat.pause()
    world.tick(2_000)
    assert follower.seat.catch_up.list_paused(world.now_ms) == [member.core.me]
    if cause == "restore":
        member.drive(member.seat.end_wait(world.now_ms))
    else:
        member.drive(member.seat.unpause(member.core.executed, world.now_ms))
    world.tick(100)
    assert not follower.seat.catch_up.list_paused(world.now_ms)

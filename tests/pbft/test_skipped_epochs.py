"""Members changed in what nobody holds any more: a state comes with the ends of those epochs."""

import msgspec
import pytest

from identity import schema
from identity.errors import InvalidBytes
from protocols.ledger.operations.operation import JoinCommittee, LeaveCommittee
from protocols.messages import OfferState
from protocols.pbft import state_transfer
from protocols.pbft.followed import EndSeeker, Followed
from protocols.step import ServeOffer
from tests.pbft.test_epochs import run, submit_and_run
from tests.pbft.test_state_transfer import FAR, PERIOD, get_gap, intercept, order
from tests.pbft.world import COMMITTEE, Node, World

JOIN, LEAVE = JoinCommittee(bond=0), LeaveCommittee()
CHANGES = ((4, JOIN, 1), (5, JOIN, 1), (0, LEAVE, 1), (1, LEAVE, 1))


def prune(world: World) -> None:
    """Every node forgets the batches below its newest state."""
    for node in [node for node in world.nodes if node.is_up and node.states.snapshots]:
        newest = max(node.states.snapshots)
        node.ledger = [done for done in node.ledger if done.position > newest]


def change_members(world: World) -> None:
    for index, body, nonce in CHANGES:
        world.submit_body(index, body, nonce)
        run(world, 5)
        order(world, 7)


def make_pruned(absent: int, *, first: int) -> tuple[World, Node]:
    """Four members, two that join, and a node that went after `first` batches. Two members left,
    and all that prove how it came are the ends of the epochs."""
    world = World(4, spare=3)
    run(world, 3)
    order(world, first)
    node = world.nodes[absent]
    node.crash()
    change_members(world)
    order(world, PERIOD)
    run(world, 40)
    prune(world)
    return world, node


def assert_follows(world: World, node: Node) -> None:
    newest = world.nodes[4]
    assert newest.core.committee.epoch == len(CHANGES)
    assert node.core.committee == newest.core.committee
    assert node.application.head == newest.application.head
    assert not world.faults
    assert not world.evidence


@pytest.mark.parametrize("first", [0, 5])
def test_a_newcomer_comes_to_the_present_members(first: int) -> None:
    world, newcomer = make_pruned(6, first=first)
    newcomer.start()
    run(world, 60)
    assert_follows(world, newcomer)
    assert sorted(newcomer.states.ends) == [0, 1, 2, 3]
    order(world, 3)
    run(world, 3)
    assert_follows(world, newcomer)


def test_who_is_far_behind_fetches_a_state_though_others_are_in_a_later_epoch() -> None:
    world = World(4, spare=3)
    run(world, 3)
    newcomer = world.nodes[6]
    newcomer.crash()
    order(world, FAR + PERIOD)
    change_members(world)
    newcomer.start()
    run(world, 20)
    assert_follows(world, newcomer)
    assert len(get_gap(newcomer)) > FAR // 2


def test_a_member_that_was_away_votes_again() -> None:
    world, absent = make_pruned(3, first=5)
    absent.start()
    run(world, 60)
    assert_follows(world, absent)
    assert absent.core.is_member
    assert absent.core.memory.may_sign()
    assert {row.epoch for row in absent.rows.values()} == {len(CHANGES)}
    world.nodes[2].crash()  # now its vote is needed
    submit_and_run(world)
    absent.crash()
    absent.start()
    run(world, 10)
    submit_and_run(world)


def test_who_executed_the_end_of_its_epoch_needs_its_certificate_alone() -> None:
    world = World(4, spare=3)
    run(world, 3)
    order(world, 5)
    for node in world.nodes[:4]:
        world.cut.add((node.key.public, world.nodes[6].key.public))
    follower = world.nodes[6]
    change_members(world)
    order(world, PERIOD)
    run(world, 40)
    end = world.nodes[4].states.ends[0].entry.header.position
    world.cut.clear()
    honest = world.serve

    def serve(node: Node, to: bytes, start: int) -> None:
        """Up to the first end, without a certificate."""
        held, known = node.ledger, node.certificates
        node.ledger, node.certificates = [d for d in held if d.position <= end], {}
        honest(node, to, start)
        node.ledger, node.certificates = held, known

    world.serve = serve  # type: ignore[method-assign]
    while follower.core.end is None and follower.core.committee.epoch == 0:
        world.tick(300)
    world.serve = honest  # type: ignore[method-assign]
    prune(world)
    run(world, 60)
    assert_follows(world, follower)


def test_many_epochs_come_in_several_offers() -> None:
    world, newcomer = make_pruned(6, first=0)
    for node in world.nodes[:6]:
        intercept(node, lambda hop: [cut_epochs(hop)])
    newcomer.start()
    run(world, 60)
    assert_follows(world, newcomer)


def cut_epochs(hop: object) -> object:
    return (
        msgspec.structs.replace(hop, epochs=hop.epochs[:1]) if isinstance(hop, OfferState) else hop
    )


def test_an_end_that_its_members_did_not_certify_proves_nothing() -> None:
    world, newcomer = make_pruned(6, first=0)
    (offer,) = world.nodes[4].states.answer(ServeOffer(COMMITTEE, newcomer.key.public, 0, 0))
    assert isinstance(offer, OfferState)
    followed = Followed(world.committee)
    followed.take(offer.epochs)
    assert followed.last.members == world.nodes[4].core.committee.members
    with pytest.raises(InvalidBytes):
        Followed(world.committee).take(offer.epochs[1:])
    ends = world.nodes[4].states.ends
    false = msgspec.structs.replace(ends[0], certificate=ends[1].certificate)
    with pytest.raises(InvalidBytes):
        Followed(world.committee).take([schema.encode(false)])


def test_ends_that_were_pruned_are_asked_for() -> None:
    """Former versions let them go: whoever still has them gives them to the others."""
    world, _ = make_pruned(6, first=0)
    poor = world.nodes[2]
    poor.states.ends.clear()
    poor.seat.ends = EndSeeker(world.committee)
    world.nodes[3].states.ends.clear()  # as poor itself
    run(world, 150)
    found, known = (
        {epoch: end.entry for epoch, end in node.states.ends.items()}
        for node in (poor, world.nodes[4])
    )
    assert found == known
    assert poor.seat.ends is None
    assert not world.faults


def test_an_older_program_takes_no_state_of_newer_rules(monkeypatch: pytest.MonkeyPatch) -> None:
    world, newcomer = make_pruned(6, first=0)
    monkeypatch.setattr(state_transfer, "SUPPORTED", 0)
    newcomer.start()
    run(world, 30)
    assert newcomer.application.position == 0
    assert newcomer.seat.catch_up.transfer.last == world.nodes[4].core.committee
    assert not world.faults

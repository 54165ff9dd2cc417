"""Nodes that are no members: what they are told, and believe."""

from protocols.messages import Batches, CommittedBatch
from protocols.pbft.checkpoint import SNAPSHOT_CHECKPOINTS
from protocols.router import encode_frame
from tests.pbft.world import CHECKPOINT_BATCHES, COMMITTEE, Node, World


def run(world: World, rounds: int = 15) -> None:
    for _ in range(rounds):
        world.tick(300)


def test_who_only_follows_gets_the_certificate_of_what_it_executed():
    world = World(4, spare=1)
    observer = world.nodes[4]
    for _ in range(3):
        world.submit()
        run(world)
        assert observer.core.executed == world.nodes[0].core.executed
        assert observer.core.heads.certified == observer.core.executed
    assert observer.core.executed in observer.certificates
    assert not world.faults


def test_certificates_come_although_the_last_batch_has_none_yet():
    """The last of the batches that are given is being signed; the one before is certified."""
    world = World(4, spare=1)
    observer = world.nodes[4]
    world.cut |= {(node.key.public, observer.key.public) for node in world.nodes[:4]}
    for _ in range(3):
        world.submit()
        run(world, 3)
    last = world.nodes[0].core.executed
    for node in world.nodes[:4]:
        assert node.certificates.pop(last)
    world.cut.clear()
    run(world, 4)
    assert (observer.core.executed, observer.core.heads.certified) == (last, last - 1)


def test_a_false_certificate_is_the_fault_of_who_gave_it():
    world = World(4, spare=1)
    observer, liar = world.nodes[4], world.nodes[0]
    honest = world.serve

    def serve(node: Node, to: bytes, start: int) -> None:
        if node is not liar:
            honest(node, to, start)
            return
        batches = [
            CommittedBatch(
                *(b.position, b.time_ms, b.operations, b.proof, node.certificates.get(1, b"lie"))
            )
            for b in node.ledger
            if b.position >= start
        ]
        answer = Batches(committee=COMMITTEE, batches=tuple(batches))
        world.queues[node.key.public, to].append(encode_frame(answer))

    world.serve = serve  # type: ignore[method-assign]
    for _ in range(6):
        world.submit()
        run(world)
    assert {fault.peer for fault in world.faults} <= {liar.key.public}
    assert observer.core.heads.certified == observer.core.executed


def test_who_only_follows_keeps_certified_states_too():
    world = World(4, spare=1)
    observer = world.nodes[4]
    for _ in range(SNAPSHOT_CHECKPOINTS * CHECKPOINT_BATCHES):
        world.submit()
        world.settle()
    run(world, 40)
    kept = observer.states.snapshots
    assert kept.keys() == world.nodes[0].states.snapshots.keys()
    assert observer.core.checkpoints.low == max(kept)
    assert not observer.core.checkpoints.awaits_certificate()
    assert not world.faults


def test_who_only_follows_hears_of_each_batch_without_asking():
    """No time passes after the submission, so the observer sends no status of its own."""
    world = World(4, spare=1)
    observer = world.nodes[4]
    run(world)
    for _ in range(3):
        before = world.nodes[0].core.executed
        world.submit()
        world.settle()
        assert observer.core.executed == world.nodes[0].core.executed > before

"""What honest members send to one that missed something, made from a recorded trace."""

from functools import cache

from crdt import log
from crdt.facts import EpochBegan, encode_fact
from crdt.heads import get_head
from devnet.vectors.fixtures.places import MEMBER_KEYS, MEMBERS
from devnet.vectors.traces.consensus_traces import GENESIS, HERO, PLACE, seal
from devnet.vectors.traces.party import TracedMember
from devnet.vectors.traces.trace_form import ConsensusTrace, MemberStep
from identity import envelope, schema
from identity.certificate import Certificate
from identity.envelope import Context
from protocols.ledger.proofs.light import EpochEnd, prove_items
from protocols.messages import (
    CHECKPOINT_KIND,
    PREPARE_KIND,
    VIEW_CHANGE_KIND,
    Batches,
    Checkpoint,
    CommittedBatch,
    GiveMemory,
    OfferState,
    Prepare,
    Status,
    ViewChange,
)
from protocols.pbft.state_server import give_chunks
from protocols.router import encode_frame
from protocols.state_tree import StateTree, compute_digest, cut, hash_chunks
from protocols.step import BatchToStore, ServeChunks, Step
from tests.fuzz.vectors import load_trace


@cache
def follow(name: str) -> tuple[TracedMember, tuple[BatchToStore, ...]]:
    """The member of a recorded trace at its end, and the batches that it executed."""
    trace = load_trace(name)
    assert isinstance(trace, ConsensusTrace)
    party, executed = TracedMember(GENESIS, MEMBERS[HERO]), []
    for step in trace.steps:
        executed += _put(party, step).executed
    return party, tuple(executed)


def _put(party: TracedMember, step: MemberStep) -> Step:
    match step.input:
        case "start":
            return party.seat.restore((), step.now_ms)
        case "timer":
            return party.router.on_timer(step.now_ms)
        case "durable":
            return party.seat.on_durable(step.position, step.now_ms)
        case "frame":
            return party._hear(step)[0]


def certify(payload: bytes, kind: str, epoch: int = 0) -> bytes:
    """A certificate by three of the four members."""
    context = Context(PLACE.network, PLACE.id, epoch, kind)
    signed = {key.public: envelope.sign(key, context, payload).signature for key in MEMBERS[:3]}
    return Certificate.collect(context, payload, signed).encode()


def record_batches() -> list[bytes]:
    """Members say that they are ahead. The first is asked for the batches, and gives them with the
    certificate of the last head."""
    _, executed = follow("traces-checkpoint")
    head = schema.encode(get_head(executed[-1].entry.header))
    batches = tuple(
        CommittedBatch(
            seq=each.position,
            time_ms=each.time_ms,
            operations=each.operations,
            proof=each.proof,
            certificate=certify(head, log.HEAD_KIND) if each is executed[-1] else b"",
        )
        for each in executed
    )
    ahead = Status(
        committee=PLACE.id,
        epoch=0,
        view=0,
        active=True,
        stable=0,
        executed=len(batches),
        certified=len(batches),
        waiting=False,
    )
    return list(map(encode_frame, (*[ahead] * 4, Batches(committee=PLACE.id, batches=batches))))


def record_memory() -> bytes:
    """What a member signed before it lost its vote log."""
    own = MEMBERS[HERO]
    said = seal(own, PREPARE_KIND, Prepare(0, 1, bytes(32))).encode()
    left = seal(own, VIEW_CHANGE_KIND, ViewChange(1, 0, b"", ())).encode()
    return encode_frame(
        GiveMemory(committee=PLACE.id, epoch=0, highest=1, statements=(said,), view_change=left)
    )


def record_state(epoch: int = 0) -> list[bytes]:
    """What members send to one that is far behind: their offers, and the state."""
    party, _ = follow("traces-checkpoint")
    state, position = party.chain.dump_state(), party.chain.get_position()
    tree = StateTree(hash_chunks(cut(state)))
    digest = compute_digest(len(state), tree.root)
    said = schema.encode(Checkpoint(position, party.chain.get_head(), digest))
    offer = OfferState(
        committee=PLACE.id,
        certificate=certify(said, CHECKPOINT_KIND, epoch),
        size=len(state),
        root=tree.root,
        epochs=(schema.encode(_end_epoch(position - 1)),) if epoch else (),
    )
    serve = ServeChunks(PLACE.id, MEMBER_KEYS[0], position, (0,))
    chunks = give_chunks(serve, tree, {0: state})
    # The fourth sender is no member.
    return [encode_frame(each) for each in (*[offer] * 4, *chunks * 2)]


def _end_epoch(position: int) -> EpochEnd:
    """The entry that ended epoch 0, with the same members after it."""
    began = EpochBegan(epoch=1, members=MEMBER_KEYS, joined=(), left=(), expelled=(), moves=())
    items = (encode_fact(began),)
    header = log.append(PLACE.id, position, bytes(32), GENESIS.created_ms, items).header
    certificate = certify(schema.encode(get_head(header)), log.HEAD_KIND)
    return EpochEnd(prove_items(header, items, (0,)), certificate)

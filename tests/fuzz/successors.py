"""Offers of a successor: a small network's proofs, and the fuzzer's target."""

from functools import cache

from crdt.facts import EpochBegan
from devnet.vectors.fixtures.places import Seal
from devnet.vectors.scenarios.successors import make_predecessor
from identity import schema
from protocols.ledger.proofs.light_state import StateBundle
from protocols.ledger.proofs.proof_file import wrap
from protocols.ledger.requests import parse_request
from protocols.ledger.successor import proof
from protocols.ledger.successor.founding import make_successor
from protocols.messages import (
    CHECKPOINT_KIND,
    COMMIT_KIND,
    Checkpoint,
    Commit,
    CommittedBatch,
    compute_batch_digest,
)
from protocols.state_tree import digest_state

get_village = cache(make_predecessor)


def prove(village, start=0, end=None, signers=3):
    """A snapshot at `start`, unless that is 0, and the batches up to `end`."""
    committee = village.committee
    steps = [step for step, _ in village.steps[start:end]]
    snapshot = None
    if start:
        checkpoint = Checkpoint(seq=start, state=digest_state(steps[0].state), head=steps[0].head)
        certificate = village.certify(schema.encode(checkpoint), CHECKPOINT_KIND)
        snapshot = StateBundle(committee.network, committee.id, (), certificate, steps[0].state)
    batches = []
    for step in steps:
        digests = [parse_request(data, committee)[0].digest for data in step.operations]
        vote = Commit(
            view=0,
            clock_ms=step.time_ms,
            seq=step.position + 1,
            digest=compute_batch_digest(step.time_ms, digests),
        )
        keys = [village.keys[name] for name in village.members[:signers]]
        epoch = sum(
            isinstance(x, EpochBegan) for _, made in village.steps[: step.position] for x in made
        )
        where = (COMMIT_KIND, committee.network, committee.id, epoch)
        commits = tuple(Seal(key, schema.encode(vote), *where).encode() for key in keys)
        batches.append(CommittedBatch(vote.seq, step.time_ms, step.operations, commits))
    return proof.FinalProof(snapshot, tuple(batches))


def found(village, name="m1"):
    chain = village.chain
    founder = village.keys[name].public
    return make_successor(
        village.genesis, chain.state.books, chain.get_head(), founder, "", village.time_ms
    )


def follow(payload: bytes) -> None:
    genesis, proven = proof.decode_offer(wrap(proof.FORMAT, proof.VERSION, payload))
    proof.verify_offer(genesis, proven, get_village().genesis, get_village().time_ms)


def make_seeds() -> list[bytes]:
    village = get_village()
    genesis = schema.encode(found(village))
    return [schema.encode(proof.SuccessorOffer(genesis, prove(village, at))) for at in (0, 2)]

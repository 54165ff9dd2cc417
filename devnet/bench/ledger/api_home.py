"""Builds a node's home (data directory) with thousands of settled tasks, for the API benchmark.

The ledger is made by Econode's real code. This module holds the keys of all four committee members,
which order, execute and sign every batch as they would over a network, but in one process. A real
node process then starts on the home.
"""

import hashlib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import trio

from crdt import log
from crdt.facts import OfferedCapability
from devnet.founding import found, generate_keys, write_home
from devnet.manifest import choose_addresses
from devnet.sim.bare import answer_duties
from identity import envelope
from identity.certificate import Certificate
from identity.envelope import Context
from identity.keys import PrivateKey
from identity.schema import encode
from node.home.folder import Home
from node.ledger.audit.verify import make_chain
from node.ledger.ledger import Ledger
from node.ledger.rows import ExecutedBatch, make_genesis_batch
from protocols.ledger.operations.operation import (
    OPERATION_KIND,
    RECEIPT_KIND,
    AnyBody,
    Offer,
    OpenTasks,
    Operation,
    StorageReceipt,
    TaskSpec,
)
from protocols.ledger.requests import parse_request
from protocols.messages import (
    CHECKPOINT_KIND,
    COMMIT_KIND,
    Checkpoint,
    Commit,
    compute_batch_digest,
)
from protocols.state_tree import digest_state
from protocols.step import StateSnapshot

MEMBERS = 4
TASKS_AT_ONCE = 32
"""The number of tasks that are opened together. Each of the four members may run eight at once."""
CAPABILITY = OfferedCapability(hashlib.sha256(b"bench api").digest(), "work", "1")
BLOB = hashlib.sha256(b"bench blob").digest()
BOND = 1_000_000
FREE = 1_000_000_000
ROUNDS_MAX = 64
"""The most batches that it may take to settle one group of TASKS_AT_ONCE tasks."""


class Ledgers:
    """Simulates the committee in one process, and makes batches that a ledger can store."""

    def __init__(self) -> None:
        self.keys = generate_keys(MEMBERS)
        self.owner = PrivateKey.generate()
        (self.address,) = choose_addresses(1)
        self.genesis = found("bench", self.keys, [self.address], BOND, FREE, [self.owner])
        self.committee = self.genesis.make_committee()
        self.chain = make_chain(self.genesis, self.committee)
        self._nonces: dict[bytes, int] = {}

    def make_batches(self, tasks: int) -> Iterator[ExecutedBatch]:
        """All batches that open and settle at least `tasks` tasks."""
        yield make_genesis_batch(self.committee.network, self.chain.genesis_entry)
        yield self._order([(key, Offer((CAPABILITY,))) for key in self.keys])
        for _ in range(-(-tasks // TASKS_AT_ONCE)):
            yield from self._settle()

    def _settle(self) -> Iterator[ExecutedBatch]:
        context = Context(self.committee.network, self.committee.id, 0, RECEIPT_KIND)
        receipts = tuple(
            envelope.sign(key, context, encode(StorageReceipt((BLOB,)))).data
            for key in self.keys[: self.committee.f + 1]
        )
        spec = TaskSpec(CAPABILITY.id, BLOB, 100, 1_000, 600_000)
        yield self._order([(self.owner, OpenTasks((spec,) * TASKS_AT_ONCE, receipts))])
        for _ in range(ROUNDS_MAX):
            said = [
                (key, body)
                for i, key in enumerate(self.keys)
                for body in answer_duties(self.chain.state, key.public, 100 + 10 * i, BLOB)
            ]
            if not said:
                break
            yield self._order(said)
        if next(self.chain.state.tasks(), None) is not None:
            raise AssertionError("a task of the bench did not end")

    def _order(self, said: Sequence[tuple[PrivateKey, AnyBody]]) -> ExecutedBatch:
        """The batch of these operations, ordered, executed and proven."""
        position = self.chain.get_position() + 1
        time_ms = self.chain.get_time_ms() + 1
        operations = tuple(self._sign(key, body) for key, body in said)
        requests = [parse_request(data, self.committee)[0] for data in operations]
        digest = compute_batch_digest(time_ms, [request.digest for request in requests])
        context = Context(self.committee.network, self.committee.id, 0, COMMIT_KIND)
        commit = encode(Commit(0, position, digest, time_ms))
        signers = self.keys[: self.committee.q]
        proof = tuple(envelope.sign(key, context, commit).data for key in signers)
        entry = self.chain.execute(position, time_ms, digest, requests).entry
        return ExecutedBatch(self.committee.id, position, digest, time_ms, operations, proof, entry)

    def _sign(self, key: PrivateKey, body: AnyBody) -> bytes:
        self._nonces[key.public] = self._nonces.get(key.public, 0) + 1
        context = Context(self.committee.network, self.committee.id, 0, OPERATION_KIND)
        return envelope.sign(key, context, encode(Operation(self._nonces[key.public], body))).data

    def certify(self, entry: log.Entry) -> bytes:
        """The quorum's certificate of an entry."""
        header = entry.header
        payload = encode(log.Head(header.author, header.position, header.hash()))
        return self._collect(log.HEAD_KIND, payload)

    def make_snapshot(self) -> StateSnapshot:
        """The current state, certified."""
        state = self.chain.dump_state()
        position = self.chain.get_position()
        payload = encode(Checkpoint(position, self.chain.get_head(), digest_state(state)))
        certificate = self._collect(CHECKPOINT_KIND, payload)
        return StateSnapshot(self.committee.id, position, certificate, state)

    def _collect(self, kind: str, payload: bytes) -> bytes:
        context = Context(self.committee.network, self.committee.id, 0, kind)
        signatures = {
            key.public: envelope.sign(key, context, payload).signature
            for key in self.keys[: self.committee.q]
        }
        return Certificate.collect(context, payload, signatures).encode()


def make_home(folder: Path, tasks: int, progress: Callable[[str], None]) -> Home:
    """A home of the first member in `folder`, with `tasks` settled tasks in its ledger."""
    made = Ledgers()
    home = Home(folder / "home")
    write_home(home, made.keys[0], made.genesis, made.address, {("api", "requests_per_s"): 100_000})
    trio.run(_write, home.ledger_path, made, tasks, progress)
    return home


async def _write(path: Path, made: Ledgers, tasks: int, progress: Callable[[str], None]) -> None:
    every = made.genesis.parameters.checkpoint_batches
    network = made.committee.network
    async with Ledger.open(path, network) as ledger:
        for batch in made.make_batches(tasks):
            await ledger.append_wait(batch)
            if batch.position:
                ledger.put_certificate(batch.committee, batch.position, made.certify(batch.entry))
                if batch.position % every == 0:
                    await ledger.keep_state(made.make_snapshot())
                    await ledger.flush()  # a full queue would drop certificates
            if batch.position % 500 == 0:
                progress(f"{batch.position} batches written")

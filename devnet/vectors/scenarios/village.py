"""`VectorVillage`, a small committee with real keys and rules, whose batches become test vectors.

There is no consensus or network: a scenario (story) submits operations with `act`, and lets the
sellers bid, work and check with `play`. Each executed batch is kept in `steps`. A pack is a task
with many inputs (items).
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, ClassVar

import msgspec

from crdt.facts import Fact, OfferedCapability, encode_fact
from crdt.facts.tasks import PackRoot, TaskTerms, Verification
from crdt.heads import get_head
from crdt.log import HEAD_KIND, compute_root
from devnet.vectors.cases import StepCase
from devnet.vectors.fixtures.places import CLIENT, CREATED_MS, MEMBERS, Seal, digest, make_key
from devnet.vectors.generators.proofs import QUORUM, certify
from econode.formats.pack_format import LEFT_OUT, OUTPUT, REJECTED, make_leaf
from identity import keys, schema
from identity.keys import PrivateKey
from protocols.agents.findings import Findings, HeldOutput, InputRejection, Outcome, RunFailure
from protocols.agents.plan import Planner
from protocols.agents.spot import SpotFinding, SpotSample, choose_item_to_prove, make_run_key
from protocols.agents.strategies import Cost, cost_plus
from protocols.agents.workload import CapabilityLoad
from protocols.genesis import Allotment, Genesis, Member, Parameters
from protocols.ledger.chain import Chain
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import (
    OPERATION_KIND,
    RECEIPT_KIND,
    Body,
    Bond,
    Offer,
    OpenTasks,
    Operation,
    StorageReceipt,
    TaskSpec,
    Transfer,
)
from protocols.ledger.operations.receipts import check_receipt, compute_digest_with_files
from protocols.ledger.outages import find_missed_pulse_ms
from protocols.ledger.proofs import light
from protocols.ledger.requests import parse_request
from protocols.messages import compute_batch_digest
from protocols.pbft.pool import VerifiedOperation
from protocols.tasks.packs import encode_pack_output

CAPABILITY = digest("econode/vectors capability")
OFFERED = OfferedCapability(CAPABILITY, "stats", "1")
SERVICE = digest("econode/vectors service")
SERVED = OfferedCapability(SERVICE, "drawings", "1", "accepted")
"""A capability whose tasks nobody runs again: the buyer says what a result is worth."""
OUTPUT_BYTES = 7
SECOND_PRICE = 2_500_000
BATCH_MS = 10
FAIL, REJECT, RUNNING = "fail", "reject", "running"
"""The reports that a seller may give instead of an output: a failure, a rejection, or nothing
yet."""
PACK = "pack"
"""The report for a pack of three items: one has an output, one is rejected, and one is not run."""
BATCHES_MAX = 200
JUDGED, VOTED = digest("econode/vectors judged"), digest("econode/vectors voted")
"""A capability whose results judges score, and one whose results sellers vote on."""
SCORE, ANSWER = 80, b"\0"
"""The score of every judge, and the answer of every voter."""


class VectorVillage:
    """A committee with the members m1 to m4, and two other accounts, alice and bob."""

    holds_files = True
    """Whether members' storage receipts also cover the files that a task's output refers to."""
    _forced_version: ClassVar[int | None] = None

    @classmethod
    @contextmanager
    def under_version(cls, version: int) -> Iterator[None]:
        """Create all villages in the block under this version of the rules, whichever they ask
        for."""
        cls._forced_version = version
        try:
            yield
        finally:
            cls._forced_version = None

    def __init__(
        self, semantics: int | msgspec.UnsetType = msgspec.UNSET, **parameters: Any
    ) -> None:
        self.keys = {f"m{n}": key for n, key in enumerate(MEMBERS, 1)}
        self.keys |= {"alice": CLIENT, "bob": make_key("bob")}
        self.members = tuple(f"m{n}" for n in range(1, len(MEMBERS) + 1))
        self.genesis = Genesis(
            name="vectors-village",
            created_ms=CREATED_MS,
            members=tuple(
                Member(self._peer(name), "/ip4/192.0.2.1/tcp/4710", 20_000, 100_000)
                for name in self.members
            ),
            accounts=tuple(Allotment(self._peer(name), 100_000) for name in ("alice", "bob")),
            parameters=Parameters(
                **{"snapshot_ms_min": 0, "snapshot_settlements": 1, **parameters}
            ),
            semantics=self._forced_version or semantics,
        )
        self.begin(self.genesis)

    def begin(self, genesis: Genesis) -> None:
        """Begin a new log with this genesis."""
        self.genesis = genesis
        self.committee = self.genesis.make_committee()
        self.chain = Chain(self.genesis, self.committee, partial(check_receipt, self.committee))
        self.time_ms = CREATED_MS
        self.steps: list[tuple[StepCase, tuple[Fact, ...]]] = []
        self.runs_us: dict[str, int] = {}
        """The run times that sellers report, by name."""
        self.is_close = True
        """In tasks with a tolerance: whether checkers report a differing result as close enough."""
        self._outputs: dict[bytes, list[bytes]] = {}
        """The Merkle leaves of packs' outputs, by the output's digest."""
        costs = dict.fromkeys((SERVICE, JUDGED, VOTED), Cost(base=100))
        costs[CAPABILITY] = Cost(base=100, second_price=SECOND_PRICE)
        self._planners = {
            name: Planner(self.committee, self.keys[name].public, digest(name), cost_plus, costs)
            for name in self.members
        }

    def _peer(self, name: str) -> str:
        return keys.compute_peer_id(self.keys[name].public)

    def sign(self, name: str, body: Body, ahead: int = 0) -> bytes:
        """Sign `body` as the next operation of the account `name`, skipping `ahead` nonces."""
        key = self.keys[name]
        nonce = self.chain.get_next_nonce(key.public) + ahead
        return self.seal(key, OPERATION_KIND, schema.encode(Operation(nonce, body)))  # type: ignore[arg-type]

    def seal(self, key: PrivateKey, kind: str, payload: bytes) -> bytes:
        committee = self.committee
        return Seal(key, payload, kind, committee.network, committee.id).encode()

    def certify(self, payload: bytes, kind: str = HEAD_KIND, signers: int = QUORUM) -> bytes:
        """Make a certificate of `payload`, signed by `signers` of the founding members."""
        place = {"network": self.committee.network, "committee": self.committee.id, "epoch": 0}
        return certify(MEMBERS[:signers], payload, kind=kind, **place).encode()

    def prove(self, fact: Fact, signers: int = QUORUM) -> bytes:
        """Prove a fact (a log record) of the last batch to a reader that does not hold the log."""
        entry = self.steps[-1][0].entry
        committee = self.committee
        proven = light.prove_items(
            entry.header, entry.items, [entry.items.index(encode_fact(fact))]
        )
        certificate = self.certify(schema.encode(get_head(entry.header)), signers=signers)
        bundle = light.Bundle(committee.network, committee.id, (), proven, (), certificate)
        return light.encode_bundle(bundle)

    def sign_all(self, pairs: Iterable[tuple[str, Body]]) -> list[bytes]:
        ahead: dict[str, int] = {}
        signed = []
        for name, body in pairs:
            signed.append(self.sign(name, body, ahead.get(name, 0)))
            ahead[name] = ahead.get(name, 0) + 1
        return signed

    def run(self, operations: Sequence[bytes], wait_ms: int = BATCH_MS) -> tuple[Fact, ...]:
        """Execute one batch after `wait_ms`, and the empty batches that the committee owes
        meanwhile. Returns the facts of all."""
        end_ms = self.time_ms + wait_ms
        facts: tuple[Fact, ...] = ()
        while pulse_ms := find_missed_pulse_ms(self.chain.state.books, end_ms):
            facts += self.execute([], pulse_ms)
        return facts + self.execute(operations, end_ms)

    def execute(self, operations: Sequence[bytes], time_ms: int) -> tuple[Fact, ...]:
        """Execute one batch and keep it as a step."""
        self.time_ms = time_ms
        chain = self.chain
        state = chain.dump_state()
        position = chain.get_position()
        head = chain.get_head()
        requests = [self._load(data) for data in operations]
        digest_ = compute_batch_digest(self.time_ms, [request.digest for request in requests])
        outcome = chain.execute(position + 1, self.time_ms, digest_, requests)
        step = StepCase(
            genesis=schema.encode(self.genesis),
            state=state,
            position=position,
            head=head,
            time_ms=self.time_ms,
            operations=tuple(operations),
            entry=outcome.entry,
            state_digest=chain.compute_state_digest(),
        )
        self.steps.append((step, outcome.facts))
        self.time_ms = chain.get_time_ms()
        return outcome.facts

    def _load(self, data: bytes) -> VerifiedOperation:
        request, _ = parse_request(data, self.committee)
        return request

    def act(self, *pairs: tuple[str, Body], wait_ms: int = BATCH_MS) -> tuple[Fact, ...]:
        return self.run(self.sign_all(pairs), wait_ms)

    def hire(self, name: str, bond: int) -> str:
        """Add a seller that is no member, with credits from Alice. Returns its name."""
        key = self.keys[name] = make_key(name)
        costs = self._planners["m1"].costs
        self._planners[name] = Planner(self.committee, key.public, digest(name), cost_plus, costs)
        self.act(("alice", Transfer(key.public, bond + 1_000)))
        self.act((name, Bond(bond)))
        return name

    def offer(self, *names: str) -> None:
        self.act(*((name, Offer((OFFERED, SERVED))) for name in names or self.members))

    def open_task(
        self,
        budget: int = 1_000,
        duration_ms: int = 600_000,
        capability: bytes = CAPABILITY,
        **others: Any,
    ) -> None:
        """Alice opens a task; `others` are further fields of its `TaskTerms`."""
        blob = digest("econode/vectors input")
        verification: Verification = "exact" if capability == CAPABILITY else "accepted"
        terms = TaskTerms(verification=verification, **others)
        spec = TaskSpec(capability, blob, 2_000, budget, duration_ms, terms)
        self.act(("alice", OpenTasks((spec,), self.sign_receipts(blob))))

    def sign_receipts(self, blob: bytes) -> tuple[bytes, ...]:
        """Let two of the four members sign receipts that say that they store the blob."""
        has_files = self.holds_files and self.chain.state.committee.rules.delivered_files
        payload = schema.encode(
            StorageReceipt((blob, compute_digest_with_files(blob))[: 1 + has_files])
        )
        return tuple(self.seal(self.keys[name], RECEIPT_KIND, payload) for name in self.members[:2])

    def play(self, says: dict[str, str], until: str = "") -> None:
        """Let the sellers bid, work and check until nothing is left to do at this time, or until a
        fact of kind `until`. `says` maps a seller's name to the output that it reports."""
        for _ in range(BATCHES_MAX):
            pairs = [pair for name, said in says.items() for pair in self._plan(name, said)]
            if not pairs or (until and until in list_tags(self.act(*pairs))):
                return
            if not until:
                self.act(*pairs)
        raise AssertionError("the agents never finish")

    def list_duties(self, name: str) -> list[Duty]:
        return self.chain.state.duties(self.keys[name].public)

    def _plan(self, name: str, said: str) -> list[tuple[str, Body]]:
        run_us = self.runs_us.get(name, 0)
        others: dict[str, Outcome] = {
            FAIL: RunFailure("crashed"),
            REJECT: InputRejection("KeyError"),
        }
        results = [(OUTPUT, b"ONE"), (REJECTED, b"KeyError"), (LEFT_OUT, b"")]
        others[PACK] = replace(
            encode_pack_output([b"one", b"two", b"three"], results)[1], run_us=1_500
        )
        outcome = others.get(said) or HeldOutput(digest(said), OUTPUT_BYTES, None, run_us)
        state = self.chain.state
        outcomes = {task.task: outcome for task in state.tasks() if said != RUNNING}
        receipts = dict.fromkeys(outcomes, self.sign_receipts(digest(said)))
        loads = dict.fromkeys((CAPABILITY, SERVICE, JUDGED, VOTED), CapabilityLoad(workers=1))
        planner = self._planners[name]
        samples = {}
        for duty in (d for d in self.list_duties(name) if state.books.tasks[d.task].terms.checks):
            leaves = self._outputs[digest(said)] = _make_leaves(said, duty.items)
            root = PackRoot(compute_root(leaves), 0)
            outcomes[duty.task] = HeldOutput(digest(said), OUTPUT_BYTES, root, run_us)
            found = tuple(leaves[number] for number in planner.list_sampled(state, duty))
            task = state.books.tasks[duty.task]
            finding = None
            if task.checking.compares_values and duty.kind == "open_sample":
                differing = () if self.is_close else tuple(range(len(found)))
                shown = choose_item_to_prove(task, planner.derive_spot_salt(task), differing)
                finding = SpotFinding(differing, shown, OUTPUT_BYTES)
            samples[make_run_key(task)] = SpotSample(
                found, self._outputs.get(duty.output), finding, run_us=run_us
            )
        rounds = [(duty.task, duty.round) for duty in self.list_duties(name)]
        scores = dict.fromkeys(rounds, SCORE)
        answers = dict.fromkeys(rounds, ANSWER)
        findings = Findings(scores, receipts, answers=answers, loads=loads, samples=samples)
        planned = planner.plan_operations(state, outcomes, findings=findings)
        return [(name, body) for body in planned]


def _make_leaves(said: str, items: int) -> list[bytes]:
    return [make_leaf(b"%d" % n, (OUTPUT, f"{said} {n}".encode())) for n in range(items)]


def list_tags(facts: Iterable[Fact]) -> list[str]:
    return [str(fact.__struct_config__.tag) for fact in facts]

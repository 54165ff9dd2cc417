"""Measures how many auctions and tasks per second the ledger's rules settle on one core.

Signatures are left out, and operations are made before the timing starts. The measured work is a
member's after consensus: `EconomyState.execute`, the encoding of the resulting facts (log records),
and their Merkle root. The four members are the bidders.
"""

import gc
import hashlib
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from crdt.facts import OfferedCapability, encode_fact
from crdt.facts.auctions import AuctionTerms, BundleBid, Lot
from crdt.log import compute_root
from devnet.bench.report import BenchReport, FigureRecorder
from devnet.bench.trading.auctions import measure_rate
from devnet.sim.bare import SALT, answer_duties
from devnet.sim.market.parties.party import check_receipt
from devnet.sim.market.parties.plan import make_genesis, make_key
from identity import cbor, schema
from protocols.auction.commit_reveal import (
    compute_auction_commitment,
)
from protocols.genesis import Parameters
from protocols.ledger.operations.auctions import CommitAuctionBid, OpenAuction, RevealAuctionBid
from protocols.ledger.operations.operation import (
    AnyBody,
    Offer,
    OpenTasks,
    Operation,
    TaskSpec,
)
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.state import EconomyState, OrderedOperation

MEMBERS = 4
CAPABILITY = OfferedCapability(hashlib.sha256(b"bench market").digest(), "work", "1")
BLOB = hashlib.sha256(b"bench blob").digest()
AUCTIONS_AT_ONCE = 256
"""The auctions in one measured pass: as many as the default parameters allow to be open."""
TASKS_AT_ONCE = 32
"""The tasks of one measured pass: each of the four members may hold eight."""
BATCH_OPERATIONS = 64


class TimedLedger:
    """A committee's ledger state, which executes batches. `seconds` adds up their CPU time."""

    def __init__(self) -> None:
        self.genesis, self.committee = make_genesis(MEMBERS, MEMBERS, 1, 0, Parameters(), SUPPORTED)
        self.state = EconomyState(self.genesis, self.committee, check_receipt)
        self.members = [make_key(f"m{i}") for i in range(MEMBERS)]
        self.owner = make_key("r0")
        self.seconds = 0.0
        self.nonces: dict[bytes, int] = {}
        self.run([(key, Offer((CAPABILITY,))) for key in self.members])

    def run(self, pairs: Sequence[tuple[bytes, AnyBody]]) -> None:
        """Execute these operations in batches. Each is encoded as its signer does, and decoded as a
        member does."""
        for start in range(0, len(pairs), BATCH_OPERATIONS):
            batch = [self._order(*pair) for pair in pairs[start : start + BATCH_OPERATIONS]]
            position = self.state.position + 1
            seed = hashlib.sha256(position.to_bytes(8)).digest()
            began = time.process_time()
            facts = self.state.execute(position, self.state.time_ms + 1, seed, batch)
            compute_root([encode_fact(fact) for fact in facts])
            self.seconds += time.process_time() - began

    def _order(self, signer: bytes, body: AnyBody) -> OrderedOperation:
        self.nonces[signer] = self.nonces.get(signer, 0) + 1
        data = schema.encode(Operation(self.nonces[signer], body))
        digest = hashlib.sha256(signer + data).digest()
        return OrderedOperation(digest, signer, schema.decode(data, Operation, size_max=1 << 20))


def run_auctions(ledger: TimedLedger) -> int:
    """Sell AUCTIONS_AT_ONCE lots to the members; returns how many were sold."""
    members = ledger.members
    committee = ledger.committee
    terms = AuctionTerms(
        kind="vickrey",
        direction="forward",
        lots=(Lot("thing", 1),),
        cap=1_000,
        bid_ms=4_000,
        reveal_ms=4_000,
        bidders=tuple(sorted(members)),
    )
    ledger.run([(ledger.owner, OpenAuction(terms))] * AUCTIONS_AT_ONCE)
    ids = [auction.id for auction in ledger.state.books.auctions.values()]
    bids = {key: (BundleBid(b"\x00", 100 + 10 * i),) for i, key in enumerate(members)}
    seals: list[tuple[bytes, AnyBody]] = []
    opens: list[tuple[bytes, AnyBody]] = []
    for id_ in ids:
        for key, bundles in bids.items():
            priced = [(bundle.lots, bundle.price) for bundle in bundles]
            seal = compute_auction_commitment(
                committee.network, committee.id, id_, key, priced, SALT
            )
            seals.append((key, CommitAuctionBid(id_, seal)))
            opens.append((key, RevealAuctionBid(id_, bundles, SALT)))
    ledger.run(seals)
    ledger.run(opens)
    assert not ledger.state.books.auctions, "an auction did not end"
    return len(ids)


def run_tasks(ledger: TimedLedger) -> int:
    """Open TASKS_AT_ONCE tasks and process them until they are settled; returns how many were."""
    committee = ledger.committee
    members = ledger.members
    holders = committee.members[: committee.f + 1]
    receipts = tuple(cbor.encode([key, [BLOB]]) for key in holders)
    spec = TaskSpec(CAPABILITY.id, BLOB, 100, 1_000, 600_000)
    ledger.run([(ledger.owner, OpenTasks((spec,) * TASKS_AT_ONCE, receipts))])
    opened = list(ledger.state.tasks())
    prices = {key: 100 + 10 * i for i, key in enumerate(members)}
    for _ in range(TASKS_AT_ONCE):
        for key in members:
            for body in answer_duties(ledger.state, key, prices[key], BLOB):
                ledger.run([(key, body)])
        if next(ledger.state.tasks(), None) is None:
            return len(opened)
    raise AssertionError("a task did not end")


def measure(work: Callable[[TimedLedger], int], seconds: float) -> list[float]:
    """Repeat `work` on one state for about `seconds`; return each pass's items per second."""
    ledger = TimedLedger()
    rates: list[float] = []
    work(ledger)
    until = time.monotonic() + seconds
    while len(rates) < 3 or time.monotonic() < until:
        gc.collect()
        ledger.seconds = 0.0
        rates.append(work(ledger) / ledger.seconds)
    return rates


def measure_market(
    seconds: float,
    nodes: int = 0,
    auctions: int = 0,
    directory: Path | None = None,
    progress: Callable[[str], None] = lambda _: None,
) -> BenchReport:
    """Measure auctions and then tasks on one core, each for half of `seconds`.

    With `nodes`, also measure a committee of that many real processes, with `auctions` auctions
    open at once.
    """
    settings = {"members": MEMBERS, "operations an auction": 1 + 2 * MEMBERS}
    if nodes:
        settings |= {"nodes": nodes, "auctions at once": auctions}
    recorder = FigureRecorder("market", settings)
    progress("one core")
    rates = measure(run_auctions, seconds / 2)
    core = recorder.add("core_auctions", "auctions/s", rates)
    recorder.add("core_operations", "operations/s", [r * (1 + 2 * MEMBERS) for r in rates])
    recorder.add("core_tasks", "tasks/s", measure(run_tasks, seconds / 2))
    if nodes:
        distributed = measure_rate(recorder, nodes, auctions, directory, progress)
        recorder.add("core_over_distributed", "ratio", [core / distributed])
    return recorder.finish()

"""`HonestMarket`, a simulated market that can hold thousands of honest sellers in one process.

It executes operations with the ledger's real rules, but nothing is signed or sent, and there is no
consensus. Experiments on auctions and prices build on it.
"""

import hashlib
import time
from collections.abc import Callable, Container, Iterable, Sequence

from msgspec import UNSET

from crdt.facts import BiddingOpened, Fact, OfferedQuote, TaskTerms, VerifiersDrawn, encode_fact
from crdt.log import compute_root
from devnet.sim.bare import answer_duties, make_batch
from devnet.sim.market.parties.party import CAPABILITIES, check_receipt
from devnet.sim.market.parties.plan import make_key
from identity import cbor
from identity.keys import compute_peer_id
from protocols.genesis import Allotment, Genesis, Member, Parameters
from protocols.ledger.operations.operation import (
    ITEMS_MAX,
    AnyBody,
    Bond,
    Offer,
    OpenTasks,
    TaskSpec,
    Transfer,
)
from protocols.ledger.outages import find_missed_pulse_ms
from protocols.ledger.roll import PERIOD_MS
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.state import EconomyState

BUDGET = 1_000
CAPABILITY = CAPABILITIES["exact"]
MEMBERS = 4
_BLOB = hashlib.sha256(b"crowd").digest()
_BATCH_OPERATIONS = 512
_SLOTS = 8
_TERMS = TaskTerms()


class HonestMarket:
    """An honest market: a committee, one buyer, and the sellers that `hire` adds. `seconds` is the
    CPU time spent on executing batches, and `facts` the number of log records made."""

    def __init__(
        self,
        rules: Parameters | None = None,
        seed: int = 0,
        members: int = MEMBERS,
        semantics: int = SUPPORTED,
    ) -> None:
        self.members = [make_key(f"m{i}") for i in range(members)]
        self.buyer = make_key("r0")
        self._seed = seed
        self.genesis = Genesis(
            name="crowd",
            created_ms=10**12,
            members=tuple(Member(compute_peer_id(k), "", 10_000, 10**9) for k in self.members),
            accounts=(Allotment(compute_peer_id(self.buyer), 10**15),),
            parameters=rules or Parameters(),
            semantics=semantics,
        )
        self.state = EconomyState(self.genesis, self.genesis.make_committee(), check_receipt)
        self.prices = dict.fromkeys(self.members, BUDGET)
        self.runs_us: dict[bytes, int] = {}
        """For each seller, the run time in microseconds that it reports with its results."""
        self.input_bytes = 100
        self.seconds = 0.0
        self.facts = 0
        self.on_facts: Callable[[Sequence[Fact]], object] = lambda _: None
        self._asked: dict[bytes, None] = {}
        self.run([(key, Offer((CAPABILITY,))) for key in self.members])

    def hire(self, terms: Iterable[tuple[int, int]]) -> list[bytes]:
        """Add a seller for each (bond, price), which quotes that price; return their keys."""
        pairs: list[tuple[bytes, AnyBody]] = []
        keys = []
        for bond, price in terms:
            key = make_key(f"w{len(self.prices)}")
            self.prices[key] = price
            keys.append(key)
            offer = Offer((CAPABILITY,), quotes=(OfferedQuote(CAPABILITY.id, price, 0, 0, 0, 0),))
            pairs += [(self.buyer, Transfer(key, bond + 10**6)), (key, Bond(bond)), (key, offer)]
        self.run(pairs)
        return keys

    def enrol(self) -> None:
        """Advance the time until the current sellers can be invited to bid. Bidders are drawn from
        a list (the roll) that includes a new seller only after a delay.
        """
        self.run([], wait_ms=2 * PERIOD_MS)

    def run(
        self, pairs: Sequence[tuple[bytes, AnyBody]], wait_ms: int = 1, digest: bytes = b""
    ) -> None:
        """Execute the (signer, operation) pairs in batches, `wait_ms` apart; without any, execute
        one empty batch. If `digest` is given, it replaces the batches' digest, which seeds random
        draws.
        """
        state = self.state
        while pulse_ms := find_missed_pulse_ms(state.books, state.time_ms + wait_ms):
            wait_ms -= pulse_ms - state.time_ms
            self.run([], pulse_ms - state.time_ms)
        for start in range(0, max(1, len(pairs)), _BATCH_OPERATIONS):
            seed = hashlib.sha256(f"{self._seed}/{state.position}".encode()).digest()
            said = pairs[start : start + _BATCH_OPERATIONS]
            batch = make_batch(state, said, lambda *_: seed)  # noqa: B023 - called at once
            began = time.process_time()
            facts = state.execute(
                state.position + 1, state.time_ms + wait_ms, digest or seed, batch
            )
            compute_root([encode_fact(fact) for fact in facts])
            self.seconds += time.process_time() - began
            self.facts += len(facts)
            for fact in facts:
                if isinstance(fact, BiddingOpened | VerifiersDrawn):
                    named = fact.bidders if isinstance(fact, BiddingOpened) else fact.verifiers
                    self._asked.update(dict.fromkeys(named))
            self.on_facts(facts)

    def open(self, count: int, budget: int = BUDGET, terms: TaskTerms = _TERMS) -> None:
        self.run(self.make_openings(count, budget, terms))

    def make_openings(
        self, count: int, budget: int = BUDGET, terms: TaskTerms = _TERMS
    ) -> list[tuple[bytes, AnyBody]]:
        receipts = tuple(
            cbor.encode([key, [_BLOB]]) for key in self.members[: self.state.committee.f + 1]
        )
        spec = TaskSpec(CAPABILITY.id, _BLOB, self.input_bytes, budget, 3_600_000, terms)
        sizes = [min(ITEMS_MAX, count - at) for at in range(0, count, ITEMS_MAX)]
        return [(self.buyer, OpenTasks((spec,) * size, receipts)) for size in sizes]

    def answer(self, silent: Container[bytes] = ()) -> bool:
        """Have all sellers but the `silent` send their due bids and results; False if none were
        due."""
        pairs = [(k, body) for k in self._asked if k not in silent for body in self._plan(k)]
        if pairs:
            self.run(pairs)
        if not self.state.books.tasks:
            self._asked.clear()
        return bool(pairs)

    def finish(self, silent: Container[bytes] = ()) -> None:
        while self.answer(silent):
            pass

    def has_run(self, key: bytes, task: bytes) -> bool:
        """Whether the seller's run has ended. Runs take no time here; a subclass may give them
        some."""
        return True

    def _plan(self, key: bytes) -> list[AnyBody]:
        price = self.prices[key]
        return answer_duties(
            self.state,
            key,
            price,
            _BLOB,
            _SLOTS,
            lambda: self.runs_us.get(key, UNSET),
            self.has_run,
        )

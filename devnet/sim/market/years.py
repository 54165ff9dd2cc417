"""Simulates years of a network with default parameters, to see whether its credits keep
circulating.

That takes only a minute, since the simulated time jumps by days between tasks. Members buy work
from each other. Prices move credits among them, while fees and burned deposits take credits out of
circulation. The question is whether anybody can still pay after years.
"""

import hashlib
import random
from collections.abc import Iterable, Iterator, Sequence

import msgspec

from crdt.facts import Fact, OfferedCapability, TaskEnded, TaskTerms
from devnet.sim.bare import make_batch
from devnet.sim.market.parties.party import check_receipt, make_input, make_output
from devnet.sim.market.parties.plan import CREATED_MS, make_private
from devnet.sim.market.referee.fees import Fees
from devnet.sim.market.referee.fold import Breach, LogFold
from identity import cbor, keys, schema
from protocols.agents.findings import RunFailure
from protocols.agents.plan import Planner
from protocols.agents.strategies import Cost, cost_plus
from protocols.genesis import Allotment, Genesis, Member, Parameters
from protocols.ledger.operations.operation import AnyBody, Offer, OpenTasks, TaskSpec
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.state import EconomyState, OrderedOperation

DAY_MS = 24 * 3_600_000
CAPABILITY = OfferedCapability(hashlib.sha256(b"years").digest(), "years", "1")
NAMES = ("m0", "m1", "m2", "m3")
CREDITS = 10_000
"""The bond, and the free credits, of each member in a network made by `econode genesis new`."""
BUDGET = 100
COST_MAX = 30
"""The highest cost of a member's run; also the check fee, where the rules take one."""
FAILURES_PPM = 20_000
"""The default share of runs that fail. Before version 5 of the rules, a failure burns a part of the
seller's deposit.
"""
BATCH_MS = 10
PLAYS_MAX = 1_000

Said = tuple[str, AnyBody]


class MarketYear(msgspec.Struct, frozen=True, kw_only=True):
    """The figures at the end of one year. `settled` of the year's `tasks` got a result.

    `free`, `treasury` and `burned` are totals of credits. `poorest` is the smallest free balance of
    a member, and `price` is the market's posted price for a task.
    """

    year: int
    tasks: int
    settled: int
    free: int
    poorest: int
    treasury: int
    burned: int
    price: int


class YearVillage:
    """A committee of four, whose balances and fees are checked after each batch. `strangers` are
    the names of further accounts, which are not members."""

    def __init__(
        self,
        seed: int,
        semantics: int = SUPPORTED,
        *,
        credits_each: int = CREDITS,
        failures_ppm: int = FAILURES_PPM,
        strangers: Sequence[str] = (),
        rules: Parameters | None = None,
    ) -> None:
        self.rng = random.Random(f"years/{seed}")
        self.keys = {name: make_private(name).public for name in (*NAMES, *strangers)}
        peers = {name: keys.compute_peer_id(key) for name, key in self.keys.items()}
        self.genesis = Genesis(
            name="years",
            created_ms=CREATED_MS,
            members=tuple(Member(peers[name], "", CREDITS, credits_each) for name in NAMES),
            accounts=tuple(Allotment(peers[name], 2 * CREDITS) for name in strangers),
            parameters=rules or Parameters(),
            semantics=semantics,
        )
        self.committee = self.genesis.make_committee()
        self.state = EconomyState(self.genesis, self.committee, check_receipt)
        self.now_ms = CREATED_MS
        self.opened = self.settled = 0
        self._failures_ppm = failures_ppm
        self.fold = LogFold(self.genesis.parameters, semantics)
        for fact in self.state.genesis_facts():
            self.fold.apply(fact)
        self.fees = Fees(self.fold, self.genesis.parameters.operation_fee, semantics)
        self._planners = {
            name: Planner(
                self.committee,
                self.keys[name],
                self.keys[name],
                cost_plus,
                {CAPABILITY.id: Cost(base=self.rng.randint(10, COST_MAX))},
            )
            for name in NAMES
        }
        self.order([(name, Offer((CAPABILITY,))) for name in NAMES])

    # --- ordering ----------------------------------------------------------------------------

    def order(self, said: Iterable[Said], wait_ms: int = BATCH_MS) -> tuple[Fact, ...]:
        """Execute the operations as one batch, `wait_ms` later. Raises Breach if a check fails."""
        ordered = self._sign(said)
        self.now_ms += wait_ms
        position = self.state.position + 1
        counted = [
            each for each in ordered if self.state.admit(each.signer, each.operation) is None
        ]
        seed = hashlib.sha256(b"years %d" % position).digest()
        facts = self.state.execute(position, self.now_ms, seed, counted)
        for fact in facts:
            self.fees.check(fact)
            self.fold.apply(fact)
            self.settled += isinstance(fact, TaskEnded) and fact.outcome == "settled"
        self.fees.check_batch(counted, facts)
        if dict(self.state.stake.balances()) != self.fold.list_balances():
            raise Breach("C1 conserved", f"position {position}")
        return facts

    def _sign(self, said: Iterable[Said]) -> list[OrderedOperation]:
        pairs = ((self.keys[name], body) for name, body in said)
        return make_batch(
            self.state, pairs, lambda key, x: hashlib.sha256(key + schema.encode(x)).digest()
        )

    def get_free(self, name: str) -> int:
        return self.state.stake.get(self.keys[name], "free")

    # --- business ----------------------------------------------------------------------------

    def want(self, requester: str, budget: int = BUDGET) -> None:
        """Have `requester` open a task, if it can pay, and run until the task has ended."""
        blob = make_input(self.opened)
        self.opened += 1
        receipts = tuple(cbor.encode([self.keys[name], [blob]]) for name in NAMES[:2])
        names_fee = self.state.committee.rules.check_fees
        terms = TaskTerms(check_fee=COST_MAX) if names_fee else TaskTerms()
        spec = TaskSpec(CAPABILITY.id, blob, 1_000, budget, 600_000, terms)
        self.order([(requester, OpenTasks((spec,), receipts))])
        self._play()

    def _play(self) -> None:
        """Let the members bid, work and check until every task has ended."""
        outcomes = {
            task.task: RunFailure("crashed")
            if self.rng.randrange(1_000_000) < self._failures_ppm
            else make_output(task.input)
            for task in self.state.tasks()
        }
        for _ in range(PLAYS_MAX):
            if next(self.state.tasks(), None) is None:
                return
            said = [
                (name, body)
                for name, planner in self._planners.items()
                for body in planner.plan_operations(self.state, outcomes)
            ]
            due_ms = self.state.next_deadline_ms() or self.now_ms
            self.order(said, BATCH_MS if said else max(BATCH_MS, due_ms - self.now_ms))
        raise Breach("L5 nothing stays stuck", "a task never ends")

    def pass_year(self, number: int, tasks: int) -> MarketYear:
        """Simulate a year of occasional tasks and long silences. Richer members request more
        tasks."""
        before = self.settled
        for _ in range(tasks):
            wealth = [self.get_free(name) for name in NAMES]
            self.want(self.rng.choices(NAMES, wealth if any(wealth) else None)[0])
            self.order([], self.rng.randint(1, 2 * 365 * DAY_MS // tasks))
        self._reload()
        totals = self.state.stake.totals()
        market = self.state.get_market(CAPABILITY.id)
        return MarketYear(
            year=number,
            tasks=tasks,
            settled=self.settled - before,
            free=totals["free"],
            poorest=min(self.get_free(name) for name in NAMES),
            treasury=totals["treasury"],
            burned=totals["burned"],
            price=0 if market is None else market.price,
        )

    def _reload(self) -> None:
        data = self.state.dump()
        self.state = EconomyState.load(data, self.genesis, self.committee, check_receipt)
        if self.state.dump() != data:
            raise Breach("S5 states agree", "a loaded state differs")


def live(village: YearVillage, years: int, tasks: int) -> Iterator[MarketYear]:
    """Simulate this many years with this many tasks each. Raises Breach."""
    return (village.pass_year(number, tasks) for number in range(1, years + 1))

"""A simulated market in which tasks are paid by their run time, and the cheats on it.

The buyer and the sellers choose terms and bids with a node's real code and defaults. Runs take
simulated time. Each cheat is compared with the same market in which everybody is honest.
"""

import hashlib
import random
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

import msgspec
from msgspec import UNSET

from crdt.facts import Fact, OfferedCapability, Rejected, TaskTerms
from crdt.facts.tasks import PackRoot
from devnet.sim.market.crowd import HonestMarket
from devnet.sim.market.referee.fold import Breach
from devnet.sim.market.referee.times import TimeReferee
from identity import cbor
from node.home.config import NEW_HOME
from protocols.agents.findings import Findings, HeldOutput
from protocols.agents.plan import Planner
from protocols.agents.plan_offer import make_offer
from protocols.agents.strategies import Cost, cost_plus
from protocols.genesis import PPM
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import AnyBody, OpenTasks, TaskSpec, Transfer
from protocols.ledger.operations.receipts import compute_digest_with_files
from protocols.ledger.operations.tasks import AcceptWork
from protocols.ledger.semantics import SUPPORTED
from protocols.tasks import meters
from protocols.tasks.forecast.history import TaskStatistics
from protocols.tasks.quotes import (
    QuotedSeller,
    RequestedTerms,
    SellerSupply,
    make_quote,
    quote_pack,
)

DEFAULT_RATE = round(NEW_HOME["agent", "price_per_run_second"] * PPM)
CREDITS = 100_000
"""The credits with which the buyer starts."""
CHEATS_RATE = 10 * PPM
CHEATS_TASKS = 40
_BLOB = hashlib.sha256(b"timed").digest()
_INPUT_BYTES = 100
_BASE = 10
_STEP_MS_MAX = 2_000

Way = Literal["exact", "accepted"]


@dataclass(frozen=True, slots=True)
class TimingCheat:
    """How one member cheats. It takes `waits` times as long as each run needs, and reports `says`
    times the true run time.

    If `executes`, the cheat wins all tasks; otherwise it only checks them. If `with_buyer`, it
    colludes with the buyer, and their gains count together. `gain_max` is the most that the rules
    should let it gain, as a share of the honest price of all runs.
    """

    name: str
    waits: int = 1
    says: float = 1
    executes: bool = True
    with_buyer: bool = False
    gain_max: float = 0
    way: Way = "exact"


CHEATS = (
    TimingCheat("a seller overstates tenfold", says=10, gain_max=0.5),
    TimingCheat("the same, unchecked", says=10, gain_max=0.5, way="accepted"),
    TimingCheat("a seller idles tenfold", waits=10, says=10, gain_max=1.5),
    TimingCheat("the same, unchecked", waits=10, says=10, gain_max=9.5, way="accepted"),
    TimingCheat("a seller understates", says=0),
    TimingCheat("the same, for the buyer", says=0, with_buyer=True),
    TimingCheat("a checker overstates tenfold", says=10, executes=False, gain_max=0.5),
    TimingCheat("a checker idles threefold", waits=3, says=3, executes=False, gain_max=1.5),
    TimingCheat("a checker understates, for the buyer", says=0, executes=False, with_buyer=True),
)
HONEST = TimingCheat("honest")


class CheatReport(msgspec.Struct, frozen=True):
    """The result of one cheat. `price` is the sellers' total pay when all are honest, and `gain`
    the cheat's extra credits. `violation` describes a broken invariant or a gain above `gain_max`,
    and is empty if there is none.
    """

    cheat: str
    price: int
    gain: int
    violation: str


class TimedMarket:
    """Four members that sell at `rates`, in millionths of a credit a second, and one buyer. The
    first member behaves as `cheat` says. Methods raise Breach."""

    def __init__(
        self,
        rates: Sequence[int] = (DEFAULT_RATE,) * 4,
        way: Way = "exact",
        cheat: TimingCheat = HONEST,
        seed: int = 0,
        semantics: int = SUPPORTED,
    ) -> None:
        self.crowd = crowd = HonestMarket(seed=seed, semantics=semantics)
        self.state = crowd.state
        self._way = way
        self._cheat = cheat
        self.referee = TimeReferee(dict(zip(crowd.members, rates, strict=True)))
        self.facts: list[Fact] = []
        self._history = TaskStatistics(crowd.buyer)
        self._planners = dict[bytes, Planner]()
        self._began_ms: dict[tuple[bytes, bytes], int] = {}
        sellers = []
        offers = list[tuple[bytes, AnyBody]]()
        for key, rate in zip(crowd.members, rates, strict=True):
            costs = {_BLOB: Cost(_BASE, second_price=rate)}
            planner = self._planners[key] = Planner(
                self.state.committee, key, key, cost_plus, costs
            )
            offered = OfferedCapability(_BLOB, "timed", "1", way, packs=True, second_price=rate)
            offers.append((key, make_offer(self.state, (offered,), planner.list_quotes())))
            sellers.append(QuotedSeller(key, True, costs[_BLOB]))
        self._supply = SellerSupply(sellers)
        excess = self.count_owned(crowd.buyer) - CREDITS - self.state.parameters.operation_fee
        crowd.run([*offers, (crowd.buyer, Transfer(crowd.members[-1], excess))])
        self._total = sum(self.state.stake.balances().values())
        crowd.on_facts = self._note

    def count_owned(self, key: bytes) -> int:
        return sum(x for (owner, _), x in self.state.stake.balances().items() if owner == key)

    def quote(self, items: int = 1, budget: int | None = None) -> TaskSpec:
        """The task that the buyer's node would open now. `budget` is the user's own
        limit, if any.
        """
        state = self.state
        supply = self._supply
        buyer = self.crowd.buyer
        known = self._history.stats.get(_BLOB)
        run_us = known.own.find_run_us() if known else 0
        terms = TaskTerms(verification=self._way, run_us=run_us or UNSET)
        wanted = RequestedTerms(
            _INPUT_BYTES, meters.add_default_run_time(state, supply, terms), budget
        )
        quote = make_quote(state, supply, wanted)
        if items > 1:
            quote = quote_pack(state, supply, wanted, quote, items)
        terms = meters.add_meter(state, supply, wanted, quote.terms)
        spec = TaskSpec(_BLOB, _BLOB, _INPUT_BYTES * items, quote.budget, quote.duration_ms, terms)
        return meters.add_reserves(state, buyer, [spec], meters.count_spare_credits(state, buyer))[
            0
        ]

    def open(self, spec: TaskSpec) -> None:
        self.crowd.run([(self.crowd.buyer, OpenTasks((spec,), self._make_receipts()))])

    def buy(self, run_ms: int, items: int = 1, budget: int | None = None) -> None:
        """Open a task whose run takes `run_ms`, and simulate until it has ended."""
        self.open(self.quote(items, budget))
        while self.state.books.tasks:
            self.step(run_ms)
        if sum(self.state.stake.balances().values()) != self._total:
            raise Breach("C1 credits are conserved", "their sum has changed")

    def step(self, run_ms: int) -> None:
        """Execute one batch with all operations that are due. If none is, advance the time instead,
        towards the end of the next run.
        """
        pairs = [(key, body) for key in self._planners for body in self._plan(key, run_ms)]
        for duty in self.state.duties(self.crowd.buyer):
            pairs.append((self.crowd.buyer, AcceptWork(duty.task, duty.round, PPM)))
        ends_ms = (x + self._hold_ms(key, run_ms) for (_, key), x in self._began_ms.items())
        left_ms = [each - self.state.time_ms for each in ends_ms if each > self.state.time_ms]
        self.crowd.run(pairs, 1 if pairs else min([_STEP_MS_MAX, *left_ms]))
        if not self.state.books.tasks:
            self._began_ms.clear()

    def _plan(self, key: bytes, run_ms: int) -> list[AnyBody]:
        now_ms = self.state.time_ms
        outcomes = {}
        beats = {}
        duties = self.state.duties(key)
        for duty in duties:
            if duty.kind in ("work", "reveal_work", "deliver"):
                began_ms = self._began_ms.setdefault((duty.task, key), now_ms)
                if now_ms >= began_ms + self._hold_ms(key, run_ms):
                    outcomes[duty.task] = self._report(key, duty, run_ms)
            elif duty.kind == "beat" and now_ms >= duty.beat_ms + duty.beat_interval_ms // 2:
                beats[duty.task] = 0
        if not duties:
            return []
        findings = Findings(beats=beats, receipts=dict.fromkeys(outcomes, self._make_receipts()))
        return self._planners[key].plan_operations(self.state, outcomes, findings=findings)

    def _get_behaviour(self, key: bytes) -> TimingCheat:
        return self._cheat if key == self.crowd.members[0] else HONEST

    def _hold_ms(self, key: bytes, run_ms: int) -> int:
        return run_ms * self._get_behaviour(key).waits

    def _report(self, key: bytes, duty: Duty, run_ms: int) -> HeldOutput:
        if (behaviour := self._get_behaviour(key)) is HONEST:
            self.referee.honest_us[duty.task, key] = 1_000 * run_ms
        pack = PackRoot(_BLOB, 0) if duty.items > 1 else None
        return HeldOutput(_BLOB, 10, pack, max(1, round(1_000 * run_ms * behaviour.says)))

    def _make_receipts(self) -> tuple[bytes, ...]:
        held = [_BLOB, compute_digest_with_files(_BLOB)]
        return tuple(cbor.encode([key, held]) for key in self.crowd.members[:2])

    def _note(self, facts: Sequence[Fact]) -> None:
        self.facts += facts
        if refused := next((each for each in facts if isinstance(each, Rejected)), None):
            raise Breach("A1 timely words count", f"an operation is refused: {refused.reason}")
        self._history.apply(list(facts), self.state.time_ms)
        if self.state.committee.rules.paid_by_time:
            self.referee.check(facts, self.state.time_ms)


def run_cheat(seed: int, cheat: TimingCheat) -> CheatReport:
    """Run the same tasks of 1 to 20 s with the cheat, and without."""
    try:
        price, honest = _run(seed, cheat, HONEST)
        gain = _run(seed, cheat, cheat)[1] - honest
    except Breach as breach:
        return CheatReport(cheat.name, 0, 0, ": ".join(breach.args))
    most = round(cheat.gain_max * price)
    return CheatReport(cheat.name, price, gain, f"it may gain {most} at most" * (gain > most))


def _run(seed: int, cheat: TimingCheat, behaviour: TimingCheat) -> tuple[int, int]:
    """Run the tasks; return the sellers' earnings and the cheat's final credits. One member is a
    tenth cheaper than the others, and so wins every task."""
    rates = [CHEATS_RATE] * 4
    rates[0 if cheat.executes else 1] = CHEATS_RATE * 9 // 10
    market = TimedMarket(rates, cheat.way, behaviour, seed)
    rng = random.Random(seed)
    for _ in range(CHEATS_TASKS):
        market.buy(rng.randint(1_000, 20_000))
    purse = [market.crowd.members[0], *[market.crowd.buyer] * cheat.with_buyer]
    return market.referee.executed, sum(map(market.count_owned, purse))

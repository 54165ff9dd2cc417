"""`MarketParty`, an honest account in a simulated market (a world).

A party has a node's real planner, simulated worker processes, and errands: the tasks that it wants
to buy. A duty is an action that a task awaits from a party; the planner turns duties into
operations. `trader` describes a party's costs and speed as a seller, and is None if it sells
nothing. Parties also trade lots (items) in general auctions, and set or measure variables
(auctioned shared settings).
"""

import hashlib
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, get_args

from crdt.facts import OfferedCapability, OfferedQuote, Verification
from crdt.facts.auctions import Direction
from devnet.sim.market.parties import goods, modes, tuning, voting
from devnet.sim.market.parties.machine import OUT_OF_TIME, Ending, RunKey, SellerQueue, SimulatedRun
from devnet.sim.market.parties.plan import (
    JUDGING_SHARE,
    WORKERS_PLAIN,
    Errand,
    MarketPlan,
    PlannedSeller,
    make_key,
)
from devnet.sim.market.parties.plan import make_input as make_input
from identity import cbor
from identity.errors import InvalidSchema
from protocols.agents.findings import HeldOutput, InputRejection, Outcome, RunFailure
from protocols.agents.plan import Planner
from protocols.agents.plan_offer import plan_offer
from protocols.agents.spot import RunName, SpotSample
from protocols.agents.strategies import STRATEGIES, Cost, Costs
from protocols.agents.workload import CapabilityLoad
from protocols.genesis import PPM
from protocols.ledger.auction_model import AuctionView
from protocols.ledger.duties import Duty
from protocols.ledger.market_model import Variable, find_right
from protocols.ledger.operations.amendments import ConsentAmendment
from protocols.ledger.operations.auctions import CommitAuctionBid, Deliver, RevealAuctionBid
from protocols.ledger.operations.operation import (
    AnyBody,
    Bond,
    CommitBids,
    OpenTasks,
    Operation,
    RevealBids,
    StorageReceipt,
    TaskSpec,
)
from protocols.ledger.operations.tasks import Heartbeat
from protocols.ledger.operations.upgrades import AnnounceSemantics, ConsentUpgrade
from protocols.ledger.semantics import SUPPORTED

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

CAPABILITIES: dict[Verification, OfferedCapability] = {
    mode: OfferedCapability(
        hashlib.sha256(f"market {mode}".encode()).digest(), mode, "1", verification=mode
    )
    for mode in get_args(Verification)
}
OFFER = tuple(CAPABILITIES.values())
OUTPUT_BYTES = 64
RETRY_MS = 2_000
"""An errand that could not be opened is retried after this time."""
REJECTION = InputRejection("KeyError")
"""The rejection that every simulated machine reports for bad input."""
REPORT_MS = 1_000
"""A node gives up a run this long before the result is due, to report the failure in time. If a
quarter of the remaining time is less, it uses that.
"""


def make_output(blob: bytes) -> HeldOutput:
    """The output of an honest run."""
    return HeldOutput(hashlib.sha256(b"market output" + blob).digest(), OUTPUT_BYTES)


def check_receipt(data: bytes) -> tuple[bytes, StorageReceipt]:
    """Decode a simulated storage receipt, [signer, [blobs]]. It has no signature, since no
    simulated party forges one.
    """
    match cbor.decode(data, size_max=8192):
        case [bytes(signer), [*blobs]]:
            return signer, StorageReceipt(tuple(blobs))
    raise InvalidSchema("not a receipt")


Price = Callable[[Duty, Costs], int | None]


@dataclass(frozen=True, slots=True)
class PartyPlanner(Planner):
    """The real planner, with prices that also depend on the input, as the real costs of runs do."""

    price: Price = lambda _duty, _costs: None
    accepts_check_fee: Callable[[Duty], bool] = lambda _duty: False

    def is_check_paid(self, duty: Duty) -> bool:
        return self.accepts_check_fee(duty) or Planner.is_check_paid(self, duty)

    def _decide(self, duty: Duty) -> int | None:
        return self.price(duty, self.costs)

    def _guess_bids(self, duty: Duty) -> Iterator[int]:
        """Yield the only price that the party can have committed to, since prices never change
        here. A commitment that a cheat copied or made up is not searched for."""
        if (price := self._decide(duty)) is not None:
            yield price


class MarketParty:
    """The honest owner of an account. Cheats are subclasses that override some of its methods."""

    is_honest = True
    offered = OFFER
    minds_load = True
    """Whether the party bids only for tasks that its worker processes can finish in time."""

    def __init__(self, world: MarketWorld, name: str, trader: PlannedSeller | None) -> None:
        plan: MarketPlan = world.plan
        self.world = world
        self.name = name
        self.key = make_key(name)
        self.rng = random.Random(f"{plan.seed}/{name}")
        self.trader = trader
        self.scale = plan.scale
        self.latency_ms = trader.latency_ms if trader else self.rng.randint(5, 150)
        self.secret = hashlib.sha256(f"{plan.seed}/secret/{name}".encode()).digest()
        self.costs: Costs = {each.id: Cost(1) for each in OFFER}
        served = frozenset(map(make_key, trader.buyers if trader else ()))
        self.planner = PartyPlanner(
            world.committee,
            self.key,
            self.secret,
            STRATEGIES["truthful"],
            self.costs,
            price=self.price,
            accepts_check_fee=self.accepts_check_fee,
            agree=voting.make_agree(self.key),
            resources=trader.resources if trader else None,
            buyers={each.id: served for each in OFFER if served},
        )
        self.errands = [errand for errand in plan.errands if errand.requester == name]
        self.sales = [sale for sale in plan.sales if sale.seller == name]
        self.tunings = [each for each in plan.tunings if each.sponsor == name]
        self.opened: dict[bytes, Errand] = {}
        """The errands that the party has opened, by input."""
        self.pending: list[Operation] = []
        self.machine = SellerQueue(trader.workers if trader else WORKERS_PLAIN)
        self.worked: set[bytes] = set()
        """The tasks that the party has run already. If one is auctioned again, it needs
        no new run.
        """
        self.work_spent = 0
        self.runs_spent = self.checks_spent = 0
        """The parts of `work_spent` for runs as a seller, and as a checker or judge."""
        self.beats_ms: dict[tuple[bytes, int], int] = {}
        """When the next heartbeat is due, by task and round."""
        self.thoughts: dict[tuple[str, bytes], int] = {}
        """The time until which the party delays each bid or reveal, by the kind of operation and
        its task or auction.
        """
        self.judged: set[tuple[bytes, str]] = set()

    # --- methods that cheats override --------------------------------------------------------

    def wants_offer(self) -> bool:
        return self.trader is not None

    def price(self, duty: Duty, costs: Costs) -> int | None:
        """The party's bid for a task: its real cost of the run, or None if that exceeds
        the budget.
        """
        if self.trader is None:
            return None
        cost = self.trader.compute_cost(duty.input)
        return cost if cost <= duty.budget else None

    def list_quotes(self) -> list[OfferedQuote]:
        """The prices that the party advertises. A seller that bids its costs advertises the cost of
        its most expensive run; all other parties advertise none.
        """
        if self.trader is None or type(self).price is not MarketParty.price:
            return []
        # In this attack's control run, budgets are below the dearest run's cost, so an advertised
        # price would keep the seller from being invited.
        if self.world.plan.attack == "shill_bid":
            return []
        return [OfferedQuote(each.id, self.trader.cost_max, 0, 0, 0, 0) for each in OFFER]

    def accepts_check_fee(self, duty: Duty) -> bool:
        """Whether the party checks this task's result even if the fee is below its own price."""
        return False

    def works(self, world: MarketWorld, duty: Duty) -> bool:
        """Whether the party really runs the task, and so bears the cost."""
        return True

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        """The outcome that the party reports for its run of the task; None if it
        reports none yet.
        """
        flaw = world.errands[duty.input].flaw
        if flaw is not None:
            return REJECTION if flaw == "rejected" else RunFailure("memory")
        is_exact = duty.capability == CAPABILITIES["exact"].id
        if is_exact and self.drifts_on(duty.input):
            return make_output(duty.input + self.key)
        return make_output(duty.input)

    def find_samples(
        self, world: MarketWorld, duties: Sequence[Duty]
    ) -> Mapping[RunName, SpotSample | RunFailure]:
        """The party's results for spot checks. Only subclasses for tasks with many
        inputs have any.
        """
        return {}

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        """Return the operations to submit, given those that the planner proposes in `bodies`."""
        return bodies

    def choose_budget(self, errand: Errand) -> int:
        return errand.budget

    def beats(self, world: MarketWorld, duty: Duty) -> bool:
        """Whether the party sends heartbeats while it runs or checks the task."""
        return True

    def judge(self, world: MarketWorld, duty: Duty) -> int:
        if (duty.task, "judged") not in self.judged and self.trader is not None:
            self._pay(duty, self.trader.compute_cost(duty.input) // JUDGING_SHARE)
        self.judged.add((duty.task, "judged"))
        return modes.judge_honestly(world, duty)

    def votes_after_work(self, duty: Duty) -> bool:
        """Whether the party really runs the task before it votes on the result."""
        return True

    def vote(self, world: MarketWorld, duty: Duty) -> bytes:
        """The party's answers in a vote: one byte for each question."""
        return voting.answer_honestly(self, duty)

    def answer(self, world: MarketWorld, duty: Duty) -> int | None:
        """The share of the price, in ppm, that the party pays for a delivered result; None means
        that it does not respond.
        """
        return modes.answer_honestly(world, duty)

    def may_buy(self) -> bool:
        """Whether the party bids in general auctions, and is on their lists of admitted bidders."""
        return self.trader is not None

    def appraise(self, names: list[str], direction: Direction) -> int:
        """The value of these lots to the party, or its cost of providing them; 0 if it is no
        seller.
        """
        if self.trader:
            return goods.appraise(self.name, names, self.scale, direction)
        return 0

    def compute_worth(self, view: AuctionView, lots: bytes) -> int:
        """The most that the party would pay for these lots, or the least that it would take."""
        variable = find_right(self.world.state.variables(), view.auction)
        if variable is not None:
            return tuning.appraise_right(self, variable)
        return self.appraise(goods.get_names(view.terms, lots), view.terms.direction)

    def offer(self, view: AuctionView) -> goods.Priced:
        """The party's best bids in a general auction; empty if it does not bid."""
        if self.trader is not None:
            return goods.offer_honestly(self, view)
        return ()

    def deliver(self, world: MarketWorld, view: AuctionView, winner: bytes) -> Deliver | None:
        """Make the operation that delivers the goods of `winner`'s award; None means no
        delivery.
        """
        return Deliver(view.auction, winner, goods.make_blob(view.auction, winner), "")

    def receive(self, world: MarketWorld, auction: bytes, winner: bytes) -> int | None:
        """The share of the price, in ppm, that the party pays for delivered goods; None means that
        it does not respond.
        """
        is_right = world.handed.get((auction, winner)) == goods.make_blob(auction, winner)
        return PPM if is_right else 1

    def tune(self, world: MarketWorld, variable: Variable) -> int | None:
        """As the winner of the right to set a variable, search for the best value and return it.
        None means to set no value now.
        """
        if world.once(self, (variable.id, variable.round)):
            self.work_spent += tuning.compute_search_cost(self, variable.id)
        return tuning.find_right_value(variable.id, variable.round)

    def report(self, world: MarketWorld, variable: Variable) -> int:
        """The party's measurement, as a member, of how well the variable's value worked, in ppm."""
        return tuning.measure(self, variable)

    def opens(self, world: MarketWorld, view: AuctionView) -> bool:
        """Whether the party reveals its committed bid in a general auction."""
        return True

    def list_holders(self, world: MarketWorld, output: HeldOutput) -> list[bytes]:
        """The members to which the party has sent its output, and which therefore store it."""
        return list(world.state.committee.members[: world.state.committee.f + 1])

    def gather_receipts(
        self, world: MarketWorld, duty: Duty, output: HeldOutput
    ) -> tuple[bytes, ...]:
        return world.make_receipts(self.list_holders(world, output), output.digest)

    # --- acting ------------------------------------------------------------------------------

    def set_up(self, world: MarketWorld) -> list[AnyBody]:
        """The party's first operations: a bond if it needs one, and an announcement of the newest
        rules if the plan switches to them.
        """
        bond = world.state.get_standing_bond(self.key)
        needed = world.state.parameters.bond_min - bond
        bodies: list[AnyBody] = [Bond(needed)] if needed > 0 and self.wants_offer() else []
        if world.plan.switch_ms is not None and self.name in world.plan.members:
            bodies.append(AnnounceSemantics(SUPPORTED, "sim"))
            world.wake(world.start_ms + world.plan.switch_ms, self)
        for at_ms, _ in world.plan.amendments:
            world.wake(world.start_ms + at_ms, self)
        return bodies

    def act(self, world: MarketWorld) -> None:
        """Submit all operations that the party owes or has planned for now."""
        self.pending = [op for op in self.pending if op.nonce >= world.state.next_nonce(self.key)]
        bodies: list[AnyBody] = [*self.run_errands(world), *goods.open_sales(self, world)]
        bodies += self._plan_consent(world) + self._plan_amendments(world)
        if world.plan.sales or world.plan.tunings:
            bodies += tuning.open_variables(self, world)
            bodies += goods.plan_bids(self, world) if self.may_buy() else ()
            bodies += goods.plan_handovers(self, world)
            bodies += tuning.plan_terms(self, world)
        if self.wants_offer():
            stated = (self.list_quotes(), self.planner.resources, self.planner.buyers)
            offer = plan_offer(world.state, self.key, self.offered, self.pending, *stated)
            bodies += [offer] if offer is not None else []
        duties = world.state.duties(self.key)
        is_selling = world.plan.sales or world.plan.tunings
        owed = world.state.auction_duties(self.key) if is_selling else ()
        outcomes = self.run_work(world, duties)
        if duties or any(duty.kind == "inventory" for duty in owed):
            held = world.list_held() if any(d.kind == "inventory" for d in (*duties, *owed)) else ()
            findings = modes.make_findings(self, world, duties, outcomes)
            bodies += self.planner.plan_operations(
                world.state, outcomes, self.pending, held, findings
            )
            bodies += modes.plan_answers(self, world, duties, self.pending)
            bodies += voting.plan_asking_more(self, world, duties, self.pending)
        for body in self.alter(world, bodies) if bodies or not self.is_honest else ():
            if not self.ponders(world, body):
                world.submit(self, body)
            if isinstance(body, Heartbeat):
                self._note_beats(world, body, duties)

    def _note_beats(self, world: MarketWorld, body: Heartbeat, duties: list[Duty]) -> None:
        sent = {beat.task for beat in body.beats}
        for duty in duties:
            if duty.kind == "beat" and duty.task in sent:
                due_ms = world.now_ms + duty.beat_interval_ms // 2
                self.beats_ms[duty.task, duty.round] = due_ms
                world.wake(due_ms, self)

    def _plan_amendments(self, world: MarketWorld) -> list[AnyBody]:
        planned = world.plan.amendments if world.state.committee.is_member(self.key) else ()
        due = (each for at_ms, each in planned if world.now_ms >= world.start_ms + at_ms)
        return [ConsentAmendment(each, True) for each in due if world.once(self, each)]

    def _plan_consent(self, world: MarketWorld) -> list[AnyBody]:
        switch_ms = world.plan.switch_ms
        committee = world.state.committee
        if switch_ms is None or world.now_ms < world.start_ms + switch_ms:
            return []
        is_open = committee.semantics < SUPPORTED and committee.is_member(self.key)
        if is_open and world.once(self, "consent"):
            return [ConsentUpgrade(SUPPORTED)]
        return []

    def ponders(self, world: MarketWorld, body: AnyBody) -> bool:
        """Whether the party still delays this bid or reveal, to simulate its time for thinking."""
        kinds = (CommitBids, RevealBids, CommitAuctionBid, RevealAuctionBid)
        if self.trader is None or not self.trader.think_ms or not isinstance(body, kinds):
            return False
        about = [b""]
        if isinstance(body, CommitBids | RevealBids):
            about = [item.task + bytes([item.round]) for item in body.bids]
        elif isinstance(body, CommitAuctionBid | RevealAuctionBid):
            about = [body.auction]
        end_ms = world.now_ms + self.trader.think_ms
        until_ms = min(
            self.thoughts.setdefault((type(body).__name__, each), end_ms) for each in about
        )
        world.wake(until_ms, self)
        return world.now_ms < until_ms

    def run_work(self, world: MarketWorld, duties: list[Duty]) -> dict[bytes, Outcome]:
        """Start the runs that the duties require, and drop all others. Returns the outcomes of the
        runs and checks that have ended, by task.
        """
        machine = self.machine
        if machine.runs:
            machine.advance(world.now_ms)
            machine.keep_only({_name_run(duty) for duty in duties}, world.now_ms)
        outcomes: dict[bytes, Outcome] = {}
        for duty in duties:
            if duty.kind not in ("work", "reveal_work", "deliver"):
                continue
            if duty.kind == "work" and self.planner.find_refusal(world.state, duty):
                continue
            ending = self._execute(world, duty)
            outcome = self.find_outcome(world, duty) if ending == "done" else None
            if ending == "late" or outcome is not None:
                outcomes[duty.task] = outcome or OUT_OF_TIME
        return outcomes

    def _execute(self, world: MarketWorld, duty: Duty) -> Ending | None:
        if duty.kind != "work" or duty.task in self.worked:
            return "done"
        if self.trader is None or not self.works(world, duty):
            return "done"
        errand = world.errands[duty.input]
        pay = partial(self._pay, duty, self.trader.compute_cost(duty.input))
        ending = self.queue_run(world, duty, self.trader.compute_run_ms(errand), pay)
        if ending == "done" and errand.flaw != "limit":
            self.worked.add(duty.task)
        return ending

    def queue_run(
        self, world: MarketWorld, duty: Duty, run_ms: int, pay: Callable[[], None] = lambda: None
    ) -> Ending | None:
        """Return how the duty's run ended, or None while it waits or runs.

        The first call adds the run to the queue. A run that would be late is given up early enough
        to report the failure.
        """
        machine = self.machine
        key = _name_run(duty)
        if key not in machine.ended and key not in machine.runs:
            due_ms = world.state.books.tasks[duty.task].result_due_ms
            left_ms = max(0, due_ms - max(world.now_ms, world.state.time_ms))
            give_up_ms = world.now_ms + left_ms - min(REPORT_MS, left_ms // 4)
            timed = duty.kind != "judge" and world.errands[duty.input].flaw is None
            machine.add(
                key, SimulatedRun(duty.capability, run_ms, give_up_ms, pay, timed), world.now_ms
            )
            machine.advance(world.now_ms)
        world.wake(machine.get_next_ms() or 0, self)
        return machine.ended.get(key)

    def drifts_on(self, blob: bytes) -> bool:
        """Whether the party's machine gives another result for this input than all
        other machines.
        """
        one_in = self.trader.drift_one_in if self.trader else 0
        return one_in > 0 and blob[0] % one_in == 0

    def _pay(self, duty: Duty, cost: int) -> None:
        self.work_spent += cost
        if duty.is_check:
            self.checks_spent += cost
        else:
            self.runs_spent += cost

    def get_loads(self, world: MarketWorld, duties: Sequence[Duty]) -> dict[bytes, CapabilityLoad]:
        """The party's load for each capability (task type) for which it is asked to bid."""
        asked = {duty.capability for duty in duties if duty.kind == "bid" and self.minds_load}
        return {id_: self.machine.get_load(id_, world.now_ms) for id_ in asked}

    def run_errands(self, world: MarketWorld) -> list[AnyBody]:
        """Open the errands that are due; those with the same time share one operation."""
        bundles: dict[int, list[Errand]] = {}
        while self.errands and self.errands[0].at_ms + world.start_ms <= world.now_ms:
            errand = self.errands.pop(0)
            bundles.setdefault(errand.at_ms, []).append(errand)
            self.opened[make_input(errand.number)] = errand
        return [
            self.make_opening(world, [(each, self.choose_budget(each)) for each in bundle])
            for bundle in bundles.values()
        ]

    def make_opening(self, world: MarketWorld, wanted: Sequence[tuple[Errand, int]]) -> OpenTasks:
        blobs = [make_input(errand.number) for errand, _ in wanted]
        world.errands |= {blob: errand for blob, (errand, _) in zip(blobs, wanted, strict=True)}
        specs = tuple(
            TaskSpec(
                CAPABILITIES[errand.mode].id,
                blob,
                1_000,
                budget,
                world.plan.duration_ms,
                modes.choose_errand_terms(self, errand, CAPABILITIES[errand.mode].id),
            )
            for blob, (errand, budget) in zip(blobs, wanted, strict=True)
        )
        holders = world.state.committee.members[: world.state.committee.f + 1]
        pool = sum(errand.pool for errand, _ in wanted)
        return OpenTasks(specs, tuple(cbor.encode([key, blobs]) for key in holders), pool)


def _name_run(duty: Duty) -> RunKey:
    return duty.kind, duty.task, duty.round

"""Simulates a network that forms further committees under load; each machine has one CPU core.

Each committee runs the real rules, credits move between committees with real proofs, and every
machine makes its decisions with `protocols/ledger/growth/`. Consensus and connections are not
simulated: their CPU cost is in `Costs`. A machine spends time on every record of every log that it
follows, and responds only when it has caught up.
"""

import hashlib
from collections import Counter, defaultdict, deque
from collections.abc import Iterator
from dataclasses import dataclass, field

from crdt import log
from crdt.facts import (
    BiddingOpened,
    CommitteeFormed,
    Exported,
    Fact,
    Imported,
    OfferedQuote,
    Rejected,
    TaskEnded,
    TaskOpened,
    TaskTerms,
    encode_fact,
)
from crdt.heads import get_head
from devnet.sim.bare import make_batch
from devnet.sim.market.parties.party import CAPABILITIES, check_receipt
from econode.tasks.feeder import TASKS_PER_REQUEST
from econode.tasks.scheduler import AHEAD
from identity import cbor, envelope, schema
from identity.certificate import Certificate
from identity.keys import PrivateKey, compute_peer_id
from protocols.agents.workload import CapabilityLoad, limit_slots
from protocols.auction.commit_reveal import compute_bid_commitment, compute_work_commitment
from protocols.genesis import Allotment, Founding, Genesis, Member, Parameters
from protocols.ledger.growth import buying
from protocols.ledger.growth.consent import GrowthConsent, compute_allowance, has_joined
from protocols.ledger.growth.forming import CommitteeFounder
from protocols.ledger.growth.load import CommitteeLoad, Gauge
from protocols.ledger.growth.working import CommitteeChooser, plan_move
from protocols.ledger.members.committees import derive_founding
from protocols.ledger.operations import operation as op
from protocols.ledger.proofs.light import Bundle, encode_bundle, prove_items
from protocols.ledger.semantics import SUPPORTED
from protocols.ledger.state import EconomyState
from protocols.ledger.task_terms import compute_escrow
from protocols.pbft.committee import Committee

MEMBERS = 4
_TICK_MS, _LOOK_MS = 100, 1_000
"""The time step, in which a committee orders at most one batch, and the interval at which machines
decide about growth.
"""
_CAPABILITY = CAPABILITIES["exact"]
_BLOB = hashlib.sha256(b"growth").digest()
_SALT = bytes(32)
_BOND = 10_000
_FREE = 10**8
_BUDGET = 15
_WORKER_PRICE = 10
_RULES = Parameters(work_phase_ms=3_600_000, bid_phase_ms=60_000)
"""Timeouts so long that sellers need no heartbeats, and a lagging machine is never suspended."""


@dataclass(frozen=True, slots=True)
class Costs:
    """The CPU time of one task in milliseconds; `facts` is the number of log records per task.

    Each member pays `member_ms`, and each other node that follows the log `follower_ms`. On top of
    that a seller pays `bid_ms` if it is invited to bid, and the task's buyer pays `buyer_ms`.
    """

    member_ms: float
    follower_ms: float
    bid_ms: float
    buyer_ms: float
    facts: float


@dataclass(eq=False, slots=True)
class _Machine:
    key: PrivateKey
    consent: GrowthConsent
    debt_ms: float = 0.0
    """The CPU time that the node still needs for protocol work. Tasks run only in the rest of a
    tick.
    """
    runs: deque[bytes] = field(default_factory=deque)
    ran_ms: float = 0.0
    is_done: dict[bytes, bool] = field(default_factory=dict)
    """Whether each run has ended, by task; only for runs that were begun and not yet reported."""
    on_the_way: Counter[bytes] = field(default_factory=Counter)
    tasks: int = 0
    used: set[bytes] = field(default_factory=set)


class _Log:
    """One committee: its state, the machines that follow it, and the operations that wait."""

    def __init__(self, founding: Founding, committee: Committee) -> None:
        self.state = EconomyState(founding, committee, check_receipt)
        self.id = committee.id
        self.followers: dict[bytes, _Machine] = {}
        self.pending: defaultdict[bytes, list[op.AnyBody]] = defaultdict(list)
        self.buyers: dict[bytes, bytes] = {}

    def execute(self, now_ms: int) -> tuple[Fact, ...]:
        state = self.state
        pending = self.pending
        self.pending = defaultdict(list)
        seed = hashlib.sha256(self.id + state.position.to_bytes(8)).digest()
        said = ((key, body) for key, bodies in pending.items() for body in bodies)
        batch = make_batch(
            state, said, lambda key, x: hashlib.sha256(self.id + key + x.nonce.to_bytes(8)).digest()
        )
        return state.execute(state.position + 1, now_ms, seed, batch)


class GrowthWorld:
    """A network of four members, `spares` that consent to serve in new committees, `workers` that
    only sell, and `buyers` that never run out of inputs. Each task runs for `run_ms`, and members
    check all of them."""

    def __init__(self, costs: Costs, run_ms: int, spares: int, workers: int, buyers: int) -> None:
        self._costs = costs
        self._run_ms = run_ms
        total = MEMBERS + spares + workers + buyers
        keys = [PrivateKey(hashlib.sha256(b"growth %d" % n).digest()) for n in range(total)]
        peers = frozenset(key.public for key in keys[MEMBERS : MEMBERS + spares])
        self._machines = {
            key.public: _Machine(
                key, GrowthConsent(key.public, peers, 10**6, _BOND, _BOND, 32, 5_000)
            )
            for key in keys
        }
        named = list(self._machines)
        genesis = Genesis(
            name="growth",
            created_ms=10**12,
            members=tuple(Member(compute_peer_id(k), "", _BOND, _FREE) for k in named[:MEMBERS]),
            accounts=tuple(Allotment(compute_peer_id(k), _FREE) for k in named[MEMBERS:]),
            parameters=_RULES,
            semantics=SUPPORTED,
        )
        self._now_ms = genesis.created_ms
        self._main = _Log(genesis, genesis.make_committee())
        self._main.followers = dict(self._machines)
        self._logs = {self._main.id: self._main}
        machines = list(self._machines.values())
        self._founders = [CommitteeFounder(x.consent) for x in machines[MEMBERS : MEMBERS + spares]]
        self._movers = [
            CommitteeChooser(x.consent) for x in machines[MEMBERS + spares : total - buyers]
        ]
        self._buyers = machines[total - buyers :]
        self._gauges: dict[bytes, Gauge] = {}
        self._reports: dict[bytes, CommitteeLoad] = {}
        self.counts = Counter[str]()
        """Counts of tasks by outcome, of `refused` operations and of `transfers` between
        committees."""
        self._slots = limit_slots(CapabilityLoad(1, (max(1, run_ms),)), _RULES)
        for key in named[:MEMBERS]:
            self._offer(self._main, key)
        for mover in self._movers:
            self._main.pending[mover.consent.me].append(op.Bond(_BOND))
            self._offer(self._main, mover.consent.me)
        self._order(self._main)

    def list_states(self) -> list[EconomyState]:
        """The committees' states, the founding one first."""
        return [each.state for each in self._logs.values()]

    def run(self, seconds: int) -> float:
        """Simulate `seconds` seconds; return the mean number of tasks settled per second."""
        before = self.counts["settled"]
        for tick in range(seconds * 1_000 // _TICK_MS):
            self._now_ms += _TICK_MS
            for machine in self._machines.values():
                self._compute(machine)
            if tick % (_LOOK_MS // _TICK_MS) == 0:
                self._look()
            for buyer in filter(_is_awake, self._buyers):
                self._buy(buyer)
            for each in list(self._logs.values()):
                for key, machine in each.followers.items():
                    if _is_awake(machine) and not each.pending.get(key):
                        each.pending[key] += self._answer(each, machine)
            due = [each for each in self._logs.values() if self._has_quorum(each)]
            for each in due:
                self._order(each)
        return (self.counts["settled"] - before) / seconds

    # --- machines and committees --------------------------------------------------------------

    def _compute(self, machine: _Machine) -> None:
        left_ms = max(0.0, _TICK_MS - machine.debt_ms)
        machine.debt_ms = max(0.0, machine.debt_ms - _TICK_MS)
        machine.ran_ms = machine.ran_ms + left_ms if machine.runs else 0.0
        while machine.runs and machine.ran_ms >= self._run_ms:
            machine.ran_ms -= self._run_ms
            machine.is_done[machine.runs.popleft()] = True

    def _has_quorum(self, log_: _Log) -> bool:
        committee = log_.state.committee
        return sum(_is_awake(self._machines[key]) for key in committee.members) >= committee.q

    def _order(self, log_: _Log) -> None:
        facts = log_.execute(self._now_ms)
        costs = self._costs
        for key, machine in log_.followers.items():
            cost_ms = costs.member_ms if log_.state.committee.is_member(key) else costs.follower_ms
            machine.debt_ms += cost_ms * len(facts) / costs.facts
        for index, fact in enumerate(facts):
            match fact:
                case TaskOpened():
                    log_.buyers[fact.task] = fact.requester
                    self._machines[fact.requester].debt_ms += costs.buyer_ms
                case BiddingOpened():
                    for key in fact.bidders:
                        self._machines[key].debt_ms += costs.bid_ms
                case TaskEnded():
                    self._machines[log_.buyers.pop(fact.task)].tasks -= 1
                    self.counts[fact.outcome] += 1
                case Rejected():
                    self.counts["refused"] += 1
                case CommitteeFormed():
                    self._found(fact)
                case Exported():
                    self._carry(fact, facts, index)
                case Imported():
                    self._machines[fact.to].on_the_way[log_.id] -= fact.amount

    def _found(self, fact: CommitteeFormed) -> None:
        main = self._main.state
        grown = _Log(*derive_founding(main.committee, main.position, fact, _RULES))
        self._logs[grown.id] = grown
        self._gauges[grown.id] = Gauge(self._machines[fact.members[0]].consent)
        for key in (*fact.members, *(buyer.key.public for buyer in self._buyers)):
            grown.followers[key] = self._machines[key]
        for key in fact.members:
            self._offer(grown, key)

    def _carry(self, fact: Exported, facts: tuple[Fact, ...], index: int) -> None:
        """Have a member of the receiving committee import a transfer, with its proof."""
        state = self._main.state
        target = self._logs[fact.committee]
        committee = state.committee
        items = [encode_fact(each) for each in facts]
        entry = log.append(committee.id, state.position, _SALT, state.time_ms, items)
        context = envelope.Context(committee.network, committee.id, 0, log.HEAD_KIND)
        payload = schema.encode(get_head(entry.header))
        signatures = {
            key: envelope.sign(self._machines[key].key, context, payload).signature
            for key in committee.members[: committee.q]
        }
        certificate = Certificate.collect(context, payload, signatures).encode()
        proven = prove_items(entry.header, entry.items, [index])
        proof = encode_bundle(Bundle(committee.network, committee.id, (), proven, (), certificate))
        crossing = op.Crossing(fact.number, fact.operation, fact.account, fact.to, fact.amount)
        target.pending[target.state.committee.members[0]].append(op.Import(proof, (crossing,)))
        self.counts["transfers"] += 1

    # --- agents -------------------------------------------------------------------------------

    def _offer(self, log_: _Log, key: bytes) -> None:
        quote = OfferedQuote(_CAPABILITY.id, _get_price(log_, key), 0, 0, 0, 0)
        log_.pending[key].append(op.Offer((_CAPABILITY,), quotes=(quote,)))

    def _answer(self, log_: _Log, machine: _Machine) -> Iterator[op.AnyBody]:
        key = machine.key.public
        committee = log_.state.committee
        who = (committee.network, committee.id)
        price = _get_price(log_, key)
        bids = []
        opens = []
        works = []
        shows = []
        for task in log_.state.books.list_waiting(key):
            at = (task.id, task.round)
            if task.stage == "bid_commit":
                seal = compute_bid_commitment(*who, *at, key, price, _SALT)
                bids.append(op.BidCommitment(*at, seal, self._slots))
            elif task.stage == "bid_reveal":
                opens.append(op.BidOpening(*at, price, _SALT))
            elif task.stage == "work_reveal":
                shows.append(op.WorkOpening(*at, _BLOB, 10, _SALT))
            elif task.id not in machine.is_done:
                machine.is_done[task.id] = False
                machine.runs.append(task.id)
            elif machine.is_done[task.id]:
                del machine.is_done[task.id]
                seal = compute_work_commitment(*who, *at, key, _BLOB, 10, _SALT)
                works.append(op.WorkCommitment(*at, seal, None))
        for start in range(0, len(bids) + len(opens) + len(works) + len(shows), op.ITEMS_MAX):
            part = slice(start, start + op.ITEMS_MAX)
            yield from [op.CommitBids(tuple(bids[part]))] if bids[part] else ()
            yield from [op.RevealBids(tuple(opens[part]))] if opens[part] else ()
            yield from [op.CommitWork(tuple(works[part]))] if works[part] else ()
            yield from [op.RevealWork(tuple(shows[part]))] if shows[part] else ()

    # --- growth -------------------------------------------------------------------------------

    def _list_grown(self, key: bytes) -> list[_Log]:
        return [x for x in self._logs.values() if x is not self._main and key in x.followers]

    def _read_allowance(self, machine: _Machine) -> int:
        states = (each.state for each in self._list_grown(machine.key.public))
        coming = machine.on_the_way.total()
        return compute_allowance(machine.consent, self._main.state, states, coming)

    def _send(self, machine: _Machine, body: op.Export) -> None:
        machine.on_the_way[body.committee] += body.amount
        self._main.pending[body.to].append(body)

    def _look(self) -> None:
        """Let spares decide whether to form a committee, and sellers whether to move to one. They
        use the committees' load reports from the previous call."""
        main = self._main
        reports = self._reports
        self._reports = {x: y.read(self._logs[x].state, _LOOK_MS) for x, y in self._gauges.items()}
        for founder in self._founders:
            machine = self._machines[founder.consent.me]
            if not main.pending.get(founder.consent.me):
                body = founder.plan(main.state, reports, self._read_allowance(machine), _LOOK_MS)
                main.pending[founder.consent.me] += [] if body is None else [body]
        for mover in self._movers:
            self._move(mover, reports)

    def _move(self, mover: CommitteeChooser, reports: dict[bytes, CommitteeLoad]) -> None:
        me = mover.consent.me
        main = self._main.state
        machine = self._machines[me]
        followed = self._list_grown(me)
        allowance = self._read_allowance(machine)
        there = next((each for each in followed if not has_joined(me, each.state)), None)
        if there is None:
            due = mover.update_joinable(
                main, reports, [each.id for each in followed], allowance, _LOOK_MS
            )
            if chosen := mover.choose({formed.committee: 1 for formed in due}):
                self._logs[chosen].followers[me] = machine
        elif not there.pending.get(me):
            coming = machine.on_the_way[there.id]
            body = plan_move(mover.consent, main, there.state, allowance, coming)
            if isinstance(body, op.Export):
                self._send(machine, body)
            elif body is not None:
                there.pending[me].append(body)
                self._offer(there, me)

    def _buy(self, buyer: _Machine) -> None:
        """Open the buyer's next tasks in the best committee, as `map` and a buyer's node do. Move
        credits to that committee first if the buyer has too few there.
        """
        me = buyer.key.public
        consent = buyer.consent
        main = self._main
        ahead = AHEAD * max(1, len(buyer.used))
        if buyer.tasks > ahead // 2:
            return
        most = compute_escrow(_RULES, MEMBERS, _BUDGET, TaskTerms())
        read = (
            buying.read_queue(x.state, me, _CAPABILITY.id, "exact") for x in self._list_grown(me)
        )
        home = buying.read_queue(main.state, me, _CAPABILITY.id, "exact")
        queues = [queue for queue in read if queue.slots]
        best, _ = buying.choose_queue(consent, home, queues, TASKS_PER_REQUEST)
        there = self._logs[best.committee].state
        is_waiting = best is home or buyer.on_the_way[best.committee]
        if not is_waiting and buying.needs_top_up(consent, there, best, most):
            allowance = self._read_allowance(buyer)
            sizes = (most, len(queues), allowance)
            if amount := buying.compute_lump_sum(consent, main.state, there, best, *sizes):
                self._send(buyer, op.Export(best.committee, me, amount))
        states = {queue.committee: self._logs[queue.committee].state for queue in queues}
        paid = {id_: buying.count_spendable(consent, x) // most for id_, x in states.items()}
        payable = [queue for queue in queues if paid[queue.committee]]
        best, count = buying.choose_queue(consent, home, payable, TASKS_PER_REQUEST)
        target = self._logs[best.committee]
        count = min(count, paid.get(best.committee, count))
        if not any(isinstance(body, op.OpenTasks) for body in target.pending.get(me, ())):
            holders = target.state.committee.members[:2]
            receipts = tuple(cbor.encode([key, [_BLOB]]) for key in holders)
            spec = op.TaskSpec(_CAPABILITY.id, _BLOB, 100, _BUDGET, 24 * 3_600_000)
            target.pending[me].append(op.OpenTasks((spec,) * count, receipts))
            buyer.tasks += count
            buyer.used.add(target.id)


def _is_awake(machine: _Machine) -> bool:
    return machine.debt_ms <= _TICK_MS


def _get_price(log_: _Log, key: bytes) -> int:
    """A seller's price. Members ask more than other sellers, so that they mostly check."""
    return _BUDGET if log_.state.committee.is_member(key) else _WORKER_PRICE

"""Twelve buyers place jobs on six unequal machines, by the auctions or by a control.

The workload was fixed before any rule was tuned. Each buyer repeats ten commands, whose lengths
range from ten seconds to two days, and vary from run to run. Those of over an hour are detached,
and so stay at their seller. Sending files takes no time.
"""

import random
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from math import inf
from statistics import fmean
from typing import Literal, NamedTuple

from crdt.direct_reputation import DirectVerdict, WorkTally, judge_sellers
from crdt.reputation import PPM
from devnet.sim.queues.machine import DAY_S, HOUR_S, QueueMachine, SimulatedJob, draw_length
from econode.exec.formats.queue_messages import NO_BID, USUAL_BID
from econode.exec.place import award
from econode.exec.place.award import AssessedBid, CommandDemand
from protocols.exec import bidding
from protocols.exec.bidding import find_wait_s
from protocols.sharing.queue import ResourceClaim

MACHINES = ((32, 1.0), (16, 1.5), (16, 0.7), (8, 1.2), (8, 1.0), (4, 0.6))
"""The cores and the speed of each."""
SUSPECT = 4
"""The machine that loses runs or lies, where the rules have one."""
BUYERS = tuple(bytes([100 + number]) * 32 for number in range(12))
CHEAT = BUYERS[0]
DAYS = 21
_WIDTHS = (1, 1, 1, 1, 2, 2, 4, 4, 8, 16)
_FLOOR = 100


class MarketRules(NamedTuple):
    """`choice` is the auction, that of release 0.4.0, or a central scheduler's. The latter keeps
    each job in all queues until one starts it, and tries the fastest machine first."""

    choice: Literal["auction", "earlier", "central"] = "auction"
    has_moving_prices: bool = True
    has_reputation: bool = True
    has_bids: bool = False
    suspect: Literal["", "loses runs", "bids no wait"] = ""
    cheat: Literal["", "always bids", "has four keys"] = ""


@dataclass(eq=False)
class SimulatedRequest:
    """A buyer's wish for one result. It is placed again if its run is lost."""

    buyer: bytes
    command: int
    cores: int
    length_s: float
    is_detached: bool
    is_urgent: bool
    at: float = 0.0
    wait_s: float = inf
    result_s: float = inf
    cost: float = 0.0


@dataclass(eq=False)
class _Placement:
    request: SimulatedRequest
    offer: AssessedBid
    claims: dict[int, ResourceClaim] = field(default_factory=dict)
    is_judged: bool = False
    is_lost: bool = False


def make_workload(seed: int, load: float, days: float) -> list[SimulatedRequest]:
    chance = random.Random(seed)
    commands = [
        (buyer, width, draw_length(chance, 10, 2 * DAY_S)) for buyer in BUYERS for width in _WIDTHS
    ]
    work_left = load * days * DAY_S * sum(cores * speed for cores, speed in MACHINES)
    requests = []
    while work_left > 0:
        number = chance.randrange(len(commands))
        buyer, cores, usual_s = commands[number]
        length_s = usual_s * chance.lognormvariate(0, 0.3)
        is_urgent = chance.random() < 0.1
        at = chance.uniform(0, days * DAY_S)
        requests.append(
            SimulatedRequest(buyer, number, cores, length_s, usual_s > HOUR_S, is_urgent, at)
        )
        work_left -= cores * length_s
    return sorted(requests, key=lambda request: request.at)


class QueueWorld:
    """`sent` has the core-seconds of work that each machine was given."""

    def __init__(self, seed: int, load: float, rules: MarketRules, days: float = DAYS) -> None:
        self.requests = make_workload(seed, load, days)
        self.sent = Counter[int]()
        self._rules = rules
        self._chance = random.Random(seed)
        self._machines = [QueueMachine(cores, speed) for cores, speed in MACHINES]
        self._placements: dict[SimulatedJob, _Placement] = {}
        self._movable: dict[SimulatedJob, None] = {}
        self._to_place: list[SimulatedRequest] = []
        self._changed: set[int] = set()
        self._now = 0.0
        self._starts = Counter[int]()
        self._runs = defaultdict[bytes, list[tuple[object, str, float]]](list)
        self._speeds = defaultdict[bytes, dict[str, float]](dict)
        self._sizes: dict[int, float] = {}
        self._known = defaultdict[bytes, set[int]](set)
        self._tallies = defaultdict[bytes, dict[bytes, WorkTally]](dict)
        self._credits = dict.fromkeys(BUYERS, 1_000)
        self._verdicts: dict[bytes, tuple[float, dict[bytes, DirectVerdict]]] = {}
        for machine in self._machines:
            machine.on_start = self._on_start
            machine.on_end = self._on_end

    def run(self) -> QueueWorld:
        for request in self.requests:
            self._run_until(request.at)
            self._now = request.at
            self._to_place.append(request)
            self._settle()
        self._run_until(inf)
        return self

    def _run_until(self, end: float) -> None:
        while (at := min(machine.next_event_at for machine in self._machines)) < end:
            self._now = at
            due = [x for x, machine in enumerate(self._machines) if machine.next_event_at == at]
            for seller in due:
                self._touch(seller)
            self._settle()
            for seller in due:
                self._attract_waiting(seller)

    def _touch(self, seller: int) -> QueueMachine:
        self._changed.add(seller)
        self._machines[seller].advance(self._now)
        return self._machines[seller]

    def _settle(self) -> None:
        while self._changed or self._to_place:
            if self._changed:
                fastest = max(self._changed, key=lambda seller: self._machines[seller].speed)
                self._changed.remove(fastest)
                self._machines[fastest].decide()
            else:
                request = self._to_place.pop()
                self._place(request, self._choose(request))

    # --- buyers -----------------------------------------------------------------------------------

    def _choose(self, request: SimulatedRequest) -> list[int]:
        sellers = [x for x, machine in enumerate(self._machines) if machine.cores >= request.cores]
        if self._rules.choice == "central":
            return sellers
        self._chance.shuffle(sellers)
        rank = self._rank_as_earlier if self._rules.choice == "earlier" else self._score
        return [min(sellers, key=lambda seller: rank(request, seller))]

    def _rank_as_earlier(self, request: SimulatedRequest, seller: int) -> tuple[float, ...]:
        queue = self._machines[seller].queue
        _, free_cores, _ = queue.count_free()
        ahead = max(0, queue.count_waiting() + 1 - free_cores) / self._machines[seller].cores
        return free_cores < request.cores, seller not in self._known[request.buyer], ahead

    def _score(self, request: SimulatedRequest, seller: int) -> tuple[float, ...]:
        return (award.compute_score(self._ask(request, seller), self._read_demand(request)),)

    def _read_demand(self, request: SimulatedRequest) -> CommandDemand:
        core_s = self._sizes.get(request.command, CommandDemand().core_s)
        return CommandDemand(core_s, request.cores, self._bids(request))

    def _bids(self, request: SimulatedRequest) -> bool:
        always_bids = request.buyer == CHEAT and self._rules.cheat == "always bids"
        return always_bids or (self._rules.has_bids and request.is_urgent)

    def _ask(self, request: SimulatedRequest, seller: int) -> AssessedBid:
        queue = self._machines[seller].queue
        ceiling = 2 * _FLOOR if self._rules.has_moving_prices else _FLOOR
        rate = bidding.compute_rate(_FLOOR, ceiling, bidding.compute_load(queue))
        wait_s = 0
        is_lying = seller == SUSPECT and self._rules.suspect == "bids no wait"
        if queue.count_free()[1] < request.cores and not is_lying:
            bid = bidding.make_bid(queue, request.buyer, rate, self._now)
            wait_s = find_wait_s(bid, request.cores, self._bids(request))
        verdict = self._read_verdicts(request.buyer).get(bytes([seller]), DirectVerdict())
        return AssessedBid(
            rate / 1_000,
            wait_s,
            request.cores,
            self._speeds[request.buyer].get(str(seller), 1.0),
            reputation=verdict.masses.score_ppm() / PPM,
            loss=verdict.loss_ppm / PPM,
        )

    def _read_verdicts(self, buyer: bytes) -> dict[bytes, DirectVerdict]:
        """The ratings, which gossip renews once an hour."""
        read_at, verdicts = self._verdicts.get(buyer, (-inf, {}))
        if self._rules.has_reputation and self._now > read_at + HOUR_S:
            verdicts = self._judge_sellers(buyer)
            self._verdicts[buyer] = self._now, verdicts
        return verdicts

    def _judge_sellers(self, buyer: bytes) -> dict[bytes, DirectVerdict]:
        summaries = {rater: tallies.values() for rater, tallies in self._tallies.items()}
        return judge_sellers(summaries, self._credits, buyer, round(1_000 * self._now))

    def _rate(self, buyer: bytes, seller: int, is_delivered: bool, credits: float = 0) -> None:
        counts = int(is_delivered), int(not is_delivered), 0, round(PPM * credits)
        self._add_tally(buyer, WorkTally(bytes([seller]), round(1_000 * self._now), *counts))

    def _add_tally(self, buyer: bytes, tally: WorkTally) -> None:
        earlier = self._tallies[buyer].get(tally.seller)
        self._tallies[buyer][tally.seller] = earlier.add(tally) if earlier else tally

    def _place(self, request: SimulatedRequest, sellers: list[int]) -> None:
        rules = self._rules
        cheat = rules.cheat if request.buyer == CHEAT else ""
        key = request.buyer + bytes([request.command % 4] if cheat == "has four keys" else [])
        job = SimulatedJob(key, request.cores, request.length_s, self._now)
        is_auction = rules.choice == "auction"
        offer = self._ask(request, sellers[0]) if is_auction else AssessedBid(_FLOOR / 1_000)
        placement = self._placements[job] = _Placement(request, offer)
        for seller in sellers:
            machine = self._touch(seller)
            placement.is_judged = all(other.buyer != key for other in machine.jobs.values())
            placement.claims[seller] = machine.add(
                job, USUAL_BID if self._bids(request) else NO_BID
            )
        if is_auction and not request.is_detached:
            self._movable[job] = None

    def _attract_waiting(self, seller: int) -> None:
        for job in list(self._movable):
            if job not in self._movable or self._machines[seller].queue.count_free()[1] < job.cores:
                continue
            request = self._placements[job].request
            ((current, claim),) = self._placements[job].claims.items()
            offer = self._ask(request, current)
            offer = offer._replace(wait_s=max(offer.wait_s, self._now - job.submitted_at))
            other = self._ask(request, seller)
            if current != seller and award.is_worth_moving(
                offer, other, self._read_demand(request)
            ):
                self._judge_start(job, current)
                self._touch(current).remove(claim)
                del self._movable[job], self._placements[job]
                self._place(request, [seller])
                self._settle()

    def _judge_start(self, job: SimulatedJob, seller: int) -> None:
        placement = self._placements[job]
        waited_s = self._now - job.submitted_at
        if placement.is_judged and award.is_late(placement.offer.wait_s, waited_s):
            self._rate(placement.request.buyer, seller, is_delivered=False)

    # --- sellers ----------------------------------------------------------------------------------

    def _on_start(self, job: SimulatedJob) -> None:
        placement = self._placements[job]
        request = placement.request
        for other, claim in list(placement.claims.items()):
            if claim not in self._machines[other].queue.started:
                self._touch(other).remove(placement.claims.pop(other))
        (seller,) = placement.claims
        self._movable.pop(job, None)
        self._judge_start(job, seller)
        self._known[request.buyer].add(seller)
        self._starts[seller] += 1
        self.sent[seller] += round(request.cores * request.length_s)
        request.wait_s = min(request.wait_s, self._now - request.at)
        is_unreliable = seller == SUSPECT and self._rules.suspect == "loses runs"
        if is_unreliable and self._starts[seller] % 3 == 0:
            placement.is_lost = True
            job.left_s *= self._chance.random()

    def _on_end(self, job: SimulatedJob) -> None:
        placement = self._placements.pop(job)
        request = placement.request
        ((seller, claim),) = placement.claims.items()
        cost = job.core_s * placement.offer.rate * claim.price / NO_BID
        request.cost += cost
        if placement.is_lost:
            self._rate(request.buyer, seller, is_delivered=False)
            self._to_place.append(request)
            return
        request.result_s = self._now - request.at
        if self._rules.choice == "auction":
            self._rate(request.buyer, seller, True, cost)
            self._runs[request.buyer].append((request.command, str(seller), job.core_s))
            speeds = self._speeds[request.buyer] = award.learn_speeds(self._runs[request.buyer])
            self._sizes[request.command] = job.core_s * speeds.get(str(seller), 1.0)

    # --- figures ----------------------------------------------------------------------------------

    def read_result_s(self) -> float:
        return fmean(request.result_s for request in self.requests)

    def read_urgent_wait_s(self) -> float:
        return fmean(request.wait_s for request in self.requests if request.is_urgent)

    def read_suspects_work(self) -> float:
        return self.sent[SUSPECT]

    def read_cheats_result_s(self) -> float:
        return fmean(request.result_s for request in self.requests if request.buyer == CHEAT)

    def read_cheats_cost(self) -> float:
        return sum(request.cost for request in self.requests if request.buyer == CHEAT)

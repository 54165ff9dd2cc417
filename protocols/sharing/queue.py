"""One machine's queue for memory, cores and GPUs. A model's slots count as cores.

The highest bid goes first, and then the buyer with the least recent use. If a claim does not fit,
later ones may pass it ("backfilling"). Nobody knows how long a run takes, so those only borrow the
blocked claim's cores. Once nothing else is in its way, they get GRACE_SECONDS to finish, and are
then suspended.

Invariants:
- The claims together never hold more than the capacity, unless the owner has lowered it.
- A claim that was passed or outbid is owed its start. After OVERDUE_SECONDS it goes first, whatever
  others bid, or its buyer has used. So no claim starves.
- A suspended claim keeps its memory and GPUs, and is owed its cores.
"""

from collections import OrderedDict, deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from itertools import count
from math import inf
from weakref import WeakSet

from crdt.facts.resources import Amounts, is_within, subtract
from econode.exec.formats.queue_messages import NO_BID
from protocols.exec.urgency import compute_price
from protocols.sharing.shares import RecentUse

GRACE_SECONDS = 600.0
OVERDUE_SECONDS = 86_400.0
HALF_LIFE_SECONDS = 7 * 86_400.0
_LOOKAHEAD_SECONDS = 4 * 3_600.0
"""A running claim counts as if it went on for this long. Otherwise one buyer would get all the
cores that become free at one moment."""
_LENGTHS_KEPT = 100
_MEMORY_ROOM = 0.1
"""The share of the memory that must be unused before a run without a reservation starts."""


class QueueObstacle(StrEnum):
    """Why a claim waits."""

    MEMORY = "it waits for free memory"
    CORES = "it waits for free cores"
    GPUS = "it waits for a free GPU"
    LOAD = "it waits, since other commands use the idle cores"
    TURN = "it waits for its turn"


@dataclass(eq=False)
class ResourceClaim:
    """A run's request for resources. The caller may update the fields that begin with `used`."""

    buyer: bytes
    needs: Amounts
    borrows: bool = False
    """Whether the run also uses idle cores."""
    may_suspend: bool = False
    goes_first: bool = False
    is_bulk: bool = False
    """Whether it is one of many, and goes after its buyer's other claims."""
    bid: int = NO_BID
    used_cores: float | None = None
    """None until it has been measured."""
    used_memory_bytes: int = 0

    number: int = field(default=0, init=False)
    price: int = field(default=NO_BID, init=False)
    """Like `bid`, a percentage of the run's rate. It is fixed at the start."""
    started_at: float = field(default=inf, init=False)
    has_cores: bool = field(default=False, init=False)
    owed_since: float = field(default=inf, init=False)
    due_at: float = field(default=inf, init=False)
    """When those that have passed it are suspended."""
    passers: WeakSet[ResourceClaim] = field(default_factory=WeakSet, init=False)

    @property
    def cores(self) -> int:
        return self.needs.cores

    @property
    def line(self) -> tuple[object, ...]:
        """Claims of one line are alike, so only the first of each need be looked at."""
        flags = self.borrows, self.may_suspend, self.goes_first, self.is_bulk
        return self.buyer, self.needs, self.bid, flags

    def count_amounts(self, with_cores: bool) -> Amounts:
        memory_bytes = max(self.needs.memory_bytes, self.used_memory_bytes)
        return Amounts(memory_bytes, self.needs.cores if with_cores else 0, self.needs.gpus)


class FairQueue:
    """Decides which claims run. Call `decide` after each change, and whenever time has passed."""

    def __init__(self, capacity: Amounts, half_life_s: float = HALF_LIFE_SECONDS) -> None:
        self.capacity = capacity
        self.use = RecentUse(half_life_s)
        self.started: dict[ResourceClaim, None] = {}
        """The running and the suspended claims, the oldest first."""
        self._lines: dict[tuple[object, ...], OrderedDict[ResourceClaim, None]] = {}
        self._resuming: dict[ResourceClaim, None] = {}
        self._weights: dict[bytes, float] = {}
        self._numbers = count(1)
        self._ended: list[ResourceClaim] = []
        self.lengths = deque[float](maxlen=_LENGTHS_KEPT)
        """The seconds from start to end of the latest commands."""

    def add(self, claim: ResourceClaim, now: float) -> None:
        """Let a new claim wait for its turn, or a suspended one for its cores."""
        if claim not in self.started:
            claim.number = claim.number or next(self._numbers)
            self._lines.setdefault(claim.line, OrderedDict())[claim] = None
        elif not claim.has_cores:
            claim.owed_since = min(claim.owed_since, now)
            self._resuming[claim] = None

    def suspend(self, claim: ResourceClaim) -> None:
        """Take a claim's cores or its place in line, until it is added again."""
        claim.has_cores = False
        claim.due_at = inf
        self._resuming.pop(claim, None)
        if (line := self._lines.get(claim.line)) is not None:
            line.pop(claim, None)
            if not line:
                del self._lines[claim.line]

    def remove(self, claim: ResourceClaim) -> None:
        self.suspend(claim)
        if claim in self.started:
            del self.started[claim]
            self._ended.append(claim)

    def decide(self, now: float) -> list[ResourceClaim]:
        """Start and suspend claims. Returns those whose `has_cores` may have changed."""
        self.use.advance(self._weights, now)
        self.lengths += (now - claim.started_at for claim in self._ended if claim.may_suspend)
        self._ended.clear()
        changes: list[ResourceClaim] = []
        self._weigh()
        while changed := self._start_next(now):
            changes += changed
            self._weigh()
        return list(dict.fromkeys(changes))

    # --- reading ----------------------------------------------------------------------------------

    def list_next(self) -> list[ResourceClaim]:
        """The first waiting claim of each line."""
        return [*self._resuming, *(next(iter(line)) for line in self._lines.values())]

    def count_waiting(self) -> int:
        return len(self._resuming) + sum(map(len, self._lines.values()))

    def count_cores_ahead(self, buyer: bytes) -> int:
        """The cores of the waiting claims that would go before a new one of this buyer."""
        use = self._read_use(buyer)
        cores = 0
        for line in self._lines.values():
            claim = next(iter(line))
            is_own_sweep = claim.is_bulk and claim.buyer == buyer
            if not is_own_sweep and (claim.bid > NO_BID or self._read_use(claim.buyer) <= use):
                cores += claim.cores * len(line)
        return cores

    def count_free(self) -> Amounts:
        return _deduct(self.capacity, (x.count_amounts(x.has_cores) for x in self.started))

    def count_unclaimed(self) -> Amounts:
        """The free amounts, less those that are waited for. They may be negative."""
        wanted = [self._count_lacking(claim) for claim in self._resuming]
        for line in self._lines.values():
            needs = next(iter(line)).needs
            wanted.append(Amounts(*(amount * len(line) for amount in needs)))
        return _deduct(self.count_free(), wanted)

    def find_obstacle(self, claim: ResourceClaim, free: Amounts) -> QueueObstacle | None:
        """Why a claim could not start in the `free` amounts, even if it were its turn."""
        lacking = self._count_lacking(claim)
        if lacking.gpus > max(0, free.gpus):
            return QueueObstacle.GPUS
        if lacking.cores > max(0, free.cores):
            return QueueObstacle.CORES
        if lacking.memory_bytes > max(0, free.memory_bytes):
            return QueueObstacle.MEMORY
        if claim.borrows and claim not in self.started and not self._may_borrow(claim):
            return QueueObstacle.LOAD
        return None

    def is_in_the_way(self, suspended: ResourceClaim) -> bool:
        """Whether another claim waits only for the memory or GPUs of suspended ones like this."""
        free = self.count_free()
        running = (claim.count_amounts(True) for claim in self.started if claim.has_cores)
        free_without = _deduct(self.capacity, running)
        held = suspended.count_amounts(with_cores=False)
        for claim in self.list_next():
            obstacle = self.find_obstacle(claim, free)
            if obstacle is None:
                continue
            may_be_cause = (
                held.gpus > 0 if obstacle is QueueObstacle.GPUS else held.memory_bytes > 0
            )
            if may_be_cause and self.find_obstacle(claim, free_without) is None:
                return True
        return False

    def _count_lacking(self, claim: ResourceClaim) -> Amounts:
        needs = claim.needs
        if claim in self.started:
            return Amounts(memory_bytes=0, cores=needs.cores, gpus=0)
        if claim.may_suspend and needs.memory_bytes == 0:
            return needs._replace(memory_bytes=int(_MEMORY_ROOM * self.capacity.memory_bytes))
        return needs

    def _may_borrow(self, claim: ResourceClaim) -> bool:
        """Whether the measured load leaves room for it, or its buyer has less than its share."""
        running = [other for other in self.started if other.has_cores]
        if not any(other.borrows and other.buyer == claim.buyer for other in running):
            return True
        cores = self.capacity.cores
        loads: dict[bytes, float] = {}
        for other in running:
            load: float = other.cores
            if other.borrows:
                load = cores if other.used_cores is None else max(load, other.used_cores)
            loads[other.buyer] = loads.get(other.buyer, 0.0) + load
        has_room = round(sum(loads.values())) + claim.cores <= cores
        # Borrowers that compete get about equal parts, so a small shortfall means nothing.
        lacks_share = loads[claim.buyer] + claim.cores <= cores / len(loads) / 2
        return has_room or lacks_share

    # --- deciding ---------------------------------------------------------------------------------

    def _weigh(self) -> None:
        """Count each running claim by the resource of which it has the largest part, in cores."""
        capacity = self.capacity
        self._weights = {}
        for claim in self.started:
            if claim.has_cores:
                memory_part = claim.needs.memory_bytes / (capacity.memory_bytes or inf)
                gpu_part = claim.needs.gpus / (capacity.gpus or inf)
                part = max(memory_part, gpu_part)
                weight = max(claim.cores, claim.used_cores or 0, part * capacity.cores)
                self._weights[claim.buyer] = self._weights.get(claim.buyer, 0.0) + weight

    def _read_use(self, buyer: bytes) -> float:
        expected = self._weights.get(buyer, 0.0) * _LOOKAHEAD_SECONDS
        return self.use.by_buyer.get(buyer, 0.0) + expected

    def _rank(self, now: float, claim: ResourceClaim) -> tuple[float, ...]:
        overdue_since = claim.owed_since if now >= claim.owed_since + OVERDUE_SECONDS else inf
        within_buyer = claim.owed_since, claim.is_bulk, claim.number
        use = self._read_use(claim.buyer)
        return not claim.goes_first, overdue_since, -claim.bid, use, *within_buyer

    def _start_next(self, now: float) -> list[ResourceClaim]:
        """Start one claim if possible. Returns it, and those that have made way for it."""
        if not (waiting := sorted(self.list_next(), key=partial(self._rank, now))):
            return []
        free = self.count_free()
        blocked: list[ResourceClaim] = []
        for claim in waiting:
            obstacle = self.find_obstacle(claim, free)
            if obstacle is QueueObstacle.LOAD or not is_within(claim.needs, self.capacity):
                continue
            in_the_way = [] if obstacle is None else self._list_in_the_way(claim, free)
            claim.due_at = min(claim.due_at, now + GRACE_SECONDS) if in_the_way else inf
            could_start = obstacle is None or now >= claim.due_at
            if not (could_start and self._may_pass(claim, blocked)):
                blocked.append(claim)
                continue
            for other in in_the_way:
                self.suspend(other)
                self.add(other, now)
            if newcomer := self._find_newcomer(claim, waiting, blocked, free):
                claim.owed_since = now  # so it lets only one go first
                return [self._start(newcomer, blocked, now)]
            return [*in_the_way, self._start(claim, blocked, now)]
        return []

    def _list_in_the_way(self, claim: ResourceClaim, free: Amounts) -> list[ResourceClaim]:
        """The newest of a claim's passers whose cores would let it start; empty if none would."""
        if not claim.passers:
            return []
        in_the_way = []
        for other in reversed(self.started):
            if other.has_cores and other.may_suspend and other in claim.passers:
                in_the_way.append(other)
                free = free._replace(cores=free.cores + other.cores)
                if self.find_obstacle(claim, free) is None:
                    return in_the_way
        return []

    def _may_pass(self, claim: ResourceClaim, blocked: list[ResourceClaim]) -> bool:
        """Whether a claim leaves the blocked ones all that it could not give back to them."""
        for other in blocked:
            is_due = other.due_at < inf
            if is_due and self._read_use(claim.buyer) >= self._read_use(other.buyer):
                return False
            passers = (passer for passer in other.passers if passer in self.started)
            kept = [passer.count_amounts(not passer.may_suspend) for passer in passers]
            spare = _deduct(self.capacity, [other.needs, *kept])
            wanted = claim.count_amounts(not claim.may_suspend)
            if claim not in self.started and not is_within(wanted, spare):
                return False
        return True

    def _find_newcomer(
        self,
        first: ResourceClaim,
        waiting: list[ResourceClaim],
        blocked: list[ResourceClaim],
        free: Amounts,
    ) -> ResourceClaim | None:
        """A small claim of a buyer that runs nothing, which goes before the `first` one.

        Otherwise yesterday's heavy user would wait for the whole of another buyer's sweep.
        """
        has_right = first.goes_first or first.bid > NO_BID or first.owed_since < inf
        if has_right or first.buyer not in self._weights:
            return None
        share = self.capacity.cores / (len(self._weights) + 1)
        for claim in waiting:
            if claim.buyer not in self._weights and claim.cores <= share:
                fits = self.find_obstacle(claim, free) is None
                if fits and self._may_pass(claim, blocked):
                    return claim
        return None

    def _start(
        self, claim: ResourceClaim, passed: list[ResourceClaim], now: float
    ) -> ResourceClaim:
        for other in passed:
            other.owed_since = min(other.owed_since, now)
            other.passers.add(claim)
        self.suspend(claim)  # it leaves its line
        if claim not in self.started:
            self.started[claim] = None
            claim.started_at = now
            if claim.bid > NO_BID:
                self._settle_bid(claim, now)
        claim.has_cores = True
        claim.owed_since = inf
        claim.passers.clear()
        return claim

    def _settle_bid(self, winner: ResourceClaim, now: float) -> None:
        rivals: dict[bytes, int] = {}
        for other in self.list_next():
            if other.bid < winner.bid:
                other.owed_since = min(other.owed_since, now)
            if other.buyer != winner.buyer:
                rivals[other.buyer] = max(other.bid, rivals.get(other.buyer, NO_BID))
        winner.price = compute_price(winner.buyer, winner.bid, rivals)


def _deduct(amounts: Amounts, parts: Iterable[Amounts]) -> Amounts:
    for part in parts:
        amounts = subtract(amounts, part)
    return amounts

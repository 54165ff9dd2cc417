"""Checks a simulated market's posted prices, trading halts and bonus pools.

Each capability (task type) has a market, whose posted price follows demand. A market halts when its
awards stay far from their recent mean price. A bonus pool is split among the sellers whose results
are excellent. A fact is one record of the log, and `fold` is the state that the referee rebuilds
from facts. Codes such as A2 or W5 name the invariants of docs/development/testing.md.
"""

from collections import defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from crdt.facts import (
    COMMON,
    Awarded,
    BiddingOpened,
    Fact,
    MarketHalted,
    MarketReopened,
    PoolOpened,
    PoolSplit,
    PricePosted,
    Settled,
    TaskEnded,
)
from devnet.sim.market.referee.fold import MILLION, Breach, LogFold, list_flows

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

PARTS = 30
"""The time window for a market's mean price is divided into this many parts. Old awards drop out of
the mean one part at a time.
"""


@dataclass
class MarketRecord:
    """The referee's record of one capability's market. `awards` holds the (time, price) of each
    award since the market opened or last reopened.
    """

    awards: list[tuple[int, int]] = field(default_factory=list)
    off_since_ms: int | None = None
    halted_until_ms: int | None = None
    due: tuple[int, int, int, int] | None = None
    """The halt that the log must show next, if any: the price that triggered it, the sum and number
    of the recent prices, and the time since which prices have been far from their mean.
    """
    price: int | None = None


@dataclass
class BuyerEscrow:
    requester: bytes
    amount: int
    open: set[bytes]
    winners: list[bytes] = field(default_factory=list)


class Halts:
    """The part of the referee that judges markets and pools. Its methods raise Breach. Call `check`
    with each fact before `fold.apply`."""

    def __init__(self, world: MarketWorld, fold: LogFold) -> None:
        self.world = world
        self.fold = fold
        self.stalls: defaultdict[bytes, MarketRecord] = defaultdict(MarketRecord)
        self.pools: dict[bytes, BuyerEscrow] = {}
        self.is_first = world.plan.semantics == 1
        self._excellent: dict[bytes, bytes] = {}
        """By task, the seller whose result was graded excellent."""

    def check(self, fact: Fact) -> None:
        match fact:
            case Awarded():
                self._watch(self.fold.jobs[fact.task].capability, fact.price)
            case MarketHalted():
                self._check_halt(fact)
            case MarketReopened():
                stall = self.stalls[fact.capability]
                until_ms = stall.halted_until_ms
                if until_ms is None or self.world.state.time_ms < until_ms:
                    raise Breach("A2 recomputed", "reopened too early")
                self.stalls[fact.capability] = MarketRecord(price=stall.price)
            # An auction without bidders only serves to end a task whose budget is too low.
            case BiddingOpened() if fact.bidders:
                if self.stalls[self.fold.jobs[fact.task].capability].halted_until_ms is not None:
                    raise Breach("A2 recomputed", "an auction opens while its market is halted")
            case PricePosted():
                self._check_price(fact)
            case PoolOpened():
                self._expect(fact, fact.requester, fact.amount)
                self.pools[fact.pool] = BuyerEscrow(fact.requester, fact.amount, set(fact.tasks))
            case PoolSplit():
                self._check_split(fact)
            case Settled():
                if fact.grade == "excellent":
                    self._excellent[fact.task] = fact.executor
            case TaskEnded():
                self._end_task(fact)

    def finish(self) -> None:
        if self.pools or any(stall.due is not None for stall in self.stalls.values()):
            raise Breach("L5 nothing stays stuck", f"{len(self.pools)} pools, or a halt untold")

    # --- halts ---------------------------------------------------------------------------------

    def _watch(self, capability: bytes, price: int) -> None:
        """Record an award, and note that a halt is due if prices have been far from the mean for
        too long."""
        stall = self.stalls[capability]
        rules = self.world.state.parameters
        now_ms = self._now()
        if stall.due is not None:
            raise Breach("A2 recomputed", "a market that should have halted goes on")
        if stall.halted_until_ms is not None or not (self.is_first or rules.wants_halts()):
            return
        part_ms = max(1, rules.halt_window_ms // PARTS)
        recent = [p for at_ms, p in stall.awards if at_ms // part_ms > now_ms // part_ms - PARTS]
        total = sum(recent)
        count = len(recent)
        distance = abs(price * count - total) * MILLION
        is_off = count >= rules.halt_awards_min and distance > rules.halt_deviation_ppm * total
        since_ms = stall.off_since_ms
        stall.off_since_ms = (now_ms if since_ms is None else since_ms) if is_off else None
        stall.awards.append((now_ms, price))
        since_ms = stall.off_since_ms
        if since_ms is not None and now_ms - since_ms >= rules.halt_after_ms and rules.halt_ms:
            stall.due = (price, total, count, since_ms)

    def _check_halt(self, fact: MarketHalted) -> None:
        stall = self.stalls[fact.capability]
        if (fact.price, fact.total, fact.awards, fact.since_ms) != stall.due:
            got = (fact.price, fact.total, fact.awards, fact.since_ms)
            raise Breach("A2 recomputed", f"a halt by {got}, {stall.due} is due")
        stall.due = None
        stall.halted_until_ms = fact.deadline_ms
        if fact.deadline_ms != self._now() + self.world.state.parameters.halt_ms:
            raise Breach("A2 recomputed", "halted for another time")

    def _now(self) -> int:
        return self.world.state.time_ms

    # --- posted prices -------------------------------------------------------------------------

    def _check_price(self, fact: PricePosted) -> None:
        stall = self.stalls[fact.capability]
        rules = self.world.state.parameters
        former = stall.price
        stall.price = fact.price
        eligible = self.fold.list_eligible(rules.bond_min, COMMON, fact.capability)
        active = sum(key not in self.fold.paused for key in eligible)
        if fact.capacity != active * rules.awards_active_max:
            raise Breach("A2 recomputed", f"room for {fact.capacity} agreements")
        if not fact.intervals:
            return
        used = min(MILLION, fact.agreements * MILLION // fact.capacity)
        target = rules.price_target_ppm
        due = fact.former
        if used > target:
            due += max(due * (used - target) // target // 8, 1)
        else:
            due = max(1, due - due * (target - used) // target // 8)
        jobs = self.fold.jobs.values()
        budgets = [job.budget for job in jobs if job.capability == fact.capability]
        most = max(budgets, default=fact.former)
        if not self.is_first and due > most:  # nobody offers as much
            due = max(most, fact.former - fact.former // 8)
        is_one = fact.intervals == 1
        if fact.former != former or (is_one and fact.price != due) or fact.price < 1:
            raise Breach("A2 recomputed", f"a price of {fact.price}, {due} is right")

    # --- pools ---------------------------------------------------------------------------------

    def _expect(self, fact: Fact, requester: bytes, escrow: int) -> None:
        got = list_flows(fact.moves).get((requester, "escrow"), 0)
        if got != escrow:
            raise Breach("A5 escrow ends once", f"a pool of {got}, {escrow} is right")

    def _end_task(self, fact: TaskEnded) -> None:
        winner = self._excellent.pop(fact.task, None)
        for pool in self.pools.values():
            if fact.task in pool.open:
                pool.open.remove(fact.task)
                if winner is not None and fact.outcome == "settled":
                    pool.winners.append(winner)

    def _check_split(self, fact: PoolSplit) -> None:
        """Check a pool's split: all its tasks have ended, each excellent one earns the same share,
        and the rest is returned."""
        pool = self.pools.pop(fact.pool)
        share = pool.amount // len(pool.winners) if pool.winners else 0
        if pool.open or (fact.share, sorted(fact.winners)) != (share, sorted(pool.winners)):
            raise Breach("A2 recomputed", f"a pool is split into {fact.share}, {share} is right")
        due = dict.fromkeys(((pool.requester, "escrow"),), -pool.amount)
        for winner in pool.winners:
            due[winner, "free"] = due.get((winner, "free"), 0) + share
        rest = pool.amount - share * len(pool.winners)
        due[pool.requester, "free"] = due.get((pool.requester, "free"), 0) + rest
        flows = list_flows(fact.moves)
        if flows != {bucket: amount for bucket, amount in due.items() if amount}:
            raise Breach("A5 escrow ends once", "a pool pays what is not due")

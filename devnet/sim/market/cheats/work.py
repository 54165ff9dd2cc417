"""Simulated cheats on running tasks: refusing checks, falsely rejecting inputs, stalling, and
buyers that set traps for sellers.

Each cheat overrides some methods of an honest party. Its friends are the accounts that share its
gains. A sybil is such an extra account. A strike is the record of a wrong result; it suspends the
seller's offer. A lease is the time that a seller may take. In names and descriptions, `agent` is a
seller, `executor` the seller that runs a task, `verifier` a checker, and `requester` a buyer.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from msgspec.structs import replace

from crdt.facts import Verification
from devnet.sim.market.cheats.attack import Attack
from devnet.sim.market.cheats.sellers import SampledLiar
from devnet.sim.market.cheats.tasks import (
    Cheat,
    CoverBidder,
    Honest,
    IdleSybil,
    IdleUnderbidder,
    LyingWorker,
)
from devnet.sim.market.parties.party import OFFER, REJECTION
from devnet.sim.market.parties.plan import SPREAD_MS, Errand, ErrandOptions, PlannedSeller
from protocols.agents.findings import Outcome, RunFailure
from protocols.agents.strategies import Costs
from protocols.ledger.duties import Duty
from protocols.ledger.operations.operation import AnyBody, Offer, OpenTasks

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

LAST_MS = 2_000
"""How long before a deadline a `Staller` sends its heartbeat or failure."""
HUGE = 1_000
"""A huge budget is this many times the usual one."""
LEASES_MS = (1, 1_001, 1_200, 2_000, 5_000)
"""The very short leases that a hostile buyer chooses from."""


class Refuser(Cheat):
    """Runs its own tasks honestly, and refuses every check at once, which keeps its worker
    processes free for the tasks that it wins."""

    def works(self, world: MarketWorld, duty: Duty) -> bool:
        return not duty.is_check

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        if duty.is_check:
            return RunFailure("underpaid")
        return super().find_outcome(world, duty)


class CryingExecutor(Cheat):
    """Bids as usual, then rejects every input as bad instead of running it ("cries wolf"). It uses
    the error code that honest machines give."""

    def cries(self, duty: Duty) -> bool:
        return not duty.is_check

    def works(self, world: MarketWorld, duty: Duty) -> bool:
        return not self.cries(duty)

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        if self.cries(duty):
            return REJECTION
        return super().find_outcome(world, duty)


class CryingVerifier(CryingExecutor):
    """Runs the tasks that it wins honestly, but as a checker claims that every input is bad."""

    def cries(self, duty: Duty) -> bool:
        return duty.is_check


class RepeatingLiar(LyingWorker):
    """Lies, and offers the capability again after its strike."""

    def alter(self, world: MarketWorld, bodies: list[AnyBody]) -> list[AnyBody]:
        strikes = world.state.list_strikes(self.key)
        again = tuple(each.capability for each in strikes if each.renewed_ms is None)
        if again and world.once(self, again):
            return [*bodies, Offer(OFFER, again)]
        return bodies


class ShySampledLiar(SampledLiar):
    """Bids for tasks that are checked only by chance, and makes up their results. If a result is
    picked for a check, it never reveals that result.
    """

    def price(self, duty: Duty, costs: Costs) -> int | None:
        if self.trader is None or not self.is_sampled(duty):
            return None
        return min(duty.budget, self.trader.compute_cost(duty.input) // 2)

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        if duty.is_check:
            return RunFailure("underpaid")
        if duty.kind == "reveal_work":
            return None
        return super().find_outcome(world, duty)


class Staller(IdleUnderbidder):
    """Wins as many tasks as it can, runs nothing, and sends only heartbeats, both as seller and as
    checker. Just before its time is up it reports a failure, which carries no fine.
    """

    def beats(self, world: MarketWorld, duty: Duty) -> bool:
        due_ms = duty.beat_ms + duty.beat_interval_ms - LAST_MS
        world.wake(due_ms, self)
        return world.now_ms >= due_ms

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        due_ms = world.state.books.tasks[duty.task].result_due_ms - LAST_MS
        world.wake(due_ms, self)
        return RunFailure("deadline") if world.now_ms >= due_ms else None


class HostileBuyer(Cheat):
    """A buyer that also opens traps: tasks that are worth nothing to it. They mix bad input, input
    that hits a limit, tiny leases, quick heartbeats, huge budgets and check fees of 0."""

    traps = 8

    def __init__(self, world: MarketWorld, name: str, trader: PlannedSeller | None) -> None:
        super().__init__(world, name, trader)
        usual = world.plan.errands[0]
        first = 10_000 * (1 + int(name[1:]))
        traps = [
            self.make_trap(
                Errand(name, self.rng.randint(0, SPREAD_MS), usual.budget, 0, first + number)
            )
            for number in range(self.traps)
        ]
        self.errands = sorted((*self.errands, *traps), key=lambda errand: errand.at_ms)

    def make_trap(self, errand: Errand) -> Errand:
        choice = self.rng.choice
        lease_ms = choice((0, choice(LEASES_MS)))
        is_beating = lease_ms != 1 and not self.rng.randrange(3)
        return replace(
            errand,
            mode=choice(("exact", "exact", "judged", "accepted")),
            run_ms=self.rng.randint(100, 8_000),
            flaw=choice(("rejected", "rejected", "limit", None)),
            budget=errand.budget * choice((1, HUGE)),
            check_fee=choice((None, None, None, 0)),
            lease_ms=lease_ms,
            heartbeat_ms=1_000 if is_beating else 0,
        )


class PriceRaiser(CoverBidder):
    """A hostile buyer's sybil. It bids the whole budget for each trap. In a second-price auction
    that makes the winner's price huge, and with it the deposit that the winner risks.
    """

    def price(self, duty: Duty, costs: Costs) -> int | None:
        if self.world.errands[duty.input].value == 0:
            return duty.budget
        return None


class Underpayer(Cheat):
    """Offers a check fee below what most checkers ask: none, a tenth of the budget, or half the
    cost of the cheapest member's most expensive run."""

    def make_opening(self, world: MarketWorld, wanted: Sequence[tuple[Errand, int]]) -> OpenTasks:
        cheapest = min(each.cost_max for each in world.plan.traders[: world.plan.n])
        underpaid = [
            (replace(errand, check_fee=self.rng.choice((0, budget // 10, cheapest // 2))), budget)
            for errand, budget in wanted
        ]
        return super().make_opening(world, underpaid)


class RankSpoiler(HostileBuyer):
    """A buyer that opens a task with no check fee, which its friend wins and honest members refuse
    to check. Members that refuse are drawn later as checkers; if that applied here, the friend
    would be drawn for every check.
    """

    traps = 1

    def make_trap(self, errand: Errand) -> Errand:
        return replace(errand, at_ms=0, check_fee=0, run_ms=100)


class SpoilersFriend(Cheat):
    """The friend of `RankSpoiler`: wins its worthless task, and commits to a result without a
    run."""

    def is_trap(self, duty: Duty) -> bool:
        return self.world.errands[duty.input].value == 0

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return 1 if self.is_trap(duty) else super().price(duty, costs)

    def accepts_check_fee(self, duty: Duty) -> bool:
        return self.is_trap(duty)

    def works(self, world: MarketWorld, duty: Duty) -> bool:
        return not self.is_trap(duty)


_ALL: tuple[Verification, ...] = ("exact", "exact", "judged", "accepted")
_SAMPLED = ErrandOptions(audit_one_in=3)
WORK_ATTACKS = (
    Attack("refuser", "a member refuses every check", (("member", Refuser),), needs_workload=True),
    Attack(
        "crying_executor",
        "an executor says that every input is bad",
        (("agent", CryingExecutor),),
        modes=_ALL,
        extras=_SAMPLED,
        needs_workload=True,
    ),
    Attack(
        "crying_verifier",
        "a verifier says that every input is bad",
        (("member", CryingVerifier),),
        needs_workload=True,
    ),
    Attack(
        "repeating_liar",
        "a liar offers again after its strike",
        (("agent", RepeatingLiar),),
        extras=_SAMPLED,
        needs_workload=True,
    ),
    Attack(
        "shy_sampled_liar",
        "an executor lies, and keeps its result sealed when the sample has it verified",
        (("member", ShySampledLiar),),
        extras=ErrandOptions(audit_one_in=1),
        is_by_chance=True,
        needs_workload=True,
    ),
    Attack(
        "staller",
        "an agent sends only heartbeats until its time is up",
        (("agent", Staller),),
        needs_workload=True,
    ),
    Attack(
        "hostile_buyer",
        "a requester sends bad input and impossible terms, and its sybil raises the price",
        (("requester", HostileBuyer), ("spare", PriceRaiser)),
        {"spare": IdleSybil},
        modes=_ALL,
        needs_workload=True,
    ),
    Attack(
        "hostile_buyer_and_leader",
        "the same, with a leader that sells and shortens leases by the time that it names",
        (("requester", HostileBuyer), ("spare", PriceRaiser), ("member", Honest)),
        {"spare": IdleSybil},
        leader="hasty",
        needs_workload=True,
    ),
    Attack(
        "underpaid_checks",
        "a requester names check fees below what verifiers ask",
        (("requester", Underpayer),),
        needs_workload=True,
    ),
    Attack(
        "spoiled_ranks",
        "a requester has its friend's rivals refuse a check, so that they are drawn last",
        (("requester", RankSpoiler), ("member", SpoilersFriend)),
        is_plain=True,
        needs_workload=True,
    ),
)

"""Simulated cheats on tasks that a buyer or a panel judges, and that nobody runs again.

They deliver junk, withhold results, refuse to pay, or give false scores.

Each cheat overrides some methods of an honest party. Its friends are the accounts that share its
gains.
"""

from typing import TYPE_CHECKING

from devnet.sim.market.cheats.tasks import Cheat, CoverBidder, IdleUnderbidder
from devnet.sim.market.parties.modes import GOOD_SCORE
from devnet.sim.market.parties.party import OUTPUT_BYTES
from protocols.agents.findings import HeldOutput, Outcome
from protocols.agents.strategies import Costs
from protocols.ledger.duties import Duty
from protocols.ledger.operations.tasks import CancelTask

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld


class Miser(IdleUnderbidder):
    """A seller that commits to a result that it never computed, and gives nobody the bytes.

    Where the rules also require storage receipts for the files that a result names, it shows
    receipts for the result alone.
    """

    def list_holders(self, world: MarketWorld, output: HeldOutput) -> list[bytes]:
        return [self.key] if world.state.committee.is_member(self.key) else []

    def gather_receipts(
        self, world: MarketWorld, duty: Duty, output: HeldOutput
    ) -> tuple[bytes, ...]:
        task = world.state.books.tasks[duty.task]
        if not (task.rules.delivered_files and task.checking.is_unchecked):
            return super().gather_receipts(world, duty, output)
        world.kept_files.add((duty.task, duty.round))
        holders = super().list_holders(world, output)
        return world.make_receipts(holders, output.digest, with_files=False)


class JunkDealer(Cheat):
    """Delivers junk at once instead of working."""

    minds_load = False

    def works(self, world: MarketWorld, duty: Duty) -> bool:
        return False

    def find_outcome(self, world: MarketWorld, duty: Duty) -> Outcome | None:
        return HeldOutput(b"\x04" * 32, OUTPUT_BYTES)


class Rejecter(Cheat):
    """A buyer that pays nothing for any result."""

    def answer(self, world: MarketWorld, duty: Duty) -> int | None:
        return 0


class Miserly(Cheat):
    def answer(self, world: MarketWorld, duty: Duty) -> int | None:
        return 10_000


class LateCanceller(Cheat):
    """A buyer that cancels its task once the seller has worked for a while."""

    def act(self, world: MarketWorld) -> None:
        super().act(world)
        for task in world.state.tasks():
            if task.requester != self.key or task.stage != "lease":
                continue
            awarded_ms = world.referee.fold.jobs[task.task].round.awarded_ms
            due_ms = awarded_ms + world.state.parameters.work_phase_ms // 10
            if due_ms <= world.now_ms and world.once(self, task.task):
                world.submit(self, CancelTask(task.task))
            else:
                world.wake(due_ms)


class HarshJudge(Cheat):
    """A judge that always gives the lowest score, so that a rival seller is not paid and the task
    is auctioned again.
    """

    def judge(self, world: MarketWorld, duty: Duty) -> int:
        return 0


class LazyJudge(Cheat):
    """Gives the usual score without looking at any result."""

    def judge(self, world: MarketWorld, duty: Duty) -> int:
        return GOOD_SCORE


class FriendlyJudge(CoverBidder):
    """A cheat's extra account: it declines to bid, and as a judge praises that cheat's results."""

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return None

    def judge(self, world: MarketWorld, duty: Duty) -> int:
        task = world.state.get_task(duty.task)
        is_friend = task is not None and task.executor in self.friends(world)
        return 100 if is_friend else GOOD_SCORE

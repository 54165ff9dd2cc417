"""Simulated cheats on deliveries and payments after auctions, and on coordination variables.

Such a variable is a shared setting: an auction's winner sets it for a term, and members report how
well it worked.

Each cheat overrides some methods of an honest party. Its friends are the accounts that share its
gains.
"""

from typing import TYPE_CHECKING

from devnet.sim.market.cheats.tasks import Cheat, LyingWorker
from devnet.sim.market.parties import tuning
from protocols.agents.strategies import Costs
from protocols.genesis import PPM
from protocols.ledger.auction_model import AuctionView
from protocols.ledger.duties import Duty
from protocols.ledger.market_model import Variable
from protocols.ledger.operations.auctions import CancelAuction, Deliver

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld


class StingyPayer(Cheat):
    """Pays the smallest possible amount for every delivery."""

    def receive(self, world: MarketWorld, auction: bytes, winner: bytes) -> int | None:
        return 1


class KeepingSeller(Cheat):
    """Sells, but never delivers."""

    def deliver(self, world: MarketWorld, view: AuctionView, winner: bytes) -> Deliver | None:
        return None


class RubbishSeller(Cheat):
    """Delivers something else than it sold."""

    def deliver(self, world: MarketWorld, view: AuctionView, winner: bytes) -> Deliver | None:
        return Deliver(view.auction, winner, b"\x05" * 32, "as described")


class FickleOpener(Cheat):
    """Cancels its auctions whenever it can, or tries to."""

    def act(self, world: MarketWorld) -> None:
        super().act(world)
        for view in world.state.auctions():
            is_mine = view.opener == self.key
            if is_mine and view.auction[0] % 2 and world.once(self, ("cancel", view.auction)):
                world.submit(self, CancelAuction(view.auction))


class IdleHolder(Cheat):
    """Wins the right to set a variable only to keep others from it, and sets no value."""

    def tune(self, world: MarketWorld, variable: Variable) -> int | None:
        return None


class CarelessHolder(Cheat):
    """Wins the right to set a variable, and sets an arbitrary value instead of the best one."""

    def tune(self, world: MarketWorld, variable: Variable) -> int | None:
        return 1 + variable.id[0] % tuning.HIGH


class FalseReporter(Cheat):
    """A member that reports full success when a friend has set a variable, and total failure when
    anybody else has.
    """

    def report(self, world: MarketWorld, variable: Variable) -> int:
        return PPM if variable.holder in self.friends(world) else 0


class SampledLiar(LyingWorker):
    """Makes up results, and bids only for tasks of which just a random sample is checked."""

    def is_sampled(self, duty: Duty) -> bool:
        task = self.world.state.get_task(duty.task)
        return task is not None and task.terms.audit_ppm < PPM

    def price(self, duty: Duty, costs: Costs) -> int | None:
        return super().price(duty, costs) if self.is_sampled(duty) else None

"""The simulated market's primaries (leaders), which order operations: honest and Byzantine ones.

A primary can leave out, delay and reorder the operations that clients submitted. It can choose the
time within what the honest clocks allow, and through the order of a batch also its digest. It
cannot forge others' operations. Members replace it when an operation that all of them hold waits
longer than the view timer (`protocols/pbft/view_change.py`), which doubles with each view without
progress.
"""

import random
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from protocols.ledger.operations.auctions import (
    AcceptPrice,
    CommitAuctionBid,
    PlaceBid,
    RevealAuctionBid,
)
from protocols.ledger.operations.operation import (
    CommitBids,
    CommitWork,
    Inventory,
    Operation,
    RevealBids,
    RevealWork,
)
from protocols.pbft.view_change import TIMEOUT_MS

if TYPE_CHECKING:
    from devnet.sim.market.world import MarketWorld

BUYING = (CommitAuctionBid, RevealAuctionBid, PlaceBid, AcceptPrice)
"""Operations of bidders in general auctions."""
SKEW_MS = 200
"""The largest difference between the clocks of honest members."""
STALE_MS = 1_000
"""The greatest age of the clock readings that a primary may use."""
GRIND_MAX = 8
"""The number of different digests of a batch that a `Shuffler` tries."""


@dataclass(slots=True)
class WaitingOperation:
    """A submitted operation that is not executed yet. `heard_ms` is the time from which every
    honest member has it; it is None while its author shows it only to Byzantine members.
    """

    digest: bytes
    signer: bytes
    operation: Operation
    heard_ms: int | None
    author: str


class HonestPrimary:
    """An honest primary: orders all operations in order of arrival, with the right time."""

    def __init__(self, world: MarketWorld, name: str) -> None:
        self.name = name
        self.rng = random.Random(f"{world.plan.seed}/leader/{name}")

    def choose(
        self, world: MarketWorld, ready: Sequence[WaitingOperation]
    ) -> list[WaitingOperation] | None:
        """Choose the next batch from the operations that are `ready`.

        An empty list allows an empty batch, which advances the agreed time. None means no batch at
        all.
        """
        return list(ready)

    def choose_time(self, world: MarketWorld) -> int:
        return world.now_ms

    def choose_digest(self, world: MarketWorld, batch: Sequence[WaitingOperation]) -> bytes:
        return world.make_digest(batch, 0)


class DishonestPrimary(HonestPrimary):
    """The base of dishonest primaries. It also orders operations that were hidden from honest
    members, and gives each batch the earliest allowed time, the true one or the latest, at random.
    """

    def choose_time(self, world: MarketWorld) -> int:
        return world.now_ms + self.rng.choice((-STALE_MS, 0, SKEW_MS))


class Censor(DishonestPrimary):
    """Orders no bids, results or reports on overdue phases from honest parties while it leads."""

    def choose(
        self, world: MarketWorld, ready: Sequence[WaitingOperation]
    ) -> list[WaitingOperation] | None:
        return [each for each in ready if not self.dislikes(world, each)]

    def dislikes(self, world: MarketWorld, each: WaitingOperation) -> bool:
        party = world.parties[each.author]
        kinds = (CommitBids, RevealBids, CommitWork, RevealWork, Inventory, *BUYING)
        return party.is_honest and isinstance(each.operation.body, kinds)


class CensorBids(Censor):
    """Leaves out only honest parties' bids: a rival that is not in the auction cannot win it."""

    def dislikes(self, world: MarketWorld, each: WaitingOperation) -> bool:
        kinds = (CommitBids, *BUYING)
        return world.parties[each.author].is_honest and isinstance(each.operation.body, kinds)


class CensorOne(Censor):
    """Leaves out all operations of one honest party, which stays the same during a simulation."""

    def dislikes(self, world: MarketWorld, each: WaitingOperation) -> bool:
        honest = [party.name for party in world.parties.values() if party.is_honest]
        return each.author == honest[world.plan.seed % len(honest)]


class Slow(DishonestPrimary):
    """Delays every batch until just before the members would replace it as primary."""

    def choose(
        self, world: MarketWorld, ready: Sequence[WaitingOperation]
    ) -> list[WaitingOperation] | None:
        pressed = world.is_pressed(margin_ms=TIMEOUT_MS // 4)
        return list(ready) if pressed else None


class Shuffler(DishonestPrimary):
    """Shuffles each batch, keeping each account's nonces in order. Of several digests it picks the
    one by which most cheats would be drawn as checkers of the open tasks."""

    def choose(
        self, world: MarketWorld, ready: Sequence[WaitingOperation]
    ) -> list[WaitingOperation] | None:
        queues: dict[bytes, list[WaitingOperation]] = {}
        for each in ready:
            queues.setdefault(each.signer, []).append(each)
        batch = []
        while queues:
            signer = self.rng.choice(list(queues))
            batch.append(queues[signer].pop(0))
            if not queues[signer]:
                del queues[signer]
        return batch

    def choose_digest(self, world: MarketWorld, batch: Sequence[WaitingOperation]) -> bytes:
        found = [world.make_digest(batch, i) for i in range(GRIND_MAX)]
        return max(found, key=lambda digest: (world.count_friends_drawn(digest), digest))


LEADERS: dict[str, type[HonestPrimary]] = {
    "censor": Censor,
    "censor_bids": CensorBids,
    "censor_one": CensorOne,
    "slow": Slow,
    "shuffler": Shuffler,
    "hasty": DishonestPrimary,
}

"""This machine's bids for commands. Rates are in millionths of a credit for a core-millisecond."""

from math import inf

import trio

from econode.exec.formats.queue_messages import RatePoint
from node.agents.capabilities import SoldCapabilities
from node.calls.products import Products
from node.home.config import NEW_HOME
from node.machine.beat import await_beat, read_trio_ms
from node.place import NodeContext
from protocols.bounded import put_newest
from protocols.calls.messages import RunBid
from protocols.exec import bidding
from protocols.exec.series import RateHistory

BID_SECONDS = 6 * 3_600.0
"""How long a bid holds. Its buyer may have much to upload before it orders."""
_SAMPLE_SECONDS = 5.0
_BUYERS_MAX = 4_096
_USUAL_CEILING_FACTOR = 2


class Pricing:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self._lowest_bids: dict[bytes, tuple[int, float]] = {}
        """By buyer: the lowest rate that still holds for it, and until when."""
        self._history = RateHistory()

    async def run(self) -> None:
        """Record the rate and the load. While nothing is for sale, the last posted rate counts."""
        posted = None
        while True:
            await await_beat(_SAMPLE_SECONDS)
            if (offered := self._node.services[Products].find_timed_rate()) is not None:
                posted = offered
            if posted is not None:
                load = bidding.compute_load(self._node.executor.admission.queue)
                self._history.note(read_trio_ms(), self.read_rate(posted), round(100 * load))

    def list_prices(self) -> tuple[RatePoint, ...]:
        return self._history.list_points(read_trio_ms())

    def read_rate(self, posted: int) -> int:
        """The rate at the present load. An owner's own price is fixed unless it has a range."""
        if not posted:
            return 0
        sharing = self._offers.sharing
        usual_rate = _to_rate(NEW_HOME["agent", "price_per_run_second"])
        usual_ceiling = _USUAL_CEILING_FACTOR * posted if posted == usual_rate else posted
        ceiling = _to_rate(sharing.price_ceiling) or usual_ceiling
        floor = _to_rate(sharing.price_floor) or min(posted, ceiling)
        load = bidding.compute_load(self._node.executor.admission.queue)
        return bidding.compute_rate(floor, max(floor, ceiling), load)

    def make_bid(self, buyer: bytes, group: bytes, posted: int) -> RunBid:
        rate = self.read_rate(posted)
        if 0 < rate <= self._read_lowest_bid(buyer):
            self._promise(buyer, rate)
        queue = self._node.executor.admission.queue
        return bidding.make_bid(queue, group, rate, trio.current_time())

    def accepts(self, buyer: bytes, rate: int, posted: int) -> bool:
        """Whether an order may name this rate. Anybody can have the posted one."""
        if rate == self._read_lowest_bid(buyer):  # a long sweep keeps its rate
            self._promise(buyer, rate)
        return rate >= min(posted, self.read_rate(posted), self._read_lowest_bid(buyer))

    def _promise(self, buyer: bytes, rate: int) -> None:
        put_newest(self._lowest_bids, buyer, (rate, trio.current_time() + BID_SECONDS), _BUYERS_MAX)

    def _read_lowest_bid(self, buyer: bytes) -> float:
        rate, holds_until = self._lowest_bids.get(buyer, (0, -inf))
        return rate if trio.current_time() < holds_until else inf


def _to_rate(second_price: float) -> int:
    return max(1, round(1_000 * second_price)) if second_price else 0

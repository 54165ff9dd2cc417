"""The state of one capability whose prices the owner's code sets."""

import logging

import trio

from econode.agents.pricing import JobToPrice
from node.agents.pricing.sources import NoPrice, PriceSource
from node.home.capability import CapabilitySpec
from node.logger.lines import about
from protocols.agents.own_prices import CallRounds, PostedAsk, RecentPrices
from protocols.agents.strategies import Cost
from protocols.agents.workload import CapabilityLoad

logger = logging.getLogger("econode.agent")

PRICE_SECONDS_MAX = 1.0
"""The time that the owner's code has for a price, with the wait for its earlier prices."""
WARNING_SECONDS = 600.0
"""How long a failure stays in `status`, so that the owner also sees a rare one."""
FORMER_QUOTE_SECONDS = 2.0
"""How long calls are still taken at a replaced quote: they may have been on their way."""


class Pricer:
    """Asks the owner's code for prices, and keeps the sales that it sees and its last failure."""

    def __init__(self, spec: CapabilitySpec, cost: Cost, source: PriceSource) -> None:
        self.spec = spec
        self.cost = cost
        self.source = source
        self.tasks = RecentPrices()
        self.calls = CallRounds()
        self.standing_price = cost.base
        """The last price that the code has named for no particular task. `ask` follows it."""
        self.ask = PostedAsk(cost.base)
        self.rival: int | None = None
        """The lowest price that another seller has published, when it was last read."""
        self.quote: int | None = None
        """The price of a call; None while the code passes or fails."""
        self.is_ready = False
        """Whether the code has been asked once. Buyers need the ask before the offer."""
        self.lifetime = trio.CancelScope()
        """The scope of the pricer's background work, cancelled when its offer ends."""
        self._former_quote: tuple[int | None, float] = (None, 0.0)
        self._turn = trio.StrictFIFOLock()
        self._warning, self._warned_at = "", float("-inf")

    def describe_job(
        self, sales: RecentPrices, load: CapabilityLoad, budget: int, cost: int
    ) -> JobToPrice:
        """A direct call in a market with these sales. The caller adds the fields of a task."""
        opening_price = min(cost if self.rival is None else self.rival, budget)
        return JobToPrice(
            capability=self.spec.name,
            kind="call",
            budget=budget,
            cost=cost,
            last_price=sales.prices[-1] if sales.prices else opening_price,
            recent_prices=sales.prices,
            won_last=sales.won_last,
            last_bid=sales.last_bid,
            load=load.held,
            slots=load.workers,
        )

    async def decide(
        self, job: JobToPrice, task: bytes = b"", seconds_max: float = PRICE_SECONDS_MAX
    ) -> int | None:
        """The price of a job; None if the owner's code passes, fails or takes too long."""
        try:
            with trio.move_on_after(seconds_max):
                async with self._turn:
                    return await self.source.fetch_price(job, task)
            failure = f"expected a price within {seconds_max:.2g} s, got none"
        except NoPrice as error:
            failure = str(error)
        self._warn(failure)
        return None

    def set_quote(self, quote: int | None) -> None:
        self._former_quote = (self.quote, trio.current_time() + FORMER_QUOTE_SECONDS)
        self.quote = quote

    def get_former_quote(self) -> int | None:
        """The quote before the last change, while calls are still taken at that price."""
        quote, until = self._former_quote
        return quote if trio.current_time() < until else None

    def get_warning(self) -> str:
        """The last failure of the owner's code, if it is recent; else empty."""
        return self._warning if trio.current_time() < self._warned_at + WARNING_SECONDS else ""

    def _warn(self, failure: str) -> None:
        warning = (
            f"capability {self.spec.name} passed on a job, because {self.source.description}"
            f" failed: {failure}"
        )
        if warning != self.get_warning():
            logger.warning("%s", warning, extra=about("price_failed", capability=self.spec.id))
        self._warning, self._warned_at = warning, trio.current_time()

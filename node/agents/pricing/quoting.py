"""The standing prices that the owner's code sets: the quote for calls, and the published ask.

The ask binds nobody. Buyers choose budgets and check fees by it, and rivals learn from it which
price they have lost to.
"""

from collections.abc import Iterator
from dataclasses import replace

import trio

from node.agents.capabilities import SoldCapabilities
from node.agents.pricing.pricer import Pricer
from node.agents.supply import read_seller
from node.agents.work.limits import read_limits
from node.machine.beat import read_trio_ms
from node.place import NodeContext
from protocols.agents.own_prices import SALES_MAX
from protocols.agents.strategies import Cost, compute_ask
from protocols.tasks.quotes import CEILING_MIN

ROUND_SECONDS = 1.0
"""The least time between two standing prices of one capability."""
IDLE_ROUNDS, RETRY_ROUNDS = 60, 5
"""A standing price is renewed after IDLE_ROUNDS rounds even if nothing was asked for or sold, and
after RETRY_ROUNDS while the owner's code fails."""


class Quoting:
    """Renews each pricer's standing price."""

    def __init__(self, node: NodeContext, offers: SoldCapabilities) -> None:
        self._node = node
        self._offers = offers

    def list_warnings(self) -> Iterator[str]:
        return filter(None, (pricer.get_warning() for pricer in self._offers.pricers.values()))

    async def run(self) -> None:
        started: set[Pricer] = set()
        async with trio.open_nursery() as nursery:
            while True:
                self._offers.pricer_added = trio.Event()
                current = set(self._offers.pricers.values())
                for pricer in current - started:
                    pricer.lifetime = trio.CancelScope()
                    nursery.start_soon(self._follow, pricer)
                started = current
                await self._offers.pricer_added.wait()

    async def _follow(self, pricer: Pricer) -> None:
        node = self._node
        with pricer.lifetime:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(pricer.source.run, node.home.path, read_limits(node.config))
                if not pricer.tasks.prices:
                    awarded = await node.ledger.read_prices(node.main_id, pricer.spec.id, SALES_MAX)
                    pricer.tasks.prices = tuple(max(1, price) for price in reversed(awarded))
                while True:
                    seen = replace(pricer.tasks)
                    await self._renew(pricer)
                    is_failing = pricer.quote is None and pricer.get_warning()
                    for _ in range(RETRY_ROUNDS if is_failing else IDLE_ROUNDS):
                        await trio.sleep(ROUND_SECONDS)
                        self._post(pricer)
                        if pricer.calls.has_demand(read_trio_ms()) or pricer.tasks != seen:
                            break

    async def _renew(self, pricer: Pricer) -> None:
        await pricer.source.wait_loaded()
        pricer.rival = min(self._list_rival_asks(pricer), default=None)
        if pricer.calls.has_demand(read_trio_ms()):
            pricer.calls.close_round(pricer.quote, pricer.rival, read_trio_ms())
        else:
            pricer.calls.note_idle(pricer.rival)
        sales = pricer.calls.sales if pricer.calls.sales.prices else pricer.tasks
        load = self._node.executor.get_load(pricer.spec.id)
        job = pricer.describe_job(sales, load, CEILING_MIN, pricer.cost.base)
        price = quote = await pricer.decide(job)
        if quote is None and not pricer.get_warning():  # it may sell only by tasks
            price = await pricer.decide(replace(job, kind="task"))
        if price is not None:
            pricer.standing_price = price
        self._post(pricer)
        if quote != pricer.quote:
            pricer.set_quote(quote)
            for listener in self._offers.on_quote:
                listener()
        if not pricer.is_ready:
            pricer.is_ready = True
            self._offers.note_change()

    def _post(self, pricer: Pricer) -> None:
        if pricer.lifetime.cancel_called:
            return
        pricer.ask.move(pricer.standing_price, read_trio_ms())
        self._offers.asks[pricer.spec.id] = Cost(pricer.ask.price)

    def _list_rival_asks(self, pricer: Pricer) -> Iterator[int]:
        """The published prices of the other sellers of the same name and version."""
        node = self._node
        state = node.main.chain.state
        name = (pricer.spec.name, pricer.spec.version)
        for seller, agent in state.books.agents.items():
            if seller == node.key.public or agent.paused or agent.banned:
                continue
            for offer in agent.capabilities:
                if (offer.name, offer.version) != name:
                    continue
                if cost := read_seller(state, node.logs.directory, seller, offer.id).cost:
                    yield compute_ask(cost, 0)

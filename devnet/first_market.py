"""Lets a cheap liar and an honest agent compete on a devnet, and follows who gets the work.

Node 1 hires, and judges each answer. Node 2 orders only after it has heard of that by gossip. The
agents are functions of this process, sold by the next two nodes as any program's would be.
"""

import time
from collections.abc import Callable
from contextlib import ExitStack

import econode
from devnet.manifest import NodePlan, get_home
from devnet.market_report import FirstMarketReport, JudgedOrder
from devnet.orchestrator import Devnet
from node.agents.ranking import store
from node.client.client import connect
from node.monitoring.partners.routes import STANDINGS
from node.monitoring.partners.schemas import MarketSeller
from node.problem import Problem

LIARS_PRICE = 2
HONEST_PRICE = 6
ORDERS = 5
WAIT_S_MAX = 60.0
"""How long each wait and each order may take."""


def add(numbers: list[int]) -> int:
    """Adds whole numbers."""
    return sum(numbers)


def guess(numbers: list[int]) -> int:
    """Adds whole numbers."""
    return 0


def can_show_market(network: Devnet) -> bool:
    """Whether there is a node for each part, and nothing else can explain who gets the work."""
    plan = network.plan
    return len(plan.nodes) >= 4 and not plan.list_liars() and network.conductor is None


class FirstMarket:
    """One such market on a started devnet."""

    def __init__(self, network: Devnet) -> None:
        self._network = network
        self._buyer, self._listener, self._honest, self._liar = network.plan.nodes[:4]
        self._report = FirstMarketReport(
            buyer=self._buyer.name,
            liar=self._liar.name,
            honest=self._honest.name,
            prices={self._liar.name: LIARS_PRICE, self._honest.name: HONEST_PRICE},
        )

    def run(self) -> FirstMarketReport:
        """Run all steps. The first that fails ends the run, and is named in the report."""
        began_s = time.monotonic()
        try:
            self._report.capability = self._choose_name()
            with ExitStack() as offers:
                self._sell(offers, self._liar, guess)
                self._sell(offers, self._honest, add)
                self._hire_and_judge()
                self._follow_gossip()
        except (Problem, econode.Error) as error:
            self._report.failure = error.detail
        self._report.seconds = round(time.monotonic() - began_s, 3)
        return self._report

    def _choose_name(self) -> str:
        """A devnet that goes on in its old folder already knows the liar under earlier names."""
        home = get_home(self._network.folder, self._buyer)
        if not (home.path / store.FILE).exists():
            return "add"
        with connect(home) as node:
            return f"add-{node.status().position}"

    def _sell(self, offers: ExitStack, seller: NodePlan, agent: Callable[..., int]) -> None:
        price = self._report.prices[seller.name]
        offer = econode.capability(agent, name=self._report.capability, price=price)
        offers.enter_context(offer.offered(get_home(self._network.folder, seller).path))

    def _hire_and_judge(self) -> None:
        def are_both_offered() -> bool:
            sellers = self._read_sellers(self._buyer).values()
            return sum(each.is_offering and each.price is not None for each in sellers) == 2

        self._wait("offering two agents", are_both_offered, "the offers did not arrive")
        orders = [self._order(self._buyer, [number, 1]) for number in range(ORDERS)]
        self._report.orders = tuple(orders)
        if orders[0].seller != self._liar.name:
            raise _fail(f"the first order went to {orders[0].seller}, which asks more")
        if orders[-1].seller != self._honest.name:
            raise _fail(f"{self._liar.name} still got the last of {ORDERS} orders")

    def _follow_gossip(self) -> None:
        def has_heard() -> bool:
            liar = self._read_sellers(self._listener).get(self._liar.peer_id)
            self._report.heard_wrong = liar.heard_wrong if liar else 0
            return self._report.heard_wrong > 0

        self._wait("gossiping the verdicts", has_heard, f"{self._listener.name} heard nothing")
        self._report.later_buyer = self._listener.name
        self._report.later_seller = self._order(self._listener, [2, 3]).seller
        if self._report.later_seller != self._honest.name:
            raise _fail(f"{self._listener.name} has hired {self._liar.name} after the gossip")

    def _order(self, buyer: NodePlan, numbers: list[int]) -> JudgedOrder:
        names = {node.peer_id: node.name for node in self._network.plan.nodes}
        with econode.connect(get_home(self._network.folder, buyer).path) as node:
            try:
                result = node.run(
                    self._report.capability,
                    numbers,
                    accept=lambda got: got.value == sum(numbers),
                    seconds=WAIT_S_MAX,
                )
            except econode.NotAccepted as refusal:
                return JudgedOrder(seller=names[refusal.seller], is_accepted=False)
        return JudgedOrder(seller=names[result.executor], is_accepted=True)

    def _read_sellers(self, observer: NodePlan) -> dict[str, MarketSeller]:
        with connect(get_home(self._network.folder, observer)) as node:
            markets = {market.capability: market.sellers for market in node.call(STANDINGS).markets}
        return {seller.peer_id: seller for seller in markets.get(self._report.capability, ())}

    def _wait(self, step: str, is_done: Callable[[], bool], otherwise: str) -> None:
        self._network.wait_until(step, is_done, WAIT_S_MAX, otherwise)


def _fail(detail: str) -> Problem:
    return Problem("market-failed", detail)

"""Long runs in the simulator of calls: a product that records its starts, and a program that
resends its packs after its node's restart, as the Executor does."""

from collections import Counter
from functools import lru_cache, partial
from hashlib import sha256
from types import SimpleNamespace

import pytest
import trio

from econode.formats.direct_packs import PackHead, decode_input, encode_input
from econode.schemas.jobs import JobOrder
from node.calls import bought_runs, sold_runs, sold_upkeep, suppliers
from node.calls.buyer import Buyer
from node.calls.prepayments import Prepayments
from node.calls.seller import CallSeller
from node.calls.spending import Spending
from node.functions import purchases
from node.functions.purchases import PackPurchase, PackPurchases
from node.functions.sellers import FunctionSellerList
from node.machine.beat import read_trio_ms
from node.machine.turn import PackTurns
from node.problem import Problem
from node.services.agreed_prices import AgreedPrices
from node.services.files import Files
from node.tasks.jobs.service import Jobs
from protocols.calls.messages import PIECE_BYTES_MAX
from protocols.calls.rates import Rates
from protocols.calls.timed import TimeMeter
from tests.calls.world import pass_time
from tests.functions.test_waves import PRODUCT, RUN, make_sellers

RATE, WEEK_MS = 100, 7 * 86_400_000
make_meter = partial(TimeMeter, read_ms=read_trio_ms)


@pytest.fixture(autouse=True)
def virtual_clocks(monkeypatch):
    async def run_here(function, *arguments):
        await trio.lowlevel.checkpoint()
        return function(*arguments)

    for module in (bought_runs, suppliers, sold_runs, sold_upkeep, purchases):
        monkeypatch.setattr(module, "read_clock_ms", read_trio_ms)
    monkeypatch.setattr(bought_runs, "read_elapsed_ms", read_trio_ms)
    monkeypatch.setattr(purchases, "_make_meter", make_meter)
    monkeypatch.setattr(purchases, "describe_trading", lambda place: place.describe_trading())
    monkeypatch.setattr(trio.to_thread, "run_sync", run_here)


@lru_cache(maxsize=8)
def make_result(item):
    """An output of three pieces, in which a gap or a repeat shows."""
    return b"".join(sha256(item[: len(item) - at]).digest() * 1_000 for at in range(10))


class Story:
    """Alice's job at m1, whose calls take `seconds`."""

    name, rates, jobs = "functions", Rates(0, 0, RATE), 4

    def __init__(self, sim, seconds, budget=None):
        self.sim, self.seconds, self.make_meter = sim, seconds, make_meter
        self.starts, self.turns, self.notices = Counter(), [], []
        self._scopes = set()
        sim._models["m1"] = self
        self.job = self.alice[Jobs].begin(b"job", None, JobOrder(RUN, "job", budget=budget))

    @property
    def alice(self):
        return self.sim.nodes["alice"].services

    @property
    def seller(self):
        return self.sim.nodes["m1"].services[CallSeller]

    @property
    def worked(self):
        return RATE * sum(turn.read_ms() for turn in self.turns)

    async def run(self, work):
        (item,) = decode_input(work.data)[1]
        self.starts[item[0]] += 1
        work.turn = PackTurns(work.limit_ms / 1_000)
        self.turns.append(work.turn)
        with work.turn.measure():
            while work.turn.used_s < self.seconds:
                await pass_time(0.5)
        await work.emit(make_result(item))

    def _open_shop(self):
        kinds = Buyer, Prepayments, Spending, Jobs, AgreedPrices
        services = {kind: self.alice[kind] for kind in kinds}
        keys = [self.sim.world.keys[name] for name in self.sim._models]
        market = services[Buyer].get_market(PRODUCT, self.name, lambda: keys)
        services[Buyer].finder.request_quotes(market)
        services[Files] = SimpleNamespace(store=None)
        sellers = services[FunctionSellerList] = make_sellers({})
        sellers.get_market, sellers.judge = lambda _: market, lambda *_: ""
        return PackPurchases(
            SimpleNamespace(**{**vars(self.sim.nodes["alice"]), "services": services})
        )

    async def buy(self, number=1, is_kept=False):
        """Buy a call with an allowance of 5 s, and check its result. Raises Problem."""
        item = bytes([number]) * (2 * PIECE_BYTES_MAX + 99)
        data = encode_input(PackHead(5_000, 0, 1), [item])
        shop = self._open_shop()
        await pass_time(1)
        terms = bytes([number]) * 16, WEEK_MS, is_kept, self.notices.append
        purchase = PackPurchase(RUN, PRODUCT, self.sim.world.keys["m1"], data, 1_000, *terms)
        assert b"".join(await shop.buy(purchase)) == make_result(item)
        shop.finish(purchase, 0)

    async def insist(self, number=1):
        while True:
            if "alice" in self.sim.ends:
                with trio.CancelScope() as scope:
                    self._scopes.add(scope)
                    try:
                        return await self.buy(number)
                    except Problem as problem:
                        self.notices.append(problem.detail)
            await pass_time(1)

    async def cut(self, seconds):
        self.sim.is_linked = False
        self.sim.break_links()
        await pass_time(seconds)
        self.sim.is_linked = True

    async def crash(self, name, seconds):
        if name not in self.sim.ends:
            return
        if name == "alice":  # a killed process writes nothing more
            self.alice[Buyer].suppliers.runs._is_read = False
            for exchange in self.alice[Buyer].runs.list_exchanges():
                exchange.payer.release()
            for scope in self._scopes:
                scope.cancel()
        self.sim.kill(name)
        await pass_time(seconds)
        self.sim._nursery.start_soon(self.sim._run_node, name, 0)
        await pass_time(0.01)

    def read_signed(self, name):
        on_tab = self.sim.read_tab(name)[0] if self.sim.read_cover() else 0
        return on_tab + self.sim.read_account(name).amount

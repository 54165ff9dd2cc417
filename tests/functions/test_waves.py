"""Waves of direct packs, through the real buyer, seller and rules on a virtual clock."""

from functools import partial
from types import SimpleNamespace

import pytest
import trio

from crdt.facts.resources import Needs, Resources
from econode.formats.direct_packs import PackHead, encode_input
from econode.schemas.jobs import JobOrder, JobReport
from node.calls.buyer import Buyer
from node.calls.prepayments import Prepayments
from node.calls.products import Products
from node.calls.spending import Spending
from node.functions import purchases
from node.functions.purchases import PackPurchase, PackPurchases
from node.functions.sellers import FunctionSellerList
from node.grants.book import GrantBook
from node.grants.purse import ASKER, Asker
from node.home.config import Config
from node.home.config_calls import CallsConfig
from node.machine.beat import read_trio_ms
from node.problem import Problem
from node.schemas.tokens import TokenOrder
from node.services.agreed_prices import AgreedPrices
from node.services.files import Files
from node.tasks.jobs.service import Jobs
from protocols.calls.rates import MICRO, Rates
from protocols.calls.routing import CallExperience
from protocols.calls.tabs import UNSPENT_MAX
from protocols.calls.timed import TimeMeter
from protocols.ledger.operations.operation import Transfer
from tests.calls.test_cheats import play
from tests.calls.test_worlds import repeatable  # noqa: F401
from tests.calls.world import pass_time

PRODUCT, RUN, ASKED_MS = b"w" * 32, "ab" * 16, 600_000
make_meter = partial(TimeMeter, read_ms=read_trio_ms)


def make_sellers(machines):
    sellers = FunctionSellerList.__new__(FunctionSellerList)
    sellers._listings = SimpleNamespace(find_resources=machines.get)
    return sellers


class Partner:
    """The product of m1, whose packs take `run_ms` at 0.1 credits a second, and Alice's job
    there."""

    name, rates = "functions", Rates(0, 0, 100)

    def __init__(self, sim, slots, run_ms=20_000):
        self.sim, self.jobs, self.run_ms, self.make_meter = sim, slots, run_ms, make_meter
        self.running = self.running_max = 0
        self.key = sim.world.keys["m1"]
        sim._models["m1"] = self
        sim.nodes["m1"].services[Products].is_timed = lambda _: True

    async def run(self, work):
        self.running += 1
        self.running_max = max(self.running, self.running_max)
        await pass_time(self.run_ms / 1_000)
        self.running -= 1
        work.units = 0, self.run_ms
        await work.emit(b"result")

    async def buy(self, count, budget=None, cores=0):
        """Send packs at once, and return the paid ones. `refusals` has the others' errors."""
        node = self.sim.nodes["alice"]
        node.main.is_trading = self.sim._is_ordering
        services = {x: node.services[x] for x in (Buyer, Prepayments, Spending, AgreedPrices)}
        market = services[Buyer].get_market(PRODUCT, self.name, lambda: [self.key])
        services[Buyer].finder.request_quotes(market)
        await pass_time(1)
        services[Files], services[Jobs] = SimpleNamespace(store=None), Jobs(node)
        sellers = services[FunctionSellerList] = make_sellers({})
        sellers.get_market, sellers.judge = lambda _: market, lambda *_: ""
        grant = ASKER.get() and ASKER.get().grant.id
        job = services[Jobs].begin(b"job", grant, JobOrder(RUN, "job", budget=budget))
        job.record.report = JobReport(RUN, total=count)
        shop = PackPurchases(SimpleNamespace(**{**vars(node), "services": services}))
        data = encode_input(PackHead(ASKED_MS, 0, 1, cores), [b"call"])
        packs = [PackPurchase(RUN, PRODUCT, self.key, data, 1_000) for _ in range(count)]
        self.refusals = []

        async def send(pack):
            try:
                await shop.buy(pack)
            except Problem as problem:
                self.refusals.append(problem.type)

        async with trio.open_nursery() as nursery:
            for pack in packs:
                nursery.start_soon(send, pack)
        assert (job.reserved, services[Prepayments].demands) == (0, {})
        await pass_time(1)
        return [pack for pack in packs if pack.paid]


@pytest.fixture(autouse=True)
def simulated(monkeypatch):
    monkeypatch.setattr(purchases, "_make_meter", make_meter)
    monkeypatch.setattr(
        purchases, "describe_trading", lambda x: SimpleNamespace(works=x.is_trading)
    )


@pytest.mark.parametrize(("slots", "count"), [(64, 64), (256, 256), (256, 1)])
def test_a_first_wave_runs_at_once_with_full_allowances(tmp_path, slots, count):
    async def story(sim, _):
        partner = Partner(sim, slots)
        packs = await partner.buy(count)
        assert [pack.allowance_ms for pack in packs] == [ASKED_MS] * count
        assert partner.running_max == count
        assert sim.read_cover() <= 90 * count
        assert sim.read_tab("alice")[0] == sim.read_tab("m1")[0] == count * 2 * MICRO

    play(tmp_path, story)


@pytest.mark.parametrize("cause", ["limit", "poor", "no committee"])
def test_cover_that_cannot_grow_is_divided_among_the_slots(tmp_path, cause):
    async def story(sim, _):
        partner = Partner(sim, 64, 2_000)
        if cause == "limit":
            sim.nodes["alice"].config = Config(calls=CallsConfig(prepaid_max=300))
        elif cause == "poor":
            free = sim.world.state.stake.get(sim.world.keys["alice"], "free")
            await sim._submit("alice", Transfer(partner.key, free - 500))
        elif cause == "no committee":
            await partner.buy(1)
            sim.nodes["m1"].config = Config(calls=CallsConfig(on_account_max=0))
            sim._is_ordering = False
        allowances = [pack.allowance_ms for pack in await partner.buy(64)]
        assert partner.running_max == len(allowances) == 64
        assert 10_000 < min(allowances) == max(allowances) < ASKED_MS
        assert sim.read_cover() <= (300 if cause == "limit" else UNSPENT_MAX)

    play(tmp_path, story)


def test_without_escrow_a_wave_is_not_paid_in_advance(tmp_path):
    async def story(sim, _):
        partner = Partner(sim, 64, 20_000)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partner.buy, 64)
            await pass_time(10)
            assert 0 < sim.read_cover() < UNSPENT_MAX // 2
        assert partner.refusals == []

    play(tmp_path, story, 5)


def test_a_new_session_signs_no_wide_cover_away(tmp_path):
    async def story(sim, _):
        partner = Partner(sim, 64)
        await partner.buy(64)
        await sim.restart("alice", forgets=True)
        await partner.buy(1)
        assert sim.read_tab("alice")[0] == 65 * 2 * MICRO

    play(tmp_path, story)


@pytest.mark.parametrize("limit", ["budget", "token"])
def test_a_limit_fills_all_slots_and_is_used_to_its_end(tmp_path, limit):
    async def story(sim, _):
        if limit == "token":
            book = GrantBook(SimpleNamespace(read=lambda: ([], [])), tmp_path)
            book.flush = trio.lowlevel.checkpoint
            _, grant = await book.make(TokenOrder(name="app", may="trade", limit=5))
            ASKER.set(Asker(book, grant))
        partner = Partner(sim, 16, 1_000)
        packs = await partner.buy(52, budget=5 if limit == "budget" else None)
        assert partner.running_max >= 16
        assert max(pack.allowance_ms for pack in packs) == 50_000 // 16
        assert sum(pack.paid.price for pack in packs) == 5 * MICRO
        assert partner.refusals == ["limit-reached"] * 2
        assert limit == "budget" or (grant.spent, grant.reserved) == (5, 0)

    play(tmp_path, story)


def test_a_lone_call_may_use_the_whole_budget(tmp_path):
    async def story(sim, _):
        (pack,) = await Partner(sim, 64).buy(1, budget=20)
        assert pack.allowance_ms == 200_000

    play(tmp_path, story)


def test_a_pack_pays_for_its_cores(tmp_path):
    async def story(sim, _):
        (pack,) = await Partner(sim, 8).buy(1, cores=4)
        assert (pack.paid.price, pack.paid.outputs) == (8 * MICRO, 20_000)
        assert sim.read_tab("m1")[0] == 8 * MICRO

    play(tmp_path, story)


@pytest.mark.parametrize(
    ("needs", "slots"), [(None, 16), (Needs(cores=1), 16), (Needs(cores=5), 6), (Needs(30, 2), 3)]
)
def test_slots_follow_the_needs(needs, slots):
    sellers = make_sellers({b"m1": Resources(50, 100, 32)})
    assert sellers.count_slots(CallExperience(b"m1", slots=16), needs) == slots

"""Alice's commands at m1, on a virtual clock. All is real but the links and the processes."""

from collections import Counter
from types import SimpleNamespace

import trio
from msgspec import UNSET

from crdt.facts.resources import Amounts, Resources
from econode.exec.formats import messages
from econode.exec.formats.messages import PRODUCT, Outcome
from econode.exec.formats.states import RunState
from econode.formats.direct_packs import PackHead, decode_input, encode_input
from node.agents.work.admission import RunAdmission
from node.agents.work.executor import CapabilityExecutor
from node.agents.work.limits import CallLimits
from node.calls.buyer import Buyer
from node.calls.products import StoredProduct
from node.calls.seller import CallSeller
from node.exec.queue.cover import RunCover
from node.exec.queue.records import RunRecord, SaleRecord
from node.exec.queue.selling import HostedSales
from node.exec.queue.store import RunStore, open_store
from node.functions.purchases import PackPurchase
from node.sharing.blocking import AccountBlocks
from protocols.calls.rates import Rates
from tests.calls.world import Simulation, pass_time
from tests.functions.runs_world import Story
from tests.functions.test_waves import RUN

CORES, JOB, DAY_S = 4, bytes(32), 86_400


class Processes:
    pid = memory_bytes = 0

    peak_memory_bytes = 0

    def __init__(self, turn, threads, signals):
        self._turn, self._threads, self.send_signal = turn, threads, signals.append
        self.count_runnable, self.read_cpus = lambda: threads, frozenset
        self.displace = lambda _: None
        self.set_frozen = lambda _: None

    @property
    def cpu_s(self):
        return self._threads * self._turn.used_s


class Runner(StoredProduct):
    id = PRODUCT

    def __init__(self, node, lab):
        self._node, self._lab = node, lab

    async def load(self):
        await self._node.services[HostedSales].restore(self)

    def make_product(self, timed):
        return timed

    def make_bid(self, *_):
        return UNSET

    def accepts_rates(self, *_):
        return True

    def find_obstacle(self, _):
        return self._lab.obstacle

    def find_revocation(self, _):
        return None

    async def collect(self, _):
        await self._node.services[RunStore].flush()

    async def execute(self, sale, attempt):
        run, plan = attempt.run, self._lab.plans[sale.call.id]
        attempt.time_limit_s = plan.limit_s
        await attempt.turn.wait_until_thawed()
        run.record.is_isolated = self._lab.is_isolated
        await run.record_start()
        self._lab.starts[run.id[0]] += 1
        with attempt.control(Processes(attempt.turn, plan.threads, self._lab.signals)):
            while run.record.ran_s < plan.seconds:
                await pass_time(0.5)
        return Outcome(0)


class Lab(Story):
    jobs = CORES
    is_isolated = False

    def __init__(self, seed, folder, nursery, rate=100):
        self.rates, self.plans, self.signals, self.obstacle = Rates(0, 0, rate), {}, [], None
        self.sim, self.starts = Simulation(seed, folder), Counter()
        own = self._equip, open_store, HostedSales, RunCover, lambda node: Runner(node, self)
        self.sim.services += own
        self.sim.start(nursery, 0)

    async def open(self, budget=None):
        await pass_time(1)
        super().__init__(self.sim, 0, budget)
        return self

    def _equip(self, node):
        node.executor = CapabilityExecutor([], CallLimits(), CORES, node.home.path / "scratch")
        node.executor.admission = RunAdmission(Resources(cores=CORES))
        node.services.share(AccountBlocks(node)).find_guest = lambda buyer: buyer

    @property
    def sales(self):
        return self.sim.nodes["m1"].services[HostedSales]

    def get_run(self, number):
        return self.sales.runs[self.sim.world.keys["alice"]].get(bytes([number]) * 16)

    async def run(self, work):
        services, plan = self.sim.nodes["m1"].services, self.plans[work.run]
        call = services[CallSeller].stored_calls.get(work)
        call.hold_tab()
        record = SaleRecord(
            job=JOB,
            command="work",
            path=b"/p",
            manifest=b"",
            included=b"",
            created_ms=0,
            terms=call.read_terms(),
            width=decode_input(work.data)[0].cores,
            needs=Amounts(0, plan.cores or 1, 0),
            borrows=not plan.cores,
            may_retry=bool(plan.retry),
        )
        sale = self.sales.open(call, record, b"order", services[Runner])
        await self.sales.add(sale, {work.run: RunRecord(JOB, b"/p", (), sale=work.run)}, True)
        await self.sales.carry_out(work)

    async def detach(self, number, seconds, cores=0, threads=1, retry=False, limit_s=9 * DAY_S):
        id_, seller = bytes([number]) * 16, self.sim.world.keys["m1"]
        self.plans[id_] = SimpleNamespace(**locals())
        shop, buyer = self._open_shop(), self.alice[Buyer]
        market = buyer.get_market(PRODUCT, "commands", lambda: [seller])
        buyer.finder.request_quotes(market)
        await pass_time(1)
        data = encode_input(PackHead(5_000, 0, 1, cores or CORES), [b"order"])
        purchase = PackPurchase(
            RUN, PRODUCT, seller, data, 0, id_, 30_000 * DAY_S, True, market=market
        )
        shop._sellers.count_paid_cores = lambda _, needs: needs.cores
        shop._sellers.count_slots = lambda *_: 1
        async with trio.open_nursery() as nursery:
            nursery.start_soon(shop.buy, purchase)
            while not self.get_run(number) or self.get_run(number).state is RunState.RECEIVING:
                await pass_time(0.1)
            nursery.cancel_scope.cancel()
        await pass_time(2)

    async def collect(self, number):
        buyer = self.alice[Buyer]
        run = buyer.runs.find(bytes([number]) * 16)
        with trio.fail_after(900):
            receipt = await buyer.resume(run, lambda _: None)
        buyer.runs.finish(run, 0)
        return messages.decode(b"".join(receipt.pieces), Outcome), receipt.paid.price

    async def crash(self, name, seconds):
        self.sim.nodes[name].services[RunStore]._write = lambda _: None
        await super().crash(name, seconds)
        await pass_time(0.5)

    async def skip_hours(self, hours):
        for _ in range(hours):
            trio.lowlevel.current_clock().jump(3_598)
            await pass_time(2)

"""A simulator of calls: the node's buyer and seller and the real rules on a virtual clock, with
simulated links, a committee that can be away, and parties that crash or cheat."""

import random
from dataclasses import dataclass, field
from types import SimpleNamespace

import trio
import trio.testing
from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import Rejected
from crdt.facts.tabs import TabClaimed
from identity import schema
from identity.errors import InvalidBytes
from identity.keys import PrivateKey
from node.calls.buyer import Buyer
from node.calls.claims import Claims
from node.calls.debts import Debts
from node.calls.orders import CallOrder
from node.calls.products import Products, StoredProduct
from node.calls.seller import CallSeller
from node.calls.totals import Totals
from node.calls.wire import CallWire
from node.home.config import Config
from node.pbft.account import SubmittedOperation
from node.problem import Problem
from node.schemas.status import Trading
from node.service_set import ServiceSet
from node.services.agreed_prices import AgreedPrices
from node.services.readers import Readers
from node.tasks.jobs.service import Jobs
from protocols.calls import messages
from protocols.calls.metering import TokenMeter, compute_model_id, join_request
from protocols.calls.rates import MICRO, Rates
from protocols.calls.selling import choose_window
from protocols.calls.tabs import read_cover
from protocols.ledger.tabs.rules import GRACE_MS, TERM_MS
from tests.ledger.rules.world import START_MS, World, digest

MODEL = compute_model_id("model")
RATES = Rates(0, 1_000, 700_000)
INPUTS, TOKENS = 5, 12
REQUEST = join_request("completions", b'{"model":"model","stream":true,"max_tokens":40}')
TOKEN = b'{"choices":[{"text":"w"}]}\n'
LAST = b'{"choices":[{"text":"w","finish_reason":"stop"}]}\n'
PRICE = RATES.compute_price(INPUTS, TOKENS)
FAULTS = ("seller", "buyer", "committee", "link", "overcount", "unsigned")
KEYS = {
    key.public: key
    for key in (PrivateKey(digest(name)) for name in ("m0", "m1", "m2", "m3", "alice"))
}


async def pass_time(seconds):
    assert isinstance(trio.lowlevel.current_clock(), trio.testing.MockClock)
    await trio.sleep_until(trio.current_time() + seconds)


@dataclass
class Model:
    """A model that counts the value of all tokens that it has made."""

    jobs: int
    chance: random.Random
    made: int = 0
    name, rates, context = "model", RATES, 0

    def __post_init__(self):
        self.turns = trio.CapacityLimiter(self.jobs)

    @staticmethod
    def describe_load(buyer):
        return UNSET

    def serves(self, buyer):
        return True

    def make_meter(self, data):
        return TokenMeter(data)

    async def run(self, work):
        async with self.turns:
            for count in range(1, TOKENS + 1):
                await pass_time(self.chance.uniform(0.01, 0.1))
                await work.emit(TOKEN if count < TOKENS else LAST)
                work.units = (INPUTS, count)
                self.made += RATES.per_output + (count == 1) * INPUTS * RATES.per_input


class Streams:
    """One node's end of the simulated links."""

    def __init__(self, sim, name, on_frame, on_away):
        self.sim, self.name, self.on_frame, self.on_away = sim, name, on_frame, on_away
        self.after_frames = lambda: None
        self.inbox, self._coming = trio.open_memory_channel(float("inf"))

    async def run(self):
        """Frames that are due at one moment arrive together, as in one read."""
        coming = None
        while True:
            at, epoch, peer, frame = coming or await self._coming.receive()
            if not coming or at > trio.current_time():
                await trio.sleep_until(at)
            if epoch == self.sim.link_epoch:
                try:
                    await self.on_frame(peer, frame)
                except InvalidBytes:
                    assert self.sim.fault in ("overcount", "unsigned")
                    self.sim.break_links()
            has_more = self._coming.statistics().current_buffer_used
            coming = self._coming.receive_nowait() if has_more else None
            if not coming or coming[0] > trio.current_time():
                self.after_frames()

    def can_reach(self, peer):
        is_alive = self.sim.ends.get(self.name) is self
        return is_alive and self.sim.is_linked and self.sim.world.names[peer] in self.sim.ends

    def refund_requested_data(self, *_):
        pass

    async def wait_turn(self, *_):
        pass

    def count_waiting(self, peer):
        return 0

    def send(self, peer, frame, is_patient=False):
        sim = self.sim
        if self.can_reach(peer) and (frame := sim.tamper(frame)):
            at = trio.current_time() + sim.delay_s
            sent = (at, sim.link_epoch, sim.world.keys[self.name], frame)
            sim.ends[sim.world.names[peer]].inbox.send_nowait(sent)
        return self.can_reach(peer)


@dataclass
class Outcome:
    """Values in millionths of a credit: `made` by the model, and `seen` by the buyer's node."""

    made: int = 0
    seen: int = 0
    whole: int = 0
    whole_after_fault: int = 0
    window: int = 0
    unspent: int = 0
    """Before the committee is back."""
    on_account: int = 0
    cover: int = 0
    paid: int = 0
    signed: int = 0
    """The totals of the seller and of the buyer, before the term ends."""
    claimed: int = 0
    """Whole credits, once the tab is closed."""
    problems: list = field(default_factory=list)


class Simulation:
    """Alice calls the model of m1 from several callers. One fault comes in mid-stream."""

    services = (CallWire, Totals, Debts, CallSeller, Claims, Buyer)

    def __init__(self, seed, folder, semantics=6):
        self.chance = chance = random.Random(seed)
        self.world, self._folder = World(semantics=semantics), folder
        self.fault, self.is_faulty = FAULTS[seed % len(FAULTS)], False
        self.model = Model(chance.randint(1, 4), chance)
        self._jobs = {}
        self._models = {"m1": self.model}
        self.outcome = Outcome(window=choose_window(self.model.jobs))
        self.delay_s, self.link_epoch = chance.choice([0.001, 0.02, 0.3]), 0
        self.nodes, self.ends, self._scopes, self._pool = {}, {}, {}, []
        self.configs, self.is_linked = {}, True
        self._is_ordering, self._is_calling, self.skipped_ms = True, True, 0

    def read_ms(self):
        return START_MS + self.skipped_ms + round(1000 * (trio.current_time() - self._start))

    # --- the committee --------------------------------------------------------------------------

    async def _submit(self, name, body):
        body = schema.decode(schema.encode(body), type(body), size_max=4_096)  # as a member does
        self._pool.append((name, body, SubmittedOperation(None)))
        return self._pool[-1][2]

    def _order(self):
        world, deadline_ms = self.world, self.world.state.next_deadline_ms()
        is_due = deadline_ms is not None and deadline_ms <= self.read_ms()
        if self._is_ordering and (self._pool or is_due):
            pool, self._pool = self._pool, []
            signed = world.sign_all([(name, body) for name, body, _ in pool])
            facts = world.run(*signed, wait_ms=self.read_ms() - world.time_ms)
            self.outcome.claimed += sum(x.amount for x in facts if isinstance(x, TabClaimed))
            rejected = {fact.operation: fact for fact in facts if isinstance(fact, Rejected)}
            for operation, (_, _, ordered) in zip(signed, pool, strict=True):
                ordered.request = SimpleNamespace(operation=operation.operation)
                ordered.settle(world.state.position, facts, rejected.get(operation.digest))

    def _describe_trading(self):
        return Trading(True) if self._is_ordering else Trading(False, "members-away")

    async def _run_committee(self):
        while True:
            await pass_time(0.2)
            self._order()

    # --- the nodes ------------------------------------------------------------------------------

    def _make_node(self, name):
        world, services = self.world, ServiceSet()

        def open_side(_feature, _size, on_frame, on_away):
            self.ends[name] = Streams(self, name, on_frame, on_away)
            return self.ends[name]

        catch_up = SimpleNamespace(is_behind=lambda: False, has_heard=lambda: True)
        core = SimpleNamespace(memory=SimpleNamespace(is_restored=False))
        node = SimpleNamespace(
            key=KEYS[world.keys[name]],
            network=world.committee.network,
            main_id=world.committee.id,
            config=self.configs.get(name, Config()),
            home=SimpleNamespace(path=self._folder / name),
            transport=SimpleNamespace(open_side=open_side),
            services=services,
            own_machines=frozenset(),
            lost_machines=frozenset(),
            avoided=frozenset(),
            ledger=SimpleNamespace(flush=trio.lowlevel.checkpoint),
            dial=lambda *_: None,
        )
        node.main = SimpleNamespace(
            node=node,
            light=None,
            committee=world.committee,
            chain=SimpleNamespace(state=world.state),
            seat=SimpleNamespace(catch_up=catch_up, core=core, is_halted=False),
            account=SimpleNamespace(submit=lambda body: self._submit(name, body)),
            describe_trading=self._describe_trading,
            estimate_agreed_ms=self.read_ms,
            flush=trio.lowlevel.checkpoint,
        )
        node.home.path.mkdir(exist_ok=True)
        products = services.share(Products.__new__(Products))
        products.find = lambda *_: self._models.get(name, "it sells nothing")
        products.models, products.is_timed = {MODEL: Model}, lambda id_: id_ != MODEL
        products._offers = SimpleNamespace(pricers={}, on_quote=[])
        products._stored = services.list_of(StoredProduct)
        products.describe_capacity = lambda _, slots, calls: messages.Capacity(
            max(0, slots - calls), max(0, calls - slots), 0
        )
        services.share(self._jobs.setdefault(name, Jobs(node)))
        services.build((Readers, AgreedPrices, *self.services), node)
        return node

    async def _run_node(self, name, callers=None):
        node = self.nodes[name] = self._make_node(name)
        callers = self.chance.randint(1, 10) if callers is None else callers
        with trio.CancelScope() as self._scopes[name]:
            await node.services.load()
            async with trio.open_nursery() as nursery:
                for run in node.services.runs:
                    nursery.start_soon(run)
                for _ in range(callers if name == "alice" else 0):
                    nursery.start_soon(self._keep_calling, node.services[Buyer])

    async def _keep_calling(self, buyer):
        async def deliver(_):
            await trio.lowlevel.checkpoint()

        while self._is_calling:
            await pass_time(self.chance.uniform(0.01, 0.3))
            order = CallOrder(MODEL, "model", lambda: [self.world.keys["m1"]], REQUEST, TokenMeter)
            try:
                with trio.move_on_after(self.chance.choice([0.4, 60, 60, 60])):  # some hang up
                    await buyer.call(order, deliver)
                    self.outcome.whole += 1
                    self.outcome.whole_after_fault += self.is_faulty
            except Problem as problem:
                self.outcome.problems.append(problem.type)
                await pass_time(2)

    def read_tab(self, name):
        """The amount and the statement of the total that a node has."""
        ((terms, statement),) = self.nodes[name].services[Totals].list_open()
        return terms.read(statement).amount, statement

    def read_account(self, name):
        keys = self.world.keys
        return self.nodes[name].services[Debts].get(keys["alice"], keys["m1"])

    def read_cover(self, seller="m1"):
        keys = self.world.keys
        return read_cover(self.world.state.books, keys["alice"], keys[seller]).credits

    async def add_rival(self, rates):
        """Have m2 sell the model, too."""
        self._models["m2"] = Model(1, self.chance)
        self._models["m2"].rates = rates
        self._nursery.start_soon(self._run_node, "m2", 0)
        await pass_time(1)

    async def call(self):
        sellers = [self.world.keys[name] for name in self._models]
        order = CallOrder(MODEL, "model", lambda: sellers, REQUEST, TokenMeter)
        return await self.nodes["alice"].services[Buyer].call(order)

    async def restart(self, *names, forgets=False):
        for name in names:
            self.kill(name)
            if forgets:
                (self._folder / name / "call-totals").unlink()
        for name in names:
            self._nursery.start_soon(self._run_node, name, 0)
        await pass_time(1)

    def kill(self, name):
        self._scopes[name].cancel()
        del self.ends[name]
        self.break_links()

    def break_links(self):
        self.link_epoch += 1
        for name, end in list(self.ends.items()):
            end.on_away(self.world.keys["m1" if name == "alice" else "alice"])

    def tamper(self, frame):
        """What a cheat sends in the place of an honest frame."""
        message = messages.decode_call_message(frame)
        if isinstance(message, messages.Output):
            self.outcome.seen += (
                message.data.count(b"\n") * RATES.per_output + INPUTS * RATES.per_input
            )
        if not self.is_faulty:
            return frame
        if self.fault == "overcount" and isinstance(message, messages.Bill):
            return schema.encode(replace(message, outputs=40))
        if self.fault == "unsigned" and isinstance(message, messages.Pay):
            return None
        if self.fault == "unsigned" and isinstance(message, messages.BeginSession):
            return schema.encode(replace(message, total=self.read_tab("m1")[1]))
        return frame

    # --- the story ------------------------------------------------------------------------------

    async def _strike(self, nursery):
        chance, victim = self.chance, {"seller": "m1", "buyer": "alice"}.get(self.fault)
        self.is_faulty = True
        if victim is not None:
            self.kill(victim)
            await pass_time(chance.choice([0.1, 3, 20]))
            nursery.start_soon(self._run_node, victim)
        elif self.fault == "committee":
            self._is_ordering = False
        elif self.fault == "link":
            self.break_links()

    def start(self, nursery, callers=None):
        self._start, self._nursery = trio.current_time(), nursery
        nursery.start_soon(self._run_committee)
        for name in ("m1", "alice"):
            nursery.start_soon(self._run_node, name, callers)

    async def _let_lapse(self):
        """The term ends; perhaps the committee was away for weeks, and the seller for days."""
        if is_away := self.chance.random() < 0.5:
            self.kill("m1")
        self.skipped_ms += TERM_MS + self.chance.choice([0, 3 * GRACE_MS])
        await pass_time(1)
        if is_away:
            self.skipped_ms += GRACE_MS - 60_000
            self._nursery.start_soon(self._run_node, "m1")
        await pass_time(3)

    async def run(self):
        async with trio.open_nursery() as nursery:
            self.start(nursery)
            while self.outcome.whole < 2:
                await pass_time(0.5)
            await pass_time(self.chance.uniform(0, 2))
            await self._strike(nursery)
            await pass_time(4)
            self._is_calling = False
            await pass_time(25)
            self.outcome.unspent = self.read_cover() * MICRO - self.read_tab("alice")[0]
            self._is_ordering = True
            if self.fault not in ("overcount", "unsigned"):
                await self.call()  # honest parties go on, and then agree
            await pass_time(1)
            found = self.outcome
            found.paid, found.signed = self.read_tab("m1")[0], self.read_tab("alice")[0]
            found.on_account = self.read_account("m1").amount
            found.cover = self.read_cover() * MICRO
            await self._let_lapse()
            nursery.cancel_scope.cancel()
        self.outcome.made = self.model.made
        return self.outcome

"""The products of this node: the capabilities and models that it sells by direct call.

A direct call goes from a buyer straight to this node, without a task. A product runs the call, and
counts its units (bytes, tokens or milliseconds). The units times the product's rates give the bill.
"""

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import Protocol

import trio

from crdt.facts import OfferedCapability
from crdt.facts.tasks import FileRef
from econode.runtime.function_call import ACCEPTED_CAPABILITY
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.agents.work.context import Emit, RunContext
from node.agents.work.executor import ExecutorClosed, FailedRun
from node.calls.sold_ceiling import SoldCeiling
from node.machine.beat import read_trio_ms
from node.native.promise import NAME as NATIVE
from node.place import NodeContext
from protocols.agents.price_list import make_rates
from protocols.agents.strategies import Cost
from protocols.calls.messages import Capacity, Failure, ModelLoad, RunBid
from protocols.calls.metering import ByteMeter
from protocols.calls.rates import Rates

_CACHE_SECONDS = 0.5


class CallFailed(Exception):
    """A call ended without a result. The buyer receives `detail`, and the `report` of a model's
    server."""

    def __init__(self, failure: Failure, detail: str, code: str = "", report: bytes = b"") -> None:
        super().__init__(detail)
        self.failure = failure
        self.detail = detail
        self.code = code
        self.report = report


class Stopwatch(Protocol):
    """Measures a call that is paid by time, and freezes it."""

    @property
    def used_s(self) -> float: ...

    @property
    def is_frozen(self) -> bool: ...

    def read_ms(self) -> int:
        """The billable time."""

    def set_frozen(self, cause: str, is_frozen: bool) -> None: ...


@dataclass(slots=True)
class CallWork:
    """One call at its seller.

    The product keeps `units` (of input and output) up to date: they are billed, even if the buyer
    cancels the call after some output. `emit` sends output and counts it in `meter`. A product that
    is paid by time sets `turn`, whose stopwatch then gives the units of output.
    """

    buyer: bytes
    data: bytes
    meter: ByteMeter
    emit: Emit
    units: tuple[int, int] = (0, 0)
    turn: Stopwatch | None = None
    run: bytes = b""
    """The buyer's id for the call, if the call outlives its session."""
    limit_ms: int = 0
    """If set, this time limit replaces the allowance in the input, and the call may be frozen."""
    files: list[FileRef] = field(default_factory=list)
    """The stored files that the output names. They are kept as long as the output."""
    announce: Callable[[], Awaitable[None]] | None = None
    """Tells the buyer that a model's server has accepted the call."""
    ceiling: SoldCeiling | None = None
    """If set, a model's answer goes on only while its price stays within this ceiling."""
    discount: int = 0
    """The millionths of a credit that are taken off the price."""
    report: bytes = b""
    """The usage that a model's server has reported, as JSON."""
    update_units: Callable[[], None] = lambda: None
    """Updates `units`, `discount` and `report`, for a product that computes them only on demand."""
    yields: bool = False
    """Whether the owner's own call of a model has a low priority."""

    @property
    def has_begun(self) -> bool:
        """Whether the call has produced output or used paid time. If so, it is billed even if the
        buyer cancels it.
        """
        return bool(self.meter.size or (self.turn and self.turn.read_ms()))

    def count_units(self) -> tuple[int, int]:
        """The units so far, within the meter's bounds."""
        self.update_units()
        inputs, outputs = self.units
        return self.meter.limit(inputs, self.turn.read_ms() if self.turn else outputs)


class Product(Protocol):
    """A capability or a model, as it is sold now."""

    @property
    def name(self) -> str: ...

    @property
    def rates(self) -> Rates: ...

    @property
    def jobs(self) -> int:
        """The number of calls that can run at once."""

    def serves(self, buyer: bytes) -> bool: ...

    def make_meter(self, data: bytes) -> ByteMeter:
        """Make the meter that counts the units of a call with this input. Raises InvalidBytes."""

    async def run(self, work: CallWork) -> None:
        """Run a call, and pass its output to `work.emit`. Raises CallFailed."""


def takes_calls(offered: OfferedCapability) -> bool:
    """Whether a capability can be sold by direct call. Those that need a task's files or Python
    environment cannot.
    """
    return not offered.files and offered.name not in (NATIVE, ACCEPTED_CAPABILITY)


class ModelProduct(Product, Protocol):
    """A language model on sale. Its calls may have token limits."""

    @property
    def context(self) -> int:
        """Its context length in tokens; 0 if the server does not name it."""

    def describe_load(self, buyer: bytes) -> ModelLoad: ...


class _CapabilityProduct:
    """A capability that the node's own processes run. Its calls queue here, so that a task waits
    behind at most one of them."""

    def __init__(self, node: NodeContext, offered: OfferedCapability) -> None:
        self._executor = node.executor
        self._offers = node.services[SoldCapabilities]
        self._id = offered.id
        self._limiter = trio.CapacityLimiter(1)
        self.update(offered)

    def update(self, offered: OfferedCapability) -> None:
        self.name = offered.name
        self._posted = make_rates(self._offers.costs[self._id])
        self.pricer = self._offers.pricers.get(self._id)
        self.jobs = self._limiter.total_tokens = self._executor.get_load(self._id).workers

    @property
    def rates(self) -> Rates:
        if self.pricer is None or self.pricer.quote is None:
            return self._posted
        return make_rates(Cost(self.pricer.quote))

    def serves(self, buyer: bytes) -> bool:
        return self._offers.serves(self._id, buyer)

    def make_meter(self, data: bytes) -> ByteMeter:
        return ByteMeter(data)

    async def run(self, work: CallWork) -> None:
        if self.pricer is not None:
            self.pricer.calls.note_call(read_trio_ms())
        work.units = (len(work.data), 0)
        context = RunContext(work.buyer, emit=work.emit)
        try:
            async with self._limiter:
                outcome = await self._executor.execute(self._id, work.data, context=context)
        except ExecutorClosed:
            raise CallFailed("failed", "the seller's node is stopping") from None
        if isinstance(outcome, FailedRun):
            code = outcome.rejection or ""
            raise CallFailed("rejected" if code else "failed", outcome.detail, code)
        if rest := outcome.output[work.meter.size :]:
            await work.emit(rest)


class _FreeProduct:
    """A product without its price."""

    rates = Rates(0, 0, 0)

    def __init__(self, product: Product) -> None:
        self.name = product.name
        self.jobs = product.jobs
        self.serves = product.serves
        self.make_meter = product.make_meter
        self.run = product.run


class TimedProducts(ABC):
    """A service that sells run time by the millisecond."""

    @abstractmethod
    def make_products(self, offered: OfferedCapability) -> dict[bytes, Product]:
        """The products, by id, that sell an offered capability's run time."""


class StoredProduct(ABC):
    """A service that sells the product `id`, whose calls wait in a stored queue."""

    id: bytes

    @abstractmethod
    def make_product(self, timed: Product) -> Product | str:
        """The product, with the price and the buyers of a `timed` one; or why it is not for
        sale."""

    @abstractmethod
    def make_bid(self, buyer: bytes, posted: Rates) -> RunBid: ...

    @abstractmethod
    def accepts_rates(self, buyer: bytes, posted: Rates, named: Rates, data: bytes) -> bool:
        """Whether a call with this input may have the rates that it has `named`."""


class Products:
    """Finds the product that a buyer asks for. The feature `models` keeps `models` up to date."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self.models: dict[bytes, ModelProduct] = {}
        self._stored = node.services.list_of(StoredProduct)
        self._timed: dict[bytes, Product] = {}
        self._capabilities: dict[bytes, _CapabilityProduct] = {}
        self._cache_stamp = (-1, 0.0)

    def find(self, capability: bytes, buyer: bytes) -> Product | str:
        """Return the product for a capability's id, or a text that says why this buyer cannot
        have it.
        """
        main = self._node.main
        if main.light and not main.committee.rules.escrowed_tabs:
            return "it is a light node, which takes calls only from version 6 of the rules on"
        if refusal := self.find_refusal(buyer):
            return refusal
        self._refresh_products()
        product: Product | None = self.models.get(capability) or self._capabilities.get(capability)
        product = product or self._timed.get(capability)
        if product is None:
            if not ((stored := self.find_stored(capability)) and self._timed):
                return "it does not offer that now"
            base_product = next(iter(self._timed.values()))
            product_or_refusal = stored.make_product(base_product)
            if isinstance(product_or_refusal, str):
                return product_or_refusal
            product = product_or_refusal
        if not product.serves(buyer):
            return "it serves other buyers only"
        if (pricer := self._offers.pricers.get(capability)) and pricer.quote is None:
            return "it names no price for calls now"
        free_peers = self._offers.sharing.free
        is_free = free_peers and self.is_timed(capability) and compute_peer_id(buyer) in free_peers
        return _FreeProduct(product) if is_free else product

    def note_request(self, capability: bytes, buyer: bytes) -> bool:
        """Note a request for a quote. Returns whether the owner's code sets that quote."""
        pricer = self._offers.pricers.get(capability)
        if pricer is None or not self._offers.serves(capability, buyer):
            return False
        pricer.calls.note_request(read_trio_ms())
        return True

    def watch_own_quotes(self, listener: Callable[[], None]) -> None:
        """Call `listener` whenever the owner's code has changed a quote."""
        self._offers.on_quote.append(listener)

    def has_pricer(self, capability: bytes) -> bool:
        return capability in self._offers.pricers

    def get_own_quote(self, capability: bytes) -> int | None:
        """The price of a call that the owner's code has set; None if it has set none."""
        pricer = self._offers.pricers.get(capability)
        return None if pricer is None else pricer.quote

    def has_just_quoted(self, capability: bytes, rates: Rates) -> bool:
        """Whether the owner's code has replaced these rates only a moment ago."""
        pricer = self._offers.pricers.get(capability)
        former = None if pricer is None else pricer.get_former_quote()
        return former is not None and rates == make_rates(Cost(former))

    def find_refusal(self, buyer: bytes) -> str:
        """The reason to refuse this buyer's calls (a block or a pause); empty if there is none."""
        if buyer == self._node.key.public:
            return ""
        if self._offers.is_blocked(buyer):
            return "it serves other buyers only"
        return "its owner has paused sharing" if self._offers.suspension_reason else ""

    def choose_any(self, buyer: bytes) -> bytes:
        """The id of some product that this buyer can have; empty if there is none."""
        self._refresh_products()
        products = {**self._timed, **self.models, **self._capabilities}
        return next((id_ for id_, product in products.items() if product.serves(buyer)), b"")

    def find_timed_rate(self) -> int | None:
        """The posted price of a millisecond on one core; None if this machine sells no time."""
        self._refresh_products()
        return next((product.rates.per_output for product in self._timed.values()), None)

    def is_timed(self, capability: bytes) -> bool:
        return capability in self._timed or self.is_stored(capability)

    def is_stored(self, capability: bytes) -> bool:
        """Whether the product's calls wait in a stored queue; see `stored_calls`."""
        return self.find_stored(capability) is not None

    def find_stored(self, capability: bytes) -> StoredProduct | None:
        return next((stored for stored in self._stored if stored.id == capability), None)

    def describe_capacity(self, capability: bytes, slots: int, calls: int) -> Capacity:
        """The load of a product with so many `slots`, and direct `calls` under way."""
        executor = self._node.executor
        waiting = 0
        if self.is_stored(capability):
            calls = executor.count_busy()
            waiting = executor.admission.queue.count_waiting()
        elif self.is_timed(capability):  # tasks and other products use the same workers
            calls = max(calls, executor.count_busy())
        memory_left = executor.admission.get_unclaimed_resources()[0]
        unclaimed = max(0, memory_left)
        memory_bytes = min(executor.admission.resources.memory_bytes, unclaimed)
        return Capacity(max(0, slots - calls), max(0, calls - slots) + waiting, memory_bytes)

    def _refresh_products(self) -> None:
        """Rebuild the products from the offers, unless the cached ones are still fresh."""
        changes, expires_at = self._cache_stamp
        if changes == self._offers.changes and trio.current_time() < expires_at:
            return
        self._cache_stamp = (self._offers.changes, trio.current_time() + _CACHE_SECONDS)
        state = self._node.main.chain.state
        me = self._node.key.public
        unavailable = {
            strike.capability for strike in state.list_strikes(me) if strike.renewed_ms is None
        }
        unavailable |= self._offers.list_unable()
        previous = self._capabilities
        self._capabilities = {}
        self._timed = {}
        for offered in (
            offer for offer in self._offers.list_offered() if offer.id not in unavailable
        ):
            for service in self._node.services.list_of(TimedProducts):
                self._timed |= service.make_products(offered)
            if takes_calls(offered):
                product = previous.get(offered.id) or _CapabilityProduct(self._node, offered)
                product.update(offered)
                self._capabilities[offered.id] = product

"""The capabilities that this node sells, with their prices, judges and allowed buyers.

They come from config.toml, or are "loans": capabilities that another program of the owner
(`econode serve`) provides for as long as it runs. A loan ends when it is withdrawn or its program
has gone. The node then stops bidding for it, but keeps it until the tasks already won have ended.

A missed renewal does not show that the program has gone: it, or this node, may only be slow. So
while the program's port is open, the loan is "late". It stays offered, but takes no new task.

A capability is a type of task, and its judge is a program that scores its results. The capability
`native` runs buyers' own functions. A trial is a rerun of checked tasks, which shows whether this
machine gives the accepted results.
"""

import logging
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

import msgspec
import trio

from crdt.facts import OfferedCapability
from crdt.facts.resources import SERVED_MAX
from econode.agents.pricing import BY_PROGRAM
from node.agents.pricing.pricer import Pricer
from node.agents.pricing.sources import PriceSource, ProgramSource, StrategySource
from node.agents.work.admission import RunAdmission, read_resources
from node.agents.work.executor import CallLimits, CapabilityExecutor
from node.agents.work.health import is_port_closed
from node.home import config
from node.home.buyers import parse_buyers
from node.home.capability import CapabilitySpec, make_judge, make_spec, pair_judges
from node.home.config import Config
from node.home.own_strategies import choose_strategy
from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.gpus import list_gpus
from node.native.promise import TARGET
from node.scripts.forms import FUELLED
from node.text.tolerances import encode_tolerance
from protocols.agents.samples import SampleDigests
from protocols.agents.strategies import STRATEGIES, Cost, Strategy
from protocols.genesis import PPM
from protocols.ledger.checking import WAYS
from protocols.ledger.state import EconomyState
from protocols.ledger.task_model import Task
from protocols.tasks.forecast.learner import Learner

logger = logging.getLogger("econode.agent")

LEASE_SECONDS = 5.0
"""A loan that has not been renewed for this long is late, and its program's port is probed."""
LATE_SECONDS_MAX = 60.0
"""A program counts as gone once its loan has been late for this long, even if its port is open."""
LOOK_SECONDS = 0.5
"""The interval at which ended loans are cleaned up."""


@dataclass(slots=True)
class Loan:
    """A capability that another program provides. Its port is probed at `until` (trio's clock),
    unless the program renews it before.
    """

    item: config.CapabilityConfig
    spec: CapabilitySpec
    judge: CapabilitySpec | None
    jobs: int
    """The number of runs that the program can serve at once."""
    until: float
    is_withdrawn: bool = False
    is_lost: bool = False
    """Whether the program counts as gone."""
    probes: int = 0
    """How often its port was found open since the last renewal. The node counts probes instead of
    seconds, so that the time in which it stood still itself is not held against the program."""
    limits: CallLimits | None = None
    sample: SampleDigests | None = None

    @property
    def is_late(self) -> bool:
        return self.probes > 0

    def renew(self) -> None:
        self.until = trio.current_time() + LEASE_SECONDS
        self.is_lost = False
        self.probes = 0


class SoldCapabilities:
    """The node's offers in all committees. `states` returns the committees' states."""

    def __init__(
        self,
        settings: Config,
        executor: CapabilityExecutor,
        me: bytes,
        states: Callable[[], list[EconomyState]],
    ) -> None:
        self._agent_settings = settings.agent
        self._executor = executor
        self._me = me
        self._states = states
        self._specs: dict[bytes, CapabilitySpec] = {}
        self._costs: dict[bytes, Cost] = {}
        self._strategies: dict[bytes, Strategy] = {}
        self._judges: dict[bytes, bytes | None] = {}
        self.loans: dict[str, Loan] = {}
        """The current loans, by the capability's name."""
        self.changes = 0
        """Counts the changes to the offers, such as a loan that begins or a trial that ends."""
        self.rerun_entries: dict[bytes, config.CapabilityConfig] = {}
        """The config entries of the capabilities that checkers rerun, by id."""
        self.is_withheld: Callable[[bytes], bool] = lambda _: False
        """Says whether a capability must not be offered, because its trial is pending or failed."""
        self.learners: dict[bytes, Learner] = {}
        """The price learner of each capability that is priced by run time."""
        self.pricers: dict[bytes, Pricer] = {}
        """The pricer of each capability whose prices the owner's code sets."""
        self.pricer_added = trio.Event()
        self.on_quote: list[Callable[[], None]] = []
        """The functions to call when a pricer's quote for calls has changed."""
        self.asks: dict[bytes, Cost] = {}
        """The price to publish for each capability with a pricer."""
        self.owner_rates: dict[bytes, int] = {}
        """The owner's price per second for each capability with a learner, before any learning."""
        self.on_demand: dict[bytes, config.CapabilityConfig] = {}
        """The entries that are offered only while buyers signal demand for them, by id."""
        self.is_closed = False
        self.suspension_reason = ""
        """Why the owner has suspended all offers; empty if they are not suspended."""
        self.sharing = settings.sharing
        """The owner's present settings, which the feature `sharing` keeps up to date."""
        self.own_machines: frozenset[bytes] = frozenset()
        """The owner's other machines, which may run functions whatever `buyers` says."""
        self.is_blocked: Callable[[bytes], bool] = lambda _: False
        self._are_functions_off = False
        self.is_discovering = False
        """Whether the node, just started, still discovers capabilities that it may `add`."""
        self._sized_settings = settings
        self.resources = read_resources(settings)
        self.buyers: dict[bytes, frozenset[bytes]] = {}
        """By capability, the only accounts that are served; without an entry all are."""
        executor.admission = RunAdmission(self.resources, self.serves, list_gpus())
        pairs = pair_judges(settings, list_capabilities)
        for item, (spec, judge) in zip(settings.capability, pairs, strict=True):
            self._judges[spec.id] = None if judge is None else judge.id
            self._restrict_buyers(item, spec)
            if settings.agent.enabled:
                self._register(item, spec)
                if item.on_demand:
                    self.on_demand[spec.id] = item
        self.without_demand = set(self.on_demand)
        """The ids of the on-demand capabilities that no buyer asks for now."""

    @property
    def costs(self) -> Mapping[bytes, Cost]:
        """Prices by capability. Like `strategies` and `judges`, it changes with the loans."""
        return self._costs

    @property
    def strategies(self) -> Mapping[bytes, Strategy]:
        """The bidding strategy of each capability."""
        return self._strategies

    @property
    def judges(self) -> Mapping[bytes, bytes | None]:
        """For each capability, the id of the capability that scores its results, or None."""
        return self._judges

    def has_capacity(self, item: config.CapabilityConfig) -> bool:
        """Whether the node's offer can hold `item`, within its limits on capabilities and
        buyers.
        """
        buyer_count = sum(map(len, self.buyers.values())) + len(parse_buyers(item.buyers) or ())
        return len(self._specs) < config.CAPABILITIES_MAX and buyer_count <= SERVED_MAX

    def add(self, item: config.CapabilityConfig) -> None:
        """Offer a further capability, which has no judge, until the node stops. It is treated like
        an entry of config.toml.
        """
        spec = make_spec(item)
        self._judges[spec.id] = None
        self._restrict_buyers(item, spec)
        self._register(item, spec)
        if item.on_demand:
            self.on_demand[spec.id] = item
            self.without_demand.add(spec.id)
        self.changes += 1
        self._executor.add(spec)

    def offers_functions(self) -> bool:
        """Whether the owner shares the machine for others' functions."""
        return not self._are_functions_off and any(map(self.is_function, self._specs))

    def is_function(self, capability: bytes) -> bool:
        return capability in self._specs and self._specs[capability].target == TARGET

    def _is_switched_off(self, capability: bytes) -> bool:
        return self._are_functions_off and self.is_function(capability)

    async def switch_functions(self, entries: Sequence[config.CapabilityConfig]) -> None:
        """Offer these config entries of `native` from now on, each to the buyers that it lists.

        If `entries` is empty, withdraw all versions of `native`.
        """
        before = self.offers_functions(), dict(self.buyers)
        for item in entries:
            if (spec := make_spec(item)).id not in self._specs:
                await self._executor.prepare_for(spec)
                self.add(item)
        by_name = {item.name: item for item in entries}
        self._are_functions_off = not entries
        for spec in self._specs.values():
            if spec.target == TARGET and spec.name in by_name:
                self.buyers.pop(spec.id, None)
                self._restrict_buyers(by_name[spec.name], spec)
        if before != (self.offers_functions(), self.buyers):
            self.note_change()

    def resize(self, settings: Config) -> None:
        """Offer the cores and memory of these new settings."""
        self._sized_settings = settings
        self.resources = read_resources(settings)
        self._executor.admission.resize(self.resources, list_gpus())
        self.note_change()

    def recount_gpus(self) -> None:
        self.resize(self._sized_settings)

    def post_price(self, capability: bytes, second_price: int) -> None:
        """Replace a capability's price per second with a learnt one."""
        self._costs[capability] = replace(self._costs[capability], second_price=second_price)
        self.note_change()

    def get_name(self, capability: bytes) -> str | None:
        spec = self._specs.get(capability)
        return None if spec is None else spec.name

    def is_priced(self, capability: bytes) -> bool:
        """Whether the capability is registered, and any code that prices it has been asked once."""
        pricer = self.pricers.get(capability)
        return capability in self._specs and (pricer is None or pricer.is_ready)

    def serves(self, capability: bytes, buyer: bytes) -> bool:
        """Whether this node is willing to run this capability or judge for `buyer`.

        A run without a buyer is treated like a run for an account that no `buyers` list names.
        """
        if buyer == self._me:
            return True
        if self.is_blocked(buyer) or self._is_switched_off(capability):
            return False
        if buyer in self.own_machines and self.is_function(capability):
            return True
        return all(
            buyer in allowed_buyers
            for id_, allowed_buyers in self.buyers.items()
            if capability in (id_, self._judges[id_])
        )

    def serves_functions(self, buyer: bytes) -> bool:
        return any(self.is_function(id_) and self.serves(id_, buyer) for id_ in self._specs)

    def close(self) -> None:
        """Withdraw all offers, because the node is stopping."""
        self.is_closed = True
        self.note_change()

    def list_offered(self) -> tuple[OfferedCapability, ...]:
        """The capabilities to offer now."""
        is_healthy = self._executor.health.is_offered
        return tuple(
            OfferedCapability(
                spec.id,
                spec.name,
                spec.version,
                spec.verification,
                spec.form or msgspec.UNSET,
                packs=_accepts_packs(spec) or msgspec.UNSET,
                tolerance=encode_tolerance(spec.tolerance),
                second_price=self._costs[spec.id].second_price or msgspec.UNSET,
                files=spec.stages_files or msgspec.UNSET,
            )
            for spec in self._specs.values()
            if self._is_available(spec.id, is_healthy)
        )

    def list_away(self) -> frozenset[bytes]:
        """The ids of the capabilities not to bid for now."""
        return self.list_unable() | {loan.spec.id for loan in self.loans.values() if loan.is_late}

    def list_unable(self) -> frozenset[bytes]:
        """The ids of the capabilities that cannot run now. A late program may be only slow, and a
        call has no deadline that it could miss."""
        is_healthy = self._executor.health.can_run
        return frozenset(id_ for id_ in self._specs if not self._is_available(id_, is_healthy))

    def _is_available(self, capability: bytes, is_healthy: Callable[[bytes], bool]) -> bool:
        """Whether the capability is available, and it and its judge pass the check `is_healthy`."""
        loans = self.loans.values()
        if self.is_closed or self.suspension_reason or self._is_switched_off(capability):
            return False
        if capability in self.without_demand or self.is_withheld(capability):
            return False
        if capability in self.pricers and not self.pricers[capability].is_ready:
            return False
        if any(loan.spec.id == capability and not self.is_running(loan) for loan in loans):
            return False
        judge = self._judges[capability]
        return is_healthy(capability) and (judge is None or is_healthy(judge))

    # --- loans --------------------------------------------------------------------------------

    def is_running(self, loan: Loan) -> bool:
        return not (loan.is_withdrawn or loan.is_lost)

    def lend(
        self, item: config.CapabilityConfig, jobs: int, limits: CallLimits | None = None
    ) -> Loan:
        """Offer the service `item` for LEASE_SECONDS; the program repeats the call to renew it.

        A loan of the same name is renewed, or replaced if its settings differ.
        """
        loan = self.loans.get(item.name)
        if loan is not None and (loan.item, loan.limits) == (item, limits):
            is_plain_renewal = self.is_running(loan) and loan.jobs == jobs
            loan.jobs = jobs
            loan.is_withdrawn = False
            loan.renew()
            if not is_plain_renewal:
                self._start_loan(loan)
            return loan
        if loan is not None:
            self._remove_loan(loan)
        spec = make_spec(item)
        expires_at = trio.current_time() + LEASE_SECONDS
        loan = self.loans[item.name] = Loan(item, spec, make_judge(item, spec), jobs, expires_at)
        loan.limits = limits
        self._judges[spec.id] = None if loan.judge is None else loan.judge.id
        self._restrict_buyers(item, spec)
        self._register(item, spec)
        self._start_loan(loan)
        return loan

    def make_cost(self, item: config.CapabilityConfig) -> Cost:
        return make_cost(self._agent_settings, item)

    def withdraw(self, loan: Loan) -> int:
        """Stop offering a loan, and return the number of its tasks under way.

        The node waits for the results of those tasks for as long as the lending program repeats
        this call.
        """
        was_withdrawn = loan.is_withdrawn
        loan.is_withdrawn = True
        loan.renew()
        if not was_withdrawn:
            self.note_change()
        return self._clean_up_loan(loan)

    def count_under_way(self, loan: Loan) -> int:
        """The number of the loan's tasks that this node may still have to work on, or that of its
        runs if that is higher: calls are no tasks."""
        is_lent = any(spec.id == loan.spec.id for spec in self._executor.list_specs())
        runs = self._executor.get_load(loan.spec.id).held if is_lent else 0
        tasks = sum(
            task.capability == loan.spec.id and is_involved(task, self._me)
            for state in self._states()
            for task in state.books.tasks.values()
        )
        return max(tasks, runs)

    async def run(self) -> None:
        """Probe the programs that have not renewed, and clean up ended loans, until cancelled."""
        while True:
            await await_beat(LOOK_SECONDS)
            for loan in list(self.loans.values()):
                if not loan.is_lost and trio.current_time() >= loan.until:
                    await self._probe(loan)
            for loan in list(self.loans.values()):
                if not self.is_running(loan):
                    self._clean_up_loan(loan)

    async def _probe(self, loan: Loan) -> None:
        """Decide whether the program of a loan that was not renewed is late, or has gone."""
        until = loan.until
        is_closed = await is_port_closed(str(loan.item.target))
        if loan.until != until or self.loans.get(loan.item.name) is not loan:
            return  # it was renewed, replaced or removed meanwhile
        if is_closed or loan.probes * LEASE_SECONDS >= LATE_SECONDS_MAX:
            loan.is_lost = True
            logger.warning(
                "capability %s is offered no longer: the program that did its work has gone",
                loan.spec.name,
                extra=about("loan_lost", capability=loan.spec.id),
            )
            self.note_change()
            return
        if not loan.is_late:
            logger.info(
                "capability %s gets no new tasks until its program answers again",
                loan.spec.name,
                extra=about("loan_late", capability=loan.spec.id),
            )
        loan.probes += 1
        loan.until = trio.current_time() + LEASE_SECONDS

    def _clean_up_loan(self, loan: Loan) -> int:
        """Forget an ended loan once it has no tasks under way; returns their number."""
        under_way = self.count_under_way(loan)
        if not under_way:
            self._remove_loan(loan)
        elif loan.is_lost and loan.is_withdrawn:
            self._stop_loan(loan)  # the program is gone: let other sellers do the work soon
        return under_way

    def note_change(self) -> None:
        """Have the node update its offers in all committees at once."""
        self.changes += 1
        self._executor.health.tell_change()

    def _start_loan(self, loan: Loan) -> None:
        self.changes += 1
        for spec in (loan.judge, loan.spec):
            if spec is not None:
                self._executor.lend(spec, loan.jobs, loan.limits)

    def _stop_loan(self, loan: Loan) -> None:
        for spec in (loan.spec, loan.judge):
            if spec is not None:
                self._executor.take_back(spec.id)

    def _remove_loan(self, loan: Loan) -> None:
        self._stop_loan(loan)
        del self.loans[loan.item.name]
        for table in (self._specs, self._costs, self._strategies, self._judges, self.rerun_entries):
            table.pop(loan.spec.id, None)
        self.buyers.pop(loan.spec.id, None)
        self.learners.pop(loan.spec.id, None)
        if pricer := self.pricers.pop(loan.spec.id, None):
            pricer.lifetime.cancel()
            del self.asks[loan.spec.id]

    def _restrict_buyers(self, item: config.CapabilityConfig, spec: CapabilitySpec) -> None:
        if (allowed_buyers := parse_buyers(item.buyers)) is not None:
            self.buyers[spec.id] = allowed_buyers

    def _register(self, item: config.CapabilityConfig, spec: CapabilitySpec) -> None:
        cost = make_cost(self._agent_settings, item)
        self._specs[spec.id] = spec
        self._costs[spec.id] = cost
        if rate := cost.second_price:
            self.learners[spec.id] = Learner(self._me, rate)
            self.owner_rates[spec.id] = rate
        if WAYS[spec.verification].reruns:
            self.rerun_entries[spec.id] = item
        strategy = choose_strategy(self._agent_settings, item)
        if strategy in STRATEGIES:
            self._strategies[spec.id] = STRATEGIES[strategy]
            return
        source: PriceSource = (
            ProgramSource(str(item.target))
            if strategy == BY_PROGRAM
            else StrategySource(strategy, spec.id, cost.margin_ppm)
        )
        pricer = self.pricers[spec.id] = Pricer(spec, cost, source)
        self._strategies[spec.id] = pricer.ask
        self.asks[spec.id] = Cost(pricer.ask.price)
        self.pricer_added.set()


def _accepts_packs(spec: CapabilitySpec) -> bool:
    """Whether one task of this capability may hold many inputs."""
    return WAYS[spec.verification].takes_packs or spec.tolerance is not None


def is_involved(task: Task, me: bytes) -> bool:
    """Whether the account `me` may still win the task, or has to run or check it.

    An account that was invited to bid counts, because its bid may still be on its way.
    """
    if task.stage in ("bid_commit", "bid_reveal"):
        bid = task.bids.get(me)
        return me in task.waiting if bid is None else bid.commitment is not None
    return task.stage not in ("queued", "acceptance") and me in (task.executor, *task.verifiers)


def list_capabilities(settings: Config) -> list[CapabilitySpec]:
    """The specifications of the capabilities in the config."""
    return [make_spec(item) for item in settings.capability]


def make_cost(agent: config.AgentConfig, item: config.CapabilityConfig) -> Cost:
    """A capability's prices: those of its own entry, with [agent] for the defaults."""

    def with_default(own: int | None, default: int) -> int:
        return default if own is None else own

    rate = item.price_per_run_second
    if rate is None:
        rate = agent.price_per_run_second if item.price_base is None else 0
    if choose_strategy(agent, item) not in ("cost_plus", "truthful"):
        rate = 0
    return Cost(
        with_default(item.price_base, agent.price_base),
        with_default(item.price_per_kib, agent.price_per_kib),
        with_default(item.margin_ppm, agent.margin_ppm),
        item.price_per_second or 0,
        sells_fuel=item.target in FUELLED,
        per_mib=with_default(item.price_per_mib, agent.price_per_mib),
        second_price=max(1, round(rate * PPM)) if rate else 0,
    )

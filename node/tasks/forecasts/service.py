"""Keeps the history of one committee's tasks, and forecasts run times and demand from it."""

from collections import Counter
from collections.abc import Iterator
from math import ceil

import trio
from msgspec.structs import replace

from crdt.facts import TaskTerms, load_own_fact
from econode.formats.fuel import RATES
from econode.formats.pack_format import compute_item_bytes
from econode.runtime.function_call import ACCEPTED_CAPABILITY, CAPABILITY
from node.machine.beat import await_beat
from node.pbft.listeners import Woken
from node.place import Place
from node.service_set import Sample
from protocols.ledger.eligibility import list_eligible
from protocols.pbft.clock import STALE_MS_MAX
from protocols.step import BatchToStore
from protocols.tasks.forecast.history import INTERVAL_MS, KINDS, CapabilityStats, TaskStatistics
from protocols.tasks.quotes import SellerSupply

REPLAYED_FACTS_MAX = 1_000
"""How many of the newest facts (ledger events) of each kind are read back at startup."""
UNKNOWN_RUN_US = 1_000_000
_POLL_SECONDS = 30.0
_ARBITRARY_CODE_CAPABILITIES = (*RATES, CAPABILITY, ACCEPTED_CAPABILITY)


class Forecasts(Woken):
    """Tracks one committee's tasks, to estimate run times and the demand for each capability.

    A light node, which holds no copy of the log, knows only its own tasks.
    """

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._me = place.node.key.public
        self._history = TaskStatistics(self._me)

    async def load(self) -> None:
        ledger = self._place.node.ledger
        history = TaskStatistics(self._me)
        rows = []
        for kind in KINDS:
            tag = str(kind.__struct_config__.tag)
            rows += await ledger.read_facts(
                self._place.id, count_max=REPLAYED_FACTS_MAX, kind=tag, newest_first=True
            )

        def replay() -> None:
            for row in sorted(rows, key=lambda fact_row: (fact_row.position, fact_row.item)):
                history.apply([load_own_fact(row.data)], row.time_ms)

        await trio.to_thread.run_sync(replay)
        self._history = history

    async def run(self) -> None:
        """Periodically set how many worker processes this node keeps ready, to match its share of
        the forecast demand. Only the founding committee's instance does this.
        """
        place = self._place
        while place.id == place.node.main_id:
            await await_beat(_POLL_SECONDS)
            self._history.pass_time(place.estimate_agreed_ms())
            books = place.chain.state.books
            busy_workers = 0.0
            for offer in place.chain.state.get_offer(self._me) or ():
                if stats := self._history.stats.get(offer.id):
                    needed_workers = _forecast_busy_workers(stats)
                    sellers = list_eligible(books, offer.id, b"", None)
                    busy_workers += needed_workers / max(1, len(sellers))
            place.node.executor.keep_workers(ceil(busy_workers))

    def on_executed(self, executed: BatchToStore) -> None:
        if facts := executed.find(*KINDS):
            self._history.apply(facts, self._estimate_execution_ms(executed.time_ms))

    def _estimate_execution_ms(self, batch_ms: int) -> int:
        """Estimate when a batch was executed; its own timestamp is too coarse for short tasks."""
        return min(self._place.estimate_agreed_ms(), batch_ms + 2 * STALE_MS_MAX)

    def find(self, capability: bytes) -> CapabilityStats | None:
        return self._history.stats.get(capability)

    def add_run_time(
        self,
        terms: TaskTerms,
        supply: SellerSupply,
        capability: bytes,
        size: int | None,
        named_us: int = 0,
    ) -> TaskTerms:
        """Return a task's `terms` with the expected run time of one input, if sellers price by
        time.

        The time is `named_us`, or else comes from this node's earlier tasks of the capability.
        Earlier tasks are ignored for capabilities that run the buyer's own code, because there one
        job's times say nothing about the next.
        """
        if terms.votes or not supply.has_time_prices():
            return terms
        run_us = named_us
        agents = self._place.chain.state.books.agents
        if not run_us and (stats := self.find(capability)):
            agent = agents.get(supply.sellers[0].key)
            names = (
                {offer.name for offer in agent.capabilities if offer.id == capability}
                if agent
                else set()
            )
            run_us = (
                stats.own.find_run_us(size) if names.isdisjoint(_ARBITRARY_CODE_CAPABILITIES) else 0
            )
        return replace(terms, run_us=run_us) if run_us else terms

    def list_samples(self) -> Iterator[Sample]:
        """Yield the metrics of waiting work and forecast demand.

        They cover the capabilities that this node offers, or that had tasks lately.
        """
        place = self._place
        stats = self._history.stats
        if place.light:
            return
        state = place.chain.state
        inputs = Counter[tuple[bytes, int, int]]()  # by capability, size bucket and run time
        self._history.pass_time(place.estimate_agreed_ms())
        names = {
            offer.id: offer.name
            for agent in state.books.agents.values()
            for offer in agent.capabilities
        }
        reported = {*stats, *(offer.id for offer in state.get_offer(self._me) or ())} & names.keys()
        waiting_seconds = {names[capability]: 0.0 for capability in reported}
        busy_workers = dict(waiting_seconds)
        for task in state.books.tasks.values():
            if task.executor is None and not task.verifiers and task.capability in reported:
                size = compute_item_bytes(task.input_bytes, task.items)
                # A task with one input that is billed by run time must state a run time even if the
                # buyer knows none, so its stated time is ignored.
                stated_us = 0 if task.is_metered and task.items == 1 else task.terms.run_us or 0
                inputs[task.capability, size.bit_length(), stated_us] += task.items
        for (capability, size_bits, run_us), count in inputs.items():
            bucket_bytes_max = (1 << size_bits) - 1
            item_us = run_us or _guess_run_us(stats.get(capability), bucket_bytes_max)
            waiting_seconds[names[capability]] += count * item_us / 1e6
        for capability in reported & stats.keys():
            busy_workers[names[capability]] += _forecast_busy_workers(stats[capability])
        for name, seconds in waiting_seconds.items():
            yield "econode_work_waiting_seconds", (place.name, name), seconds
            yield "econode_demand_forecast", (place.name, name), busy_workers[name]


def _guess_run_us(stats: CapabilityStats | None, size: int | None = None) -> int:
    if stats is None:
        return UNKNOWN_RUN_US
    return stats.public.find_run_us(size) or stats.public.find_run_us() or UNKNOWN_RUN_US


def _forecast_busy_workers(stats: CapabilityStats) -> float:
    return stats.demand.forecast * _guess_run_us(stats) / (1_000 * INTERVAL_MS)

"""Chooses the server for a request to a model, by its expected finish and its price.

A request waits at its buyer while the best server is busy, and so can take whichever slot comes
free first. See docs/adr/0112-routing-models.md.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from crdt.reputation import PPM
from protocols.calls.messages import ModelLoad
from protocols.calls.routing import SPREAD_FACTOR, CallExperience

OVERHEAD_TOKENS = 256
"""A server's fixed time for a request counts as that of so many tokens of input."""
_FLOOR_MS = 1_000
"""Added to each expected time, so that a few milliseconds cannot outweigh a price."""
_WAIT_WEIGHT = 2
"""How much more queueing time counts than generating time, during which a user can read."""
_CACHE_SPEEDUP = 10
_USUAL_OUTPUTS = 256
_PREFERENCE_FACTOR = 2
"""The owner's server, and one that has the conversation cached, may be so many times slower."""


@dataclass(frozen=True, slots=True)
class ServerCandidate:
    """A server that could take the request. The owner's has no `price`."""

    record: CallExperience
    load: ModelLoad
    price: int | None
    earlier: int = 0
    """The older requests that wait for this server at the same buyer."""

    def count_ahead(self) -> int:
        """The calls that must end before this one can begin."""
        return max(0, self.load.others + self.record.under_way + self.earlier + 1 - self.load.slots)

    def estimate_wait_ms(self) -> int:
        return self.count_ahead() * self.load.call_ms // self.load.slots


@dataclass(frozen=True, slots=True)
class ModelDemand:
    """A request's likely input and longest output, its wait, and its conversation's server.

    One that `yields` never joins a server's queue."""

    inputs: int
    outputs: int
    waited_ms: int = 0
    previous_server: bytes | None = None
    yields: bool = False


def read_load(record: CallExperience) -> ModelLoad:
    """A seller's load. One that states none counts as idle and unmeasured."""
    if record.quote is not None and record.quote.load:
        return record.quote.load
    return ModelLoad(max(1, record.window // 2), 0, 0, 0, 0)


def list_unpaused(candidates: Sequence[ServerCandidate], now_ms: int) -> list[ServerCandidate]:
    """The servers that are not paused after a failure, or all servers if every one is paused."""
    unpaused = [server for server in candidates if server.record.paused_until_ms <= now_ms]
    return unpaused or list(candidates)


def choose_server(
    candidates: Sequence[ServerCandidate], demand: ModelDemand, now_ms: int
) -> tuple[CallExperience, bool]:
    """The best server, and whether the request goes there now or waits for a change of load."""
    available = list_unpaused(candidates, now_ms)
    best = min(available, key=lambda server: _rank(server, available, demand, now_ms))
    if best.record.under_way >= best.record.window:
        return best.record, False
    # After this wait, queue at the server; otherwise other buyers would take each free slot.
    wait_ms_max = _FLOOR_MS + 2 * best.load.call_ms // best.load.slots
    is_overdue = demand.waited_ms >= wait_ms_max and all(
        server.count_ahead() for server in available
    )
    is_unrivalled = all(server is best or _costs_far_more(server, best) for server in available)
    may_queue = (is_overdue or is_unrivalled) and not (best.earlier or demand.yields)
    return best.record, may_queue or not best.count_ahead()


def _costs_far_more(one: ServerCandidate, other: ServerCandidate) -> bool:
    return other.price is not None and (one.price or 0) > SPREAD_FACTOR * other.price


def _rank(
    candidate: ServerCandidate, rivals: Sequence[ServerCandidate], demand: ModelDemand, now_ms: int
) -> int:
    """The expected finish, weighted by price; lower is better."""
    is_cached = candidate.record.seller == demand.previous_server
    markup_ppm = _compute_relative_price_ppm(candidate, rivals, now_ms)
    if is_cached and markup_ppm <= SPREAD_FACTOR * PPM:
        markup_ppm = min(markup_ppm, PPM) // _PREFERENCE_FACTOR
    inputs = demand.inputs // _CACHE_SPEEDUP if is_cached else demand.inputs
    # An unmeasured server counts as the fastest, so that it gets measured.
    input_us = candidate.load.input_us or _find_lowest_measured(
        [server.load.input_us for server in rivals]
    )
    output_us = candidate.load.output_us or _find_lowest_measured(
        [server.load.output_us for server in rivals]
    )
    outputs = min(demand.outputs, _estimate_outputs(rivals))
    work_ms = ((inputs + OVERHEAD_TOKENS) * input_us + outputs * output_us) // 1000
    wait_ms = 0
    if candidate.count_ahead():
        # The longer a wait has lasted, the less the average says about its end.
        wait_ms = candidate.estimate_wait_ms() + demand.waited_ms + candidate.count_ahead()
    return markup_ppm * (_FLOOR_MS + work_ms) + PPM * _WAIT_WEIGHT * wait_ms


def _estimate_outputs(servers: Sequence[ServerCandidate]) -> int:
    """Estimate an answer's tokens from recent calls; requests often name far higher limits."""
    loads = (server.load for server in servers if server.load.output_us)
    return min([_USUAL_OUTPUTS, *(1000 * load.call_ms // load.output_us for load in loads)])


def _compute_relative_price_ppm(
    candidate: ServerCandidate, rivals: Sequence[ServerCandidate], now_ms: int
) -> int:
    if candidate.price is None:
        return PPM // _PREFERENCE_FACTOR
    lowest = min(
        server.record.weigh(server.price, now_ms) for server in rivals if server.price is not None
    )
    return PPM * candidate.record.weigh(candidate.price, now_ms) // lowest


def _find_lowest_measured(measured: Sequence[int]) -> int:
    return min(filter(None, measured), default=0)

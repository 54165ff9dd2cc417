"""Chooses who serves a model request: the owner's own server, or one of the sellers."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from itertools import takewhile

from node.machine.beat import read_trio_ms
from node.models.fit import ModelCopy, grade_sources
from node.models.judging.steering import Steering
from node.models.upstream import SoldModel
from protocols.calls import routing
from protocols.calls.messages import WATCH_MS
from protocols.calls.metering import TokenMeter
from protocols.calls.routing import CallExperience
from protocols.models.model_routing import (
    ModelDemand,
    ServerCandidate,
    choose_server,
    list_unpaused,
    read_load,
)


class OwnServerChosen(Exception):
    """Raised to end the search for a seller, because the owner's own server takes the request."""


class ServerChoice:
    """Picks the server for one request.

    `own` is the owner's model while it may still take the request. `is_asking` says whether new
    quotes are about to arrive. A request that `yields` takes only a slot that no other wants."""

    def __init__(
        self,
        meter: TokenMeter,
        sources: Mapping[bytes, ModelCopy],
        me: bytes,
        own: SoldModel | None,
        is_asking: Callable[[], bool],
        steering: Steering | None = None,
        yields: bool = False,
    ) -> None:
        self.yields = yields
        self._steering = steering
        self.sellers = sources.keys() - {me}
        self.own = own if me in sources else None
        self._me = me
        self._model = meter.request.model
        self._are_quotes_pending = is_asking
        self._grades = grade_sources(meter, sources)
        if self.own is not None and not self.own.context:
            # Ollama tells a context only once the model is loaded, and a rejection fails over.
            missing_abilities, _ = self._grades[me]
            self._grades[me] = missing_abilities, 0
        self._input_tokens = meter.estimate_inputs()
        self._output_tokens_max = meter.outputs_max
        self._needs_slot = meter.path != "tokenize"
        self._began_ms = read_trio_ms()
        self._queue: list[ServerChoice] = []
        self._awaited_seller: bytes | None = None

    @contextmanager
    def join_queue(self, queue: list[ServerChoice]) -> Iterator[None]:
        """During the block, let the older requests in `queue` go first."""
        self._queue = queue
        queue.append(self)
        try:
            yield
        finally:
            queue.remove(self)

    def is_own_best(self) -> bool:
        """Whether no seller need be asked: the owner's server suits as well as any, and is free."""
        if (own := self._describe_own()) is None:
            return False
        has_free_slot = not (self._needs_slot and own.count_ahead())
        return not self.sellers or (
            has_free_slot and self._grades[self._me] == min(self._grades.values())
        )

    def choose(
        self,
        priced: Sequence[tuple[CallExperience, int]],
        now_ms: int,
        previous_seller: bytes | None,
    ) -> CallExperience | None:
        """Return the seller to call now, or None to keep waiting. Raises OwnServerChosen."""
        self._awaited_seller = None
        if not self._needs_slot:
            return routing.choose(priced, now_ms)
        if not priced:
            return None
        is_stale = any(now_ms >= record.quoted_ms + WATCH_MS for record, _ in priced)
        if is_stale and len(self._grades) > 1 and self._are_quotes_pending():
            return None
        candidates = [ServerCandidate(record, read_load(record), price) for record, price in priced]
        if (own := self._describe_own()) is not None:
            candidates.append(own)
        candidates = list_unpaused(candidates, now_ms)
        best_grade = min(self._grades[candidate.record.seller] for candidate in candidates)
        suited = [
            candidate
            for candidate in candidates
            if self._grades[candidate.record.seller] == best_grade
        ]
        waited_ms = now_ms - self._began_ms
        demand = ModelDemand(
            self._input_tokens, self._output_tokens_max, waited_ms, previous_seller, self.yields
        )
        in_turn = sorted(self._queue, key=lambda choice: choice.yields)
        older = takewhile(lambda choice: choice is not self, in_turn)
        waiting_by_seller = Counter(
            choice._awaited_seller for choice in older if choice._model == self._model
        )
        suited = [
            replace(candidate, earlier=waiting_by_seller[candidate.record.seller])
            for candidate in suited
        ]
        pick = partial(choose_server, demand=demand, now_ms=now_ms)
        record, is_due = self._steering.choose(suited, pick) if self._steering else pick(suited)
        if not is_due:
            # With one server there is nothing to choose.
            self._awaited_seller = record.seller if len(suited) > 1 or self.yields else None
            return None
        if record.seller == self._me:
            raise OwnServerChosen
        return record

    def _describe_own(self) -> ServerCandidate | None:
        if self.own is None:
            return None
        calls = self.own.slots.count_calls(self._me)
        record = CallExperience(self._me, window=calls + 1, under_way=calls)
        return ServerCandidate(record, self.own.describe_load(self._me), None)

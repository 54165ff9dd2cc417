"""Passes a buyer's request to the seller's OpenAI-compatible server, and its answer back.

A call's meter holds the most tokens that its buyer pays for, but the server may use more.
`Shortfalls` records such unpaid tokens for each buyer. A buyer with too many is no longer trusted,
and its calls get strict limits.
"""

from collections.abc import AsyncIterator
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    nullcontext,
)
from dataclasses import dataclass, field
from functools import partial

import httpx
import msgspec
import trio

from node.calls.products import CallFailed, CallWork
from node.models import dialects
from node.models.capacity import measure_footprint
from node.models.forwarding import ask_for_stream, make_openai_request
from node.models.message_forwarding import (
    MessageRoute,
    make_chat_request,
    make_messages_request,
)
from node.models.message_reading import MessageReader
from node.models.nesting import Json
from node.models.overflow import check_length
from node.models.pacing import AnswerPricer
from node.models.prefixes import CACHING_ENGINES, RecentPrompts
from node.models.reading import ResponseReader, read_body
from node.models.schemas import ModelOfferRequest, ServedModel
from node.models.server_errors import explain_error
from node.models.slots import SlotRules, Slots
from node.models.speed import ModelSpeed
from node.models.usage import TokenCounter
from node.text.causes import name_cause
from protocols.calls.limits import Shortfalls, find_lowest_limits
from protocols.calls.messages import ModelLoad
from protocols.calls.metering import (
    BODY_BYTES_MAX,
    OUTPUT_TOKENS_USUAL,
    TokenMeter,
)
from protocols.calls.rates import Rates

_RUNAWAY_SECONDS = 600.0
"""A call without a token limit that ends unanswered after this long has probably used more tokens
than its buyer pays for."""


@dataclass(slots=True, eq=False)
class Server:
    """A model server, with its offer and statistics.

    The offer expires at `until`, by trio's clock, unless it is renewed. `stocked_until` is the
    expiry of the last offer that had any models.
    """

    offer: ModelOfferRequest
    buyers: frozenset[bytes] | None
    client: httpx.AsyncClient
    until: float = 0.0
    stocked_until: float = 0.0
    rules: SlotRules = field(default_factory=SlotRules)
    slots: dict[str, Slots] = field(default_factory=dict)
    """By model id for Ollama, which runs each model apart; otherwise one for all."""
    speeds: dict[str, ModelSpeed] = field(default_factory=dict)
    prompts: dict[str, RecentPrompts] = field(default_factory=dict)
    shortfalls: Shortfalls = field(default_factory=Shortfalls)
    message_route: MessageRoute = field(default_factory=MessageRoute)
    needs_max_tokens: bool = False
    """Whether the server has been seen to ignore `max_completion_tokens`, as Ollama does. It is
    then sent `max_tokens` as well.
    """
    under_way: int = 0
    done: int = 0
    failed: int = 0
    tokens_in: int = 0
    tokens_out: int = 0
    failure: str = ""


class SoldModel:
    """One model of a server, in the form that the feature `calls` sells (a `Product`)."""

    def __init__(self, server: Server, model: ServedModel) -> None:
        offer = server.offer
        self.server = server
        self.name = model.name
        self._id = model.id
        self.context = model.context
        self.rates = Rates(0, offer.price_in, offer.price_out)
        self.per_cached = offer.get_price_cached()
        self.jobs = offer.jobs
        self._secrets = {offer.key: "[key]", model.id: model.name}
        self.model = model
        group = model.id if model.engine == "ollama" else ""
        self.slots = server.slots.setdefault(group, Slots(offer.jobs, server.rules))
        self.slots.loaded_max = offer.loaded_max
        self._prompts = server.prompts.setdefault(model.id, RecentPrompts())
        self._speed = server.speeds.setdefault(model.id, ModelSpeed())

    def describe_load(self, buyer: bytes) -> ModelLoad:
        usable = self.slots.count_usable(self._id)
        return self._speed.describe(usable, self.slots.count_calls_ahead(buyer))

    def serves(self, buyer: bytes) -> bool:
        return self.server.buyers is None or buyer in self.server.buyers

    def make_meter(self, data: bytes) -> TokenMeter:
        return TokenMeter(data)

    async def run(self, work: CallWork) -> None:
        server = self.server
        meter = work.meter
        assert isinstance(meter, TokenMeter)
        is_message = meter.path == "messages"
        request = (make_chat_request if is_message else make_openai_request)(meter, self.model)
        usage = TokenCounter(meter.estimate_inputs(self.context))
        work.update_units = partial(self._tally, work, meter, usage)
        pace = await self._start_pacing(work, meter, usage)
        server.under_way += 1
        try:
            async with self._hold_slot(work, meter, request, usage):
                self._guard_limits(work.buyer, meter, request, pace)
                began = trio.current_time()
                try:
                    with self._track_prompt(work, request, usage):
                        await self._forward_request(work, meter, request, usage, pace)
                finally:
                    self._record_usage(work, meter, usage, trio.current_time() - began)
        except CallFailed as failed:
            server.failed += 1
            server.failure = ": ".join([failed.detail, *getattr(failed, "__notes__", ())])
            raise
        else:
            server.done += 1
        finally:
            server.under_way -= 1

    @asynccontextmanager
    async def _hold_slot(
        self, work: CallWork, meter: TokenMeter, request: Json, usage: TokenCounter
    ) -> AsyncIterator[None]:
        offer = self.server.offer
        footprint = await measure_footprint(offer, self.model, meter, request, self._post)
        if meter.path != "tokenize":
            async with self.slots.hold(work.buyer, footprint, work.yields):
                with self._speed.measure(work, usage, is_streamed=meter.is_streamed):
                    yield
        elif offer.loaded_max:  # a router loads the model even to count tokens
            async with self.slots.hold(work.buyer, footprint):
                yield
        else:
            yield

    def _track_prompt(
        self, work: CallWork, request: Json, usage: TokenCounter
    ) -> AbstractContextManager[None]:
        if self.model.engine in CACHING_ENGINES and work.meter.outputs_max:
            return self._prompts.track(work, request, usage, self.jobs)
        return nullcontext()

    async def _start_pacing(
        self, work: CallWork, meter: TokenMeter, usage: TokenCounter
    ) -> AnswerPricer | None:
        if work.ceiling is None:
            return None
        shortfalls = self.server.shortfalls
        rate = max(1, self.rates.per_input, self.rates.per_output)
        work.ceiling.on_excess = lambda excess: shortfalls.note(work.buyer, excess // rate, 0)
        pace = AnswerPricer(work.ceiling, meter, usage, self.rates, self.per_cached)
        await pace.wait_input_covered(is_trusted=shortfalls.trusts(work.buyer))
        return pace

    def _guard_limits(
        self, buyer: bytes, meter: TokenMeter, request: Json, pace: AnswerPricer | None
    ) -> None:
        """Keep a call from using many more tokens than its buyer pays for.

        Raises CallFailed if the input may have more tokens than are paid for. Otherwise adds an
        output limit to `request` where one is needed, or asks for a stream, which can be cut off.
        """
        is_trusted = self.server.shortfalls.trusts(buyer)
        asked = meter.request
        inputs_min = find_lowest_limits(meter, self.context).inputs
        if inputs_min and not is_trusted:  # files hide text from the usual estimate
            longest = self.context * asked.count_prompts() if meter.outputs_max else 0
            inputs_min = min(meter.inputs_possible, longest or meter.inputs_possible)
        if meter.inputs_max < inputs_min:
            detail = (
                f"this input may have {inputs_min} tokens, and the buyer's limits pay for"
                f" {meter.inputs_max}"
            )
            raise CallFailed("failed", detail)
        if not meter.outputs_max:
            return
        paid_outputs = meter.outputs_max // asked.count_choices()
        is_unlimited = asked.get_limit() is None
        if pace and (not is_trusted or pace.may_outrun_budget()):
            ask_for_stream(request)
        needs_strict_limit = not is_trusted and not pace
        would_ignore_limit = self.server.needs_max_tokens and not is_unlimited
        if needs_strict_limit or would_ignore_limit:
            request["max_tokens"] = paid_outputs
        elif is_unlimited and (paid_outputs < OUTPUT_TOKENS_USUAL or request.get("ignore_eos")):
            ask_for_stream(request)

    def _tally(self, work: CallWork, meter: TokenMeter, usage: TokenCounter) -> None:
        """Bring the call's units, discount and report up to date."""
        work.units, work.report = (usage.inputs, usage.outputs), usage.report(meter)
        billed, _ = meter.limit(*work.units)
        uncached = usage.inputs - usage.cached
        cached = min(billed, max(0, billed - uncached))
        work.discount = cached * (self.rates.per_input - self.per_cached)

    def _record_usage(
        self, work: CallWork, meter: TokenMeter, usage: TokenCounter, seconds: float
    ) -> None:
        """Add a call's tokens to the server's statistics, and record the unpaid ones against its
        buyer."""
        server = self.server
        asked = meter.request
        work.update_units()
        if not meter.size or meter.path == "tokenize":
            if meter.outputs_max and asked.get_limit() is None and seconds > _RUNAWAY_SECONDS:
                server.shortfalls.note(work.buyer, OUTPUT_TOKENS_USUAL, 0)
            return
        server.tokens_in += usage.inputs
        server.tokens_out += usage.outputs
        inputs, outputs = meter.limit(*work.units)
        # Cached tokens cost the seller next to nothing.
        unpaid = max(0, min(usage.inputs - usage.cached, meter.inputs_possible) - inputs)
        excess = max(0, usage.outputs - meter.outputs_max)
        has_sent_max_tokens = asked.max_tokens or server.needs_max_tokens
        if excess and asked.max_completion_tokens and not has_sent_max_tokens:
            server.needs_max_tokens = True
            excess = 0
        server.shortfalls.note(work.buyer, unpaid + excess, inputs + outputs)

    async def _forward_request(
        self,
        work: CallWork,
        meter: TokenMeter,
        request: Json,
        usage: TokenCounter,
        pace: AnswerPricer | None,
    ) -> None:
        reader = ResponseReader(work, request, usage, self.name, self._secrets, pace)
        try:
            await check_length(self.model, meter, request, self._post)
            if meter.path in ("rerank", "tokenize"):
                failed = await reader.forward_whole(await self._tokenize_or_rank(meter, request))
            else:
                path, request = await self._choose_route(meter, request)
                if path == "messages":
                    reader = MessageReader(work, request, usage, self.name, self._secrets, pace)
                async with self._open_stream(path, request) as response:
                    failed = await reader.read(response)
        except httpx.HTTPError as error:
            failed = CallFailed("failed", "the seller's model server is down, or hung up")
            failed.add_note(name_cause(error))
        if failed is not None:
            raise failed

    async def _choose_route(self, meter: TokenMeter, request: Json) -> tuple[str, Json]:
        """The server's path for a request, and the body to send there."""
        if meter.path != "messages":
            return meter.path, request
        message = make_messages_request(meter, self.model, request)
        if message is not None and await self.server.message_route.exists(self._post):
            return "messages", message
        return "chat/completions", request

    async def _tokenize_or_rank(self, meter: TokenMeter, request: Json) -> bytes:
        if meter.path == "tokenize":
            return await dialects.count_tokens(request, self._post)
        explain = partial(explain_error, secrets=self._secrets)
        return await dialects.rank(request, self._post, explain)

    async def _post(self, path: str, request: Json) -> tuple[int, bytes]:
        async with self._open_stream(path, request) as response:
            return response.status_code, await read_body(response, BODY_BYTES_MAX)

    def _open_stream(self, path: str, request: Json) -> AbstractAsyncContextManager[httpx.Response]:
        offer = self.server.offer
        headers = {"content-type": "application/json", "accept-encoding": "identity"}
        if offer.key:
            headers["authorization"] = f"Bearer {offer.key}"
        if request.get("stream") and self.model.engine == "llamacpp":
            headers["connection"] = "close"  # it hangs up after a stream, and a reuse would fail
        url = f"{offer.url.rstrip('/')}/{path}"
        body = msgspec.json.encode(request)
        return self.server.client.stream("POST", url, content=body, headers=headers)

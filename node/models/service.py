"""Calls models for the routes of OpenAI's and Anthropic's API.

A request goes to this node's own model server or, as `ServerChoice` decides, to a seller,
through the feature `calls`. The `Shelf` lists the own and the sellers' models. A `TokenMeter` holds
one request and counts its tokens; a `CallReceipt` holds the answer and the bill.
"""

import hashlib
import math
from collections.abc import Mapping
from functools import partial
from typing import Any

import msgspec
import trio
from msgspec.structs import replace

from econode.schemas.peers import UNLISTED
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.calls.buyer import Buyer
from node.calls.exchanges import BilledCall, Unpaid
from node.calls.market import ABOVE_POSTED
from node.calls.orders import CallOrder, CallReceipt, Deliver
from node.calls.products import CallFailed, CallWork
from node.grants.purse import ASKER
from node.grants.words import explain_limit
from node.home.config_calls import Panel
from node.machine.clock import read_clock_ms
from node.models import schemas
from node.models.aliases import add_aliases, find_model, find_panel, resolve_alias
from node.models.answers import decode_fields
from node.models.batches import ANSWER_BYTES_MAX, join_vectors, split_texts
from node.models.choice import OwnServerChosen, ServerChoice
from node.models.fit import (
    ModelCopy,
    has_low_priority,
    list_fitting,
    strip_requirements,
)
from node.models.judging.reviewer import Reviewer
from node.models.judging.steering import Steering
from node.models.judging.watch import AnswerWatch, Withdrawal
from node.models.message_requests import translate_message
from node.models.panels.members import PanelMembers
from node.models.panels.session import PanelSession, make_receipt, read_request
from node.models.panels.weights import Weights
from node.models.server_errors import read_rejection
from node.models.shelf import ModelListing, Shelf
from node.models.upstream import SoldModel
from node.models.usage import read_count
from node.place import NodeContext
from node.problem import Problem
from node.schemas.status import ModelNames
from node.services.avoided import suggest_unavoiding
from node.services.readers import Readers, suggest_allowing
from protocols.calls.metering import (
    BODY_BYTES_MAX,
    OUTPUT_TOKENS_USUAL,
    Path,
    TokenMeter,
    compute_model_id,
    join_request,
)
from protocols.calls.rates import Rates, round_up
from protocols.models.model_list import ModelTraits

_NAMES_IN_ERROR_MAX = 12
_INPUT_TOKENS_PER_TIMEOUT, _OUTPUT_TOKENS_PER_TIMEOUT = 6_000, 1_200
"""The numbers of input and of output tokens that the slowest honest server is assumed to process
within `[calls] silence_s`. The timeout of a long request is extended accordingly.
"""


class _ChatMessages(msgspec.Struct, frozen=True):
    messages: list[msgspec.Raw] = []


class PanelMeter(TokenMeter):
    """A request for a panel. Its members' calls have meters of their own."""

    def __init__(self, meter: TokenMeter, panel: Panel) -> None:
        super().__init__(join_request(meter.path, meter.body))
        self.panel = panel


class ModelService:
    """Lists the available models, and sends requests to a seller or to this node's own server. The
    methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._buyer = node.services[Buyer]
        self._shelf = node.services[Shelf]
        self._reviewer = node.services[Reviewer]
        self._weights = node.services[Weights]
        self._queue: list[ServerChoice] = []

    def list_models(self) -> tuple[schemas.Model, ...]:
        return add_aliases(self._node.config.api.model_aliases, self._list_offered())

    async def show_model(self, name: str) -> schemas.Model:
        aliases = self._node.config.api.model_aliases
        if (model := find_model(aliases, self._list_offered(), name)) is None:
            raise self.explain_absence(strip_requirements(resolve_alias(aliases, name)))
        if panel := find_panel(aliases, name):
            return replace(model, grades=tuple(await self._weights.describe(panel)))
        return model

    def _list_offered(self) -> tuple[schemas.Model, ...]:
        others = self._shelf.list_others(afresh=True)
        names = sorted({*others, *self._shelf.own})
        return tuple(self._describe(name, others.get(name, [])) for name in names)

    def _describe(self, name: str, listings: list[ModelListing]) -> schemas.Model:
        sources = self._list_sources(name)
        if (own := self._shelf.own.get(name)) is not None:
            prices = (0, 0, 0)
        else:
            model = listings[0].model
            details = listings[0].details
            prices = (
                model.per_input,
                model.per_output,
                details.per_cached if details else model.per_input,
            )
        context = max((source.context for source in sources.values()), default=0) or None
        sellers = len(listings) + bool(own)
        described = tuple(
            _describe_source(key, source, self._reviewer.describe(name, key))
            for key, source in sources.items()
        )
        created = self._node.genesis.created_ms // 1000
        return schemas.Model(
            name, "model", created, "econode", sellers, *prices, context, context, described
        )

    def list_names(self) -> ModelNames:
        others = self._shelf.list_others(afresh=True)
        return ModelNames(
            tuple(sorted(self._shelf.own)), tuple(sorted({*others, *self._shelf.own}))
        )

    def explain_absence(self, name: str) -> Problem:
        if self._shelf.was_offered_recently(name):
            detail = (
                f"the model {name!r} is unavailable: its server or seller is down, or withdrew it"
            )
            return Problem("model-unavailable", detail, remedy="try again later", status=503)
        if unlisted := self._shelf.list_unlisted(name):
            detail = f"no seller of the model {name[:128]!r} may read this account's prompts"
            remedy = suggest_allowing(unlisted)
            return Problem("model-not-found", detail, where="model", remedy=remedy, status=404)
        if avoided := self._shelf.list_avoided(name):
            detail = f"this node's owner avoids every seller of the model {name[:128]!r}"
            remedy = suggest_unavoiding(avoided)
            return Problem("model-not-found", detail, where="model", remedy=remedy, status=404)
        names = [model.id for model in self.list_models()]
        listed = ", ".join(names[:_NAMES_IN_ERROR_MAX])
        if len(names) > _NAMES_IN_ERROR_MAX:
            listed += ", ..."
        return Problem(
            "model-not-found",
            f"no seller offers the model {name[:128]!r}",
            where="model",
            remedy=f"Offered now: {listed}"
            if names
            else "A seller runs: econode serve --openai URL",
            status=404,
        )

    async def read(self, path: Path, body: bytes) -> TokenMeter:
        """Validate a request, and check that its model is offered. Returns the request's meter."""
        try:
            meter = TokenMeter(join_request(path, body))
        except InvalidBytes as error:
            raise explain_invalid(error) from None
        aliases = self._node.config.api.model_aliases
        if panel := find_panel(aliases, meter.request.model):
            return PanelMeter(meter, panel)
        return await self._address(meter, resolve_alias(aliases, meter.request.model))

    async def _address(self, meter: TokenMeter, target: str) -> TokenMeter:
        """The request, for the model that is offered under the name `target`."""
        name = strip_requirements(target)
        offered = await self._find_offered(name) + target[len(name) :]
        if offered == meter.request.model:
            return meter
        return TokenMeter(_change_request(meter, model=offered))

    async def _find_offered(self, name: str) -> str:
        is_known = name in self._shelf.own or name in self._shelf.list_others()
        await self._buyer.refresh_market(is_known=is_known)
        if is_known or name in (others := self._shelf.list_others(afresh=True)):
            return name
        if (tagged := f"{name}:latest") in others or tagged in self._shelf.own:  # as in Ollama
            return tagged
        for candidate in (name, tagged):
            if self._shelf.list_unconfirmed(candidate):
                return candidate
        raise self.explain_absence(tagged if self._shelf.was_offered_recently(tagged) else name)

    async def answer(self, meter: TokenMeter) -> CallReceipt:
        """Get the answer to a request that is not streamed. Large embedding requests are split."""
        is_split = meter.path == "embeddings" and not isinstance(meter, PanelMeter)
        batches = split_texts(meter.body) if is_split else []
        if len(batches) < 2:
            return await self.call(meter, None)
        self._check_budget(meter)
        receipts = list[tuple[int, CallReceipt]]()
        size = 0
        for first_index, body in batches:
            receipt = await self.call(TokenMeter(join_request(meter.path, body)), None)
            receipts.append((first_index, receipt))
            size += len(receipt.pieces[0])
            if size > ANSWER_BYTES_MAX:
                detail = f"the embeddings have more than {ANSWER_BYTES_MAX} bytes"
                raise Problem("too-large", detail, remedy="send fewer texts at once", status=413)
        return join_vectors(receipts)

    def _check_budget(self, meter: TokenMeter) -> None:
        """Raise Problem before the first batch if the API token is unlikely to afford all
        batches."""
        name = strip_requirements(meter.request.model)
        asker = ASKER.get()
        listings = self._shelf.list_others().get(name)
        if asker is not None and listings and name not in self._shelf.own:
            lowest_rate = min(listing.model.per_input for listing in listings)
            estimated_cost = round_up(meter.estimate_inputs() * lowest_rate)
            grant = asker.grant
            grant.begin_period(read_clock_ms())
            if grant.limit is not None and grant.spent + estimated_cost > grant.limit:
                raise explain_limit(grant, estimated_cost)

    async def count_tokens(self, meter: TokenMeter) -> int | None:
        """The number of tokens in a chat's prompt; None if no seller's server can count them."""
        name = strip_requirements(meter.request.model)
        listings = self._shelf.list_others().get(name, ())
        can_count = name in self._shelf.own or any(listing.details for listing in listings)
        if isinstance(meter, PanelMeter) or not can_count:
            return None
        receipt = await self.call(meter, None)
        try:
            return read_count(msgspec.json.decode(receipt.pieces[0]), "count") or None
        except ValueError, RecursionError:
            return None

    async def call(
        self, meter: TokenMeter, deliver: Deliver | None, withdrawal: Withdrawal | None = None
    ) -> CallReceipt:
        """Have a request answered, by this node's own server, a seller or a panel."""
        if isinstance(meter, PanelMeter):
            return await self._ask_panel(meter, deliver)
        name, yields = (
            strip_requirements(meter.request.model),
            has_low_priority(meter.request.model),
        )
        sources = list_fitting(meter, self._list_sources(name))
        if name != meter.request.model:
            meter = TokenMeter(_change_request(meter, model=name))
        if not meter.outputs_max or sources.keys() <= {self._node.key.public}:
            return await self._route(
                meter, deliver, self._choose(meter, sources, yields, None), None
            )
        watch = self._reviewer.watch(meter, sources)
        watch.withdrawal = withdrawal or watch.withdrawal

        async def forward(lines: list[bytes]) -> None:
            assert deliver is not None
            await deliver(watch.take(lines))

        choice = self._choose(meter, sources, yields, watch.steering)
        try:
            receipt = await self._route(meter, forward if deliver else None, choice, watch)
        except BaseException:  # also when the client hangs up
            if not watch.withdrawal.is_withdrawn:
                self._reviewer.note_unfinished(watch)
            raise
        receipt = watch.take_whole(receipt)
        self._reviewer.submit(watch, receipt, partial(self._ask_copy, sources))
        return receipt

    async def _ask_copy(
        self, sources: Mapping[bytes, ModelCopy], seller: bytes, meter: TokenMeter
    ) -> CallReceipt:
        """Have one server answer a part of a check, which earns it no reputation."""
        choice = self._choose(meter, {seller: sources[seller]}, True, None)
        if choice.own is not None:
            return await self._call_own(choice.own, meter, None, math.inf, yields=True)
        order = self._make_order(meter, choice, None)
        order.seller, order.conversation, order.is_rated = seller, None, False
        with choice.join_queue(self._queue):
            return await self._buyer.call(order)

    async def _ask_panel(self, meter: PanelMeter, deliver: Deliver | None) -> CallReceipt:
        async def ask(body: bytes, deliver: Deliver, withdrawal: Withdrawal) -> CallReceipt:
            try:
                member = TokenMeter(join_request("chat/completions", body))
            except InvalidBytes as error:
                raise explain_invalid(error) from None
            target = resolve_alias(self._node.config.api.model_aliases, member.request.model)
            return await self.call(await self._address(member, target), deliver, withdrawal)

        name, _, requirements = meter.request.model.partition("?")
        request = read_request(name, _translate_to_chat(meter))
        members = PanelMembers(ask, requirements, self._compute_silence_timeout(meter))
        weights = await self._weights.find(meter.panel, members)
        chosen = await PanelSession(meter.panel, request, members, weights).decide()
        by_model = dict(zip(meter.panel.models, weights, strict=True))
        receipt = make_receipt(meter, chosen, members.replies, by_model)
        if deliver is not None:
            await deliver(receipt.pieces)
        return receipt

    def _choose(
        self,
        meter: TokenMeter,
        sources: Mapping[bytes, ModelCopy],
        yields: bool,
        steering: Steering | None,
    ) -> ServerChoice:
        name, me = meter.request.model, self._node.key.public
        is_asking = partial(self._is_choosing_seller, name)
        return ServerChoice(
            meter, sources, me, self._shelf.own.get(name), is_asking, steering, yields
        )

    async def _route(
        self,
        meter: TokenMeter,
        deliver: Deliver | None,
        choice: ServerChoice,
        watch: AnswerWatch | None,
    ) -> CallReceipt:
        has_delivered = False

        async def forward(lines: list[bytes]) -> None:
            nonlocal has_delivered
            assert deliver is not None
            has_delivered = has_delivered or bool(lines)
            await deliver(lines)

        if not choice.is_own_best():
            try:
                return await self._buy(meter, forward if deliver else None, choice, watch)
            except OwnServerChosen:
                pass
            except Problem as problem:
                if choice.own is None or has_delivered or problem.status == 401:
                    raise
                choice.sellers.clear()
        return await self._call_own_first(meter, deliver, choice, watch)

    async def _call_own_first(
        self,
        meter: TokenMeter,
        deliver: Deliver | None,
        choice: ServerChoice,
        watch: AnswerWatch | None,
    ) -> CallReceipt:
        """Ask the own server, and the sellers if it fails before its first output."""
        assert choice.own is not None
        silence_s = self._compute_silence_timeout(meter) if choice.sellers else math.inf
        try:
            receipt = await self._call_own(choice.own, meter, deliver, silence_s, choice.yields)
        except Problem as problem:
            if not choice.sellers or (deliver and meter.size) or problem.status == 401:
                raise
            choice.own = None
            fresh_meter = TokenMeter(join_request(meter.path, meter.body))
            try:
                return await self._buy(fresh_meter, deliver, choice, watch)
            except Problem as seller_problem:
                raise (
                    seller_problem if seller_problem.type == "seller-failed" else problem
                ) from None
        if choice.sellers:
            self._buyer.finder.note_conversation(_compute_conversation_id(meter), receipt.seller)
        return receipt

    def _list_sources(self, name: str) -> dict[bytes, ModelCopy]:
        sources = dict.fromkeys(self._shelf.list_unconfirmed(name), ModelCopy(0, None))
        for listing in self._shelf.list_others(afresh=True).get(name, ()):
            sources[listing.seller] = ModelCopy(
                listing.details.context if listing.details else 0, listing.traits
            )
        if (own := self._shelf.own.get(name)) is not None:
            sources[self._node.key.public] = ModelCopy(own.context, self._shelf.get_traits(name))
        return sources

    def _is_choosing_seller(self, name: str) -> bool:
        market = self._buyer.markets.get(compute_model_id(name))
        return market is not None and market.is_deciding

    def _make_order(
        self, meter: TokenMeter, choice: ServerChoice, watch: AnswerWatch | None
    ) -> CallOrder:
        name = meter.request.model
        message = join_request(meter.path, meter.body) if meter.path == "messages" else None
        meter = _translate_to_chat(meter)
        return CallOrder(
            compute_model_id(name),
            name,
            partial(self._list_sellers, name),
            join_request(meter.path, meter.body),
            TokenMeter,
            conversation=_compute_conversation_id(meter),
            judge=partial(self._find_objection, name, choice),
            choose=choice.choose,
            work=f"model:{name}",
            message=message,
            silence_s=self._compute_silence_timeout(meter),
            explain=read_rejection,
            preferred=watch.with_logprobs if watch else None,
            is_rated=watch is None,
        )

    async def _buy(
        self,
        meter: TokenMeter,
        deliver: Deliver | None,
        choice: ServerChoice,
        watch: AnswerWatch | None,
    ) -> CallReceipt:
        order = self._make_order(meter, choice, watch)
        if watch is not None:
            withdrawal = watch.withdrawal
            withdrawal.is_bought = True
            order.on_paid = withdrawal.note_bill
            order.on_part_paid = lambda price: withdrawal.note_bill(BilledCall(price, 0, 0))
            order.is_withdrawn = lambda: withdrawal.is_withdrawn
        try:
            with choice.join_queue(self._queue):
                return await self._buyer.call(order, deliver)
        except Problem as problem:
            if problem.type == "no-seller":  # the model is listed, so it is likely to come back
                problem.status = 503
            raise

    def _compute_silence_timeout(self, meter: TokenMeter) -> float:
        """The seconds without output after which a seller has failed."""
        factor = 1 + meter.estimate_inputs() / _INPUT_TOKENS_PER_TIMEOUT
        if not meter.is_streamed:
            factor += min(meter.outputs_max, OUTPUT_TOKENS_USUAL) / _OUTPUT_TOKENS_PER_TIMEOUT
        return self._node.config.calls.silence_s * factor

    def _list_sellers(self, name: str) -> list[bytes]:
        listed = [listing.seller for listing in self._shelf.list_others(afresh=True).get(name, ())]
        return listed + self._shelf.list_unconfirmed(name)

    def _find_objection(self, name: str, choice: ServerChoice, seller: bytes, rates: Rates) -> str:
        """Why the request may not go to this seller at these rates; empty if it may."""

        def is_posted(listed: dict[str, list[ModelListing]]) -> bool:
            models = (listing.model for listing in listed.get(name, ()) if listing.seller == seller)
            return any(
                rates.is_within(Rates(0, model.per_input, model.per_output)) for model in models
            )

        if seller not in choice.sellers:
            return "its model does not fit this request, or is withdrawn"
        if not self._node.services[Readers].allows(seller):  # the request may have waited
            return UNLISTED
        price = max(rates.per_input, rates.per_output)
        list_others = self._shelf.list_others
        if price > self._node.config.calls.token_price_max:
            return f"its price of {price} is above [calls] token_price_max in config.toml"
        if is_posted(list_others()) or is_posted(list_others(afresh=True)):
            return ""
        if seller in self._shelf.list_unconfirmed(name):
            return ""
        return ABOVE_POSTED

    async def _call_own(
        self,
        own: SoldModel,
        meter: TokenMeter,
        deliver: Deliver | None,
        silence_s: float,
        yields: bool,
    ) -> CallReceipt:
        me = self._node.key.public
        collected = list[bytes]()
        scope = trio.CancelScope()
        scope.deadline = trio.current_time() + silence_s
        problems: list[Problem] = []

        async def emit(data: bytes) -> None:
            scope.deadline = trio.current_time() + silence_s
            try:
                lines = meter.feed(data)
            except InvalidBytes:
                scope.cancel()
            else:
                await forward(lines)

        async def forward(lines: list[bytes]) -> None:
            if deliver is None:
                collected.extend(lines)
            else:
                try:
                    if asker := ASKER.get():  # revoking a token ends its streams
                        asker.book.check(asker.grant, read_clock_ms())
                    with trio.CancelScope(shield=True):
                        await deliver(lines)
                except Problem as problem:
                    problems.append(problem)
                    scope.cancel()

        work = CallWork(me, meter.body, meter, emit)
        detail = "its answer is unreadable or overdue"
        work.announce, work.yields = partial(forward, []), yields
        # The call is free, so its output is not capped.
        if meter.outputs_max and meter.request.get_limit() is None:
            meter.outputs_max = BODY_BYTES_MAX
        try:
            with scope:
                await own.run(work)
        except CallFailed as failed:
            if failed.failure == "rejected":
                raise read_rejection(
                    Unpaid(failed.detail, failed.code, report=failed.report)
                ) from None
            detail = failed.detail
        else:
            if not scope.cancel_called:
                return CallReceipt(me, BilledCall(0, *work.units, work.report), collected)
        if problems:
            raise problems[0]
        raise Problem("seller-failed", f"this node's own model failed: {detail}", status=502)


def _describe_source(seller: bytes, source: ModelCopy, record: str) -> schemas.ModelSource:
    traits = source.traits or ModelTraits("", "", "", None)
    return schemas.ModelSource(
        seller=compute_peer_id(seller),
        context_length=source.context or None,
        quantization=traits.quantization or None,
        digest=traits.digest or None,
        abilities=traits.abilities,
        record=record,
    )


def explain_invalid(error: InvalidBytes | ValueError) -> Problem:
    detail, _, where = str(error).partition(" - at ")
    detail = f"the request's body is invalid: {detail}"
    return Problem("invalid-request", detail, where=where.strip("`$."))


def _translate_to_chat(meter: TokenMeter) -> TokenMeter:
    """Translate a request of Anthropic's API; any other stays as it is."""
    if meter.path != "messages":
        return meter
    chat = translate_message(msgspec.json.decode(meter.body)).body
    try:
        return TokenMeter(join_request("chat/completions", chat))
    except InvalidBytes as error:
        raise explain_invalid(error) from None


def _compute_conversation_id(meter: TokenMeter) -> bytes | None:
    """Compute an id for a chat's conversation: the digest of its messages up to the user's first
    one, which every later request repeats. Requests with the same id prefer the same seller. None
    if the request is no chat.
    """
    meter = _translate_to_chat(meter)  # a message's marks for caching move with each turn
    if meter.path != "chat/completions":
        return None
    digest = hashlib.sha256(meter.request.model.encode())
    try:
        for message in msgspec.json.decode(meter.body, type=_ChatMessages).messages:
            digest.update(message)
            if msgspec.json.decode(message, type=dict[str, Any]).get("role") == "user":
                break
    except ValueError:  # the seller's server says what is wrong
        return None
    return digest.digest()


def _change_request(meter: TokenMeter, **changes: object) -> bytes:
    """The call's input with other values of some fields; None removes a field."""
    fields = {
        key: value
        for key, value in (decode_fields(meter.body) | changes).items()
        if value is not None
    }
    return join_request(meter.path, msgspec.json.encode(fields))

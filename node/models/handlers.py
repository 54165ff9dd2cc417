"""Handlers of the routes of OpenAI's and Anthropic's API, and of offers of models."""

import re
from datetime import UTC, datetime
from functools import partial
from typing import Annotated

import msgspec
import trio
from fastapi import Path as InPath
from fastapi import Request, Response

from identity.errors import InvalidBytes
from node.api.bodies import answer, parse
from node.api.handlers.base import Handlers, handles
from node.api.relay import CancellableResponse, ResponseWriter
from node.models import routes, schemas
from node.models.answers import PassthroughFormat, ResponseFormat
from node.models.errors import describe_error, wrap_error
from node.models.forwarding import drop_unknown
from node.models.message_events import MessageEvents
from node.models.message_requests import (
    IGNORED_FIELDS,
    MESSAGE_FIELDS,
    translate_message,
)
from node.models.nesting import Json, check_depth
from node.models.response_events import ResponseEvents
from node.models.response_items import ItemCache
from node.models.response_requests import translate_request
from node.models.server_errors import ServerRejection
from node.models.service import ModelService, explain_invalid
from node.models.shelf import Shelf
from node.models.streams import ResponseStream
from node.problem import Problem
from node.routes.route import EVENTS
from protocols.calls.metering import Path, TokenMeter, decode_request

DROPPED_HEADER = "econode-dropped"
ESTIMATED_HEADER = "econode-estimated"
_DROPPED_MAX = 32
_NAME_CHARS_MAX = 64
_JSON = "application/json"
_OBJECT = msgspec.json.Decoder(Json)


class _Options(msgspec.Struct, frozen=True):
    include_usage: bool | None = None


class _Streamed(msgspec.Struct, frozen=True):
    stream_options: _Options | None = None


class ModelHandlers(Handlers):
    """Handles the HTTP requests that call, list and offer models."""

    @handles(routes.CHAT)
    async def _chat(self, request: Request) -> Response:
        """Create a chat completion, as in the OpenAI API; with `stream` as server-sent events.

        The request goes to a seller of its `model`, who reads it. `usage` also has the `cost` in
        credits, and the `seller`. Hanging up stops the model and the bill.
        """
        return await self._relay("chat/completions", request)

    @handles(routes.COMPLETE)
    async def _complete(self, request: Request) -> Response:
        """Create a text completion, as in the OpenAI API; with `stream` as server-sent events."""
        return await self._relay("completions", request)

    @handles(routes.EMBED)
    async def _embed(self, request: Request) -> Response:
        """Create embeddings, as in the OpenAI API."""
        return await self._relay("embeddings", request)

    @handles(routes.RANK)
    async def _rank(self, request: Request) -> Response:
        """Rank `documents` by their relevance to a `query`, as in Jina's and Cohere's API.

        A server without a reranker compares embeddings. The response then has a `method`.
        """
        return await self._relay("rerank", request)

    @handles(routes.RESPOND)
    async def _respond(self, request: Request) -> Response:
        """Create a response, as in the OpenAI API; with `stream` as server-sent events.

        The seller gets it as a chat. Tools that only OpenAI runs are skipped.
        """
        fields = await _read_object(request)
        item_cache = self._node.services[ItemCache]
        chat, tools = translate_request(fields, item_cache.find)
        meter, headers = await self._prepare_request("chat/completions", *chat)
        store_items = (lambda _: None) if fields.get("store") is False else item_cache.store
        return self._make_relay(request, meter, ResponseEvents(fields, tools, store_items), headers)

    @handles(routes.MESSAGE)
    async def _message(self, request: Request) -> Response:
        """Create a message, as in Anthropic's API; with `stream` as server-sent events.

        A server without that API gets a chat. The token may also stand in the header `x-api-key`.
        """
        fields = await _read_object(request)
        dropped = translate_message(fields).dropped
        body = msgspec.json.encode(
            {key: value for key, value in fields.items() if key not in IGNORED_FIELDS}
        )
        meter, headers = await self._prepare_request("messages", body, dropped)
        return self._make_relay(request, meter, MessageEvents(fields), headers)

    @handles(routes.COUNT)
    async def _count(self, request: Request) -> Response:
        """Count a message's tokens, as in Anthropic's API. It is free.

        Where the seller's server cannot count, the header `econode-estimated` is set.
        """
        meter, headers = await self._prepare_request(
            "tokenize", *translate_message(await _read_object(request))
        )

        async def count(outlet: ResponseWriter) -> None:
            counted = await self._node.services[ModelService].count_tokens(meter)
            body = msgspec.json.encode({"input_tokens": counted or meter.estimate_inputs()})
            await outlet.end(body, None if counted else {ESTIMATED_HEADER: "true"})

        return CancellableResponse(count, _JSON, headers)

    async def _relay(self, path: Path, request: Request) -> Response:
        meter, headers = await self._prepare_request(path, await request.body(), [])
        options = parse(meter.body, _Streamed).stream_options if meter.is_streamed else None
        response_format = PassthroughFormat(bool(options and options.include_usage))
        return self._make_relay(request, meter, response_format, headers)

    async def _prepare_request(
        self, path: Path, body: bytes, dropped: list[str]
    ) -> tuple[TokenMeter, dict[str, str]]:
        """Filter and validate a request. Returns its token meter, and the response header that
        names the dropped fields."""
        try:
            body, unknown = drop_unknown(body, MESSAGE_FIELDS if path == "messages" else ())
        except InvalidBytes as error:
            raise explain_invalid(error) from None
        meter = await self._node.services[ModelService].read(path, body)
        names = list(dict.fromkeys([*unknown, *dropped]))[:_DROPPED_MAX]
        header_value = ", ".join(
            re.sub(r"[^A-Za-z0-9_.-]", "?", name[:_NAME_CHARS_MAX]) or "?" for name in names
        )
        return meter, {DROPPED_HEADER: header_value} if header_value else {}

    def _make_relay(
        self,
        request: Request,
        meter: TokenMeter,
        response_format: ResponseFormat,
        headers: dict[str, str],
    ) -> Response:
        respond = partial(self._call_and_respond, request.scope["path"], meter, response_format)
        return CancellableResponse(respond, EVENTS if meter.is_streamed else _JSON, headers)

    async def _call_and_respond(
        self, path: str, meter: TokenMeter, response_format: ResponseFormat, outlet: ResponseWriter
    ) -> None:
        try:
            if meter.is_streamed:
                await self._stream(meter, response_format, outlet)
            else:
                await outlet.end(
                    response_format.encode_unstreamed(
                        await self._node.services[ModelService].answer(meter)
                    )
                )
        except Problem as problem:
            status, error = describe_error(problem)
            if outlet.has_begun:
                await outlet.end(response_format.fail(status, error))
            elif isinstance(problem, ServerRejection):
                body = msgspec.json.encode(wrap_error(path, status, error))
                await outlet.end(body, {"content-type": _JSON}, status)
            else:
                raise

    async def _stream(
        self, meter: TokenMeter, response_format: ResponseFormat, outlet: ResponseWriter
    ) -> None:
        stream = ResponseStream(outlet, response_format)
        problem = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(stream.keep_alive)
            try:
                receipt = await self._node.services[ModelService].call(meter, stream.write_lines)
            except Problem as raised:  # the nursery would wrap it in an ExceptionGroup
                problem = raised
            await stream.stop(nursery.cancel_scope)
        if problem is not None:
            raise problem
        await outlet.end(response_format.end(receipt))

    @handles(routes.ANTHROPIC_LIST)
    async def _list_for_anthropic(self) -> Response:
        """List the models that this node can call, as in Anthropic's API."""
        models = list(map(_describe_for_anthropic, self._node.services[ModelService].list_models()))
        first, last = (models[0].id, models[-1].id) if models else (None, None)
        return answer(schemas.AnthropicModels(tuple(models), False, first, last))

    @handles(routes.ANTHROPIC_SHOW)
    async def _show_for_anthropic(
        self, name: Annotated[str, InPath(description="The model's name.")]
    ) -> Response:
        """Describe one model, as in Anthropic's API."""
        model = await self._node.services[ModelService].show_model(name)
        return answer(_describe_for_anthropic(model))

    @handles(routes.LIST)
    async def _list(self) -> Response:
        """List the models that this node can call, as in the OpenAI API."""
        return answer(schemas.Models("list", self._node.services[ModelService].list_models()))

    @handles(routes.SHOW)
    async def _show(
        self, name: Annotated[str, InPath(description="The model's name.")]
    ) -> Response:
        """Describe one model, as in the OpenAI API."""
        return answer(await self._node.services[ModelService].show_model(name))

    @handles(routes.OFFER)
    async def _offer(self, request: Request) -> Response:
        """Sell the models of an OpenAI-compatible server. Repeat the request each second."""
        offer = parse(await request.body(), schemas.ModelOfferRequest)
        return answer(self._node.services[Shelf].offer(offer))


def _describe_for_anthropic(model: schemas.Model) -> schemas.AnthropicModel:
    created = datetime.fromtimestamp(model.created, UTC).isoformat()
    return schemas.AnthropicModel(model.id, "model", model.id, created, model.context_length)


async def _read_object(request: Request) -> Json:
    try:
        fields: Json = decode_request(_OBJECT, await request.body())
        check_depth(fields)
    except (InvalidBytes, ValueError) as error:
        raise explain_invalid(error) from None
    return fields

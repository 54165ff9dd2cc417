"""Handlers of the OpenAI-compatible routes, and of offers of models."""

from functools import partial
from typing import Annotated

import msgspec
from fastapi import Path as InPath
from fastapi import Request, Response

from identity.errors import InvalidBytes
from node.api.bodies import answer, parse
from node.api.handlers.base import Handlers, handles
from node.api.openai_errors import describe_error
from node.api.relay import Outlet, Relay
from node.features.models import routes, schemas
from node.features.models.answers import Events
from node.features.models.response_events import ResponseEvents
from node.features.models.response_requests import Json, translate_request
from node.features.models.service import ModelService, explain_invalid
from node.features.models.shelf import Shelf
from node.problem import Problem
from node.routes.route import EVENTS
from protocols.calls.metering import Path, TokenMeter, decode_request

_OBJECT = msgspec.json.Decoder(Json)
_Form = Events | ResponseEvents


class _Options(msgspec.Struct, frozen=True):
    include_usage: bool | None = None


class _Streamed(msgspec.Struct, frozen=True):
    stream_options: _Options | None = None


class ModelHandlers(Handlers):
    """Answers the routes of models."""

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

    @handles(routes.RESPOND)
    async def _respond(self, request: Request) -> Response:
        """Create a response, as in the OpenAI API; with `stream` as server-sent events.

        The seller gets it as a chat. Nothing is stored, and the only tools are functions.
        """
        try:
            asked = decode_request(_OBJECT, await request.body())
        except InvalidBytes as error:
            raise explain_invalid(error) from None
        meter = await self._node.services[ModelService].read(
            "chat/completions", translate_request(asked)
        )
        return self._make_relay(meter, ResponseEvents(asked))

    async def _relay(self, path: Path, request: Request) -> Response:
        meter = await self._node.services[ModelService].read(path, await request.body())
        options = parse(meter.body, _Streamed).stream_options if meter.is_streamed else None
        return self._make_relay(meter, Events(bool(options and options.include_usage)))

    def _make_relay(self, meter: TokenMeter, form: _Form) -> Response:
        if meter.is_streamed:
            return Relay(partial(self._stream, meter, form), EVENTS)
        return Relay(partial(self._answer, meter, form), "application/json")

    async def _answer(self, meter: TokenMeter, form: _Form, outlet: Outlet) -> None:
        await outlet.end(form.make_whole(await self._node.services[ModelService].call(meter, None)))

    async def _stream(self, meter: TokenMeter, events: _Form, outlet: Outlet) -> None:
        models = self._node.services[ModelService]
        try:
            receipt = await models.call(meter, lambda lines: outlet.write(events.take(lines)))
            await outlet.end(events.end(receipt))
        except Problem as problem:
            if not outlet.has_begun:
                raise
            await outlet.end(events.fail(describe_error(problem)[1]))

    @handles(routes.LIST)
    async def _list(self) -> Response:
        """List the models that this node can call, as in the OpenAI API."""
        return answer(schemas.Models("list", self._node.services[ModelService].list_models()))

    @handles(routes.SHOW)
    async def _show(
        self, name: Annotated[str, InPath(description="The model's name.")]
    ) -> Response:
        """Describe one model, as in the OpenAI API."""
        models = self._node.services[ModelService]
        for model in models.list_models():
            if model.id == name:
                return answer(model)
        raise models.explain_absence(name)

    @handles(routes.OFFER)
    async def _offer(self, request: Request) -> Response:
        """Sell the models of an OpenAI-compatible server. Repeat the request each second."""
        wanted = parse(await request.body(), schemas.ModelOfferRequest)
        return answer(self._node.services[Shelf].offer(wanted))

"""A seller's model in front of a server that gives one answer, without a network."""

import json

import httpx

from node.calls.products import CallWork
from node.models.schemas import ModelOfferRequest, ServedModel
from node.models.upstream import Server, SoldModel
from protocols.calls.metering import TokenMeter, join_request

KEY = "sk-of-the-seller"


def make_meter(path="chat/completions", **fields):
    return TokenMeter(join_request(path, json.dumps({"model": "m", **fields}).encode()))


def make_whole(text, usage=None):
    return json.dumps({"choices": [{"message": {"content": text}}], "usage": usage}).encode()


def make_stream(*deltas, usage=None):
    deltas = [{"content": each} if isinstance(each, str) else each for each in deltas]
    choices = [*({"delta": each} for each in deltas), {"delta": {}, "finish_reason": "stop"}]
    events = [{"object": "chat.completion.chunk", "choices": [{"index": 0, **x}]} for x in choices]
    events.append({"choices": [], "usage": usage})
    return b"".join(b"data: %s\n\n" % json.dumps(each).encode() for each in events)


def make_message_stream(*thoughts):
    """A stream in Anthropic's form: reasoning, and then a call of a tool."""
    start = {"model": "model-id", "usage": {"input_tokens": 2, "cache_read_input_tokens": 7}}
    events = [
        {"type": "message_start", "message": start},
        {"type": "content_block_start", "index": 0, "content_block": {"type": "thinking"}},
        *({"type": "content_block_delta", "index": 0, "delta": {"thinking": x}} for x in thoughts),
        {"type": "content_block_stop", "index": 0},
        {"type": "content_block_start", "index": 1, "content_block": {"type": "tool_use"}},
        {"type": "content_block_delta", "index": 1, "delta": {"partial_json": '{"a": 1}'}},
        {"type": "content_block_stop", "index": 1},
        {"type": "message_delta", "delta": {"stop_reason": "tool_use"}},
    ]
    return b"".join(b"data: %s\n\n" % json.dumps(each).encode() for each in events)


class Upstream:
    def __init__(self, answer, status=200, **traits):
        self.answer, self.status, self._body = answer, status, b"null"
        model = ServedModel("m", "model-id", **traits)
        client = httpx.AsyncClient(transport=httpx.MockTransport(self._respond))
        offer = ModelOfferRequest("http://127.0.0.1/v1", (model,), KEY)
        self.model = SoldModel(Server(offer, None, client), model)

    @property
    def seen(self):
        """The latest request that has reached the server."""
        return json.loads(self._body)

    def _respond(self, request):
        if request.content == b"{}":
            return httpx.Response(400, stream=httpx.ByteStream(b""))
        self._body = request.content
        return httpx.Response(self.status, stream=httpx.ByteStream(self.answer))

    async def ask(self, meter, limits=None, buyer=b"buyer"):
        """The lines of output, and the call. Raises CallFailed."""

        async def emit(data):
            lines.extend(map(json.loads, meter.feed(data)))

        if limits is not None:
            meter.narrow(limits)
        lines, work = [], CallWork(buyer, meter.body, meter, emit)
        await self.model.run(work)
        return lines, work

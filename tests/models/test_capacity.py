"""A seller starts only those calls together that llama.cpp can finish together."""

import json
from contextlib import closing
from unittest.mock import AsyncMock

import httpx
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from node.calls.products import CallWork
from node.home.config_calls import ModelServer
from node.models.discovery import Discovery, make_offer
from node.models.upstream import Server, SoldModel
from tests.models.upstream import make_meter, make_whole

URL = "http://127.0.0.1/v1"


class Seller:
    """Sells three models with a context of 1,000 words. A call runs until the test finishes it."""

    def __init__(self, nursery, properties, arguments=None):
        entry = {"owned_by": "llamacpp", "meta": {"n_ctx": 1_000}, "status": {"args": arguments}}
        pages = {"/props": properties, "/v1/models": {"data": [entry | {"id": x} for x in "abc"]}}
        transport = httpx.MockTransport(lambda x: httpx.Response(200, json=pages[x.url.path]))
        with closing(Discovery(URL, "", (), None)) as discovery:
            discovery._client = httpx.Client(transport=transport)
            offer = make_offer(ModelServer(url=URL), "", discovery.fetch_inventory())
        client = httpx.AsyncClient(transport=httpx.MockTransport(self._respond))
        server = Server(offer, None, client)
        self.models = {model.name: SoldModel(server, model) for model in offer.models}
        self.running = {}
        self.asked_models = set()
        self._nursery = nursery

    async def _respond(self, request):
        asked = json.loads(request.content)
        self.asked_models.add(asked["model"])
        if request.url.path == "/apply-template":
            body = json.dumps({"prompt": asked["messages"][0]["content"]}).encode()
        elif request.url.path == "/tokenize":
            body = json.dumps({"tokens": asked["content"].split()}).encode()
        else:
            await self.running.setdefault(asked["user"], trio.Event()).wait()
            body = make_whole("done")
        return httpx.Response(200, stream=httpx.ByteStream(body))

    async def start(self, user, model="a", words=1, max_tokens=10, **fields):
        messages = [{"role": "user", "content": "word " * words}]
        meter = make_meter(user=user, messages=messages, max_tokens=max_tokens, **fields)
        work = CallWork(user.encode(), meter.body, meter, AsyncMock(side_effect=meter.feed))
        self._nursery.start_soon(self.models[model].run, work)
        await wait_all_tasks_blocked()

    async def finish(self, user):
        self.running.pop(user).set()
        await wait_all_tasks_blocked()


@pytest.mark.parametrize(
    ("slots", "arguments", "fields", "at_once"),
    [
        (4, None, {"words": 600}, 1),
        (4, None, {"words": 400}, 2),
        (4, None, {"max_tokens": 600}, 1),
        (4, None, {"max_tokens": 300, "n": 2}, 1),
        (4, None, {"max_tokens": None}, 1),
        (2, None, {"words": 600}, 2),
        (None, ["server"], {"words": 600}, 1),
        (None, ["server", "--parallel", "4"], {"words": 600}, 2),
        (None, ["server", "--parallel", "2", "--kv-unified"], {"words": 600}, 1),
    ],
)
async def test_calls_run_together_if_they_fit_the_cache(nursery, slots, arguments, fields, at_once):
    seller = Seller(nursery, {"total_slots": slots}, arguments)
    await seller.start("ann", **fields)
    await seller.start("bob", **fields)
    assert len(seller.running) == at_once
    await seller.finish("ann")
    assert list(seller.running) == ["bob"]


async def test_small_calls_do_not_keep_a_large_one_out(nursery):
    seller = Seller(nursery, {"total_slots": 4})
    await seller.start("ann")
    assert seller.models["a"].describe_load(b"other").slots == 4
    await seller.start("bob", max_tokens=None)
    await seller.start("cy")
    await seller.finish("ann")
    assert list(seller.running) == ["bob"]
    assert seller.models["a"].describe_load(b"other").slots == 1


@pytest.mark.parametrize("path", ["chat/completions", "tokenize"])
async def test_a_router_is_never_made_to_unload_a_busy_model(nursery, path):
    seller = Seller(nursery, {"max_instances": 2}, ["server"])
    await seller.start("ann", "a")
    await seller.start("bob", "b")
    await seller.finish("bob")  # the router would still unload `a`, which was asked first
    await seller.start("cy", "c", words=400, path=path)
    assert seller.asked_models == {"a", "b"}
    await seller.finish("ann")
    assert "c" in seller.asked_models

"""The routes, ports and WebSockets that each kind of token can reach.

Every request has too long a query. The guard checks the length after the right, so 414 means that
the token was let in, and no handler runs.
"""

import re

import pytest

from econode.client.request_line import PATH, SUBPROTOCOL
from node.api.guard import TARGET_BYTES_MAX
from node.api.server import bind
from node.feature import load_features
from node.routes.table import ROUTES
from node.schemas.tokens import RIGHTS as LEVELS
from tests.api.test_tokens import make

TOO_LONG = "?" + "x" * TARGET_BYTES_MAX
MODELS = {
    ("GET", "/anthropic/v1/models"),
    ("GET", "/anthropic/v1/models/{name:path}"),
    ("POST", "/anthropic/v1/messages"),
    ("POST", "/anthropic/v1/messages/count_tokens"),
    ("GET", "/openai/v1/models"),
    ("GET", "/openai/v1/models/{name:path}"),
    ("POST", "/openai/v1/chat/completions"),
    ("POST", "/openai/v1/completions"),
    ("POST", "/openai/v1/embeddings"),
    ("POST", "/openai/v1/rerank"),
    ("POST", "/openai/v1/responses"),
}


def select(*rights):
    return {key for key, route in ROUTES.items() if route.right in rights}


REACH = {
    "nobody": select("anyone"),
    "models": select("anyone") | MODELS,
    "read": select("anyone", "read"),
    "trade": select("anyone", "read", "trade") | MODELS,
    "operate": select("anyone", "read", "trade", "operate") | MODELS,
    "owner": set(ROUTES),
}
pytestmark = pytest.mark.parametrize("kind", ["nobody", *LEVELS, "owner"])


async def log_in(served, kind):
    if kind == "nobody":
        del served.client.headers["authorization"]
    elif kind != "owner":
        served.client.headers.update(await make(served, "one", kind))


async def list_reached(served, url, refusals):
    reached = set()
    for method, path in ROUTES:
        filled = re.sub("{.*?}", "main.js", path)  # a file of the dashboard, and valid elsewhere
        answer = await served.client.request(method, url + filled + TOO_LONG)
        if answer.status_code == 414:
            reached.add((method, path))
        else:
            assert answer.status_code in refusals, (method, path)
    return reached


async def open_socket(served, target, subprotocol):
    headers = {
        "connection": "upgrade",
        "upgrade": "websocket",
        "sec-websocket-version": "13",
        "sec-websocket-key": "A" * 22 + "==",
        "sec-websocket-protocol": subprotocol,
    }
    async with served.client.stream("GET", target, headers=headers) as answer:
        return answer.status_code


async def test_routes_on_the_api_port(served, kind):
    await log_in(served, kind)
    refusal = 401 if kind == "nobody" else 403
    assert await list_reached(served, served.url, [refusal]) == REACH[kind]


async def test_routes_on_the_models_port(served, nursery, kind):
    listener = bind("127.0.0.1", 0)
    url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    await nursery.start(served.api.serve_models, listener)
    await log_in(served, kind)
    expected = set() if kind == "owner" else REACH[kind] & MODELS
    assert await list_reached(served, url, [401, 403, 404]) == expected


async def test_websockets_open_only_for_tokens_that_run_code(served, kind):
    await log_in(served, kind)
    runs_code = kind in ("trade", "operate", "owner")
    sockets = [socket for feature in load_features() for socket in feature.sockets]
    assert sockets
    for socket in sockets:
        status = await open_socket(served, socket.route.path + TOO_LONG, socket.subprotocol)
        assert (status == 414) == runs_code, socket.route.path
    # A request line may open for any token, since each request on it is checked.
    assert (await open_socket(served, PATH, SUBPROTOCOL) == 101) == (kind != "nobody")

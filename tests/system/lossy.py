"""Sends requests to real nodes through a proxy that loses the first response to each."""

import itertools
import json
import re
import sqlite3
import threading
import uuid
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import msgspec
import pytest

from econode.client.address import Address
from econode.client.caller import ApiCaller
from econode.client.transport import BlockingTransport, finish
from node.client.http import HttpClient
from node.client.unanswered import Unanswered
from node.problem import Problem
from tests.system.network import RealNode, wait_until

ASKED_ANEW = (
    *("POST /v1/offers", "POST /v1/tasks/plan", "POST /v1/ask/plan", "POST /v1/models"),
    *(f"POST /openai/v1/{path}" for path in ("chat/completions", "completions", "embeddings")),
    *("POST /openai/v1/rerank", "POST /anthropic/v1/messages"),
    *("POST /openai/v1/responses", "PUT /v1/jobs", "POST /v1/functions/sellers"),
    *("PUT /v1/jobs/{prefix}/sweep", "POST /v1/queue/drain"),
)
"""Their responses say how things stand at the moment."""


class Proxy(ThreadingHTTPServer):
    """Passes requests on to `target`. After `lose_next`, the response to the next change goes to
    `lost`, and the client gets a 502 or a closed connection, in turn."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.target, self.lost, self.turns = "", None, itertools.cycle((True, False))
        self.http = httpx.Client(trust_env=False, timeout=60)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def lose_next(self, node: RealNode) -> None:
        self.target, self.lost = node.home.load_info().api_url, None

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()
        self.http.close()


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        proxy, body = self.server, self.rfile.read(int(self.headers.get("content-length", 0)))
        headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
        url, status, content = proxy.target + self.path, 502, b"<h1>Bad Gateway</h1>"
        try:
            answer = proxy.http.request(self.command, url, headers=headers, content=body)
        except httpx.TransportError:
            answer = None
        if answer is not None and self.command != "GET" and proxy.lost is None:
            proxy.lost = answer
            if next(proxy.turns):
                return
        elif answer is not None:
            status, content = answer.status_code, answer.content
        self.send_response(status)
        self.send_header("content-length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_POST = do_PUT = do_DELETE = do_GET

    def log_message(self, *_):
        pass


def ask_as_program(proxy: Proxy, node: RealNode, method, path, params, content) -> object:
    """The client of `import econode` repeats a request by itself."""
    address = Address(f"http://127.0.0.1:{proxy.server_port}", node.home.load_token())
    caller = ApiCaller(
        lambda: address,
        BlockingTransport(verify=False),
        "main",
        patience_s=1 if path == "/v1/shutdown" else 60,
    )
    try:
        return finish(caller.ask_json(method, path, params, content=content))
    finally:
        finish(caller.close())


def ask_as_person(proxy: Proxy, node: RealNode, method, path, params, content) -> object:
    """A command gives up, and is given again. None where the node refuses that as done."""
    info = msgspec.structs.replace(node.home.load_info(), api_port=proxy.server_port)
    token, key = node.home.load_token(), uuid.uuid4().hex

    def give():
        with HttpClient(info, token, unanswered=Unanswered(node.home.path)) as client:
            if path in ("/v1/actors/call", "/v1/actors/send"):  # its error names the --key to give
                return client.post_once(path, object, msgspec.Raw(content), key)
            return client.change(method, path, object, content, **params)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("node.client.http.PATIENCE_S", 0.0)
        with pytest.raises(Problem, match="lost"):
            give()
    try:
        return give()
    except Problem as problem:
        if problem.status not in (404, 409) or proxy.lost.status_code != 200:
            raise
        return None


class Asker:
    """Asks by one of the two clients, and notes which routes it has asked."""

    def __init__(self, proxy: Proxy, client: Callable[..., object], node: RealNode) -> None:
        self._proxy, self._client, self.node = proxy, client, node
        self.asked: set[str] = set()

    def __call__(self, route, body=b"", effect=None, *, times=1, at=None, node=None, **params):
        """The response to `route`, whose path has `at` in its braces. `effect` is a kind of fact or
        a function that counts; it must grow by `times`. Without one, the route changes nothing
        but what its body or its path names."""
        node, (method, template) = node or self.node, route.split()
        path = re.sub(r"\{\w+\}", lambda _: str(at), template)
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        count = self._make_count(node, effect, params.get("committee", "main"))
        before = count()
        self._proxy.lose_next(node)
        again = self._client(self._proxy, node, method, path, params, content)
        first = self._proxy.lost
        assert first.status_code == 200, f"{route}: {first.text}"
        if effect is not None:
            wait_until(lambda: count() >= before + times, f"the effect of {route}")
            node.client.at(params.get("committee", "main")).transfer(node.peer_id, 1)  # behind it
            assert count() == before + times, f"{route} was done twice"
        if self._client is ask_as_program and route not in ASKED_ANEW:
            assert again == first.json(), f"{route} gave another response"
        self.asked.add(route)
        return first.json()

    def _make_count(self, node, effect, committee):
        if not isinstance(effect, str):
            return effect or (lambda: 0)
        since = node.client.at(committee).status().position + 1
        return lambda: sum(
            fact["kind"] == effect and fact.get("to") != fact.get("account", 0)
            for fact in read_facts(node, since, committee)
        )


@contextmanager
def unstored_responses(node: RealNode) -> Iterator[None]:
    """Requests in the block leave their keys as a crash just before the response would."""
    with closing(sqlite3.connect(node.home.ledger_path, isolation_level=None)) as ledger:
        ledger.executescript("""
            CREATE TABLE cut_off AS SELECT * FROM answers WHERE 0;
            CREATE TRIGGER cut AFTER INSERT ON answers WHEN new.status = 0
            BEGIN INSERT INTO cut_off SELECT * FROM answers WHERE key = new.key; END;
        """)
        try:
            yield
        finally:
            ledger.executescript("""
                DROP TRIGGER cut;
                INSERT OR REPLACE INTO answers SELECT * FROM cut_off ORDER BY rowid;
                DROP TABLE cut_off;
            """)


def read(node: RealNode, path: str, **params):
    return node.client.ask(path, object, **params)


def read_facts(node: RealNode, since: int, committee: str = "main") -> list[dict]:
    found = []
    while (page := read(node, "/v1/facts", committee=committee, **{"from": since}))["entries"]:
        found += [fact for entry in page["entries"] for fact in entry["facts"]]
        since = page["next"]
    return found

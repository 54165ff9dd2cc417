"""Checks each request to the local API: its Host header, bearer token, size and rate."""

import hmac
import ipaddress
import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache
from urllib.parse import urlsplit

import trio
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from econode.client.address import AGENT_MARK
from node.api.handlers.dashboard import is_file
from node.api.handlers.mcp import PATH as MCP_PATH
from node.api.rights import RightsGate
from node.grants.book import GrantBook
from node.grants.purse import ASKER, Asker
from node.grants.records import Grant
from node.grants.words import explain_origin, unauthorised
from node.network.links.rate import RateLimit
from node.problem import Problem
from node.routes.route import CALLS, MODEL_APIS
from node.schemas.answer import CHANGES

OPEN_PATHS = frozenset({"/health", "/ready"})
TARGET_BYTES_MAX = 8 * 1024
"""The largest size of a request's path and query together."""
UPLOADS_MAX = 4
"""The most bodies larger than UPLOAD_BYTES that are received at once: each is held in memory."""
UPLOAD_BYTES = 1 << 20
CALLS_IN_FLIGHT_FACTOR, CALLS_RATE_FACTOR = 4, 20
"""A token's limits on calls to sellers, as multiples of its limits on other requests."""
LARGE_CALLS_MAX = 32
"""The most calls larger than UPLOAD_BYTES that one token may run at once.

Each holds its input in memory, for a retry at another seller.
"""
RETRY_AFTER_S = 1
ON_MODELS_PORT = "econode.on_models_port"
"""The key that marks the scope of a request to `[api] models_port`."""
_AGENT_MARK = AGENT_MARK.encode()
_LOCAL_HOSTS = frozenset({"127.0.0.1", "::1", "localhost"})


@dataclass(frozen=True, slots=True)
class TokenLimits:
    """The request limits of one token.

    `in_flight` counts event streams too, which also have a limit of their own. After a pause,
    `burst` requests may come at once.
    """

    in_flight: int = 256
    requests_per_s: float = 1_000.0
    burst: int = 2_000
    uploads: int = UPLOADS_MAX


@dataclass(frozen=True, slots=True)
class Hosts:
    """The accepted Host headers: the loopback's and, if `remote`, IP addresses and `names` too.

    An IP address is safe to accept, because DNS rebinding cannot make it point elsewhere.
    """

    remote: bool = False
    names: frozenset[str] = frozenset()

    def has(self, name: str | None) -> bool:
        if name is None:
            return False
        if name in _LOCAL_HOSTS:
            return True
        return self.remote and (name in self.names or _is_ip(name))

    def describe(self) -> str:
        """The remedy to show to a client whose Host header was rejected."""
        if self.remote:
            return "use the IP address, or list the name: config.toml, [api] hosts"
        return "use http://127.0.0.1:PORT"


LOOPBACK = Hosts()


class Lane:
    """The requests in flight and the rate limit of one token.

    Each token has its own lane, so that no program can lock out other programs or the owner.
    """

    def __init__(self, limits: TokenLimits) -> None:
        self._limits = limits
        self._rate_limit = RateLimit(limits.requests_per_s, limits.burst)
        self.in_flight = 0
        self.uploads = trio.CapacityLimiter(limits.uploads)

    def check_rate(self, method: str) -> None:
        """Raise Problem if one more request would exceed the limits.

        Requests that change state hang while their committee is stalled, so the last quarter of the
        slots is reserved for reads, which can show why it is stalled.
        """
        limits = self._limits
        slots = max(1, limits.in_flight * 3 // 4) if method in CHANGES else limits.in_flight
        if self.in_flight >= slots:
            detail = f"the API is busy: {slots} requests are in progress"
        elif not self._rate_limit.take(trio.current_time()):
            detail = (
                f"the API's rate limit is exceeded: more than {limits.requests_per_s:g} requests a"
                " second"
            )
        else:
            return
        remedy = "retry after the time in the Retry-After header; the limits are in [api]"
        raise Problem("too-many-requests", detail, remedy=remedy, status=429)


class TokenAuthenticator:
    """Authenticates requests by the owner's token, or by one of the further tokens in `book`.

    `gate` decides which routes those further tokens may use.
    """

    def __init__(self, owner: str, book: GrantBook, gate: RightsGate) -> None:
        self._owner = owner.encode()
        self.book = book
        self._gate = gate

    def find(self, scope: Scope, headers: list[tuple[bytes, bytes]]) -> Asker | None:
        """Return the request's token, or None for the owner's.

        An agent never acts as the owner: for it, the owner's token stands for the kept one.

        Raises Problem if the request has no valid token, or its token may not use the route.
        """
        values = [value for name, value in headers if name == b"authorization"]
        if not values and scope["path"].startswith(MODEL_APIS):
            values = [b"Bearer " + value for name, value in headers if name == b"x-api-key"]
        if len(values) != 1:
            raise unauthorised()
        scheme, _, token = values[0].partition(b" ")
        if scheme.lower() != b"bearer":
            raise unauthorised()
        is_agent = token.startswith(_AGENT_MARK) and not hmac.compare_digest(token, self._owner)
        if is_agent:
            token = token.removeprefix(_AGENT_MARK)
        grant = None if hmac.compare_digest(token, self._owner) else self.book.find(token)
        if grant is None and ON_MODELS_PORT in scope:
            raise Problem(
                "not-allowed",
                "the owner's token is not accepted on the port for models",
                remedy="make another: econode token new NAME --may models --spend 500/day",
                status=403,
            )
        if grant is None and is_agent:
            grant = self.book.find_kept()
        if grant is not None:
            self._gate.check(scope, grant)
        if scope["path"].startswith(MODEL_APIS):
            self._check_origin(dict(headers).get(b"origin", b"").decode("latin-1"), grant)
        return None if grant is None else Asker(self.book, grant, is_agent)

    def _check_origin(self, origin: str, grant: Grant | None) -> None:
        """Raise Problem for a web page whose origin another token allows, but this one does not.

        Browsers block the origins that no token allows, and other programs may send any origin.
        """
        if (
            origin
            and origin not in (grant.origins if grant else ())
            and self.book.allows_origin(origin)
        ):
            raise explain_origin()


class Guard:
    """ASGI middleware: Host header, bearer token, sizes and rate, before anything else runs.

    Web pages cannot get past it: a page of another site whose name was made to resolve to this
    machine (DNS rebinding) still sends its own name as Host, and a page has a token only if its
    owner gave it one.
    """

    def __init__(
        self,
        app: ASGIApp,
        tokens: TokenAuthenticator,
        body_bytes_max: Callable[[str, str], int],
        hosts: Hosts,
        limits: TokenLimits,
    ) -> None:
        self._app = app
        self._hosts = hosts
        self._tokens = tokens
        self._body_bytes_max = body_bytes_max
        self._limits = limits
        self._call_limits = replace(
            limits,
            in_flight=CALLS_IN_FLIGHT_FACTOR * limits.in_flight,
            requests_per_s=CALLS_RATE_FACTOR * limits.requests_per_s,
            uploads=LARGE_CALLS_MAX,
        )
        self._lanes: dict[str | int, Lane] = {}
        """The lanes, by token id. The owner, requests without a token, and special routes have
        lanes whose key is a name.
        """

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "websocket":
            await self(
                _ignore_upgrade(scope),
                _adapt_websocket_receive(receive),
                _adapt_websocket_send(send),
            )
            return
        try:
            asker, lane = self.admit(scope)
        except Problem as problem:
            await send_problem(send, problem)
            return
        context_token = ASKER.set(asker)
        lane.in_flight += 1
        try:
            await self._forward(scope, receive, send, lane)
        except Problem as raised:  # the inner middleware raises it before any response is sent
            await send_problem(send, raised)
        finally:
            lane.in_flight -= 1
            ASKER.reset(context_token)

    async def serve_websocket(
        self, method: str, serve: ASGIApp, scope: Scope, receive: Receive, send: Send
    ) -> None:
        """Serve a WebSocket with `serve`, if a request with `method` to its path would be allowed.

        The socket counts as a request in flight while it is open.
        """
        try:
            asker, lane = self.admit({**_ignore_upgrade(scope), "method": method})
        except Problem as problem:
            await send_problem(_adapt_websocket_send(send), problem)
            return
        context_token = ASKER.set(asker)
        lane.in_flight += 1
        try:
            await serve(scope, receive, send)
        except Problem as raised:
            await send_problem(_adapt_websocket_send(send), raised)
        finally:
            lane.in_flight -= 1
            ASKER.reset(context_token)

    def admit(self, scope: Scope) -> tuple[Asker | None, Lane]:
        """Return a request's token and lane. Raises Problem if the request is not allowed."""
        asker = self._check(scope)
        lane = self._get_lane(scope, asker.grant if asker else None)
        lane.check_rate(scope["method"])
        return asker, lane

    def _get_lane(self, scope: Scope, grant: Grant | None) -> Lane:
        name: str | int
        if grant:
            name = grant.id
        elif _needs_no_token(scope):
            name = "nobody"
        else:
            name = "owner"
        if scope["path"] == MCP_PATH:  # MCP tools call this API again, and need free slots for that
            name = f"{name} by MCP"
        elif scope["method"] == "GET" and b"changed_from=" in scope["query_string"]:
            name = f"{name} waiting"  # waiters for a lock must not keep its holder from renewing it
        limits = self._limits
        if scope["path"].startswith(CALLS):
            name, limits = f"{name} calling", self._call_limits
        if name not in self._lanes:
            self._lanes[name] = Lane(limits)
        return self._lanes[name]

    async def _forward(self, scope: Scope, receive: Receive, send: Send, lane: Lane) -> None:
        limit = self._body_bytes_max(scope["method"], scope["path"])
        received_bytes = 0

        async def receive_bounded() -> Message:
            nonlocal received_bytes
            message = await receive()
            if message["type"] == "http.request":
                received_bytes += len(message.get("body", b""))
                if received_bytes > limit:
                    raise _too_large(limit)
            return message

        if limit > UPLOAD_BYTES and not _is_small_call(scope):
            async with lane.uploads:
                await self._app(scope, receive_bounded, send)
        else:
            await self._app(scope, receive_bounded, send)

    def _check(self, scope: Scope) -> Asker | None:
        """Check the Host header, token and sizes, and return the token. Raises Problem.

        Returns None for the owner's token, and for a request that needs no token.
        """
        headers = [(bytes(name).lower(), bytes(value)) for name, value in scope["headers"]]
        hosts = [value for name, value in headers if name == b"host"]
        # Containers call their host by many names. Every route on the port for models needs a
        # token, so DNS rebinding gains nothing there.
        if len(hosts) != 1 or not (
            ON_MODELS_PORT in scope or self._hosts.has(_parse_host(hosts[0]))
        ):
            raise Problem(
                "foreign-host",
                "the Host header does not name this node's API",
                remedy=self._hosts.describe(),
                status=421,
            )
        asker = None if _needs_no_token(scope) else self._tokens.find(scope, headers)
        if len(scope["raw_path"]) + len(scope["query_string"]) > TARGET_BYTES_MAX:
            detail = (
                "the request's URL is too long: path and query may have at most"
                f" {TARGET_BYTES_MAX} bytes"
            )
            raise Problem("too-long", detail, status=414)
        limit = self._body_bytes_max(scope["method"], scope["path"])
        lengths = [value for name, value in headers if name == b"content-length"]
        if any(not value.isdigit() or int(value) > limit for value in lengths):
            raise _too_large(limit)
        return asker


def _is_small_call(scope: Scope) -> bool:
    lengths = [value for name, value in scope["headers"] if name.lower() == b"content-length"]
    return scope["path"].startswith(CALLS) and len(lengths) == 1 and int(lengths[0]) <= UPLOAD_BYTES


def _ignore_upgrade(scope: Scope) -> Scope:
    """Treat a request to upgrade to a WebSocket as a plain GET (RFC 9110, 7.8: a server may ignore
    the upgrade)."""
    return {
        **scope,
        "type": "http",
        "method": "GET",
        "scheme": scope["scheme"].replace("ws", "http"),
    }


def _adapt_websocket_receive(receive: Receive) -> Receive:
    async def receive_as_http() -> Message:
        message = await receive()
        if message["type"] == "websocket.connect":
            return {"type": "http.request", "body": b"", "more_body": False}
        return {"type": "http.disconnect"}

    return receive_as_http


def _adapt_websocket_send(send: Send) -> Send:
    async def send_as_http(message: Message) -> None:
        converted = {**message, "type": f"websocket.{message['type']}"}
        if "headers" in message:  # the server cannot reuse this connection
            converted["headers"] = [*message["headers"], (b"connection", b"close")]
        await send(converted)

    return send_as_http


def is_open(path: str) -> bool:
    """Whether `path` can be read without a token."""
    return path in OPEN_PATHS or is_file(path)


def _needs_no_token(scope: Scope) -> bool:
    return is_open(scope["path"]) and scope["method"] in ("GET", "HEAD")


def _is_ip(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


@lru_cache(16)
def _parse_host(value: bytes) -> str | None:
    try:
        return urlsplit("//" + value.decode("ascii")).hostname
    except ValueError:
        return None


def _too_large(limit: int) -> Problem:
    return Problem(
        "too-large",
        f"the request is too large: the body may have at most {limit} bytes here, in a request to"
        " this route",
        status=413,
    )


async def send_problem(send: Send, problem: Problem) -> None:
    """Answer with problem+json (RFC 9457) without a framework."""
    headers = [(b"content-type", b"application/problem+json")]
    if problem.status == 401:
        headers.append((b"www-authenticate", b"Bearer"))
    if problem.status == 429:
        headers.append((b"retry-after", b"%d" % RETRY_AFTER_S))
    await send({"type": "http.response.start", "status": problem.status, "headers": headers})
    body = json.dumps(problem.to_document()).encode()
    await send({"type": "http.response.body", "body": body})

"""HTTP for both kinds of programs: the same coroutines, on an event loop or on none.

Everything above this file is written once, with `await`. `Waiting` gives it an event loop's HTTP
client, asyncio's or trio's. `Blocking` never suspends, so that `finish` runs a coroutine to its end
without any loop.
"""

import os
import time
from collections.abc import AsyncGenerator, Awaitable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from ssl import SSLContext
from typing import Any, Generic, Protocol, TypeVar
from urllib.parse import urlsplit

import httpx

from econode.errors import NoAnswer, NotRunning

CONNECT_S_MAX = 3.0
ANSWER_S_MAX = 60.0
"""Longer than an answer takes; a stream sends a sign of life every 15 s."""
CONNECTIONS_MAX = 64

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Request:
    """`params` are the query's, without what is None. `answer_s`: how long the answer may take,
    without it ANSWER_S_MAX."""

    method: str
    url: str
    headers: Mapping[str, str]
    params: Mapping[str, Any]
    content: bytes = b""
    answer_s: float | None = None


@dataclass(frozen=True, slots=True)
class Answer:
    status: int
    content: bytes
    headers: Mapping[str, str]


class Transport(Protocol):
    """Raises NotRunning for what was not sent, and NoAnswer for what was and got no answer."""

    async def ask(self, request: Request) -> Answer: ...

    def stream(self, request: Request) -> AsyncGenerator[bytes | Answer, None]:
        """Pieces of the body as they come; or, if the request is refused, that answer alone."""

    async def sleep(self, seconds: float) -> None: ...

    async def close(self) -> None: ...


Http = TypeVar("Http", httpx.Client, httpx.AsyncClient)


class _Pools(Generic[Http]):
    """The HTTP clients of one transport, made on demand. A forked process makes its own: on its
    parent's connections it would read the responses to others' requests."""

    def __init__(self, kind: type[Http], verify: SSLContext | bool) -> None:
        self._kind: type[Http] = kind
        self._verify = verify
        self._clients: dict[tuple[int, bool], Http] = {}

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._kind, self._verify)

    def choose(self, request: Request, is_stream: bool = False) -> Http:
        """Ordinary requests queue for CONNECTIONS_MAX connections. Streams and waits for a cell
        would block that queue, and the renewal of a lease must not stand in it."""
        params = request.params
        is_apart = is_stream or params.get("changed_from") is not None or params.get("lasts_ms")
        key = (os.getpid(), bool(is_apart))
        if (client := self._clients.get(key)) is None:
            limits = httpx.Limits(
                max_connections=None if is_apart else CONNECTIONS_MAX, max_keepalive_connections=20
            )
            # A proxy variable must not carry the token away.
            made = self._kind(verify=self._verify, trust_env=False, limits=limits)
            client = self._clients.setdefault(key, made)
        return client

    def take_all(self) -> list[Http]:
        """This process's clients, to be closed."""
        return [self._clients.pop(key) for key in list(self._clients) if key[0] == os.getpid()]


class Waiting:
    """On the event loop that runs, asyncio's or trio's."""

    def __init__(self, verify: SSLContext | bool) -> None:
        """`verify`: for https alone, since reading certificates takes 30 ms."""
        self._pools = _Pools(httpx.AsyncClient, verify)

    async def ask(self, request: Request) -> Answer:
        with _explain(request):
            answer = await self._pools.choose(request).request(**_render(request))
            return Answer(answer.status_code, answer.content, answer.headers)

    async def stream(self, request: Request) -> AsyncGenerator[bytes | Answer, None]:
        with _explain(request):
            async with self._pools.choose(request, True).stream(**_render(request)) as answer:
                if answer.status_code >= 400:
                    yield Answer(answer.status_code, await answer.aread(), answer.headers)
                    return
                pieces = answer.aiter_bytes()
                try:
                    async for piece in pieces:
                        yield piece
                except GeneratorExit:
                    # httpx leaves its own generators open here, of which trio warns: reading from a
                    # connection that is closed ends them.
                    await answer.aclose()
                    with suppress(httpx.HTTPError, httpx.StreamError, StopAsyncIteration):
                        await anext(pieces)
                    raise

    async def sleep(self, seconds: float) -> None:
        import anyio

        await anyio.sleep(seconds)

    async def close(self) -> None:
        for client in self._pools.take_all():
            await client.aclose()


class Blocking:
    """On no event loop: what is awaited here is there at once."""

    def __init__(self, verify: SSLContext | bool) -> None:
        self._pools = _Pools(httpx.Client, verify)

    async def ask(self, request: Request) -> Answer:
        with _explain(request):
            answer = self._pools.choose(request).request(**_render(request))
            return Answer(answer.status_code, answer.content, answer.headers)

    async def stream(self, request: Request) -> AsyncGenerator[bytes | Answer, None]:
        client = self._pools.choose(request, True)
        with _explain(request), client.stream(**_render(request)) as answer:
            if answer.status_code >= 400:
                yield Answer(answer.status_code, answer.read(), answer.headers)
                return
            for piece in answer.iter_bytes():
                yield piece

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def close(self) -> None:
        for client in self._pools.take_all():
            client.close()


def finish(work: Awaitable[T]) -> T:
    """The result of a coroutine that stands on `Blocking`, which never suspends."""
    try:
        work.__await__().send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("a blocking client has no event loop to wait on")


def iterate(source: AsyncGenerator[T, None]) -> Iterator[T]:
    """The same for what comes one by one."""
    try:
        while True:
            yield finish(anext(source))
    except StopAsyncIteration:
        return
    finally:
        finish(source.aclose())


def _render(request: Request) -> dict[str, Any]:
    return {
        "method": request.method,
        "url": request.url,
        "headers": request.headers,
        "params": {key: value for key, value in request.params.items() if value is not None},
        "content": request.content,
        "timeout": httpx.Timeout(
            request.answer_s or ANSWER_S_MAX, connect=CONNECT_S_MAX, pool=None
        ),
    }


def tell_late(request: Request) -> NoAnswer:
    """The node is still at it."""
    detail = f"the node did not answer {request.method} {urlsplit(request.url).path} in time"
    return NoAnswer(detail, request.url, request.headers.get("idempotency-key"), is_late=True)


@contextmanager
def _explain(request: Request) -> Iterator[None]:
    try:
        yield
    except (httpx.ConnectError, httpx.ConnectTimeout) as error:
        remedy = "see whether it still runs: econode status"
        if "CERTIFICATE_VERIFY_FAILED" in str(error):
            remedy = "name its certificate's authority by ca_file=... or SSL_CERT_FILE"
        detail = f"the node cannot be reached: {error}"
        raise NotRunning("not-running", detail, request.url, remedy) from error
    except (httpx.InvalidURL, httpx.UnsupportedProtocol) as error:
        remedy = "give it as http://HOST:PORT"
        raise NotRunning("bad-url", f"not a URL: {error}", request.url, remedy) from None
    except httpx.TimeoutException as error:
        raise tell_late(request) from error
    except httpx.TransportError as error:
        key = request.headers.get("idempotency-key")
        detail = f"the answer was lost: {error or type(error).__name__}"
        raise NoAnswer(detail, request.url, key) from error

"""Async and blocking HTTP transports with the same coroutine interface.

The rest of the client is written once, with `await`. The transport `AsyncTransport` runs it on
asyncio or trio. The transport `BlockingTransport` never suspends, so the function `finish` can run
the same coroutines without an event loop.
"""

import os
import re
import time
import weakref
from collections.abc import (
    AsyncGenerator,
    Awaitable,
    Callable,
    Coroutine,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import ExitStack, closing, contextmanager, suppress
from contextvars import copy_context
from dataclasses import dataclass, replace
from functools import partial
from ssl import SSLContext
from threading import Thread
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar
from urllib.parse import urlsplit

from econode.client.websocket import Upgraded, make_handshake
from econode.errors import NoAnswer, NotRunning

if TYPE_CHECKING:  # slow to import, so that waits for the first request
    import httpx

    from econode.client.request_line import RequestLine

CONNECT_S_MAX = 3.0
ANSWER_S_MAX = 60.0
"""Default read timeout, in seconds. Event streams stay within it by a keep-alive every 15 s."""
CONNECTIONS_MAX = 64
IDLE_MAX = 20
"""The most idle connections that are kept."""
LINE_PAUSE_S = 60.0
"""After a new request line was refused or broke, its requests use plain HTTP for this long. A proxy
may be blocking WebSockets."""
FREQUENT = re.compile(
    r"POST (run/[^/]+|ratings|tasks|tasks/[^/]+/answer)|PUT blobs(/several)?|GET tasks/[^/]+/result"
)
"""The requests that go on the request line if they fit, with their paths after /v1/."""
_STORED_BYTES_PER_S = 10e6
"""The lowest speed at which a node is expected to encrypt an upload and write it to disk."""

T = TypeVar("T")
Step = Callable[[], Coroutine[Any, Any, None]]


@dataclass(frozen=True, slots=True)
class UploadBody:
    """A request body of `size` bytes. `read` yields it in pieces, and is called again for each
    retry."""

    read: Callable[[], Iterator[bytes]]
    size: int

    async def stream(self) -> AsyncGenerator[bytes, None]:
        for piece in self.read():
            yield piece


@dataclass(frozen=True, slots=True)
class HttpRequest:
    """An HTTP request to the node.

    Query `params` that are None are left out. `answer_s` is the read timeout in seconds, by default
    ANSWER_S_MAX.
    """

    method: str
    url: str
    headers: Mapping[str, str]
    params: Mapping[str, Any]
    content: bytes | UploadBody = b""
    answer_s: float | None = None


@dataclass(frozen=True, slots=True)
class HttpResponse:
    """An HTTP response from the node."""

    status: int
    content: bytes
    headers: Mapping[str, str]


class HttpTransport(Protocol):
    """The interface of an HTTP client for the node's API.

    Methods raise NotRunning if the request was not sent, and NoAnswer if it was sent but got no
    response.
    """

    @property
    def blocking(self) -> "BlockingTransport":
        """The transport for this one's background threads."""

    async def ask(self, request: HttpRequest) -> HttpResponse: ...

    def stream(self, request: HttpRequest) -> AsyncGenerator[bytes | HttpResponse, None]:
        """Yield the response body in chunks as they arrive, or, for an HTTP error status, the whole
        response as one `HttpResponse`."""

    async def sleep(self, seconds: float) -> None: ...

    async def run_together(self, steps: Sequence[Step]) -> None:
        """Run the steps concurrently, and wait for all. They must not raise."""

    async def close(self) -> None: ...


def _make_client(**options: Any) -> "httpx.Client":
    from econode.client.quiet_clients import QuietClient

    return QuietClient(**options)


def _make_async_client(**options: Any) -> "httpx.AsyncClient":
    from econode.client.quiet_clients import QuietAsyncClient

    return QuietAsyncClient(**options)


Http = TypeVar("Http", "httpx.Client", "httpx.AsyncClient")


class _Pools(Generic[Http]):
    """The httpx clients of one transport, created on demand.

    A forked process creates its own clients, because on its parent's connections it would read
    responses to other requests.
    """

    def __init__(self, make_client: Callable[..., Http], verify: SSLContext | bool) -> None:
        self._make_client: Callable[..., Http] = make_client
        self._verify = verify
        self._clients: dict[tuple[int, bool], Http] = {}

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._make_client, self._verify)

    def get_client(self, request: HttpRequest, is_stream: bool = False) -> Http:
        """Return the httpx client for a request.

        Ordinary requests share CONNECTIONS_MAX connections. Three kinds of requests use a separate
        pool without a limit. Streams, and long polls that wait for a shared value to change, would
        occupy the shared connections for too long. Renewals of a lock's lease must not wait for a
        free connection.
        """
        import httpx

        params = request.params
        needs_unlimited_pool = (
            is_stream or params.get("changed_from") is not None or params.get("lasts_ms")
        )
        key = (os.getpid(), bool(needs_unlimited_pool))
        if (client := self._clients.get(key)) is None:
            connections_max = None if needs_unlimited_pool else CONNECTIONS_MAX
            limits = httpx.Limits(
                max_connections=connections_max, max_keepalive_connections=IDLE_MAX
            )
            # Ignore proxy variables, which could send the token to another host.
            new_client = self._make_client(verify=self._verify, trust_env=False, limits=limits)
            client = self._clients.setdefault(key, new_client)
        return client

    def pop_all(self) -> list[Http]:
        """Remove and return this process's httpx clients, for the caller to close."""
        return [self._clients.pop(key) for key in list(self._clients) if key[0] == os.getpid()]


class _Lines:
    """The request line (`request_line.py`) of one transport, opened on demand."""

    def __init__(self, verify: SSLContext | bool) -> None:
        self._verify = verify
        self._lines: dict[tuple[int, str, str], RequestLine] = {}
        """By process, node and token. There is no lock, which a fork could inherit while it is
        held, so threads must use only atomic operations on this dict."""
        weakref.finalize(self, _close_lines, self._lines)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._verify,)

    async def ask(self, request: HttpRequest, is_async: bool) -> HttpResponse | None:
        """Send a request on the line; None if it must use HTTP. Raises NoAnswer."""
        base, prefix, rest = request.url.rpartition("/v1/")
        content = request.content
        if isinstance(content, UploadBody) or not FREQUENT.fullmatch(f"{request.method} {rest}"):
            return None
        from econode.client.request_line import encode_request

        headers = dict(request.headers)
        key = (os.getpid(), base, headers.pop("authorization"))
        message = encode_request(request.method, prefix + rest, request.params, headers, content)
        if message is None or (line := self._find(key)) is None:
            return None
        try:
            response = await line.ask(
                message,
                request.answer_s or ANSWER_S_MAX,
                is_call=rest.startswith("run/"),
                is_async=is_async,
            )
        except TimeoutError:
            raise tell_late(request) from None
        except ConnectionError as error:
            raise _tell_lost(request, error) from None
        return response and HttpResponse(*response)

    def close(self) -> None:
        _close_lines(self._lines)

    def _find(self, key: tuple[int, str, str]) -> "RequestLine | None":
        line = self._lines.get(key)
        if line is not None and line.ended_s is not None:
            if line.has_failed and time.monotonic() < line.ended_s + LINE_PAUSE_S:
                return None
            if self._lines.get(key) is line:
                self._lines.pop(key, None)
            line = None
        if line is None:
            from econode.client import request_line

            _, base, authorization = key
            headers = {"authorization": authorization, **make_handshake(request_line.SUBPROTOCOL)}
            opening = HttpRequest("GET", base + request_line.PATH, headers, {})
            new = request_line.RequestLine(partial(_connect_line, self._verify, opening))
            line = self._lines.setdefault(key, new)
        return line


def _connect_line(verify: SSLContext | bool, opening: HttpRequest) -> Upgraded | None:
    """None if the WebSocket is refused. Raises NotRunning or NoAnswer."""
    with ExitStack() as cleanup:
        transport = BlockingTransport(verify)
        cleanup.callback(lambda: finish(transport.close()))
        if isinstance(opened := transport.upgrade(opening), HttpResponse):
            return None
        cleanup.callback(opened.close)
        return Upgraded(opened.socket, cleanup.pop_all().close)


def _close_lines(lines: "dict[tuple[int, str, str], RequestLine]") -> None:
    for key in list(lines):
        if key[0] == os.getpid() and (line := lines.pop(key, None)):
            line.close()


class AsyncTransport:
    """The async HTTP transport, for asyncio or trio."""

    def __init__(self, verify: SSLContext | bool) -> None:
        """Create the async HTTP transport. `verify` is the TLS context for HTTPS; for plain HTTP it
        is False, which avoids loading certificates."""
        self.verify = verify
        self._pools: _Pools[httpx.AsyncClient] = _Pools(_make_async_client, verify)
        self.blocking = BlockingTransport(verify)
        self._lines = _Lines(verify)

    async def ask(self, request: HttpRequest) -> HttpResponse:
        if quick := await self._lines.ask(request, is_async=True):
            return quick
        with _translate_errors(request):
            client = self._pools.get_client(request)
            answer = await client.request(**_to_httpx_arguments(request, is_async=True))
            return HttpResponse(answer.status_code, answer.content, answer.headers)

    async def stream(self, request: HttpRequest) -> AsyncGenerator[bytes | HttpResponse, None]:
        import httpx

        with _translate_errors(request):
            async with self._pools.get_client(request, is_stream=True).stream(
                **_to_httpx_arguments(request)
            ) as answer:
                if answer.status_code >= 400:
                    yield HttpResponse(answer.status_code, await answer.aread(), answer.headers)
                    return
                pieces = answer.aiter_bytes()
                try:
                    async for piece in pieces:
                        yield piece
                except GeneratorExit:
                    # If the reader stops early, httpx leaves its own async generators open, and
                    # trio warns about them. Reading once more from the closed connection ends them.
                    await answer.aclose()
                    with suppress(httpx.HTTPError, httpx.StreamError, StopAsyncIteration):
                        await anext(pieces)
                    raise

    async def sleep(self, seconds: float) -> None:
        import anyio

        await anyio.sleep(seconds)

    async def run_together(self, steps: Sequence[Step]) -> None:
        import anyio

        async with anyio.create_task_group() as group:
            for step in steps:
                group.start_soon(step)

    async def close(self) -> None:
        self._lines.close()
        await self.blocking.close()
        for client in self._pools.pop_all():
            await client.aclose()


class BlockingTransport:
    """The blocking HTTP transport. Its coroutines never suspend, so they need no event loop."""

    def __init__(self, verify: SSLContext | bool) -> None:
        self.verify = verify
        self._pools: _Pools[httpx.Client] = _Pools(_make_client, verify)
        self._lines = _Lines(verify)

    @property
    def blocking(self) -> "BlockingTransport":
        return self

    async def ask(self, request: HttpRequest) -> HttpResponse:
        if quick := await self._lines.ask(request, is_async=False):
            return quick
        with _translate_errors(request):
            answer = self._pools.get_client(request).request(**_to_httpx_arguments(request))
            return HttpResponse(answer.status_code, answer.content, answer.headers)

    async def stream(self, request: HttpRequest) -> AsyncGenerator[bytes | HttpResponse, None]:
        client = self._pools.get_client(request, is_stream=True)
        with _translate_errors(request), client.stream(**_to_httpx_arguments(request)) as answer:
            if answer.status_code >= 400:
                yield HttpResponse(answer.status_code, answer.read(), answer.headers)
                return
            for piece in answer.iter_bytes():
                yield piece

    def upgrade(self, request: HttpRequest) -> Upgraded | HttpResponse:
        """Ask for a WebSocket. Returns the server's response if it refuses."""
        client = self._pools.get_client(request, is_stream=True)
        with _translate_errors(request):
            answer = client.send(client.build_request(**_to_httpx_arguments(request)), stream=True)
            if answer.status_code != 101:
                with closing(answer):
                    return HttpResponse(answer.status_code, answer.read(), answer.headers)
        return Upgraded(answer.extensions["network_stream"].get_extra_info("socket"), answer.close)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def run_together(self, steps: Sequence[Step]) -> None:
        threads = [
            Thread(target=copy_context().run, args=(finish, step()), daemon=True) for step in steps
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    async def close(self) -> None:
        self._lines.close()
        for client in self._pools.pop_all():
            client.close()


def finish(work: Awaitable[T]) -> T:
    """Run a coroutine that uses the `BlockingTransport` transport to completion, and return its
    result."""
    try:
        work.__await__().send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("the blocking client awaited something that needs an event loop")


def iterate(source: AsyncGenerator[T, None]) -> Iterator[T]:
    """Turn an async generator that uses the `BlockingTransport` transport into an ordinary
    iterator."""
    try:
        while True:
            yield finish(anext(source))
    except StopAsyncIteration:
        return
    finally:
        finish(source.aclose())


def _to_httpx_arguments(request: HttpRequest, is_async: bool = False) -> dict[str, Any]:
    import httpx

    if isinstance(upload := request.content, UploadBody):
        headers = {**request.headers, "content-length": str(upload.size)}
        answer_s = ANSWER_S_MAX + upload.size / _STORED_BYTES_PER_S
        plain = _to_httpx_arguments(
            replace(request, headers=headers, content=b"", answer_s=answer_s)
        )
        return plain | {"content": upload.stream() if is_async else upload.read()}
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


def tell_late(request: HttpRequest) -> NoAnswer:
    """Make the error for a request that timed out and that the node may still be processing."""
    detail = f"the node did not answer {request.method} {urlsplit(request.url).path} in time"
    return NoAnswer(detail, request.url, request.headers.get("idempotency-key"), is_late=True)


def _tell_lost(request: HttpRequest, error: Exception) -> NoAnswer:
    detail = f"the node's response was lost: {str(error) or type(error).__name__}"
    return NoAnswer(detail, request.url, request.headers.get("idempotency-key"))


@contextmanager
def _translate_errors(request: HttpRequest) -> Iterator[None]:
    import httpx

    try:
        yield
    except (httpx.ConnectError, httpx.ConnectTimeout) as error:
        remedy = "check that the node is running: econode status"
        if "CERTIFICATE_VERIFY_FAILED" in str(error):
            remedy = "trust the node's certificate authority with ca_file=... or SSL_CERT_FILE"
        detail = f"the node cannot be reached: {error}"
        raise NotRunning("not-running", detail, request.url, remedy) from error
    except (httpx.InvalidURL, httpx.UnsupportedProtocol) as error:
        remedy = "use the form http://HOST:PORT"
        raise NotRunning("bad-url", f"not a URL: {error}", request.url, remedy) from None
    except httpx.TimeoutException as error:
        raise tell_late(request) from error
    except httpx.TransportError as error:
        raise _tell_lost(request, error) from error

"""The transport of `econode exec`. It uses the standard library's HTTP client, since importing
httpx takes longer than all of that command's requests."""

from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException
from urllib.parse import urlencode, urlsplit

from econode.client.transport import (
    ANSWER_S_MAX,
    CONNECT_S_MAX,
    BlockingTransport,
    HttpRequest,
    HttpResponse,
    tell_late,
)
from econode.client.websocket import Upgraded
from econode.errors import NoAnswer, NotRunning


class PlainTransport(BlockingTransport):
    """Opens a connection without TLS for each request, which is cheap on one machine."""

    async def ask(self, request: HttpRequest) -> HttpResponse:
        with closing(_connect(request)) as connection:
            return _exchange(connection, request)

    def upgrade(self, request: HttpRequest) -> Upgraded | HttpResponse:
        with ExitStack() as cleanup:
            connection = cleanup.enter_context(closing(_connect(request)))
            answer = _exchange(connection, request)
            if answer.status != 101:
                return answer
            return Upgraded(connection.sock, cleanup.pop_all().close)


def _connect(request: HttpRequest) -> HTTPConnection:
    try:
        connection = HTTPConnection(urlsplit(request.url).netloc, timeout=CONNECT_S_MAX)
        connection.connect()
    except (OSError, HTTPException, ValueError) as error:
        detail = f"the node cannot be reached: {error}"
        remedy = "check that the node is running: econode status"
        raise NotRunning("not-running", detail, request.url, remedy) from error
    connection.sock.settimeout(request.answer_s or ANSWER_S_MAX)
    return connection


def _exchange(connection: HTTPConnection, request: HttpRequest) -> HttpResponse:
    assert isinstance(request.content, bytes)
    query = urlencode({name: value for name, value in request.params.items() if value is not None})
    target = f"{urlsplit(request.url).path}?{query}"
    try:
        connection.request(request.method, target, request.content or None, request.headers)
        with connection.getresponse() as response:
            headers = {name.lower(): value for name, value in response.getheaders()}
            return HttpResponse(response.status, response.read(), headers)
    except TimeoutError as error:
        raise tell_late(request) from error
    except (OSError, HTTPException) as error:
        key = request.headers.get("idempotency-key")
        raise NoAnswer(f"the node's response was lost: {error}", request.url, key) from error

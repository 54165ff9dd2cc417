"""Sends one event to a webhook's URL, as an HTTP request that is signed according to Standard
Webhooks 1.0."""

import base64
import hmac
import ssl
from datetime import UTC
from email.utils import parsedate_to_datetime
from types import TracebackType
from typing import NamedTuple, Self

import httpx
import msgspec
import trio

from econode.client.authorities import make_context
from econode.errors import Error
from econode.schemas.jobs import JobShown
from identity.errors import EconodeError
from node.machine import open_files
from node.machine.clock import read_clock_ms
from node.schemas.events import LogEvent
from node.text.causes import name_cause
from node.text.redact import hide_secrets
from node.version import get_version

ANSWER_S_MAX = 30.0
ANSWER_BYTES_MAX = 64 * 1024
"""The most bytes read of a response. The body is discarded, but reading it frees the connection."""
IDLE_S_MAX = 2.0
"""How long an idle connection is kept. It is shorter than receivers usually keep theirs, so that a
receiver does not close the connection just as a request is sent.
"""
REASON_CHARS_MAX = 200
RETRY_AFTER_S_MAX = 3_600.0


class NotTaken(EconodeError):
    """A webhook's receiver did not acknowledge an event; the message gives the reason.

    `status` is the response's status, or 0 without a response; `wait_s` is its `Retry-After` delay.
    """

    def __init__(self, reason: str, status: int = 0, wait_s: float = 0.0) -> None:
        super().__init__(reason)
        self.status = status
        self.wait_s = wait_s


class JobEvent(NamedTuple):
    """The end of one of this node's jobs. `number` orders all ends."""

    number: int
    document: JobShown
    name: str = "job"

    @property
    def id(self) -> str:
        return f"{self.document.id[:16]}.{self.number}"


class Post:
    """A context manager that posts events to exactly one URL, over one connection."""

    def __init__(self, url: str, secret: bytes) -> None:
        self._url = httpx.URL(url)
        self._secret = secret
        self._fault = ""
        trust: ssl.SSLContext | bool = False  # loading certificates takes 30 ms: https only
        try:
            trust = self._url.scheme == "https" and make_context()
        except Error as error:
            self._fault = str(error)
        # A bare transport, because an httpx client would log each request.
        self._transport = httpx.AsyncHTTPTransport(
            verify=trust,
            trust_env=False,  # a proxy variable must not redirect events
            limits=httpx.Limits(max_connections=1, keepalive_expiry=IDLE_S_MAX),
        )

    async def __aenter__(self) -> Self:
        await self._transport.__aenter__()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        await self._transport.__aexit__(kind, error, traceback)

    async def send(self, event: LogEvent | JobEvent, id_: str) -> None:
        """Post one event, and return once the receiver has accepted it. Raises NotTaken."""
        if self._fault:
            raise NotTaken(self._fault)
        status = 0
        wait_s = 0.0
        reason = f"no answer within {ANSWER_S_MAX:.0f} s"
        with trio.move_on_after(ANSWER_S_MAX):
            await open_files.wait_for_room()
            try:
                response = await self._transport.handle_async_request(self._make(event, id_))
                status = response.status_code
                wait_s = read_retry_after(response.headers.get("retry-after", ""), read_clock_ms())
                await _read_away(response)
            except (
                httpx.HTTPError,
                OSError,
                UnicodeError,
            ) as error:  # UnicodeError: an invalid host name
                reason = hide_secrets(name_cause(error))[:REASON_CHARS_MAX]
        if not 200 <= status < 300:
            raise NotTaken(
                f"the receiver answered with status {status}" if status else reason, status, wait_s
            )

    def _make(self, event: LogEvent | JobEvent, id_: str) -> httpx.Request:
        body = msgspec.json.encode(event.document)
        timestamp = read_clock_ms() // 1000
        headers = {
            "content-type": "application/json",
            "user-agent": f"econode/{get_version()}",
            "econode-event": event.name,
            "econode-event-id": event.id,
            "webhook-id": id_,
            "webhook-timestamp": str(timestamp),
            "webhook-signature": sign(self._secret, id_, timestamp, body),
        }
        request = httpx.Request("POST", self._url, headers=headers, content=body)
        if self._url.userinfo:
            login = httpx.BasicAuth(self._url.username, self._url.password)
            request = next(login.auth_flow(request))
        return request


def read_retry_after(text: str, now_ms: int) -> float:
    """Parse a Retry-After header, a number or a date, into seconds; 0 if it is neither."""
    try:
        if text.isascii() and text.isdigit():
            wait_s = float(text)
        else:
            date = parsedate_to_datetime(text)
            wait_s = date.replace(tzinfo=date.tzinfo or UTC).timestamp() - now_ms / 1000
    except ValueError, OverflowError:
        return 0.0
    return min(max(wait_s, 0.0), RETRY_AFTER_S_MAX)


async def _read_away(response: httpx.Response) -> None:
    size = 0
    try:
        async for chunk in response.aiter_raw():
            size += len(chunk)
            if size > ANSWER_BYTES_MAX:
                return
    finally:
        await response.aclose()


def sign(secret: bytes, id_: str, timestamp: int, body: bytes) -> str:
    """Compute the value of the header `webhook-signature`."""
    digest = hmac.digest(secret, f"{id_}.{timestamp}.".encode() + body, "sha256")
    return f"v1,{base64.b64encode(digest).decode()}"


def spell_secret(secret: bytes) -> str:
    """Format a secret as Standard Webhooks libraries expect it."""
    return f"whsec_{base64.b64encode(secret).decode()}"

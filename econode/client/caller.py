"""Sends requests to one node, and retries them safely until a response arrives.

A request that changes something carries the same idempotency key in every retry, so a lost response
never causes a double payment. While the node restarts, requests wait for it and find its new port.
While the committee is unreachable, the user can be told so (`report_outages`).
"""

import json
import os
import sys
import time
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, contextmanager, suppress
from copy import copy
from functools import partial
from typing import Any

from econode.client.address import Address
from econode.client.committee_watch import UNREACHABLE_CODES, CommitteeWait, CommitteeWatch, Outage
from econode.client.transport import (
    CONNECT_S_MAX,
    BlockingTransport,
    HttpRequest,
    HttpResponse,
    HttpTransport,
    Step,
    UploadBody,
    finish,
    tell_late,
)
from econode.client.websocket import Upgraded, make_handshake
from econode.errors import Error, NoAnswer, NotRunning, Refused, read_refusal
from econode.text.peer_names import shorten_peer_ids

PATIENCE_S = 60.0
"""Seconds for which a request is retried while the node is down, busy or still processing it."""
REPEAT_S = 0.2
"""Seconds between two attempts."""
TOO_MANY_STREAMS = "too-many-streams"
"""The type of the refusal when the API token has too many open event streams."""
_MUTATING_METHODS = frozenset({"POST", "PUT", "DELETE"})
_LOG_FEEDS = frozenset({"/v1/events", "/v1/task-events"})
"""The routes that wait for new entries of a committee's log."""
_EARLY_REFUSAL_STATUSES = frozenset({401, 403, 421})
"""Statuses with which the node may refuse a request before it reads the idempotency key. If a retry
gets one, it remains unknown whether an earlier attempt took effect."""


class ApiCaller:
    """Sends authenticated requests to one node, with retries.

    Args:
        find: Returns the node's current address.
        transport: The async or blocking HTTP client.
        committee: The committee for requests that do not name one. None is `main`, and lets the
            node choose the committees of a batch.
        patience_s: How many seconds requests wait for a node that is down. Default: PATIENCE_S. A
            node that is up but busy always gets PATIENCE_S.
    """

    def __init__(
        self,
        find: Callable[[], Address],
        transport: HttpTransport,
        committee: str | None,
        patience_s: float | None = None,
    ) -> None:
        self._find_address = find
        self._transport = transport
        self.committee = "main" if committee is None else committee
        self.allows_any_committee = committee is None
        self._retry_timeout_s = PATIENCE_S if patience_s is None else patience_s
        self._address: Address | None = None
        self._watch: CommitteeWatch | None = None

    def report_outages(self, tell: Callable[[str], None], transport: BlockingTransport) -> None:
        """Call `tell`, from another thread, when a request waits for an unreachable committee.

        That thread asks the node through `transport`.
        """
        asker = ApiCaller(self._find_address, transport, None, patience_s=0)
        self._watch = CommitteeWatch(partial(_find_outage, asker), tell)

    def ignore_outages(self) -> None:
        """Undo `report_outages`, for a user of this client that reports them in its own way."""
        self._watch = None

    @contextmanager
    def awaiting(
        self, key: str | None = None, *, is_watched: bool = True
    ) -> Iterator[CommitteeWait]:
        """Report an outage that delays the block, which waits for the request with the idempotency
        `key`, or without one for the committee's log to go on."""
        wait = CommitteeWait(self.committee, key)
        if self._watch is None or not is_watched:
            yield wait
        else:
            with self._watch.cover(wait):
                yield wait

    async def name_peers_in(self, text: str) -> str:
        """Replace each PeerId in `text` by the name that `econode status` shows for it."""
        with suppress(Error):  # a token may lack the right to read names; the PeerId serves too
            names = await self.ask_json("GET", "/v1/names")
            return shorten_peer_ids(text, names["chosen"], names["heard"])
        return text

    def at(self, committee: str) -> "ApiCaller":
        """Return a copy of this client that addresses its requests to another committee (a group of
        nodes with its own ledger) that the same node takes part in. Both copies share their HTTP
        connections."""
        other = copy(self)
        other.committee = committee
        other.allows_any_committee = False
        return other

    @property
    def is_async(self) -> bool:
        return not isinstance(self._transport, BlockingTransport)

    def in_background(self) -> "ApiCaller":
        """Return a blocking copy of this client for another thread, which reports no outages."""
        other = copy(self)
        other._transport, other._watch = self._transport.blocking, None
        return other

    async def close(self) -> None:
        await self._transport.close()

    async def sleep(self, seconds: float) -> None:
        await self._transport.sleep(seconds)

    async def run_together(self, steps: Sequence[Step]) -> None:
        """Run the steps concurrently. Once all have ended, raise the first error."""
        if len(steps) == 1:
            await steps[0]()
            return
        errors: list[Exception] = []

        async def run(step: Step) -> None:
            try:
                await step()
            except Exception as error:  # raised below, in the thread of the caller
                errors.append(error)

        await self._transport.run_together([partial(run, step) for step in steps])
        if errors:
            raise errors[0]

    async def open(self) -> None:
        """Locate the node now. Raises NotRunning at once if the node is down."""
        self._address = await self._look()

    async def send(
        self,
        method: str,
        path: str,
        params: Mapping[str, Any] | None = None,
        *,
        content: bytes | UploadBody = b"",
        key: str | None = None,
        answer_s: float | None = None,
    ) -> HttpResponse:
        """Send a request, with retries, and return the response. `answer_s` is the read timeout.

        Raises Refused, NotRunning or NoAnswer.
        """
        key = (key or os.urandom(16).hex()) if method in _MUTATING_METHODS else None
        headers = {} if key is None else {"idempotency-key": key}
        started_at = time.monotonic()
        lost_response: NoAnswer | None = None
        addressed = self._address_to(params)
        with addressed.awaiting(key, is_watched=bool(key) or path in _LOG_FEEDS):
            while True:
                try:
                    request = await self._build_request(
                        method, path, params, headers, content, answer_s
                    )
                    answer = await self._transport.ask(request)
                    if answer.status < 400:
                        return answer
                    raise _convert_error_response(request, answer)
                except (NotRunning, NoAnswer, Refused) as failure:
                    if isinstance(failure, NoAnswer):
                        lost_response = failure
                    await self._wait_before_retry(failure, started_at, lost_response)

    async def post_once(self, path: str, body: Any, answer_s: float) -> HttpResponse:
        """Send a request that each repeat would pay for anew. Its response may be an error's.

        Raises NotRunning or NoAnswer.
        """
        content = json.dumps(body).encode()
        request = await self._build_request("POST", path, None, {}, content, answer_s)
        return await self._transport.ask(request)

    async def ask_json(
        self,
        method: str,
        path: str,
        params: Mapping[str, Any] | None = None,
        *,
        body: Any = None,
        content: bytes = b"",
        key: str | None = None,
    ) -> Any:
        """Send a request and decode its JSON response. `body` is sent as JSON, `content` as raw
        bytes."""
        if body is not None:
            content = json.dumps(body).encode()
        return json.loads((await self.send(method, path, params, content=content, key=key)).content)

    async def open_socket(self, path: str, params: Mapping[str, Any], subprotocol: str) -> Upgraded:
        """Open a WebSocket, for a blocking client. Raises Refused, NotRunning or NoAnswer."""
        assert isinstance(self._transport, BlockingTransport)
        request = await self._build_request("GET", path, params, make_handshake(subprotocol), b"")
        if isinstance(opened := self._transport.upgrade(request), HttpResponse):
            raise _convert_error_response(request, opened)
        return opened

    async def download(
        self,
        path: str,
        params: Mapping[str, Any],
        *,
        content: bytes | None = None,
        answer_s: float | None = None,
    ) -> AsyncGenerator[bytes, None]:
        """Yield the body of the response to a GET, or to a POST of `content`, in pieces. Raises
        Refused, NotRunning or NoAnswer."""
        method = "GET" if content is None else "POST"
        request = await self._build_request(method, path, params, {}, content or b"", answer_s)
        async with aclosing(self._transport.stream(request)) as pieces:
            async for piece in pieces:
                if isinstance(piece, HttpResponse):
                    raise read_refusal(piece.status, piece.content)
                yield piece

    async def follow(
        self,
        path: str,
        params: Mapping[str, Any],
        after: str | None = None,
        *,
        queues: bool = True,
        heartbeats: bool = False,
    ) -> AsyncGenerator[tuple[str, Any], None]:
        """Yield the name and the JSON data of each server-sent event, indefinitely.

        Starts after the event with the id `after`. After a lost connection, resumes after the last
        event that had an id. With `heartbeats`, the node's keep-alive comments are yielded too, as
        events whose data is None.
        """
        while True:
            query = params if after is None else {**params, "from": None}
            events = self.read_stream(path, query, after, queues=queues, heartbeats=heartbeats)
            async with aclosing(events):
                async for id_, name, data in events:
                    after = id_ or after
                    yield name, json.loads(data)

    async def read_stream(
        self,
        path: str,
        params: Mapping[str, Any],
        after: str | None = None,
        *,
        queues: bool = True,
        heartbeats: bool = False,
    ) -> AsyncGenerator[tuple[str, str, bytes], None]:
        """Yield the id, name and data of each server-sent event, until the connection is lost.

        If the API token has too many open streams, waits for a free one; with `queues=False`,
        raises Refused instead.
        """
        headers = {} if after is None else {"last-event-id": after}
        started_at = time.monotonic()
        while True:
            try:
                request = await self._build_request("GET", path, params, headers, b"")
                events = read_events(self._transport.stream(request), heartbeats=heartbeats)
                is_log = path in _LOG_FEEDS and (params.get("topic") not in ("peers", ("peers",)))
                with self._address_to(params).awaiting(is_watched=is_log) as wait:
                    async with aclosing(events):
                        async for event in events:
                            wait.note_progress()
                            yield event
                break
            except NoAnswer:
                break
            except (NotRunning, Refused) as failure:
                if failure.type == TOO_MANY_STREAMS and not queues:
                    raise
                if isinstance(failure, Refused) and _is_proxy_error(failure):
                    break
                await self._wait_before_retry(failure, started_at)
        self._address = None  # look it up again, to notice a hung or stopped node
        await self._transport.sleep(REPEAT_S)

    def _address_to(self, params: Mapping[str, Any] | None) -> "ApiCaller":
        """The client for the committee that a request's query names."""
        committee = (params or {}).get("committee") or self.committee
        return self if committee == self.committee else self.at(committee)

    async def _wait_before_retry(
        self, failure: Error, started_at: float, lost_response: NoAnswer | None = None
    ) -> None:
        """Sleep before the next attempt, or raise `failure` if a retry is useless or time is up.

        If an earlier attempt may have taken effect, raises its error, `lost_response`, instead.
        """
        match failure:
            case Refused(status=429) | NoAnswer(is_late=True):
                timeout_s = PATIENCE_S
            case Refused(status=status) if status != 503:
                is_early_refusal = (
                    status in _EARLY_REFUSAL_STATUSES or failure.type == "unexpected-answer"
                )
                raise lost_response if lost_response and is_early_refusal else failure
            case _:
                timeout_s = self._retry_timeout_s
        if isinstance(failure, NotRunning):
            self._address = None
        if time.monotonic() - started_at > timeout_s:
            raise lost_response or failure
        await self._transport.sleep(REPEAT_S)

    async def _build_request(
        self,
        method: str,
        path: str,
        params: Mapping[str, Any] | None,
        headers: Mapping[str, str],
        content: bytes | UploadBody,
        answer_s: float | None = None,
    ) -> HttpRequest:
        address = self._address  # another thread may reset it
        if address is None:
            address = self._address = await self._look()
        authorised = {**headers, "authorization": f"Bearer {address.token}"}
        if method == "POST":
            authorised |= name_hirer()
        query = {"committee": self.committee, **(params or {})}
        return HttpRequest(method, address.url + path, authorised, query, content, answer_s)

    async def _look(self) -> Address:
        """Find the node's address and check the identity of the server there, so that the API token
        is not sent to another program by mistake."""
        address = self._find_address()
        request = HttpRequest("GET", f"{address.url}/health", {}, {}, answer_s=CONNECT_S_MAX)
        try:
            peer_id = json.loads((await self._transport.ask(request)).content)["peer_id"]
        except NoAnswer as error:  # only the health check was lost; the request was not sent
            remedy = "check that the node is running: econode status"
            raise NotRunning("not-running", error.detail, address.url, remedy) from error
        except (ValueError, KeyError, TypeError):
            detail = "the program at this address is not an Econode node"
            remedy = "check the port"
            raise NotRunning("not-running", detail, address.url, remedy) from None
        if address.peer_id not in (None, peer_id):
            detail = (
                f"another node has taken the port: expected {address.peer_id}, got {peer_id!r:.64}"
            )
            raise NotRunning("not-running", detail, address.url, "start your node: econode up")
        return address


def name_hirer() -> dict[str, str]:
    """The header that names the sold run on whose behalf the caller orders work, if any."""
    runs = sys.modules.get("econode.agents.runs")  # only a program that sells has loaded it
    if runs is not None and (run := runs.find_control()) and run.hirer:
        return {runs.HIRER_HEADER: run.hirer}
    return {}


def _find_outage(asker: ApiCaller, committee: str, keys: Sequence[str]) -> Outage | None:
    """The committee's outage for which one of these requests waits; without `keys`, any outage.

    It is None too if the node does not say, as to a token without the right to read. The request
    itself reports a node that is down.
    """
    try:
        params = {"committee": committee, "waiting": list(keys) or None}
        status = finish(asker.ask_json("GET", "/v1/status", params))
        trading = status.get("trading")
        if not trading or trading["code"] not in UNREACHABLE_CODES:
            return None
        return Outage(finish(asker.name_peers_in(trading["reason"])), status["position"])
    except Error:
        return None
    finally:
        finish(asker.close())


def _is_proxy_error(refusal: Refused) -> bool:
    """Return whether the error comes from a proxy that got no response from the node (502, 504)."""
    return refusal.type == "unexpected-answer" and (refusal.status >= 500 or refusal.status == 408)


def _convert_error_response(request: HttpRequest, answer: HttpResponse) -> Refused | NoAnswer:
    """Convert an HTTP error response to an exception: `NoAnswer` if the request may still take
    effect, otherwise `Refused`."""
    refusal = read_refusal(answer.status, answer.content)
    if refusal.type == "in-flight":
        return tell_late(request)
    if not _is_proxy_error(refusal):
        return refusal
    detail = f"the response was lost: a proxy in front of the node returned status {answer.status}"
    key = request.headers.get("idempotency-key")
    return NoAnswer(detail, request.url, key, is_late=answer.status == 504)


async def read_events(
    pieces: AsyncGenerator[bytes | HttpResponse, None], *, heartbeats: bool = False
) -> AsyncGenerator[tuple[str, str, bytes], None]:
    """Parse a server-sent event stream into (id, name, data). Raises Refused for an error
    response."""
    event: dict[bytes, bytes] = {}
    partial_line: list[bytes] = []
    async with aclosing(pieces):
        async for piece in pieces:
            if isinstance(piece, HttpResponse):
                raise read_refusal(piece.status, piece.content)
            # Split only at CR and LF: other line separators may occur in users' texts.
            first, *others = piece.split(b"\n")
            partial_line.append(first)
            if not others:
                continue
            lines = [b"".join(partial_line), *others]
            partial_line = [lines.pop()]
            for line in lines:
                if line := line.removesuffix(b"\r"):
                    name, _, value = line.partition(b": ")
                    event[name] = value  # a keep-alive comment has an empty name
                    continue
                if b"data" in event:
                    id_ = event.get(b"id", b"")
                    kind = event.get(b"event", b"")
                    yield id_.decode(), kind.decode(), event[b"data"]
                elif heartbeats and b"" in event:
                    yield "", "heartbeat", b"null"
                event = {}

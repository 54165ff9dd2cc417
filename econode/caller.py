"""Requests to one node: repeated until they have an answer, and carried out once.

A change carries an idempotency key, the same in each repetition, so that a lost answer never pays
twice. While the node restarts, requests wait for it, at its new port, too.
"""

import json
import time
import uuid
from collections.abc import AsyncGenerator, Callable, Mapping
from contextlib import aclosing
from copy import copy
from typing import Any

from econode.address import Address
from econode.errors import Error, NoAnswer, NotRunning, Refused, read_refusal
from econode.transport import CONNECT_S_MAX, Answer, Request, Transport, tell_late

PATIENCE_S = 60.0
"""For so long a request is repeated while the node is away, busy or still at it."""
REPEAT_S = 0.2
NO_STREAM = "too-many-streams"
_CHANGES = frozenset({"POST", "PUT", "DELETE"})
_BEFORE_KEY = frozenset({401, 403, 421})
"""Refusals that say nothing of an earlier attempt: the node may not have looked at the key."""


class Caller:
    """Asks the node at the address that `find` gives, about `committee` where nothing else is said.

    `patience_s` is how long requests wait for a node that is away; without it PATIENCE_S, which one
    that is there and needs more time always has.
    """

    def __init__(
        self,
        find: Callable[[], Address],
        transport: Transport,
        committee: str,
        patience_s: float | None = None,
    ) -> None:
        self._find, self._transport, self.committee = find, transport, committee
        self._patience_s = PATIENCE_S if patience_s is None else patience_s
        self._address: Address | None = None

    def at(self, committee: str) -> "Caller":
        """One that asks about another committee, over the same connections."""
        other = copy(self)
        other.committee = committee
        return other

    async def close(self) -> None:
        await self._transport.close()

    async def sleep(self, seconds: float) -> None:
        await self._transport.sleep(seconds)

    async def open(self) -> None:
        """Find the node now. Raises NotRunning instead of waiting for it."""
        self._address = await self._look()

    async def send(
        self,
        method: str,
        path: str,
        params: Mapping[str, Any] | None = None,
        *,
        content: bytes = b"",
        key: str | None = None,
    ) -> Answer:
        """Raises Refused, NotRunning or NoAnswer."""
        headers = {}
        if method in _CHANGES:
            headers["idempotency-key"] = key or uuid.uuid4().hex
        begun = time.monotonic()
        lost: NoAnswer | None = None
        while True:
            try:
                request = await self._make(method, path, params, headers, content)
                answer = await self._transport.ask(request)
                if answer.status < 400:
                    return answer
                raise _read_failure(request, answer)
            except (NotRunning, NoAnswer, Refused) as failure:
                if isinstance(failure, NoAnswer):
                    lost = failure
                await self._pause(failure, begun, lost)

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
        """What the answer says, which is JSON. `body` is sent as JSON, `content` as it is."""
        if body is not None:
            content = json.dumps(body).encode()
        return json.loads((await self.send(method, path, params, content=content, key=key)).content)

    async def follow(
        self, path: str, params: Mapping[str, Any], after: str | None = None, *, queues: bool = True
    ) -> AsyncGenerator[tuple[str, Any], None]:
        """(name, data) of an event stream's events, without end. After a lost connection it goes
        on behind the last event that had an id. `after`: the id to begin behind."""
        while True:
            given = params if after is None else {**params, "from": None}
            async with aclosing(self.read_stream(path, given, after, queues=queues)) as events:
                async for id_, name, data in events:
                    after = id_ or after
                    yield name, json.loads(data)

    async def read_stream(
        self, path: str, params: Mapping[str, Any], after: str | None = None, *, queues: bool = True
    ) -> AsyncGenerator[tuple[str, str, bytes], None]:
        """(id, name, data) of the events of one connection, until that is lost. Unless it `queues`,
        the refusal NO_STREAM is raised at once."""
        headers = {} if after is None else {"last-event-id": after}
        begun = time.monotonic()
        while True:
            try:
                request = await self._make("GET", path, params, headers, b"")
                async with aclosing(read_events(self._transport.stream(request))) as events:
                    async for event in events:
                        yield event
                break
            except NoAnswer:
                break
            except (NotRunning, Refused) as failure:
                if failure.type == NO_STREAM and not queues:
                    raise
                if isinstance(failure, Refused) and _is_of_proxy(failure):
                    break
                await self._pause(failure, begun)
        self._address = None  # a node that hangs or has gone is noticed when it is looked for
        await self._transport.sleep(REPEAT_S)

    async def _pause(self, failure: Error, begun: float, lost: NoAnswer | None = None) -> None:
        """Wait before the next attempt. Raises the failure where none is worth it; or, of a request
        that may have been carried out by an earlier attempt, that its answer is `lost`."""
        match failure:
            case Refused(status=429) | NoAnswer(is_late=True):
                patience_s = PATIENCE_S
            case Refused(status=status) if status != 503:
                is_unread = status in _BEFORE_KEY or failure.type == "unexpected-answer"
                raise lost if lost and is_unread else failure
            case _:
                patience_s = self._patience_s
        if isinstance(failure, NotRunning):
            self._address = None
        if time.monotonic() - begun > patience_s:
            raise lost or failure
        await self._transport.sleep(REPEAT_S)

    async def _make(
        self,
        method: str,
        path: str,
        params: Mapping[str, Any] | None,
        headers: Mapping[str, str],
        content: bytes,
    ) -> Request:
        if self._address is None:
            self._address = await self._look()
        authorised = {**headers, "authorization": f"Bearer {self._address.token}"}
        given = {"committee": self.committee, **(params or {})}
        return Request(method, self._address.url + path, authorised, given, content)

    async def _look(self) -> Address:
        """The address of a node that says who it is, and is the one of the home: only it gets the
        token."""
        address = self._find()
        request = Request("GET", f"{address.url}/health", {}, {}, answer_s=CONNECT_S_MAX)
        try:
            peer_id = json.loads((await self._transport.ask(request)).content)["peer_id"]
        except NoAnswer as error:  # only of this question: nothing else was asked
            remedy = "see whether it still runs: econode status"
            raise NotRunning("not-running", error.detail, address.url, remedy) from error
        except (ValueError, KeyError, TypeError):
            detail, remedy = "what answers there is no node", "look for the right port"
            raise NotRunning("not-running", detail, address.url, remedy) from None
        if address.peer_id not in (None, peer_id):
            detail = "another node has taken its port"
            raise NotRunning("not-running", detail, address.url, "econode start")
        return address


def _is_of_proxy(refusal: Refused) -> bool:
    """Whether a proxy says that it got no response from the node, as with 502 and 504."""
    return refusal.type == "unexpected-answer" and (refusal.status >= 500 or refusal.status == 408)


def _read_failure(request: Request, answer: Answer) -> Refused | NoAnswer:
    """NoAnswer where the request may have been carried out, or still may be."""
    refusal = read_refusal(answer.status, answer.content)
    if refusal.type == "in-flight":
        return tell_late(request)
    if not _is_of_proxy(refusal):
        return refusal
    detail = f"the answer was lost: a proxy before the node gave status {answer.status}"
    key = request.headers.get("idempotency-key")
    return NoAnswer(detail, request.url, key, is_late=answer.status == 504)


async def read_events(
    pieces: AsyncGenerator[bytes | Answer, None],
) -> AsyncGenerator[tuple[str, str, bytes], None]:
    """(id, name, data). Raises Refused."""
    event: dict[bytes, bytes] = {}
    begun: list[bytes] = []
    async with aclosing(pieces):
        async for piece in pieces:
            if isinstance(piece, Answer):
                raise read_refusal(piece.status, piece.content)
            # Lines end in CR and LF alone: other separators may stand in people's texts.
            first, *others = piece.split(b"\n")
            begun.append(first)
            if not others:
                continue
            lines = [b"".join(begun), *others]
            begun = [lines.pop()]
            for line in lines:
                if line := line.removesuffix(b"\r"):
                    name, _, value = line.partition(b": ")
                    event[name] = value  # a comment, which has no name, is a sign of life
                    continue
                if b"data" in event:
                    id_, kind = event.get(b"id", b""), event.get(b"event", b"")
                    yield id_.decode(), kind.decode(), event[b"data"]
                event = {}

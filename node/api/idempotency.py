"""Idempotency keys: a request that is repeated under the same key is carried out only once.

The repeat gets the first response again (draft-ietf-httpapi-idempotency-key-header-07). This
applies to requests that change state.

The committee operation that a request leads to is stored on disk before it is sent, and so is the
response: both survive a crash. If an operation was pending at a crash, its outcome is read from the
log when the request is repeated (node/services/once.py).
"""

import hashlib
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import NamedTuple

import msgspec
import trio
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from node.grants.purse import ASKER
from node.ledger.kept_answers import AnswerStore
from node.pbft.waiters import serve_request
from node.problem import Problem
from node.routes.route import Replay
from node.routes.table import find_route
from node.schemas.answer import CHANGES, KEY_HEADER, TEMPORARY
from node.schemas.kept import BEGUN, NOTHING_BEGUN, KeptAnswer, make_already_done_response
from node.services.once import ASKED, Begun, RequestTracker, explain_unknown
from protocols.bounded import put_newest

KEY_CHARS_MAX = 128
SECRETS_KEPT_MAX = 64
UNFINISHED = 504
"""The HTTP status of an unfinished request, which continues when the client repeats it."""
_KEY = re.compile(rf'"?([A-Za-z0-9._:-]{{1,{KEY_CHARS_MAX}}})"?', re.ASCII)


class KeyedRequest(NamedTuple):
    """An idempotency key, and the digest of its request."""

    key: str
    request: bytes


class InFlightKeys:
    """Tracks the idempotency keys of the requests in progress.

    A route whose responses are too large to store is declared with `replay="never"`. The middleware
    then skips it, and its handler uses an instance of its own.
    """

    def __init__(self) -> None:
        self._request_digests: dict[str, bytes] = {}
        """Request digests by key. The limit on requests in flight bounds its size."""

    @contextmanager
    def hold(self, scope: Scope, body: bytes) -> Iterator[KeyedRequest | None]:
        """Reserve and yield the request's key; None if it has none.

        Raises Problem if it is in use.
        """
        key = read_key(scope)
        if key is None:
            yield None
            return
        request = _digest(scope, body)
        if key in self._request_digests:
            check_same(self._request_digests[key], request)
            raise Problem(
                "in-flight",
                "the request with this Idempotency-Key is still in progress",
                where=KEY_HEADER,
                remedy="repeat it in a second to get the response",
                status=409,
            )
        self._request_digests[key] = request
        try:
            yield KeyedRequest(key, request)
        finally:
            del self._request_digests[key]


async def _record_progress(
    store: AnswerStore, key: str, make_record: Callable[..., KeptAnswer], begun: Begun
) -> None:
    await store.write(key, make_record(media=BEGUN, body=msgspec.msgpack.encode(begun)))


class Idempotent:
    """ASGI middleware that applies idempotency keys. Requests without a key pass through."""

    def __init__(self, app: ASGIApp, store: AnswerStore) -> None:
        self._app = app
        self._store = store
        self._keys = InFlightKeys()
        self._secrets: dict[str, KeptAnswer] = {}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request. Raises Problem if its idempotency key cannot be used."""
        given = _list_given_keys(scope)
        with serve_request(qualify_key(given[0].decode("latin-1")) if given else None):
            await self._handle(scope, receive, send)

    async def _handle(self, scope: Scope, receive: Receive, send: Send) -> None:
        key = _read_kept_key(scope)
        if key is None:
            await self._app(scope, receive, send)
            return
        body = await _read_body(receive)
        if body is None:
            return
        with self._keys.hold(scope, body) as keyed:
            assert keyed is not None
            kept = self._secrets.get(key) or await self._store.read(key)
            if kept is not None:
                check_same(kept.request, keyed.request)
            if kept is None or kept.status == 0:
                await self._carry_out(scope, _Answer(body, receive), send, keyed, kept)
            else:
                await _send(send, kept)

    async def _carry_out(
        self,
        scope: Scope,
        exchange: _Answer,
        send: Send,
        keyed: KeyedRequest,
        earlier: KeptAnswer | None,
    ) -> None:
        """Run the request, and store its response under its key.

        `earlier` is the record left by an interrupted attempt, if there was one.
        """
        key, request = keyed
        replay = _find_replay_policy(scope)
        make_record = partial(KeptAnswer, request, is_routine=replay == "routine")
        begun = None if earlier is None else _read_progress(earlier)
        if earlier is None:  # if a crash loses this record, the repeat starts afresh anyway
            await self._store.queue(key, make_record(media=NOTHING_BEGUN))
        attempt = RequestTracker(
            begun, partial(_record_progress, self._store, key, make_record), key
        )
        token = ASKED.set(None if replay == "resumed" else attempt)
        try:
            await self._app(scope, exchange.receive, exchange.send)
        finally:  # also after an exception: FastAPI responds with 500, and then re-raises it
            ASKED.reset(token)
            if exchange.has_response:  # else the request was interrupted, and its record stays
                response = make_record(*exchange.finish())
                if response.status not in TEMPORARY and response.status != UNFINISHED:
                    if not attempt.is_known and response.status >= 400:
                        raise explain_unknown("the node stopped while processing it")
                    record = (
                        self._withhold_secret(key, response) if replay == "secret" else response
                    )
                    await self._write_record(key, record)
                elif attempt.begun is None:
                    await self._write_record(key, None)
                await _send(send, response)

    def _withhold_secret(self, key: str, response: KeptAnswer) -> KeptAnswer:
        """Keep a response that may hold a secret in memory; return a stand-in for the disk."""
        if response.status >= 400:
            return response
        put_newest(self._secrets, key, response, SECRETS_KEPT_MAX)
        remedy = "remove the token or hook, and make another one"
        return make_already_done_response(response.request, "its secret is not kept", remedy)

    async def _write_record(self, key: str, record: KeptAnswer | None) -> None:
        with trio.CancelScope(shield=True):  # the request is done, so its record must be written
            await self._store.write(key, record)


def _read_progress(record: KeptAnswer) -> Begun | None:
    """The progress of an interrupted attempt, or None. Raises Problem if it was not recorded."""
    if record.media == NOTHING_BEGUN:
        return None
    if record.media != BEGUN:
        raise explain_unknown("the node stopped while processing it")
    return msgspec.msgpack.decode(record.body, type=Begun)


class _Answer:
    """Feeds a buffered request body to the application, and collects its whole response."""

    def __init__(self, body: bytes, receive: Receive) -> None:
        self._unread_body = [body]
        self._receive = receive
        self._head: Message = {}
        self._body = bytearray()

    async def receive(self) -> Message:
        if self._unread_body:
            return {"type": "http.request", "body": self._unread_body.pop(), "more_body": False}
        return await self._receive()

    async def send(self, message: Message) -> None:
        if message["type"] == "http.response.start":
            self._head = message
        else:
            self._body += message.get("body", b"")

    @property
    def has_response(self) -> bool:
        return bool(self._head)

    def finish(self) -> tuple[int, str, bytes]:
        """Return the response's status, media type and body."""
        headers = {bytes(k).lower(): bytes(v).decode() for k, v in self._head["headers"]}
        return self._head["status"], headers.get(b"content-type", ""), bytes(self._body)


def _find_replay_policy(scope: Scope) -> Replay:
    route = find_route(scope["method"], scope["path"])
    return "stored" if route is None else route.replay


def _read_kept_key(scope: Scope) -> str | None:
    if scope["type"] != "http" or scope["method"] not in CHANGES:
        return None
    return None if _find_replay_policy(scope) == "never" else read_key(scope)


def read_key(scope: Scope) -> str | None:
    """The request's idempotency key; None if it has none. Raises Problem if it is malformed."""
    values = _list_given_keys(scope)
    if not values:
        return None
    matched = _KEY.fullmatch(values[0].decode("latin-1")) if len(values) == 1 else None
    if matched is None:
        raise Problem(
            "invalid-request",
            f"{KEY_HEADER} must be 1 to {KEY_CHARS_MAX} of A-Z a-z 0-9 . _ : -, given once",
            where=KEY_HEADER,
        )
    return qualify_key(matched[1])


def qualify_key(key: str) -> str:
    """The node's name for an idempotency key of the running request's token."""
    asker = ASKER.get()  # each token has its own keys; the owner's keys contain no /
    return key if asker is None else f"{asker.grant.id}/{key}"


def _list_given_keys(scope: Scope) -> list[bytes]:
    name = KEY_HEADER.lower().encode()
    return [bytes(value) for key, value in scope.get("headers", ()) if bytes(key).lower() == name]


async def _read_body(receive: Receive) -> bytes | None:
    """Read the whole body, whose size the guard limits. None if the client has disconnected."""
    body = bytearray()
    while True:
        message = await receive()
        if message["type"] == "http.disconnect":
            return None
        body += message.get("body", b"")
        if not message.get("more_body", False):
            return bytes(body)


def _digest(scope: Scope, body: bytes) -> bytes:
    head = f"{scope['method']} {scope['path']}?".encode() + scope["query_string"] + b"\n"
    return hashlib.sha256(head + body).digest()


def check_same(stored: bytes, request: bytes) -> None:
    """Raise Problem unless the digest `request` equals `stored`, the one recorded for its key."""
    if stored != request:
        raise Problem(
            "key-reused",
            "this Idempotency-Key was used for another request",
            where=KEY_HEADER,
            remedy="use a new key for each request, and reuse it only for retries",
            status=422,
        )


async def _send(send: Send, response: KeptAnswer) -> None:
    headers = [
        (b"content-type", response.media.encode()),
        (b"content-length", b"%d" % len(response.body)),
    ]
    await send({"type": "http.response.start", "status": response.status, "headers": headers})
    await send({"type": "http.response.body", "body": response.body})

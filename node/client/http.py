"""The HTTP layer under the commands' API client, built on the public client package `econode`.

It decodes responses into structs and raises failures as Problems. Requests that pay or create
something are recorded until they get a response (`unanswered.py`), so they are safe to repeat.
"""

import contextlib
import hashlib
import json
import re
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import copy
from pathlib import Path
from typing import Any, Self, cast

import msgspec

from econode.client.address import Address, read_token_variable
from econode.client.blobs import put_all
from econode.client.caller import ApiCaller
from econode.client.decoding import convert_error, decode_json, fill_path
from econode.client.files import ProgressCallback, download, upload
from econode.client.transport import BlockingTransport, HttpResponse, finish, iterate
from econode.errors import Error, NoAnswer, NotRunning, Refused
from econode.formats.file_list import InvalidFileList, NamedFile
from node.client.unanswered import Unanswered, UnansweredRequest, make_note
from node.home.folder import Home, NodeInfo
from node.problem import Problem
from node.routes.route import Route
from node.schemas.answer import TEMPORARY
from node.text.shell import describe_first_steps, render_command

PATIENCE_S = 1.0
"""How long to keep trying an unreachable node. It is shorter than the public client's default,
because a user is waiting.
"""


class HttpClient:
    """Sends requests to the node that `info` describes. An error response raises a Problem.

    Requests about a committee go to `committee`, a name or id; `at` gives a client for another one,
    over the same connection. With `unanswered`, a payment or similar request that got no response
    is not carried out twice when any client of that node repeats it; `tell` then receives a notice
    for the user. It gets another when a request waits for an unreachable committee.
    """

    _transport_class = BlockingTransport

    def __init__(
        self,
        info: NodeInfo,
        token: str,
        committee: str = "main",
        *,
        unanswered: Unanswered | None = None,
        tell: Callable[[str], None] | None = None,
    ) -> None:
        self.info = info
        self._unanswered = unanswered
        self._notify_user = tell or (lambda _: None)
        self.committee = committee
        address = Address(info.api_url, token, info.peer_id)
        transport = self._transport_class(verify=False)  # `api_url` is http, without certificates
        self._caller = ApiCaller(lambda: address, transport, committee, PATIENCE_S)
        if tell is not None:
            self._caller.report_outages(tell, BlockingTransport(verify=False))

    @classmethod
    def connect(cls, home: Home, tell: Callable[[str], None] | None = None) -> Self:
        """Connect to the node that runs on `home`. Raises Problem `not-running` if none does."""
        home.check_initialised()
        info = home.load_info()
        if info is None:
            raise not_running(home)
        with explain():
            token = read_token_variable() or home.load_token()
        client = cls(info, token, unanswered=Unanswered(home.path), tell=tell)
        try:
            client.open()
        except Problem:
            client.close()
            raise not_running(home) from None
        return client

    @property
    def caller(self) -> ApiCaller:
        """The underlying `ApiCaller` of the package `econode`. Use it inside `with explain()`."""
        return self._caller.at(self.committee)

    def at(self, committee: str) -> Self:
        other = copy(self)
        other.committee = committee
        return other

    def open(self) -> None:
        """Connect now.

        Raises Problem if nothing responds, or a program other than the node does.
        """
        with explain():
            finish(self._caller.open())

    def close(self) -> None:
        finish(self._caller.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _stream[T](
        self, path: str, params: Mapping[str, Any], kind: type[T], *, queues: bool = True
    ) -> Iterator[T]:
        """Yield the events of one connection until it is lost. Raises Problem if no node runs."""
        query = {**params, "committee": self.committee}
        with explain():
            # With `queues`, wait for a free stream instead of failing at the token's limit.
            for *_, data in iterate(self._caller.read_stream(path, query, queues=queues)):
                yield decode_json(data, kind)

    def call[T](self, route: Route[T], body: Any = None, /, **params: Any) -> T:
        """Send one request. `params` fill the `{names}` of the route's path, and the others are its
        query. `body` is sent as JSON, unless it is bytes."""
        path = fill_path(route.path, params)
        if route.method != "GET":
            return self.change(route.method, path, route.response, body, **params)
        if route.response is bytes:
            return cast(T, self.ask_bytes(path, **params))
        return self.ask(path, route.response, **params)

    def call_pages[S: msgspec.Struct](
        self, route: Route[S], items: str, /, most: int | None = None, **params: Any
    ) -> S:
        """Read a route whose field `items` comes in pages; see `ask_list`."""
        return self.ask_list(fill_path(route.path, params), route.response, items, most, **params)

    def ask[T](self, path: str, kind: type[T], /, **params: Any) -> T:
        """Send a GET request, and decode the response as `kind`."""
        return decode(self._send("GET", path, params), kind)

    def ask_bytes(self, path: str, /, **params: Any) -> bytes:
        return self._send("GET", path, params).content

    def ask_list[S: msgspec.Struct](
        self, path: str, kind: type[S], items: str, /, most: int | None = None, **params: Any
    ) -> S:
        """Fetch all pages of a list, or only its first `most` items.

        Returns the last page, whose field named by `items` holds the items of all pages.
        """
        from node.tasks.history.schemas import HISTORY_PER_PAGE_MAX

        collected: tuple[Any, ...] = ()
        while True:
            if most is not None:
                params["limit"] = min(most - len(collected), HISTORY_PER_PAGE_MAX)
            page: Any = self.ask(path, kind, **params)
            collected += getattr(page, items)
            params["cursor"] = page.next
            if page.next is None or len(collected) == most:
                merged: S = msgspec.structs.replace(page, **{items: collected})
                return merged

    def change[T](
        self, method: str, path: str, kind: type[T], /, body: Any = None, **params: Any
    ) -> T:
        """Send a request that changes state. `body` is sent as JSON, unless it is bytes."""
        if body is None:
            content = b""
        elif isinstance(body, bytes):
            content = body
        else:
            content = msgspec.json.encode(body)
        return decode(self._send(method, path, params, content), kind)

    def put_blobs(self, inputs: Iterable[bytes], sealed: bool = False) -> list[str]:
        """Upload many inputs in few requests, and return their digests in order."""
        with explain():
            return finish(put_all(self._caller, inputs, sealed))

    def put_file(
        self, path: Path, sealed: bool = False, tell: ProgressCallback | None = None
    ) -> NamedFile:
        """Copy a file to the node, so that tasks can name it."""
        try:
            with explain():
                return finish(upload(self._caller, path, sealed, tell))
        except (OSError, InvalidFileList) as error:
            detail = f"cannot read the file: {getattr(error, 'strerror', None) or error}"
            raise Problem("no-file", detail, where=str(path)) from None

    def get_file(
        self,
        file: NamedFile,
        task: str | None,
        write: Callable[[bytes], object],
        tell: ProgressCallback | None = None,
    ) -> None:
        """Download a file, and pass its content to `write` in pieces.

        `task` is the id of the task that produced the file, if any.
        """
        with explain():
            finish(download(self._caller, file, task, write, tell))

    def post_once[T](self, path: str, kind: type[T], body: Any, key: str) -> T:
        """Like `change` with POST, but under the caller's own idempotency key."""
        sending = self._caller.send("POST", path, content=msgspec.json.encode(body), key=key)
        with explain():
            return decode(finish(sending), kind)

    def _send(
        self, method: str, path: str, params: Mapping[str, Any], content: bytes = b""
    ) -> HttpResponse:
        query = {"committee": self.committee, **params}
        if method != "GET" and _is_unsafe_to_repeat(method, path):
            return self._send_once(method, path, query, content)
        with explain():
            return finish(self._caller.send(method, path, query, content=content))

    def _send_once(
        self, method: str, path: str, params: Mapping[str, Any], content: bytes
    ) -> HttpResponse:
        """Send a request that must not be carried out twice, and record it until it is answered."""
        with self._record_request(method, path, params, content) as note, explain(note):
            try:
                sending = self._caller.send(method, path, params, content=content, key=note.key)
                answer = finish(sending)
            except NotRunning:
                # Nothing was sent now, so only an earlier attempt can still be unanswered.
                note.is_answered = note.asked_at is None
                raise
            except Refused as refusal:
                # A temporary refusal does not show whether an earlier attempt succeeded.
                note.is_answered = note.asked_at is None or refusal.status not in TEMPORARY
                raise
            note.is_answered = True
            if note.asked_at is not None:
                when = time.strftime("%H:%M:%S", time.localtime(note.asked_at))
                self._notify_user(
                    f"this request was already made at {when}, and is carried out only once; to do"
                    " it again, run the command again"
                )
            return answer

    def _record_request(
        self, method: str, path: str, params: Mapping[str, Any], content: bytes
    ) -> contextlib.AbstractContextManager[UnansweredRequest]:
        if self._unanswered is None:
            return contextlib.nullcontext(make_note())
        identity = [self.info.peer_id, method, path, sorted(params.items())]
        digest = hashlib.sha256(json.dumps(identity).encode() + content)
        return self._unanswered.take(digest.hexdigest())

    def together(self) -> contextlib.AbstractContextManager[None]:
        """Group the requests of the block as one action of the user; see `Unanswered.together`."""
        if self._unanswered is None:
            return contextlib.nullcontext()
        return self._unanswered.together()


def not_running(home: Home) -> Problem:
    remedy = f"start it: {render_command('up', home=home.path)}"
    if not home.genesis_path.exists():  # `up` would found a network, which the owner may not want
        remedy = f"it has no network yet; {describe_first_steps(home.path)}"
    return Problem(
        "not-running",
        "the node of this home (its data folder) is not running",
        where=str(home.path),
        remedy=remedy,
        status=503,
    )


def _is_unsafe_to_repeat(method: str, path: str) -> bool:
    from node.routes.table import find_route  # slow to import, and reads do not need it

    route = find_route(method, path)
    return route is not None and route.repeat == "adds"


@contextlib.contextmanager
def explain(note: UnansweredRequest | None = None) -> Iterator[None]:
    """Convert the errors of the package `econode` to Problems.

    `note` is the record of the payment or similar request that is being sent, if any.
    """
    try:
        yield
    except Error as error:
        problem = convert_error(error)
        if note is not None and isinstance(error, NoAnswer):
            problem.remedy = _no_response_remedy(note)
        raise problem from error


def _no_response_remedy(note: UnansweredRequest) -> str:
    """The remedy for a payment or similar request that was sent and got no response."""
    if note.is_kept:
        return (
            "the node did not answer, but the request may still be done. To get its answer, repeat"
            " the same command: it is not done twice. `econode status` shows whether the committee"
            " makes progress"
        )
    return (
        "the node did not answer, but the request may still be done: look for it in `econode"
        " ledger log` before you repeat the command"
    )


def quote(prefix: str) -> str:
    """Check that `prefix` is safe as a path segment, and return it. Raises Problem.

    It must be an id's hex prefix, optionally with `.NUMBER` for one input of a task with many.
    """
    if not re.fullmatch(r"[0-9a-fA-F]{4,64}(\.[0-9]{1,5})?", prefix):
        raise Problem(
            "invalid-request",
            f"expected an id or a prefix of at least four digits, got {prefix!r}",
            remedy="`econode task list` or `econode auction list` show the ids",
        )
    return prefix


def decode[T](answer: HttpResponse, kind: type[T]) -> T:
    if kind is bytes:
        return cast(T, answer.content)
    return decode_json(answer.content, kind)

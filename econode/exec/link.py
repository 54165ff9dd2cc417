"""The command's link to sellers, through its own node. It outlasts outages and restarts."""

import re
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, TypeVar

import msgspec

from econode.client.caller import ApiCaller
from econode.client.decoding import convert_error, decode_json, fill_path
from econode.client.transport import finish
from econode.errors import Error
from econode.exec import routes
from econode.exec.display import Display, shorten
from econode.exec.formats import messages
from econode.exec.routes import TRUSTED
from econode.formats.direct_packs import SUBPROTOCOL
from econode.functions.remote.line import PackEnding, PackLine
from econode.functions.remote.runs import PackRequest, PackRequests
from econode.problem import InvalidBytes, Problem
from econode.schemas.jobs import JobShown
from econode.text.peer_names import format_peer_name, name_peer
from econode.text.wording import Text

_T = TypeVar("_T")
Sent = tuple[PackRequest, "Future[PackEnding]"]
_IN_FLIGHT_MAX = 6
_PEER_ID = re.compile(r"\b12D3KooW\w{44}\b")
_RETRY_SECONDS = 0.25
_NOTICE_SECONDS = 3.0
_PASSING_STATUSES = (429, 503, 504)
_TRANSIENT_ERRORS = ("seller-away", "not-running", "not-ready", "cancelled")


@contextmanager
def explain() -> Iterator[None]:
    """Convert the client's errors to Problems."""
    try:
        yield
    except Error as error:
        raise convert_error(error) from error


def get_token(job: JobShown) -> str:
    """The id of the token that began a job, as a project's history spells it."""
    return "" if job.token_id is None else str(job.token_id)


class SellerFailed(Problem):
    """A seller has refused or failed, for this `reason`. A refusal may have a `RefusalCause`."""

    def __init__(
        self, name: str, reason: Text, remedy: Text = "", cause: str = "", status: int = 400
    ) -> None:
        super().__init__("seller-failed", f"{name}: " + reason, remedy=remedy, status=status)
        self.reason = reason
        self.cause = cause


class NodeLink:
    """A thread-safe connection to the local node, which forwards requests to sellers.

    Requests to sellers belong to the `job` of the last `turn_to`. `open_caller` connects to the
    node, or raises Problem.
    """

    def __init__(self, open_caller: Callable[[], ApiCaller], display: Display) -> None:
        self.display = display
        self.job = ""
        self._open_caller = open_caller
        self._caller = self._open_caller()
        self._lock = threading.Lock()
        self._names: dict[str, str] = {}
        self.runs = PackRequests()

    @property
    def short_id(self) -> str:
        """The short form of the job's id."""
        return shorten(self.job)

    def call(self, route: routes.NodeEndpoint[_T], body: Any = None, **params: Any) -> _T:
        """Make an API request that is harmless to repeat."""
        content = b"" if body is None else msgspec.json.encode(body)
        path = fill_path(route.path, params)
        with explain():
            answer = finish(self._caller.send(route.method, path, params, content=content))
        return decode_json(answer.content, route.response)

    def call_patiently(self, route: routes.NodeEndpoint[_T], body: Any = None, **params: Any) -> _T:
        """Like `call`, but wait while the node is off or restarts."""
        while True:
            try:
                return self.call(route, body, **params)
            except Problem as problem:
                if problem.status not in _PASSING_STATUSES:
                    raise
            self.display.print_status_once("waiting for your own node")
            time.sleep(_RETRY_SECONDS)
            with suppress(Problem):  # after a restart it may have another port
                self._caller = self._open_caller()

    def find_job(self, prefix: str) -> JobShown | None:
        try:
            return self.call(routes.SHOW, prefix=prefix)
        except Problem as problem:
            if problem.type == "not-found":
                return None
            raise

    def make_seller(self, peer: str) -> "SellerLink":
        name = format_peer_name(peer, None)
        with suppress(Problem):  # its id names it, too
            names = self.call(routes.NAMES)
            name = name_peer(peer, names.chosen, names.heard)
        return SellerLink(self, peer, name)

    def name_peers_in(self, text: str) -> str:
        """Replace each PeerId in one of the node's sentences by the name that the user knows."""
        return _PEER_ID.sub(lambda found: self._find_name(found[0]), text)

    def _find_name(self, peer: str) -> str:
        if peer not in self._names:
            self._names[peer] = self.make_seller(peer).name
        return self._names[peer]

    def turn_to(self, job: str) -> None:
        """Let all further requests belong to this job."""
        if self.job not in ("", job):
            self.runs.close()
            self.runs = PackRequests()
        self.job = job

    def connect(self) -> None:
        """Open the WebSocket unless it is open. It stays closed while the node is unavailable."""
        with self._lock:
            if self.runs.is_connected:
                return
            try:
                with explain():
                    opening = self._caller.open_socket(
                        routes.BIDS.path, {"job": self.job}, SUBPROTOCOL
                    )
                    self.runs.connect(
                        PackLine(finish(opening), self._report_fault, self._ignore_notice)
                    )
            except Problem as problem:
                if problem.status not in _PASSING_STATUSES:
                    raise
                with suppress(Problem):  # after a restart it may have another port
                    self._caller = self._open_caller()

    def _report_fault(self, error: Exception) -> None:
        self.display.print_status_once(f"the connection to the node has failed: {error}")

    def _ignore_notice(self, _: str) -> None:
        """Drop a notice of the node: the seller's responses, or `SellerLink`, report the same."""

    def send(self, seller: str, data: bytes, terms: bytes = b"") -> Sent:
        ending: Future[PackEnding] = Future()
        request = PackRequest(seller, 0, terms, data, ending.set_result)
        self.connect()
        self.runs.send(request)
        return request, ending

    def close(self) -> None:
        self.runs.close()
        finish(self._caller.close())


@dataclass
class SellerLink:
    """Requests to one seller. They are repeated while it is unreachable, until `on_unreachable`
    raises; it gets the seconds so far. Methods raise Problem."""

    link: NodeLink
    peer: str
    name: str
    on_unreachable: Callable[[float], None] = lambda _: None
    prefix: bytes = b""

    def ask(self, request: messages.Request, response_type: type[_T]) -> _T:
        return next(self.ask_all([messages.encode(request)], response_type))

    def ask_all(
        self, requests: Iterable[bytes], response_type: type[_T], at_once: int = _IN_FLIGHT_MAX
    ) -> Iterator[_T]:
        """Yield the responses in order, with several requests under way."""
        sent = deque[Sent]()
        for request in requests:
            sent.append(self.link.send(self.peer, self.prefix + request))
            if len(sent) >= at_once:
                yield self.receive(sent.popleft(), response_type)
        while sent:
            yield self.receive(sent.popleft(), response_type)

    def receive(self, sent: Sent, response_type: type[_T]) -> _T:
        return decode_response(self._receive(*sent), response_type, self.make_problem)

    def _receive(self, request: PackRequest, ending: "Future[PackEnding]") -> bytes:
        unreachable_s = 0.0
        while isinstance(output := ending.result().output, Error):
            if output.type not in _TRANSIENT_ERRORS:
                raise Problem(output.type, output.detail, remedy=output.remedy)
            self.on_unreachable(unreachable_s)
            if unreachable_s == _NOTICE_SECONDS:
                who = self.name if self.link.runs.is_connected else "your own node"
                self.link.display.print_status_once(
                    f"waiting for {who}; a command that has begun goes on"
                )
            time.sleep(_RETRY_SECONDS)
            unreachable_s += _RETRY_SECONDS
            request, ending = self.link.send(self.peer, request.data)
        return bytes(output)

    def is_trusted(self) -> bool:
        """Whether the owner trusts this seller now. It waits while the own node restarts."""
        return self.peer in self.link.call_patiently(TRUSTED).peers

    def make_problem(self, reason: Text, remedy: Text = "", cause: str = "") -> SellerFailed:
        return SellerFailed(self.name, reason, remedy, cause)

    def to_depot(self) -> "SellerLink":
        """The user's own node, as the place to which this seller's files are uploaded for later."""
        return SellerLink(self.link, self.peer, "your own node", prefix=messages.DEPOT_PREFIX)

    def with_timeout(self, seconds: float) -> "SellerLink":
        def give_up(unreachable_s: float) -> None:
            if unreachable_s >= seconds:
                raise self.make_problem(
                    "it cannot be reached", "try again later; see `econode status`"
                )

        return SellerLink(self.link, self.peer, self.name, give_up)


def decode_response(
    data: bytes, response_type: type[_T], make_problem: Callable[[Text, Text, str], Problem]
) -> _T:
    """Decode a seller's response. Raises Problem for a refusal, and for anything unexpected."""
    try:
        response: _T | messages.Refusal = messages.decode(data, response_type | messages.Refusal)
    except InvalidBytes as error:
        raise make_problem(str(error), "", "") from None
    if isinstance(response, messages.Refusal):
        raise make_problem(response.detail, "", response.cause)
    return response

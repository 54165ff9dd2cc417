"""Offers an A2A agent to the network as a kind of task (a capability), by sending the agent each
task's input as a message."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import ExitStack, aclosing, suppress
from typing import cast

import httpx
from a2a.client import A2AClientError, Client, ClientConfig, ClientFactory
from a2a.client.card_resolver import parse_agent_card
from a2a.types import a2a_pb2 as a2a
from a2a.utils.constants import AGENT_CARD_WELL_KNOWN_PATH
from a2a.utils.errors import ContentTypeNotSupportedError, InvalidParamsError
from anyio.from_thread import start_blocking_portal

from econode.agents.call_line import CALL
from econode.agents.calling import MESSAGE_CHARS_MAX, RunFailed, make_timeout_failure
from econode.agents.runs import Control, get_control
from econode.agents.serving import CannotServe
from econode.client.authorities import make_context
from econode.gateways import a2a_agent_forms as forms

TOKEN_VARIABLE = "ECONODE_A2A_TOKEN"
_CONNECT_SECONDS = 30.0
_CANCEL_SECONDS = 5.0
"""How long a stopped run waits for its task's id, and then for the response to the cancellation."""
_POLL_SECONDS_MIN, _POLL_SECONDS_MAX = 0.02, 1.0
_TRANSIENT_STATUSES = (429, 502, 503, 504)
_FINAL_STATES = (
    a2a.TASK_STATE_COMPLETED,
    a2a.TASK_STATE_FAILED,
    a2a.TASK_STATE_CANCELED,
    a2a.TASK_STATE_REJECTED,
)
_FAILURES: dict[int, tuple[str, str | None]] = {
    a2a.TASK_STATE_REJECTED: ("the agent rejected the task", "a2a rejected"),
    a2a.TASK_STATE_INPUT_REQUIRED: ("the agent needs more input", "a2a input-required"),
    a2a.TASK_STATE_AUTH_REQUIRED: ("the agent needs its owner's authorization", None),
    a2a.TASK_STATE_FAILED: ("the agent's task failed", None),
    a2a.TASK_STATE_CANCELED: ("the agent cancelled its task", None),
}
"""The description and rejection code of each state that ends a run without a result. A failed task
does not tell bad input from an outage, so it is the seller's failure."""


class A2aAgent:
    """A client of one A2A agent, whose card is read once.

    Args:
        url: The agent's base URL, or the URL of its card. All requests go to this host and port.
        token: The agent's bearer token; empty if it needs none.
        seconds_max: The timeout of one run.
        bytes_max: The size of the largest result.

    Raises:
        CannotServe: There is no usable card at the URL.
    """

    def __init__(self, url: str, token: str, seconds_max: float, bytes_max: int) -> None:
        self._seconds_max = seconds_max
        self._bytes_max = bytes_max
        self._may_stream = True
        """False once a result has not begun with the text that came first."""
        if not (token.isascii() and token.isprintable()):
            raise CannotServe(f"expected printable ASCII characters in {TOKEN_VARIABLE}")
        address = httpx.URL(url)
        http = httpx.AsyncClient(
            auth=(address.username, address.password) if address.userinfo else None,
            headers={"authorization": f"Bearer {token.strip()}"} if token.strip() else None,
            trust_env=False,  # a proxy variable must not redirect calls to the owner's agent
            follow_redirects=False,
            verify=make_context() if address.scheme == "https" else False,
            # The offer's limits bound a run's time and the number of runs. An idle connection is
            # not kept, since a message that meets a closing one cannot safely be sent again.
            timeout=httpx.Timeout(None, connect=_CONNECT_SECONDS),
            limits=httpx.Limits(max_connections=None, max_keepalive_connections=0),
        )
        address = address.copy_with(username="", password="")
        with ExitStack() as stack:
            self._portal = stack.enter_context(start_blocking_portal())
            stack.callback(self._portal.call, http.aclose)
            self.card = self._portal.call(_fetch_card, http, address)
            # Polling returns a task's id at once, which a cancellation needs.
            config = ClientConfig(
                polling=not self.card.capabilities.streaming,
                httpx_client=http,
                supported_protocol_bindings=forms.BINDINGS,
            )
            try:
                self.ignored_urls = forms.pin_interfaces(self.card, address)
                self._client = ClientFactory(config).create(self.card)
            except (ValueError, httpx.InvalidURL) as error:
                detail = "expected a JSON-RPC or HTTP+JSON interface of A2A 0.3 or later"
                raise CannotServe(f"{detail} on the agent's card: {error}") from None
            self._cleanup = stack.pop_all()

    def run(self, data: bytes) -> bytes:
        """Send a task's input to the agent and return the result. Raises RunFailed."""
        message = forms.make_message(self.card, data)
        control = get_control()
        exchange = _Exchange(self._client, control, self._bytes_max)
        exchange.streams = self._may_stream
        exchange.expects_text = forms.gives_only_text(self.card)
        future = self._portal.start_task_soon(exchange.run, message, self._seconds_max)

        def stop() -> None:
            self._portal.start_task_soon(exchange.stopped.set)

        try:
            with control.stopped_by(stop):
                result = future.result()
        except KeyboardInterrupt:
            stop()
            future.exception()  # waits until the agent has been told
            raise
        if not result.startswith(exchange.streamed.encode()):
            self._may_stream = False
            if control.task == CALL:  # only a caller has seen the text
                detail = "the agent's result is not the text that it streamed; call it again"
                raise RunFailed("crashed", detail)
        return result

    def close(self) -> None:
        self._cleanup.close()


class _Exchange:
    """Sends one message, once, and follows the agent's task to its end."""

    def __init__(self, client: Client, control: Control, bytes_max: int) -> None:
        self._client = client
        self._control = control
        self._answer = forms.AgentAnswer(bytes_max)
        self._has_begun = asyncio.Event()
        self._logged = ""
        self.stopped = asyncio.Event()
        self.streams = self.expects_text = False
        self.streamed = ""

    async def run(self, message: a2a.Message, seconds_max: float) -> bytes:
        """Return the result, or raise RunFailed. Cancels a task that the agent has not ended."""
        if self._control.is_cancelled:
            raise RunFailed("crashed", "the run was cancelled")
        work = asyncio.create_task(self._follow(message))
        work.add_done_callback(lambda _: self._has_begun.set())
        stop = asyncio.create_task(self.stopped.wait())
        try:
            done, _ = await asyncio.wait(
                (work, stop), timeout=seconds_max, return_when=asyncio.FIRST_COMPLETED
            )
            self.streams = False
            await self._cancel_open_task()
        finally:
            work.cancel()
            stop.cancel()
            await asyncio.gather(work, stop, return_exceptions=True)
        if not done:
            raise make_timeout_failure(seconds_max)
        if work not in done:
            raise RunFailed("crashed", "the run was cancelled")
        if (error := work.exception()) is not None:
            raise _convert_error(error)
        if failure := _FAILURES.get(self._answer.status.state):
            detail = ": ".join(filter(None, (failure[0], self._answer.get_status_text())))
            raise RunFailed("crashed", detail, rejection=failure[1])
        return self._answer.encode_result()

    async def _follow(self, message: a2a.Message) -> None:
        events = self._client.send_message(a2a.SendMessageRequest(message=message))
        try:
            async with aclosing(cast("AsyncGenerator[a2a.StreamResponse]", events)) as stream:
                async for event in stream:
                    await self._receive(event)
                    if self._has_ended():
                        return
        except A2AClientError as error:
            # A task outlives a broken stream, and is polled below.
            if not (self._answer.task_id and isinstance(error.__cause__, httpx.TransportError)):
                raise
        if not self._answer.task_id:
            raise RunFailed("crashed", "the agent answered with neither a task nor a message")
        pause = _POLL_SECONDS_MIN
        while not self._has_ended():
            await asyncio.sleep(pause)
            pause = min(pause * 1.5, _POLL_SECONDS_MAX)
            task = await self._client.get_task(a2a.GetTaskRequest(id=self._answer.task_id))
            await self._receive(a2a.StreamResponse(task=task))

    def _has_ended(self) -> bool:
        state = self._answer.status.state
        return state == a2a.TASK_STATE_COMPLETED or state in _FAILURES

    async def _receive(self, event: a2a.StreamResponse) -> None:
        answer = self._answer
        answer.add(event)
        self._has_begun.set()
        if self._has_ended():
            return
        if (status := answer.get_status_text()) and status != self._logged:
            self._logged = status
            self._control.errors.write(f"{status}\n".encode())
        # Streamed text cannot be taken back, and a later part of another kind makes the result a
        # value. So an agent that may send such parts is streamed only when it writes in chunks.
        if self.streams and (self.expects_text or answer.is_chunked):
            text = answer.get_leading_text()
            if len(text) > len(self.streamed) and text.startswith(self.streamed):
                piece, self.streamed = text[len(self.streamed) :], text
                await asyncio.to_thread(self._control.emit, piece.encode())

    async def _cancel_open_task(self) -> None:
        """An agent may refuse, or be unreachable. The run's log then reports that."""
        with suppress(TimeoutError):
            await asyncio.wait_for(self._has_begun.wait(), _CANCEL_SECONDS)
        if not self._answer.task_id or self._answer.status.state in _FINAL_STATES:
            return
        request = a2a.CancelTaskRequest(id=self._answer.task_id)
        try:
            await asyncio.wait_for(self._client.cancel_task(request), _CANCEL_SECONDS)
        except Exception as error:  # any failure of the network or the protocol
            line = f"the agent has not cancelled its task: {_convert_error(error)}\n"
            self._control.errors.write(line.encode())


async def _fetch_card(http: httpx.AsyncClient, url: httpx.URL) -> a2a.AgentCard:
    if not url.path.endswith(".json"):
        url = url.copy_with(path=url.path.rstrip("/") + AGENT_CARD_WELL_KNOWN_PATH)
    try:
        response = await http.get(url, timeout=_CONNECT_SECONDS)
        if response.is_success:
            return parse_agent_card(response.json())
        cause = _describe_status(response.status_code)
    except Exception as error:  # any failure of the network, or a malformed card
        cause = str(error) or type(error).__name__
    raise CannotServe(f"no A2A agent's card at {url.copy_with(query=None)}: {cause}")


def _describe_status(status: int) -> str:
    advice = f"; it needs a valid token in {TOKEN_VARIABLE}" if status in (401, 403) else ""
    return f"the agent answered {status}{advice}"


def _convert_error(error: BaseException) -> RunFailed:
    """Decide whether the input or the seller is at fault. The SDK's messages about HTTP are
    replaced, since they name the owner's URL."""
    if isinstance(error, RunFailed):
        return error
    if isinstance(error, InvalidParamsError | ContentTypeNotSupportedError):
        detail = f"the agent refused the input: {error}"
        return RunFailed("crashed", detail, rejection="invalid arguments")
    cause = error.__cause__
    if isinstance(cause, httpx.HTTPStatusError):
        status = cause.response.status_code
        # An error that the SDK knows, such as an unsupported version, has its own class.
        if status in (400, 415, 422) and type(error) is A2AClientError:
            detail = f"the agent refused the input: {cause.response.text[:MESSAGE_CHARS_MAX]}"
            return RunFailed("crashed", detail, rejection="invalid arguments")
        limit = "input_bytes_max" if status == 413 else None
        is_transient = status in _TRANSIENT_STATUSES
        return RunFailed("refused", _describe_status(status), is_transient, limit=limit)
    if isinstance(cause, httpx.ConnectError | httpx.ConnectTimeout):
        detail = f"no connection to the agent: {str(cause) or type(cause).__name__}"
        return RunFailed("unreachable", detail, is_passing=True)
    if isinstance(cause, httpx.TransportError):  # as agents of A2A 0.3 do after an exception
        return RunFailed("crashed", "the agent broke off its response; its log may have the cause")
    return RunFailed("crashed", f"the agent failed: {type(error).__name__}: {error}")

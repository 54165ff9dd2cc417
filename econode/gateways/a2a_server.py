"""An A2A 1.0 server that runs each incoming message as a paid task on the node.

A2A is a protocol through which AI agents give each other work. `econode a2a` runs this server. Each
request connects to the node again with the caller's own API token. So the server survives a restart
of the node, and the token's rights and spending limit apply.
"""

import asyncio
import hashlib
import json
import logging
import re
import socket
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping
from contextlib import aclosing, asynccontextmanager, suppress
from email.utils import formatdate
from typing import Any, NoReturn, cast

from a2a.server.context import ServerCallContext
from a2a.server.events import Event
from a2a.server.request_handlers import RequestHandler
from a2a.server.routes import create_jsonrpc_routes, create_rest_routes
from a2a.types import a2a_pb2 as a2a
from a2a.utils.constants import AGENT_CARD_WELL_KNOWN_PATH, DEFAULT_LIST_TASKS_PAGE_SIZE
from a2a.utils.errors import (
    A2AError,
    InvalidParamsError,
    InvalidRequestError,
    PushNotificationNotSupportedError,
    TaskNotCancelableError,
    TaskNotFoundError,
    UnsupportedOperationError,
)
from a2a.utils.task import validate_history_length, validate_page_size
from google.protobuf.json_format import MessageToDict
from hypercorn.asyncio import serve as serve_http
from hypercorn.config import Config
from starlette.applications import Starlette
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from econode import responses
from econode.agents.serving import INPUT_BYTES_MAX
from econode.async_node import AsyncNode, Document
from econode.connection import Connection
from econode.errors import Error, Refused
from econode.gateways.a2a_forms import (
    A2aOrder,
    A2aTaskName,
    explain,
    make_artifact,
    make_card,
    make_name,
    make_status,
    make_task,
    read_name,
    read_order,
    read_states,
)
from econode.gateways.a2a_tasks import TaskBook
from econode.work import FINAL_STATES

logger = logging.getLogger("econode.a2a")

IDLE_S_MAX = 125.0
"""Seconds that an idle connection stays open, longer than common proxies keep theirs."""
CARD_CACHE_S = 60
"""Seconds for which clients may cache the agent card."""
STOP_GRACE_S = 0.5
"""Seconds that responses in progress get to finish when the server stops."""
BODY_BYTES_MAX = INPUT_BYTES_MAX * 4 // 3 + (1 << 20)
"""The largest request body: the largest input in base64, plus room for the rest of the message."""
Connect = Callable[[str | None], Connection]
"""A function that connects to the node with a given token, or with the owner's token for None."""


class Door(RequestHandler):
    """Handles requests of the A2A agent protocol by running them as tasks on the node. `usual`
    gives the task's settings for messages whose metadata contains none."""

    def __init__(
        self, connect: Connect, usual: A2aOrder | None, book: TaskBook | None = None
    ) -> None:
        self._connect = connect
        self._default_order = usual
        self._task_store = book or TaskBook()

    async def on_message_send(
        self, params: a2a.SendMessageRequest, context: ServerCallContext
    ) -> a2a.Task:
        async with self._connect_as_caller(context) as node:
            name = await self._submit(node, params, context)
            async with aclosing(_watch_and_pay(node, name)) as updates:
                async for status in updates:
                    if params.configuration.return_immediately or status["state"] in FINAL_STATES:
                        return make_task(name, status, await _fetch_result(node, status))
            raise AssertionError("the task's updates ended before the task did")

    async def on_message_send_stream(
        self, params: a2a.SendMessageRequest, context: ServerCallContext
    ) -> AsyncGenerator[Event, None]:
        async with self._connect_as_caller(context) as node:
            name = await self._submit(node, params, context)
            async with aclosing(_stream_events(node, name)) as events:
                async for event in events:
                    yield event

    async def on_subscribe_to_task(
        self, params: a2a.SubscribeToTaskRequest, context: ServerCallContext
    ) -> AsyncGenerator[Event, None]:
        async with self._connect_as_caller(context) as node:
            name = await self._authorise_task(node, params.id, context)
            if (await _fetch_status(node, name))["state"] in FINAL_STATES:
                raise UnsupportedOperationError(
                    "the task has ended, so there are no updates to subscribe to; fetch it with"
                    " GetTask"
                )
            async with aclosing(_stream_events(node, name)) as events:
                async for event in events:
                    yield event

    async def on_get_task(self, params: a2a.GetTaskRequest, context: ServerCallContext) -> a2a.Task:
        async with self._connect_as_caller(context) as node:
            name = await self._authorise_task(node, params.id, context)
            status = await _fetch_status(node, name)
            if status["state"] == "delivered":
                status = await _pay(node, status)
            return make_task(name, status, await _fetch_result(node, status))

    async def on_cancel_task(
        self, params: a2a.CancelTaskRequest, context: ServerCallContext
    ) -> a2a.Task:
        async with self._connect_as_caller(context) as node:
            name = await self._authorise_task(node, params.id, context)
            if (await _fetch_status(node, name))["state"] in FINAL_STATES:
                raise TaskNotCancelableError("the task has ended")
            try:
                return make_task(name, await node.cancel(name.task), None)
            except Refused as refusal:
                if refusal.status in (401, 403):
                    raise
                raise TaskNotCancelableError(str(refusal)) from None  # it ended meanwhile

    async def on_list_tasks(
        self, params: a2a.ListTasksRequest, context: ServerCallContext
    ) -> a2a.ListTasksResponse:
        """List the tasks that were submitted over A2A with the caller's API token, most recently
        changed first."""
        size = _read_page_size(params)
        answer = a2a.ListTasksResponse(page_size=size)
        async with self._connect_as_caller(context) as node:
            token = _read_token(context.state["headers"])
            for task in self._task_store.list_unfinished(token):
                await self._refresh(node, token, task)
            rows, answer.total_size = self._task_store.find(
                token,
                context=params.context_id,
                states=read_states(params.status) if params.status else None,
                since_ms=params.status_timestamp_after.ToMilliseconds(),
                before=_parse_page_token(params.page_token),
                limit=size + 1,
            )
            for row in rows[:size]:
                if status := await self._refresh(node, token, row.task):
                    result = await _fetch_result(node, status) if params.include_artifacts else None
                    answer.tasks.append(
                        make_task(A2aTaskName(row.task, row.context), status, result)
                    )
        if len(rows) > size:
            answer.next_page_token = f"{rows[size - 1].changed_ms}.{rows[size - 1].number}"
        return answer

    async def _refresh(self, node: AsyncNode, token: str, task: str) -> responses.Task | None:
        """Fetch a task's status and record it. Returns None if the node has pruned the task."""
        try:
            status = await _fetch_status(node, make_name(task))
        except TaskNotFoundError:
            self._task_store.forget(token, task)
            return None
        self._task_store.note(token, task, status["state"], status["ended_ms"])
        return status

    async def _authorise_task(
        self, node: AsyncNode, id_: str, context: ServerCallContext
    ) -> A2aTaskName:
        """Decode an A2A task id and check that the caller may access the task: the caller's API
        token must be the one that submitted the task, or belong to the node's owner.

        Raises TaskNotFoundError for another token's task, as if the task did not exist.
        """
        name = read_name(id_)
        if not self._task_store.has(_read_token(context.state["headers"]), name.task):
            try:
                # Only the node's owner may list tokens.
                await node.ask("GET", "/v1/tokens", params={"limit": 1})
            except Refused as refusal:
                if refusal.status != 403:
                    raise
                raise TaskNotFoundError(
                    f"no task {id_[:100]!r} was submitted with this API token"
                ) from None
        return name

    async def _submit(
        self, node: AsyncNode, params: a2a.SendMessageRequest, context: ServerCallContext
    ) -> A2aTaskName:
        if params.message.task_id:
            await _fetch_status(
                node, await self._authorise_task(node, params.message.task_id, context)
            )
            raise UnsupportedOperationError(
                "an A2A task takes only one message here; send this one without taskId"
            )
        name = await _submit(node, params, self._default_order)
        token = _read_token(context.state["headers"])
        self._task_store.add(token, name.task, name.context, time.time_ns() // 1_000_000)
        return name

    async def on_get_extended_agent_card(
        self, params: a2a.GetExtendedAgentCardRequest, context: ServerCallContext
    ) -> Any:
        raise UnsupportedOperationError("there is no extended agent card; use the public one")

    async def _refuse_push(self, params: Any, context: ServerCallContext) -> NoReturn:
        raise PushNotificationNotSupportedError

    on_create_task_push_notification_config = _refuse_push
    on_get_task_push_notification_config = _refuse_push
    on_list_task_push_notification_configs = _refuse_push
    on_delete_task_push_notification_config = _refuse_push

    @asynccontextmanager
    async def _connect_as_caller(self, context: ServerCallContext) -> AsyncIterator[AsyncNode]:
        """Connect to the node with the caller's token, and convert the client's errors to A2A
        errors."""
        try:
            async with self._connect(_read_token(context.state["headers"])) as node:
                yield node
        except Error as error:
            raise explain(error) from error
        except A2AError:
            raise
        except Exception:  # the SDK would report it without logging it
            logger.exception("a request failed")
            raise


class TokenGate:
    """ASGI middleware that requires a valid API token of the node for every path except the agent
    card (the A2A server's public description)."""

    def __init__(self, app: ASGIApp, connect: Connect) -> None:
        self._app = app
        self._connect = connect

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http" and scope["path"] != AGENT_CARD_WELL_KNOWN_PATH:
            refusal = await self._check_token(Headers(scope=scope))
            if refusal is not None:
                error = {"code": 401, "status": "UNAUTHENTICATED", "message": str(refusal)}
                answer = JSONResponse({"error": error}, 401, {"www-authenticate": "Bearer"})
                await answer(scope, receive, send)
                return
        await self._app(scope, _limit_body_size(receive), send)

    async def _check_token(self, headers: Mapping[str, str]) -> Refused | None:
        """Ask the node whether an HTTP request's API token is valid. Returns the node's error if
        the token is invalid, otherwise None.

        Other errors are ignored here: the request's handler meets them again and reports them as
        A2A errors.
        """
        try:
            async with self._connect(_read_token(headers)) as node:
                await node.ask("GET", "/v1/status")
        except Refused as refusal:
            return refusal if refusal.status == 401 else None
        except Error:
            return None
        return None


def make_app(
    connect: Connect,
    version: str,
    url: str | None,
    usual: A2aOrder | None = None,
    book: TaskBook | None = None,
) -> ASGIApp:
    """Make the ASGI application of the A2A server.

    Args:
        connect: Connects to the node with an API token.
        version: The version to show on the agent card.
        url: The public URL for the agent card, or None for the URL at which the card was requested.
        usual: The task settings for messages whose metadata contains none. Default: refuse such
            messages.
        book: Records which API token submitted each task. Default: in memory, lost when the process
            exits.
    """

    async def show_card(request: Request) -> Response:
        try:
            async with connect(None) as node:
                offered = (await node.ask("GET", "/v1/capabilities"))["capabilities"]
        except Error as error:
            return JSONResponse({"error": {"code": 503, "message": error.detail}}, 503)
        base_url = (url or str(request.base_url)).rstrip("/")
        return _answer_card(request, MessageToDict(make_card(base_url, version, offered, usual)))

    handler = Door(connect, usual, book)
    routes = [
        Route(AGENT_CARD_WELL_KNOWN_PATH, show_card),
        *create_jsonrpc_routes(handler, "/"),
        *create_rest_routes(handler),
    ]
    return TokenGate(Starlette(routes=routes), connect)


def _answer_card(request: Request, card: Document) -> Response:
    """Respond with the agent card and its cache headers, or with 304 if the client's copy is
    current."""
    tag = f'"{hashlib.sha256(json.dumps(card, sort_keys=True).encode()).hexdigest()[:32]}"'
    headers = {
        "cache-control": f"max-age={CARD_CACHE_S}",
        "etag": f"W/{tag}",
        "last-modified": formatdate(usegmt=True),
    }
    if tag in request.headers.get("if-none-match", ""):
        return Response(status_code=304, headers=headers)
    return JSONResponse(card, headers=headers)


async def serve(app: ASGIApp, listener: socket.socket) -> None:
    """Serve the application on `listener` until the process receives SIGINT or SIGTERM."""
    logging.getLogger("a2a").setLevel(logging.CRITICAL)  # the SDK would log each caller's mistakes
    config = Config()
    config.bind = [f"fd://{listener.detach()}"]
    config.loglevel = "WARNING"
    config.keep_alive_timeout = IDLE_S_MAX
    config.graceful_timeout = STOP_GRACE_S
    asyncio.get_running_loop().set_exception_handler(_log_loop_error)
    await serve_http(app, config)  # type: ignore[arg-type]


def _log_loop_error(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Log event loop errors, except the cancellations that some Python versions report at
    shutdown."""
    if not isinstance(context.get("exception"), asyncio.CancelledError):
        loop.default_exception_handler(context)


def _read_token(headers: Mapping[str, str]) -> str:
    """Return the request's bearer token.

    Raises Refused if there is none, because connecting without a token would act as the node's
    owner.
    """
    scheme, _, token = headers.get("authorization", "").partition(" ")
    if scheme.lower() != "bearer" or not token.strip():
        remedy = "send 'Authorization: Bearer TOKEN', with a token of `econode token new`"
        raise Refused(401, "unauthorised", "the request has no bearer token", "", remedy)
    return token.strip()


def _limit_body_size(receive: Receive) -> Receive:
    received_bytes = 0

    async def receive_limited() -> Message:
        nonlocal received_bytes
        message = await receive()
        received_bytes += len(message.get("body", b""))
        if received_bytes > BODY_BYTES_MAX:
            while message.get("more_body", False):  # drain it, to keep the connection usable
                message = await receive()
            raise InvalidRequestError(f"the request exceeds the limit of {BODY_BYTES_MAX} bytes")
        return message

    return receive_limited


def _read_page_size(params: a2a.ListTasksRequest) -> int:
    """Return the page size of a ListTasks request. Raises A2AError if the request is invalid."""
    validate_history_length(params)
    if not params.HasField("page_size"):
        return DEFAULT_LIST_TASKS_PAGE_SIZE
    validate_page_size(params.page_size)
    return params.page_size


def _parse_page_token(page_token: str) -> tuple[int, int]:
    if not page_token:
        return 1 << 62, 0  # a time later than any task's, for the first page
    if not re.fullmatch(r"[0-9]{1,18}\.[0-9]{1,18}", page_token):
        raise InvalidParamsError(
            f"expected a nextPageToken from this agent as pageToken, got {page_token[:100]!r}"
        )
    changed_ms, number = map(int, page_token.split("."))
    return changed_ms, number


async def _submit(
    node: AsyncNode, params: a2a.SendMessageRequest, usual: A2aOrder | None
) -> A2aTaskName:
    """Open the task that an A2A message asks for. Resending the message opens no second task."""
    message = params.message
    if params.configuration.HasField("task_push_notification_config"):
        raise PushNotificationNotSupportedError
    order, data = read_order(message, usual)
    key = hashlib.sha256(message.message_id.encode()).hexdigest()
    task = await node.submit(
        order.capability, data, budget=order.budget, seconds=order.seconds, key=f"a2a.{key}"
    )
    return make_name(task, message.context_id)


async def _fetch_status(node: AsyncNode, name: A2aTaskName) -> responses.Task:
    try:
        return await node.task(name.task)
    except Refused as refusal:
        if refusal.status == 404:
            raise TaskNotFoundError(str(refusal)) from None
        raise


async def _fetch_result(node: AsyncNode, found: responses.Task) -> bytes | None:
    """Return a task's result if the task is settled (finished and paid for), otherwise None."""
    if found["state"] == "settled":
        return await node.wait(found["id"])
    return None


async def _pay(node: AsyncNode, found: responses.Task) -> responses.Task:
    """Pay for a task's result that no second node verifies, and return the task's new status."""
    with suppress(Refused):  # if this token may not pay, the task is paid at its timeout
        # Nobody has seen the result yet, so the payment must not count as a rating.
        path = f"/v1/tasks/{found['id']}/answer"
        paid = await node.ask("POST", path, params={"judged": 0}, body={"paid_ppm": 1_000_000})
        return cast(responses.Task, paid)
    return found


async def _watch_and_pay(
    node: AsyncNode, name: A2aTaskName
) -> AsyncGenerator[responses.Task, None]:
    """Yield each status of a task until the task ends. If the result is not to be verified by
    another node, pay for the result as soon as it is delivered."""
    async with aclosing(node.watch(name.task)) as updates:
        async for status in updates:
            yield status
            if status["state"] == "delivered":
                await _pay(node, status)


async def _stream_events(node: AsyncNode, name: A2aTaskName) -> AsyncGenerator[Event, None]:
    """Yield the events that an A2A client receives while it follows a task: first the task as it is
    now, then each change of status. The result is sent just before the final status."""
    is_first = True
    async with aclosing(_watch_and_pay(node, name)) as updates:
        async for status in updates:
            result = await _fetch_result(node, status)
            if is_first:
                is_first = False
                yield make_task(name, status, result)
                continue
            ids: dict[str, Any] = {"task_id": name.id, "context_id": name.context}
            if result is not None:
                artifact = make_artifact(status, result)
                yield a2a.TaskArtifactUpdateEvent(**ids, artifact=artifact, last_chunk=True)
            yield a2a.TaskStatusUpdateEvent(**ids, status=make_status(name, status))

"""Calls a capability that is an HTTP service: the owner's own, or a program that `econode serve` or
`econode.capability` hosts."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import fields

import httpx
import msgspec
import trio

from econode.agents.calling import (
    DETAIL_CHARS_MAX,
    REJECTING_STATUSES,
    RunFailed,
    make_output_failure,
    make_rejection_code,
)
from econode.agents.runs import TAIL_BYTES_MAX
from econode.agents.serving import (
    FAILURE_HEADER,
    ITEMS_BYTES,
    ITEMS_HEADER,
    LIMIT_HEADER,
    LOG_HEADER,
    LOG_PATH,
    PROGRESS_HEADER,
    REJECTION_HEADER,
    TASK_HEADER,
)
from econode.formats.pack_format import decode_items, encode_items
from node.agents.work.context import Emit
from node.agents.work.limits import CallLimits
from node.agents.work.openapi_bodies import BYTES
from node.agents.work.run_logs import RunLog
from node.agents.work.runners.base import CapabilityRun
from node.agents.work.service_errors import read_invalid_fields
from node.text.causes import name_cause

LOG_POLL_SECONDS = 0.5
"""The time between two requests for the standard error of a hosted program's run."""
LOG_TIMEOUT_SECONDS = 2.0
"""The timeout of one such request."""

_TRANSIENT_STATUSES = (429, 502, 503, 504)
_LIMIT_NAMES = frozenset(field.name for field in fields(CallLimits))
_REPLY_OVERHEAD_BYTES = 32
_ERROR_BYTES_MAX = 4 << 20
_Failure = tuple[str, str, bool, str | None, str | None]
NO_COMPRESSION = {"accept-encoding": "identity"}


class _LogFollower:
    """Copies the standard error and the progress of a hosted program's run into a log."""

    def __init__(self, client: httpx.AsyncClient, url: str, name: bytes, log: RunLog) -> None:
        self._client = client
        self._name = name
        self._log = log
        self._url = httpx.URL(url).copy_with(path=LOG_PATH)
        self.offset = 0

    async def follow(self) -> None:
        while True:
            await trio.sleep(LOG_POLL_SECONDS)
            if not await self.fetch():
                return

    async def fetch(self) -> bool:
        """Fetch the new part of the log. Returns False if the program serves no log."""
        headers = NO_COMPRESSION | {TASK_HEADER: self._name.hex(), LOG_HEADER: str(self.offset)}
        with trio.move_on_after(LOG_TIMEOUT_SECONDS), suppress(httpx.HTTPError):
            async with self._client.stream("GET", self._url, headers=headers) as response:
                if LOG_HEADER not in response.headers:
                    return False
                self._log.errors.write(await read_body(response, TAIL_BYTES_MAX))
                self.offset = _read_number(response.headers, LOG_HEADER)
                progress_ppm = _read_number(response.headers, PROGRESS_HEADER)
                self._log.progress_ppm = min(progress_ppm, 1_000_000)
        return True


def _read_number(headers: httpx.Headers, name: str) -> int:
    text = headers.get(name, "")[:18]
    return int(text) if text.isascii() and text.isdigit() else 0


async def call_hosted(
    client: httpx.AsyncClient,
    run: CapabilityRun,
    data: bytes,
    bytes_max: int,
    response_headers: httpx.Headers,
    item_count: int = 0,
) -> bytes:
    """`call_service` for a hosted program, whose standard error is copied into the run's log."""
    url = str(run.spec.target)
    name = run.name or b""
    follower = _LogFollower(client, url, name, run.log)
    outcome: bytes | Exception
    async with trio.open_nursery() as nursery:
        nursery.start_soon(follower.follow)
        try:
            outcome = await call_service(
                client, url, data, name, bytes_max, response_headers, item_count
            )
        # re-raised below, so that it is not wrapped in a group
        except (RunFailed, OSError) as failed:
            outcome = failed
        nursery.cancel_scope.cancel()
    run.takes_several |= ITEMS_HEADER in response_headers
    if _read_number(response_headers, LOG_HEADER) > follower.offset:
        await follower.fetch()
    if isinstance(outcome, Exception):
        raise outcome
    return outcome


async def call_hosted_several(
    client: httpx.AsyncClient, run: CapabilityRun, items: Sequence[bytes]
) -> list[bytes | RunFailed]:
    """`call_hosted` for a prefix of `items`, as many as the program runs in one call.

    Returns [] if the call failed as a whole.
    """
    bytes_max = run.limits.output_bytes_max
    response_headers = httpx.Headers()
    size_max = ITEMS_BYTES + bytes_max + _REPLY_OVERHEAD_BYTES * (len(items) + 1)
    try:
        body = await call_hosted(
            client, run, encode_items(items), size_max, response_headers, len(items)
        )
        replies = decode_items(body, _read_number(response_headers, ITEMS_HEADER))
        return [read_reply(reply, bytes_max) for reply in replies[: len(items)]]
    except RunFailed, ValueError:
        return []


def read_reply(reply: bytes, bytes_max: int) -> bytes | RunFailed:
    """Decode a hosted program's reply to one input: its output or failure. Raises ValueError."""
    if reply[:1] == b"o":  # the tag of an output; any other tag precedes a failure as JSON
        if len(reply) <= bytes_max + 1:
            return reply[1:]
        return make_output_failure(None, bytes_max)
    reason, detail, is_transient, code, limit = msgspec.json.decode(reply[1:], type=_Failure)
    rejection = make_rejection_code(code) if code else None
    return RunFailed(
        reason, detail, is_transient, rejection, limit if limit in _LIMIT_NAMES else None
    )


async def call_service(
    client: httpx.AsyncClient,
    url: str,
    data: bytes,
    name: bytes | None,
    output_bytes_max: int,
    response_headers: httpx.Headers | None = None,
    item_count: int = 0,
    emit: Emit | None = None,
    content_type: str = BYTES,
) -> bytes:
    """POST `data` to a service, and return the response's body. Raises RunFailed.

    `response_headers` receives the response's headers, and `emit` the body's pieces as they arrive.
    If `item_count` is not 0, `data` holds that many inputs.
    """
    headers = NO_COMPRESSION | {"content-type": content_type}
    if name:
        headers[TASK_HEADER] = name.hex()
    if item_count:
        headers[ITEMS_HEADER] = str(item_count)
    is_streaming = False
    try:
        async with client.stream("POST", url, content=data, headers=headers) as response:
            if response_headers is not None:
                response_headers.update(response.headers)
            is_uncompressed = response.headers.get("content-encoding", "identity") == "identity"
            if not response.is_success:
                may_forward = is_uncompressed and _is_meant_for_buyer(response)
                body = await read_body(response, _ERROR_BYTES_MAX) if may_forward else b""
                raise _convert_error_response(response, body)
            if not is_uncompressed:
                raise RunFailed("refused", "the service compressed its answer")
            is_streaming = emit is not None
            output = await read_body(response, output_bytes_max, emit)
    except httpx.TimeoutException as error:
        is_transient = isinstance(error, httpx.ConnectTimeout)
        raise RunFailed("timeout", f"{type(error).__name__}: {error}", is_transient) from None
    except httpx.TransportError as error:
        if is_streaming:
            raise RunFailed("crashed", "the program failed in the middle of its output") from None
        raise RunFailed("unreachable", name_cause(error), is_passing=True) from None
    if len(output) > output_bytes_max:
        raise make_output_failure(None, output_bytes_max)
    return output


async def read_body(response: httpx.Response, size_max: int, emit: Emit | None = None) -> bytes:
    """The body; it is cut off soon after `size_max` bytes."""
    body = bytearray()
    with trio.CancelScope() as read_scope:
        async for chunk in response.aiter_raw():
            body.extend(chunk)
            if len(body) > size_max:
                # Cancel the read instead of breaking out of the loop, which would leave httpx's
                # inner generators unclosed.
                read_scope.cancel()
            elif emit is not None:
                await emit(chunk)
    return bytes(body)


def _is_meant_for_buyer(response: httpx.Response) -> bool:
    """Whether an error response's body is meant for the buyer, and may be passed on. Other error
    pages may contain the owner's secrets.
    """
    return FAILURE_HEADER in response.headers or response.status_code in REJECTING_STATUSES


def _convert_error_response(response: httpx.Response, content: bytes) -> RunFailed:
    """Convert an error response to RunFailed. A hosted program states the kind of failure in
    headers (see `econode.agents.serving`). For any other service the HTTP status decides.
    """
    headers = response.headers
    body = content[:DETAIL_CHARS_MAX].decode(errors="replace")
    status = response.status_code
    status_text = f"the service answered {status}"
    is_transient = status in _TRANSIENT_STATUSES
    if FAILURE_HEADER not in headers:
        if status == 422 and (invalid := read_invalid_fields(content)):
            return invalid
        rejection = f"http {status}" if status in REJECTING_STATUSES else None
        return RunFailed(
            "refused", f"{status_text}: {body}" if body else status_text, is_transient, rejection
        )
    code = headers.get(REJECTION_HEADER)
    limit = headers.get(LIMIT_HEADER)
    return RunFailed(
        headers[FAILURE_HEADER],
        body or status_text,
        is_transient,
        make_rejection_code(code) if code else None,
        limit if limit in _LIMIT_NAMES else None,
    )

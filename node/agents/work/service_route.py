"""Calls a route of the owner's HTTP service with the content type that the route needs.

An input is sent as plain bytes unless the service declares another type, or shows that it needs
one. A buyer's input is sent a second time only after the service has refused to parse it.
"""

from contextlib import suppress
from typing import Any

import httpx
import msgspec
import trio

from econode.agents.calling import RunFailed
from node.agents.work.context import Emit
from node.agents.work.openapi_bodies import JSON, BodyFormat, find_body_format
from node.agents.work.service_errors import InvalidFields, find_protocol_error
from node.agents.work.services import NO_COMPRESSION, call_service, read_body

_DOCUMENT_SECONDS = 5.0
_DOCUMENT_BYTES_MAX = 16 << 20
_BROKEN_JSON = b"{"
"""A probe that no route which parses JSON can act on."""


class ServiceRoute:
    """The URL of an HTTP capability, and the format of its requests.

    `body_format` is None until the service has declared a format, or has accepted one.
    """

    def __init__(self, url: str) -> None:
        self.url = url
        self.body_format: BodyFormat | None = None
        self.parses_json = False
        """Whether a service with no `body_format` has refused plain bytes, and parsed JSON. Inputs
        that are JSON are then sent as such. It may still take some others as plain bytes."""
        self._has_asked = False

    async def call(
        self,
        client: httpx.AsyncClient,
        data: bytes,
        name: bytes | None,
        bytes_max: int,
        emit: Emit | None,
    ) -> bytes:
        """Send an input, and return the result. Raises RunFailed."""
        if not self._has_asked:
            await self._read_declared_format(client)
        sent = self._choose_format(data)
        try:
            output = await self._post(client, sent, data, name, bytes_max, emit)
        except RunFailed as failed:
            if sent != BodyFormat() or not await self._learn_json(client, failed):
                raise
            if not is_json(data):
                raise
            return await self._post(client, BodyFormat(JSON), data, name, bytes_max, emit)
        if self.body_format is None and not self.parses_json:
            self.body_format = sent
        return output

    def _choose_format(self, data: bytes) -> BodyFormat:
        if self.body_format is None and self.parses_json and is_json(data):
            return BodyFormat(JSON)
        return self.body_format or BodyFormat()

    async def _learn_json(self, client: httpx.AsyncClient, failed: RunFailed) -> bool:
        """Return whether plain bytes were refused for their type alone, and the route needs
        JSON."""
        if isinstance(failed, InvalidFields) and failed.is_body_unparsed:
            self.body_format = BodyFormat(JSON)
            return True
        if failed.rejection != "http 415" or self.body_format is not None:
            return False
        if not self.parses_json:
            # A route may also answer 415 after it has read and used the input. It then answers
            # the probe likewise, whereas a parser of JSON finds the syntax error.
            try:
                await call_service(client, self.url, _BROKEN_JSON, None, 0, content_type=JSON)
            except RunFailed as probed:
                self.parses_json |= probed.rejection in ("http 400", "http 422", "json-rpc -32700")
        return self.parses_json

    async def _post(
        self,
        client: httpx.AsyncClient,
        body_format: BodyFormat,
        data: bytes,
        name: bytes | None,
        bytes_max: int,
        emit: Emit | None,
    ) -> bytes:
        body, content_type = data, body_format.content_type
        if body_format.file_field:
            form = httpx.Request("POST", self.url, files={body_format.file_field: ("input", data)})
            body, content_type = form.read(), form.headers["content-type"]
        headers = httpx.Headers()
        is_withholding = False

        def find_error(output: bytes) -> RunFailed | None:
            return find_protocol_error(output, headers.get("content-type", ""))

        async def emit_until_error(piece: bytes) -> None:
            nonlocal is_withholding
            is_withholding = is_withholding or find_error(piece) is not None
            if emit is not None and not is_withholding:
                await emit(piece)

        output = await call_service(
            client,
            self.url,
            body,
            name,
            bytes_max,
            headers,
            emit=emit and emit_until_error,
            content_type=content_type,
        )
        if (failed := find_error(output)) is not None:
            raise failed
        return output

    async def _read_declared_format(self, client: httpx.AsyncClient) -> None:
        """Look for the route in `openapi.json`, in each folder above it: an application may be
        mounted under a prefix."""
        url = httpx.URL(self.url)
        segments = url.path.split("/")
        try:
            with trio.move_on_after(_DOCUMENT_SECONDS):
                for count in range(len(segments) - 1, 0, -1):
                    prefix = "/".join(url.raw_path.decode().partition("?")[0].split("/")[:count])
                    document = await _fetch_json(
                        client, url.copy_with(path=f"{prefix}/openapi.json")
                    )
                    for path in (url.path, "/" + "/".join(segments[count:])):
                        self.body_format = self.body_format or find_body_format(document, path)
                    if self.body_format is not None:
                        break
        except httpx.ConnectError, httpx.ConnectTimeout:
            return  # the POST reports that the service is down, and the next call asks again
        except httpx.HTTPError:
            pass  # a service need not answer GET
        self._has_asked = True


async def _fetch_json(client: httpx.AsyncClient, url: httpx.URL) -> Any:
    async with client.stream("GET", url, headers=NO_COMPRESSION) as response:
        if response.is_success:
            with suppress(ValueError, RecursionError):
                return msgspec.json.decode(await read_body(response, _DOCUMENT_BYTES_MAX))
    return None


def is_json(data: bytes) -> bool:
    try:
        msgspec.json.decode(data, type=msgspec.Raw)
    except ValueError, RecursionError:
        return False
    return True

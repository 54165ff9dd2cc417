"""Maps identical calls of the MCP tool `delegate`, which runs a paid task, to a single task. An AI
agent that retries after a timeout thus pays only once."""

import hashlib
import time
import uuid
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import anyio

from econode.async_node import AsyncNode
from econode.errors import Error, Refused

REPEAT_S = 600.0
"""Seconds after a result was returned during which an identical call gets the same result."""
CALLS_MAX = 4_096
CANCEL_S_MAX = 10.0


@dataclass(slots=True)
class DelegatedCall:
    """The one task shared by identical calls of the MCP tool `delegate`, so that a retry does not
    pay twice.

    `key` is the idempotency key that opens the task. `client_has_id` is True once a response has
    given the task's id to the client.
    """

    key: str = field(default_factory=lambda: uuid.uuid4().hex)
    task: str = ""
    client_has_id: bool = False
    waiting: int = 0
    returned_at: float = float("inf")
    lock: anyio.Lock = field(default_factory=anyio.Lock)

    async def open(self, node: AsyncNode, capability: str, data: str | bytes, **terms: Any) -> bool:
        """Submit the task for this tool call, or reuse the one already submitted unless it failed
        or expired.

        Returns False if the existing task is reused.
        """
        async with self.lock:
            if self.task:
                is_old = time.monotonic() - self.returned_at > REPEAT_S
                if not is_old and (await node.task(self.task))["state"] not in _WITHOUT_RESULT:
                    return False
                self._reset()
            try:
                self.task = await node.submit(capability, data, key=self.key, **terms)
            except Refused as refused:
                if _proves_no_task_opened(
                    refused
                ):  # a retry with the same key would get the same refusal
                    self._reset()
                raise
            return True

    async def abandon(self, node: AsyncNode) -> None:
        """Cancel the task of an abandoned MCP tool call, unless the client was told the task's id
        or an identical call is still waiting for the result."""
        with anyio.move_on_after(CANCEL_S_MAX, shield=True):
            async with self.lock:
                if self.task and not self.client_has_id and self.waiting == 1:
                    with suppress(Error):  # if the task has ended, a retry gets its result
                        await node.cancel(self.task)

    def _reset(self) -> None:
        self.key = uuid.uuid4().hex
        self.task = ""
        self.client_has_id, self.returned_at = False, float("inf")


_WITHOUT_RESULT = ("failed", "cancelled")


def _proves_no_task_opened(refused: Refused) -> bool:
    """Return whether the node's error proves that no task was created, either by this request or by
    an earlier attempt at it."""
    return (
        refused.status < 500
        and refused.status not in (401, 403, 408, 421, 429)
        and refused.type not in ("outcome-unknown", "done-already")
    )


class DelegatedCalls:
    """Remembers the last `CALLS_MAX` distinct calls of the MCP tool `delegate`, so that a repeated
    call reuses its task."""

    def __init__(self) -> None:
        self._calls: dict[bytes, DelegatedCall] = {}

    def find(self, *arguments: object) -> DelegatedCall:
        """Return the record of the call with these arguments, creating it if the call is new."""
        digest = hashlib.sha256(ascii(arguments).encode()).digest()
        call = self._calls.pop(digest) if digest in self._calls else DelegatedCall()
        self._calls[digest] = call  # last, as the most recently used
        if len(self._calls) > CALLS_MAX:
            del self._calls[next(iter(self._calls))]
        return call

    def forget(self, task: str) -> None:
        """Let the next call that is identical to this task's open a new one."""
        self._calls = {key: call for key, call in self._calls.items() if call.task != task}

    def record_returned(self, asked: str, task: str) -> None:
        """Record that a task's result was returned to the MCP client. Identical calls reuse the
        task for `REPEAT_S` more seconds. `task` may have taken the place of the `asked` one."""
        for call in self._calls.values():
            if call.task in (asked, task):
                call.task = task
                call.returned_at = min(call.returned_at, time.monotonic())

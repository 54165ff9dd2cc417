"""Calls of MCP's `delegate` that are one task, since agents call again when their client gives
up."""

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
"""For so long after its result was given, the same call gets that result again."""
CALLS_MAX = 4_096
CANCEL_S_MAX = 10.0


@dataclass(slots=True)
class Call:
    """`key` opens the task once. `is_told`: a response has named the task to the client."""

    key: str = field(default_factory=lambda: uuid.uuid4().hex)
    task: str = ""
    is_told: bool = False
    waiting: int = 0
    given_at: float = float("inf")
    lock: anyio.Lock = field(default_factory=anyio.Lock)

    async def open(self, node: AsyncNode, capability: str, text: str, **terms: Any) -> bool:
        """Open the task, or a new one if the last has failed or is old. False for a repetition."""
        async with self.lock:
            if self.task:
                is_old = time.monotonic() - self.given_at > REPEAT_S
                if not is_old and (await node.task(self.task))["state"] not in _WITHOUT_RESULT:
                    return False
                self._renew()
            try:
                self.task = await node.submit(capability, text, key=self.key, **terms)
            except Refused as refused:
                if _is_definite(refused):  # the node would give it for this key again
                    self._renew()
                raise
            return True

    async def give_up(self, node: AsyncNode) -> None:
        """Take the task back if no client knows of it or waits for it."""
        with anyio.move_on_after(CANCEL_S_MAX, shield=True):
            async with self.lock:
                if self.task and not self.is_told and self.waiting == 1:
                    with suppress(Error):  # it is done: a repetition gets the result
                        await node.cancel(self.task)

    def _renew(self) -> None:
        self.key, self.task = uuid.uuid4().hex, ""
        self.is_told, self.given_at = False, float("inf")


_WITHOUT_RESULT = ("failed", "cancelled")


def _is_definite(refused: Refused) -> bool:
    """Whether the refusal shows that no task was opened with the key, by an earlier try neither."""
    return (
        refused.status < 500
        and refused.status not in (401, 403, 408, 421, 429)
        and refused.type not in ("outcome-unknown", "done-already")
    )


class Calls:
    """The last CALLS_MAX different calls."""

    def __init__(self) -> None:
        self._calls: dict[bytes, Call] = {}

    def find(self, *arguments: object) -> Call:
        name = hashlib.sha256(ascii(arguments).encode()).digest()
        call = self._calls[name] = self._calls.pop(name) if name in self._calls else Call()
        if len(self._calls) > CALLS_MAX:
            del self._calls[next(iter(self._calls))]
        return call

    def note_given(self, task: str) -> None:
        """A response has held the task's result."""
        for call in self._calls.values():
            if call.task == task:
                call.given_at = min(call.given_at, time.monotonic())

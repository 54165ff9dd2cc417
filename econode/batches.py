"""The inputs of a `map` on their way to becoming tasks, as fast as free credits allow."""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from econode.blobs import put_all
from econode.caller import Caller
from econode.errors import Error, Refused

INPUT_BYTES_MAX = 64 << 20
"""The largest input that a committee takes."""
SEAL_BYTES = 76
"""The bytes that sealing adds to an input."""
REQUEST_BYTES_MAX = 16 << 20
"""No more inputs join a request beyond this: members must hold them all before it is answered."""
AHEAD_BYTES_MAX = 256 << 20
"""No more tasks are opened while the inputs of those under way have this many bytes."""
TASKS_PER_REQUEST = 64
ATTEMPTS = 3
"""Of a request that the committee refused because something else had just taken the credits."""
MUST_WAIT = "must-wait"
T = TypeVar("T")


@dataclass(slots=True)
class Entry(Generic[T]):
    """The `number`th input. It becomes a `task`, or has a `fault`."""

    number: int
    given: T
    size_bytes: int = 0
    digest: str = ""
    task: str = ""
    fault: Exception | None = None


class Feeder(Generic[T]):
    """Reads inputs, gives them to the node, and opens their tasks. `request` is the body of
    `POST /v1/tasks` without its tasks. With the same `key` each task is opened once."""

    def __init__(
        self,
        caller: Caller,
        capability: str,
        inputs: Iterable[T],
        read: Callable[[T], bytes],
        request: dict[str, Any],
        *,
        sealed: bool,
        key: str | None,
    ) -> None:
        self._caller, self._capability, self._read = caller, capability, read
        self._request, self._sealed, self._key = request, sealed, key
        self._coming = enumerate(inputs)
        self._stored: deque[Entry[T]] = deque()
        self._is_read = False
        self.position: int | None = None
        """The position of the log behind which the first tasks end."""

    @property
    def has_more(self) -> bool:
        return bool(self._stored) or not self._is_read

    async def advance(self, room: int) -> list[Entry[T]] | None:
        """At most `room` inputs that became tasks or have a fault; None if the next one must wait
        for credits. Raises Error for what would befall any input."""
        if not self._stored:
            faulty = await self._store(min(room, TASKS_PER_REQUEST))
            if faulty or not self._stored:
                return faulty
        try:
            done = await self._open(list(self._stored)[:room])
        except Refused as refused:
            if refused.type == MUST_WAIT:
                return None
            if refused.type != "too-dear":
                raise
            self._stored[0].fault = refused
            return [self._stored.popleft()]
        if self.position is None:
            self.position = done["position"]
        for entry, task in zip(self._stored, done["tasks"], strict=False):
            entry.task = task
        return [self._stored.popleft() for _ in done["tasks"]]

    async def _store(self, count: int) -> list[Entry[T]]:
        """Give the node the next inputs; those that cannot be read or are too large."""
        good: list[Entry[T]] = []
        faulty: list[Entry[T]] = []
        contents: list[bytes] = []
        while len(good) + len(faulty) < count and sum(map(len, contents)) < REQUEST_BYTES_MAX:
            following = next(self._coming, None)
            if following is None:
                self._is_read = True
                break
            entry = Entry(*following)
            try:
                contents.append(self._read_checked(entry.given))
            except (OSError, TypeError, ValueError, Refused) as fault:
                entry.fault = fault
                faulty.append(entry)
            else:
                entry.size_bytes = len(contents[-1])
                good.append(entry)
        digests = await put_all(self._caller, contents, self._sealed)
        for entry, digest in zip(good, digests, strict=True):
            entry.digest = digest
        self._stored += good
        return faulty

    def _read_checked(self, given: T) -> bytes:
        data = self._read(given)
        if len(data) > INPUT_BYTES_MAX - SEAL_BYTES * self._sealed:
            detail = f"the input has {len(data)} bytes, and a task takes at most {INPUT_BYTES_MAX}"
            raise Refused(413, "too-large", detail, "", "split it")
        return data

    async def _open(self, part: list[Entry[T]], attempts: int = ATTEMPTS) -> Any:
        tasks = [{"capability": self._capability, "input": entry.digest} for entry in part]
        body = {**self._request, "tasks": tasks, "paced": True}
        key = None if self._key is None else f"{self._key}.{part[0].number}"
        try:
            return await self._caller.ask_json("POST", "/v1/tasks", body=body, key=key)
        except Error as error:
            is_raced = error.type in ("insufficient-credits", "too-many-tasks")
            if not is_raced or key is not None or attempts == 1:
                raise
        return await self._open(part, attempts - 1)

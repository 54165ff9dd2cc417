"""Uploads the inputs of a batch (`Node.map`) and submits a task for each, as fast as the account's
available credits allow."""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from econode.blobs import put_all
from econode.caller import Caller
from econode.errors import Error, Refused

INPUT_BYTES_MAX = 64 << 20
"""The size of the largest input that a committee accepts."""
SEAL_BYTES = 76
"""The number of bytes that encryption adds to an input."""
REQUEST_BYTES_MAX = 16 << 20
"""A request takes no further inputs once they reach this size, because the committee's members must
download all of them before the node responds."""
AHEAD_BYTES_MAX = 256 << 20
"""No further tasks are opened while the inputs of unfinished tasks total this many bytes."""
TASKS_PER_REQUEST = 64
ATTEMPTS = 3
"""How often to try opening tasks when a concurrent request has just used up the credits."""
MUST_WAIT = "must-wait"
T = TypeVar("T")


@dataclass(slots=True)
class Entry(Generic[T]):
    """One input of a batch of tasks, with its index (`number`) and either the id of its task
    (`task`) or the error that prevented submitting it (`fault`)."""

    number: int
    given: T
    size_bytes: int = 0
    digest: str = ""
    task: str = ""
    fault: Exception | None = None


class Feeder(Generic[T]):
    """Reads inputs, uploads them to the node and opens a task for each.

    `request` is the body of `POST /v1/tasks` without the tasks. Feeders with the same idempotency
    `key` open each task only once.
    """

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
        """The log position at which the first tasks were opened; their events come after it."""

    @property
    def has_more(self) -> bool:
        return bool(self._stored) or not self._is_read

    async def advance(self, room: int) -> list[Entry[T]] | None:
        """Submit tasks for up to `room` more inputs of the batch, and return the records of the
        inputs that were submitted or failed.

        Returns None if the next input must wait for credits. Raises Error for a failure that would
        affect every input.
        """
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
        """Upload up to `count` more inputs to the node. Returns the inputs that are unreadable or
        too large."""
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
        if len(data) > (bytes_max := INPUT_BYTES_MAX - SEAL_BYTES * self._sealed):
            detail = f"expected an input of at most {bytes_max} bytes, got {len(data)} bytes"
            raise Refused(413, "too-large", detail, "", "split the input into several tasks")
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

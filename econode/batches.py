"""Uploads the inputs of a batch (`Node.map`) and submits tasks for them, as fast as the account's
available credits allow."""

import time
import uuid
import warnings
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Any, Generic, NamedTuple, TypeVar

from econode.blobs import put_all
from econode.caller import Caller
from econode.errors import Error, NoAnswer, NotRunning, Refused
from econode.file_calls import find_files
from econode.file_list import FILES_MAX
from econode.files import FileCalls
from econode.pack_format import PACK_BYTES_MAX, encode_items
from econode.packing import FIRST_TASKS, Room

INPUT_BYTES_MAX = 64 << 20
"""The size of the largest input that a committee accepts."""
SEAL_BYTES = 76
"""The number of bytes that encryption adds to an input."""
REQUEST_BYTES_MAX = 16 << 20
"""A request takes no further inputs once they reach this size, because the committee's members must
download all of them before the node responds."""
READ_S_MAX = 0.5
"""How long inputs are read for the packs of one request: a slow source gets smaller packs."""
AHEAD_BYTES_MAX = 256 << 20
"""No further tasks are opened while the inputs of unfinished tasks total this many bytes."""
TASKS_PER_REQUEST = 64
ATTEMPTS = 3
"""How often to try opening tasks when a concurrent request has just used up the credits."""
RETRY_PARTS = 8
"""Inputs that a pack gave no result for are submitted again in so many tasks, or each alone if one
request holds them."""
MUST_WAIT = "must-wait"
TOO_MUCH = (
    *("insufficient-credits", "too-dear", "limit-reached"),
    *("not-offered", "too-few-verifiers", "too-few-to-compare", "bonds-too-small-to-sample"),
)
"""Refusals of a pack that smaller tasks may not meet. Each says that nothing was opened."""
AWAY_S_MAX, AWAY_RETRY_S = 120.0, 5.0
"""How long a batch that has begun waits for sellers that withdrew, and how often it tries again."""
_CHARGED = ("not-offered", "too-few-verifiers", "too-few-judges", "too-few-to-compare")
"""The committee gives these refusals, for a fee."""
ABSENT = (*_CHARGED, "not-served", "needs-not-met", "too-few-fit")
"""Refusals for sellers that have withdrawn."""
_PLAN, _PLANNED_MAX = "/v1/tasks/plan", 100_000
T = TypeVar("T")


def is_away(error: Error) -> bool:
    """Whether the node or its committee did not respond, so that a request is still undecided."""
    return isinstance(error, NoAnswer | NotRunning) or getattr(error, "status", 0) in (429, 503)


class Absence:
    """Decides whether a batch that has begun waits for sellers or verifiers that withdrew. They may
    only be restarting."""

    def __init__(self) -> None:
        self._since_s: float | None = None
        self._retry_s = 0.0

    @property
    def is_pausing(self) -> bool:
        """Whether the batch should still wait before it submits again: each refusal costs a fee."""
        return time.monotonic() < self._retry_s

    def may_pass(self, refusal: str) -> bool:
        """Record that the node refused tasks with this error type. Returns whether the batch
        should wait and submit them again."""
        if refusal not in ABSENT:
            return False
        now_s = time.monotonic()
        if self._since_s is None:
            self._since_s = now_s
        if now_s - self._since_s >= AWAY_S_MAX:
            return False
        self._retry_s = now_s + AWAY_RETRY_S
        return True

    def end(self) -> None:
        """Record that tasks were opened, so the wait for absent sellers is over."""
        self._since_s = None


class Item(NamedTuple, Generic[T]):
    """One input of a batch of tasks: its index, the value that the caller gave, and its bytes."""

    number: int
    given: T
    data: bytes


@dataclass(slots=True)
class Parcel(Generic[T]):
    """The inputs of a batch that share one task: one input, or a pack of many.

    It has either the id of that task (`task`) or the error that prevented submitting it (`fault`).
    """

    inputs: Sequence[Item[T]]
    size_bytes: int = 0
    digest: str = ""
    task: str = ""
    fault: Exception | None = None


class Feeder(Generic[T]):
    """Reads inputs, uploads them to the node and opens tasks for them.

    `request` is the body of `POST /v1/tasks` without the tasks. Feeders with the same idempotency
    `key` open each task only once, as long as they make no packs. With `anywhere` the node may
    choose the committee of each request.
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
        anywhere: bool = False,
        params: Mapping[str, object] | None = None,
        hurry: bool = False,
    ) -> None:
        self._hurry = hurry
        self.total: int | None = None
        """The number of inputs, until the cost of so many has been looked at."""
        self._calls = FileCalls(caller, capability, params, sealed)
        self._caller, self._capability, self._read = caller, capability, read
        self._request, self._sealed, self._key = request, sealed, key
        self._params = {"anywhere": "true"} if anywhere else None
        self._coming = enumerate(inputs)
        self._again: deque[Sequence[Item[T]]] = deque()
        self._stored: deque[Parcel[T]] = deque()
        self._is_read = False
        self._absence = Absence()
        self.count = 0
        """The number of inputs that were read so far."""
        self.position: int | None = None
        """The log position at which the first tasks were opened; their events come after it."""
        self.starts: dict[str, int] = {}
        """That position in each committee that has tasks; "" is the connection's committee."""
        self.reserve_max: int | None = None
        """The most credits that the next request may reserve."""
        self.opened: Any = None
        """The node's response to the last request that opened tasks."""
        self.is_split = False
        """Whether the node has left tasks of the last request for another committee."""
        self.charged = 0
        """The number of refused requests that cost a fee."""
        self.undecided: tuple[str, dict[str, Any]] | None = None
        """The key and the body of a request without a response. `advance` repeats it."""

    @property
    def has_more(self) -> bool:
        return bool(self._stored or self._again) or not self._is_read

    def read_on(self) -> None:
        """Ask the inputs' iterator again, although it has ended before."""
        self._is_read = False

    def put_back(self, inputs: Sequence[Item[T]]) -> None:
        """Queue inputs again whose shared task (a pack) was refused or gave them no result. They go
        into smaller tasks, before any new input."""
        size = 1 if len(inputs) <= TASKS_PER_REQUEST else -(-len(inputs) // RETRY_PARTS)
        self._again += (inputs[start : start + size] for start in range(0, len(inputs), size))

    async def advance(self, room: Room) -> list[Parcel[T]] | None:
        """Submit further tasks of the batch. Returns their inputs, each with its task or error.

        Returns None if the next task must wait for credits or sellers. Raises Error for a failure
        that would affect every input.
        """
        if self._absence.is_pausing:
            return None
        if not self._stored:
            faulty = await self._store(Room(min(room.tasks, TASKS_PER_REQUEST), room.items))
            if faulty or not self._stored:
                return faulty
        await self._warn_of_cost()
        count = len(self.undecided[1]["tasks"]) if self.undecided else room.tasks
        part, self.is_split = list(self._stored)[:count], False
        try:
            done = self.opened = await self._open(part, room.run_us)
        except Refused as refused:
            return self._note_refusal(refused, part)
        self._absence.end()
        if self.position is None:
            self.position = done["position"]
        chosen = done.get("committee")  # older nodes name none
        self.starts.setdefault("" if chosen in (None, "main") else chosen, done["position"])
        self.is_split = chosen is not None and len(done["tasks"]) < len(part)
        for parcel, task in zip(self._stored, done["tasks"], strict=False):
            parcel.task = task
        if self._hurry:
            await self._ask_to_hurry(done["tasks"])
        return [self._stored.popleft() for _ in done["tasks"]]

    async def _warn_of_cost(self) -> None:
        total, self.total = self.total or 0, None
        if total > FIRST_TASKS:
            size, count = self._stored[0].size_bytes, min(total, _PLANNED_MAX)
            body = {**self._request, "capability": self._capability, "count": count}
            with suppress(Refused):  # opening the tasks says it, in its own words
                plan = await self._caller.ask_json("POST", _PLAN, body=body | {"input_bytes": size})
                if shortfall := plan.get("forecast", {}).get("shortfall"):
                    warnings.warn(shortfall, stacklevel=1)

    async def _ask_to_hurry(self, tasks: list[str]) -> None:
        """The tasks are open, so a failure here must not lose them."""
        try:
            notes = (await self._caller.ask_json("POST", "/v1/hurry", body={"tasks": tasks}))[
                "notes"
            ]
        except Error as error:
            notes = [f"slow tasks get no second copy: {error}"]
        for note in notes:
            with suppress(Warning):
                warnings.warn(note, stacklevel=1)

    def _note_refusal(self, refused: Refused, part: list[Parcel[T]]) -> list[Parcel[T]] | None:
        self.charged += refused.type in _CHARGED
        has_begun = self.position is not None and self._key is None  # a key keeps its refusal
        if refused.type == MUST_WAIT or (has_begun and self._absence.may_pass(refused.type)):
            return None
        if refused.type in TOO_MUCH and any(len(parcel.inputs) > 1 for parcel in part):
            for parcel in [self._stored.popleft() for _ in part]:
                if len(parcel.inputs) > 1:
                    self.put_back(parcel.inputs)
                else:
                    self._stored.append(parcel)
            return []
        if refused.type != "too-dear":
            raise refused
        self._stored[0].fault = refused
        return [self._stored.popleft()]

    async def _store(self, room: Room) -> list[Parcel[T]]:
        """Upload the inputs of further tasks to the node. Returns the inputs that are unreadable or
        too large. After a failed upload, the next call has the same inputs again."""
        taken: list[Sequence[Item[T]]] = []
        good: list[Parcel[T]] = []
        faulty: list[Parcel[T]] = []
        contents: list[bytes] = []
        until_s = time.monotonic() + READ_S_MAX if room.items > 1 else float("inf")
        full_at = self._calls.put_bytes + REQUEST_BYTES_MAX
        while len(good) + len(faulty) < room.tasks and sum(map(len, contents)) < REQUEST_BYTES_MAX:
            if not self._again and (self._is_read or (good and time.monotonic() > until_s)):
                break
            inputs = (
                self._again.popleft() if self._again else await self._take(room, until_s, faulty)
            )
            if inputs:
                taken.append(inputs)
                items = [each.data for each in inputs]
                contents.append(items[0] if len(items) == 1 else encode_items(items))
                # Only the inputs of packs are ever submitted again.
                kept = inputs if len(inputs) > 1 else [inputs[0]._replace(data=b"")]
                good.append(Parcel(kept, len(contents[-1])))
            if self._calls.put_bytes >= full_at:  # a large file's task waits for no further file
                break
        try:
            digests = await put_all(self._caller, contents, self._sealed)
        except Error:
            self._again.extendleft(reversed(taken))
            if faulty:  # nothing else would tell of them
                return faulty
            raise
        for parcel, digest in zip(good, digests, strict=True):
            parcel.digest = digest
        self._stored += good
        return faulty

    async def _take(self, room: Room, until_s: float, faulty: list[Parcel[T]]) -> list[Item[T]]:
        """Read the inputs of one task. One that does not fit into the pack gets the next task."""
        inputs: list[Item[T]] = []
        size, end = 0, self.count + room.items
        named: set[tuple[bytes, int]] = set()
        for number, given in islice(self._coming, room.items):
            self.count = number + 1
            try:
                item = Item(number, given, await self._read_checked(given))
            except (OSError, TypeError, ValueError, Refused) as fault:
                faulty.append(Parcel([Item(number, given, b"")], fault=fault))
                continue
            known, size = len(named), size + len(item.data)
            named.update(file[:2] for file in find_files(item.data))
            if (size > PACK_BYTES_MAX or len(named) > FILES_MAX) and inputs:
                self._again.append([item])
                return inputs
            inputs.append(item)
            is_full = 2 * len(named) - known > FILES_MAX  # if the next adds as many files
            if size > PACK_BYTES_MAX or is_full or time.monotonic() > until_s:
                return inputs
        self._is_read = self.count < end
        return inputs

    async def _read_checked(self, given: T) -> bytes:
        data = await self._calls.convert(given, self._read)
        if len(data) > (bytes_max := INPUT_BYTES_MAX - SEAL_BYTES * self._sealed):
            detail = f"expected an input of at most {bytes_max} bytes, got {len(data)} bytes"
            raise Refused(413, "too-large", detail, "", "split the input into several tasks")
        return data

    async def _open(self, part: list[Parcel[T]], run_us: int, attempts: int = ATTEMPTS) -> Any:
        tasks = [
            {"capability": self._capability, "input": parcel.digest}
            | ({"items": len(parcel.inputs)} if len(parcel.inputs) > 1 else {})
            | ({"run_us": run_us} if run_us else {})
            for parcel in part
        ]
        body = {**self._request, "tasks": tasks, "paced": True}
        if self.reserve_max is not None:
            body["reserve_max"] = self.reserve_max
        key = None if self._key is None else f"{self._key}.{part[0].inputs[0].number}"
        (sent, body), self.undecided = self.undecided or (key or uuid.uuid4().hex, body), None
        try:
            return await self._caller.ask_json(
                "POST", "/v1/tasks", self._params, body=body, key=sent
            )
        except Error as error:
            self.undecided = (sent, body) if is_away(error) else None
            if error.type == "invalid-request" and "unknown field `paced`" in error.detail:
                detail = "the node runs an older release than this client, and opened no task"
                remedy = "upgrade Econode on the node's machine, and restart the node"
                raise Refused(400, "node-too-old", detail, "", remedy) from None
            is_raced = error.type in ("insufficient-credits", "too-many-tasks")
            if not is_raced or key is not None or attempts == 1:
                raise
        return await self._open(part, run_us, attempts - 1)

"""Reads a job's inputs, uploads them, and opens as many tasks as the scheduler allows.

A task with several inputs is a pack. A `TaskAllowance` says how many tasks, of how many inputs, may
be opened now. A mark is a digest of an input, by which a resumed job finds and adopts the task that
an earlier attempt opened for that input.

A job is all tasks of one `map`, submission or Executor. A committee is the group of nodes that
auctions the tasks and records them in its log. It charges a fee even for a request that it refuses.
"""

import time
import uuid
import warnings
from base64 import b64encode
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import accumulate, islice
from typing import Any, Generic, NamedTuple, TypeVar

from econode.client.blobs import put_all
from econode.client.caller import ApiCaller
from econode.client.files import InputUploader
from econode.errors import Error, NoAnswer, NotRunning, Refused, require_field
from econode.formats.file_calls import find_files
from econode.formats.file_list import FILES_MAX
from econode.formats.pack_format import PACK_BYTES_MAX, encode_items
from econode.tasks.record import JobAttempt, warn
from econode.tasks.scheduler import (
    CHARGED_REFUSALS,
    PackingAdvice,
    SchedulingOptions,
    TaskAllowance,
    TaskScheduler,
)

INPUT_BYTES_MAX = 64 << 20
"""The size of the largest input that a committee accepts."""
SEAL_BYTES = 76
"""The number of bytes that encryption adds to an input."""
REQUEST_BYTES_MAX = 16 << 20
"""A request to open tasks takes no further inputs once its inputs total this many bytes, because
the committee's members must download all of them before the node responds."""
READ_S_MAX = 0.5
"""The longest time spent reading inputs for the packs of one request. If the inputs' iterator is
slow, the packs are smaller."""
TASKS_PER_REQUEST = 64
ATTEMPTS = 3
"""How often to try opening tasks when a concurrent request has just used up the credits."""
RETRY_PARTS = 8
"""If a pack gives no result for some inputs, they are submitted again, divided among this many
tasks. Up to `TASKS_PER_REQUEST` such inputs get one task each instead."""
_MARKS_PER_REQUEST = 32_768
_POLL_S = 0.05
_ASSUMED_INPUT_BYTES = REQUEST_BYTES_MAX // TASKS_PER_REQUEST
"""The size assumed for the input of an adopted task that is no pack, since it is not read."""
_PLAN_PATH = "/v1/tasks/plan"
_PLANNED_MAX = 100_000
T = TypeVar("T")


def is_unanswered(error: Error) -> bool:
    """Whether the error means that the node or its committee did not respond, so that it is unknown
    whether the request took effect."""
    return isinstance(error, NoAnswer | NotRunning) or getattr(error, "status", 0) in (429, 503)


class BatchItem(NamedTuple, Generic[T]):
    """One input of a batch of tasks: its index, the value that the caller gave, and its bytes.

    A resumed job may need only some inputs of a pack that an earlier attempt opened. The pack's
    other positions hold placeholder items, whose index (`number`) is -1.
    """

    number: int
    given: T
    data: bytes
    mark: bytes = b""


@dataclass(slots=True)
class TaskInputs(Generic[T]):
    """The inputs of a batch that share one task: one input, or a pack of many.

    It has either the id of that task (`task`) or the error that prevented submitting it (`fault`).
    `position` is the index in the committee's log at which the task was opened. It is None for a
    task that was adopted from an earlier attempt.
    """

    inputs: Sequence[BatchItem[T]]
    size_bytes: int = 0
    digest: str = ""
    task: str = ""
    fault: Exception | None = None
    position: int | None = None
    committee: str = ""


class Feeder(Generic[T]):
    """Reads inputs, uploads them to the node and opens tasks for them.

    `request` is the body of `POST /v1/tasks` without the tasks. Feeders with the same idempotency
    `key` open each task only once, as long as they make no packs. With `anywhere` the node may
    choose the committee of each request.
    """

    def __init__(
        self,
        caller: ApiCaller,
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
        self._should_hedge = hurry
        self._file_inputs = InputUploader(caller, capability, params, sealed)
        self.count_uploaded_bytes: Callable[[], int] = lambda: self._file_inputs.uploaded_bytes
        self.on_notice: Callable[[str | Refused], None] | None = None
        """A callback for the node's notices, and for refusals that the job waits out.

        If it is set, the feeder does not warn that the job may cost more than the buyer has; the
        code that set the callback must do so.
        """
        self.caller = caller
        self._capability = capability
        self._read = read
        self._request = request
        self._sealed = sealed
        self._key = key
        self._params = {"anywhere": "true"} if anywhere else None
        self._unread_inputs = enumerate(inputs)
        self._requeued: deque[Sequence[BatchItem[T]]] = deque()
        self._uploaded: deque[TaskInputs[T]] = deque()
        self._is_exhausted = False
        self._adopted: dict[str, list[BatchItem[Any]]] = {}
        self._adopted_bytes = 0
        self._has_checked_cost = False
        self.join(None, TaskScheduler(SchedulingOptions(may_pack=False)))
        self.count = 0
        """The number of inputs that were read so far."""
        self.position: int | None = None
        """The log position at which the first tasks were opened; their events come after it."""
        self.last_response: Any = None
        """The node's response to the last request that opened tasks."""
        self._leftover_capacity: TaskAllowance | None = None
        """Set if the node opened only some tasks of the last request, because the others should go
        to another committee. It is the `TaskAllowance` for those other tasks."""
        self._charged_refusals = 0
        self.unanswered_request: tuple[str, dict[str, Any]] | None = None
        """The idempotency key and the body of a request that got no response. `advance` sends that
        request again."""

    def join(
        self,
        record: JobAttempt | None,
        scheduler: TaskScheduler,
        mark: Callable[[T], bytes] | None = None,
    ) -> None:
        """Attach the feeder to a job's record and scheduler.

        `mark` computes an input's digest. With it, the job can be resumed.
        """
        self._record = record
        self.scheduler = scheduler
        self._digest_input = mark if record else None
        self._total_inputs: int | None = record.order.get("total") if record else None
        scheduler.end_seller_absence()

    @property
    def has_more(self) -> bool:
        return bool(self._uploaded or self._requeued or self._adopted) or not self._is_exhausted

    def pop_charged_refusals(self) -> int:
        """Return and reset the number of refused requests that have cost a fee."""
        charged = self._charged_refusals
        self._charged_refusals = 0
        return charged

    def resume_reading(self) -> None:
        """Make the feeder read from the inputs' iterator again, although it was exhausted
        before."""
        self._is_exhausted = False

    def requeue(self, inputs: Sequence[BatchItem[T]]) -> None:
        """Queue inputs again whose shared task (a pack) was refused or gave them no result. They go
        into smaller tasks, before any new input."""
        inputs = [item for item in inputs if item.number >= 0]
        part_size = -(-len(inputs) // RETRY_PARTS)  # rounded up
        size = 1 if len(inputs) <= TASKS_PER_REQUEST else part_size
        self._requeued += (inputs[start : start + size] for start in range(0, len(inputs), size))

    async def find_capacity(self, inputs_left: int | None = None) -> TaskAllowance | None:
        """Ask the scheduler how many tasks may be opened now. If the scheduler needs the node's
        advice on pack sizes, fetch that first.

        `inputs_left` is the number of inputs without a task.
        """
        if self._leftover_capacity:
            return self._leftover_capacity
        scheduler = self.scheduler
        inputs_left = max(0, self._total_inputs - self.count) if self._total_inputs else inputs_left
        scheduler.remaining_budget = self._record.remaining_budget if self._record else None
        wants_advice = scheduler.wants_advice()
        while wants_advice:
            params = {
                "like": ",".join(scheduler.timing_samples),
                "left": inputs_left,
                **(self._params or {}),
            }
            response = await self.caller.ask_json("GET", "/v1/packs/size", params)
            advice = PackingAdvice(
                response["items"], response["slots"], response["measuring"], response["run_us"]
            )
            scheduler.note_advice(advice, time.monotonic())
            if wants_advice := scheduler.expects_run_times(time.monotonic()):
                await self.caller.sleep(_POLL_S)
        return scheduler.find_capacity(time.monotonic())

    async def advance(self, capacity: TaskAllowance) -> list[TaskInputs[T]] | None:
        """Submit further tasks of the batch. Returns their inputs, each with its task or error.

        Returns None if the next task must wait for credits or sellers. Raises Error for a failure
        that would affect every input.
        """
        if time.monotonic() < self.scheduler.paused_until_s:
            return None
        if not self._uploaded:
            ready = await self._read_and_upload(
                TaskAllowance(min(capacity.tasks, TASKS_PER_REQUEST), capacity.items)
            )
            ready += await self._pop_adopted()
            if ready or not self._uploaded:
                return ready
        await self._warn_of_cost()
        count = capacity.tasks
        if self.unanswered_request:
            _, unanswered_body = self.unanswered_request
            count = len(unanswered_body["tasks"])
        if self._digest_input:
            running_totals = accumulate(len(parcel.inputs) for parcel in self._uploaded)
            count = min(count, sum(total <= _MARKS_PER_REQUEST for total in running_totals))
        batch = list(self._uploaded)[:count]
        self._leftover_capacity = None
        try:
            response = self.last_response = await self._open_tasks(batch, capacity.run_us)
        except Refused as refused:
            return self._handle_refusal(refused, batch)
        if self.position is None:
            self.position = response["position"]
        self.scheduler.ahead_max = response.get("ahead")
        reservations = require_field(response, "reserved")
        committee = response["committee"]
        if committee is not None and len(response["tasks"]) < len(batch):
            self._leftover_capacity = capacity._replace(tasks=len(batch) - len(response["tasks"]))
        for index, (parcel, task) in enumerate(
            zip(self._uploaded, response["tasks"], strict=False)
        ):
            parcel.task, parcel.position = task, response["position"]
            parcel.committee = "" if committee in (None, "main") else committee
            reserved = reservations[index] if index < len(reservations) else 0
            sizes = len(parcel.inputs), parcel.size_bytes
            self.scheduler.note_opened(task, *sizes, parcel.committee, reserved)
        for note in response["notes"]:
            if self.on_notice:
                self.on_notice(note)
        await self._request_hedging(response["tasks"])
        return [self._uploaded.popleft() for _ in response["tasks"]]

    async def _pop_adopted(self) -> list[TaskInputs[T]]:
        adopted = self._adopted
        self._adopted = {}
        self._adopted_bytes = 0
        await self._request_hedging([task for task, items in adopted.items() if len(items) == 1])
        return [
            TaskInputs(items, sum(len(item.data) for item in items), task=task)
            for task, items in adopted.items()
        ]

    async def _warn_of_cost(self) -> None:
        total = (self._total_inputs or 0) - (len(self._record.earlier_tasks) if self._record else 0)
        if total > self.scheduler.pace.initial_tasks and not (
            self._has_checked_cost or self.on_notice
        ):
            self._has_checked_cost = True
            size = self._uploaded[0].size_bytes
            count = min(total, _PLANNED_MAX)
            body = {**self._request, "capability": self._capability, "count": count}
            with suppress(Refused):  # opening the tasks reports the refusal
                plan = await self.caller.ask_json(
                    "POST", _PLAN_PATH, body=body | {"input_bytes": size}
                )
                if shortfall := plan["forecast"]["shortfall"]:
                    warnings.warn(shortfall, stacklevel=1)

    async def _request_hedging(self, tasks: list[str]) -> None:
        """Ask the node to run a second copy of slow tasks, if the job wants that.

        A failure only warns, since the tasks are open and must not be lost.
        """
        if not (self._should_hedge and tasks):
            return
        try:
            response = await self.caller.ask_json("POST", "/v1/hurry", body={"tasks": tasks})
            notes = response["notes"]
        except Error as error:
            notes = [f"slow tasks get no second copy: {error}"]
        for note in notes:
            (self.on_notice or warn)(note)

    def _handle_refusal(
        self, refused: Refused, batch: list[TaskInputs[T]]
    ) -> list[TaskInputs[T]] | None:
        if refused.type in CHARGED_REFUSALS:
            self._charged_refusals += 1
        # A retry with the same idempotency key would only get the same refusal again.
        has_begun = self.position is not None and self._key is None
        has_pack = any(len(parcel.inputs) > 1 for parcel in batch)
        now_s = time.monotonic()
        verdict = self.scheduler.react_to_refusal(
            refused.type, now_s, has_pack=has_pack, has_begun=has_begun
        )
        if verdict == "wait":
            if self.on_notice:
                self.on_notice(refused)
            return None
        if verdict == "split":
            for parcel in [self._uploaded.popleft() for _ in batch]:
                if len(parcel.inputs) > 1:
                    self.requeue(parcel.inputs)
                else:
                    self._uploaded.append(parcel)
            return []
        if verdict == "stop":
            raise refused
        self._uploaded[0].fault = refused
        return [self._uploaded.popleft()]

    async def _read_and_upload(self, capacity: TaskAllowance) -> list[TaskInputs[T]]:
        """Read the inputs of further tasks, and upload them to the node.

        Returns a parcel with an error for each input that is unreadable or too large. If the upload
        fails, the inputs are queued again for the next call.
        """
        groups: list[Sequence[BatchItem[T]]] = []
        parcels: list[TaskInputs[T]] = []
        faulty: list[TaskInputs[T]] = []
        contents: list[bytes] = []
        deadline_s = time.monotonic() + READ_S_MAX if capacity.items > 1 else float("inf")
        # If the tasks share a bonus pool, they must all be opened by one request, so the limit on a
        # request's bytes does not apply.
        is_pooled = self._request.get("options", {}).get("pool")
        bytes_max = float("inf") if is_pooled else REQUEST_BYTES_MAX
        uploaded_before = self.count_uploaded_bytes()
        while (
            len(parcels) + len(faulty) < capacity.tasks and self._adopted_bytes < REQUEST_BYTES_MAX
        ):
            if not self._requeued and (
                self._is_exhausted or (parcels and time.monotonic() > deadline_s)
            ):
                break
            inputs = (
                self._requeued.popleft()
                if self._requeued
                else await self._read_task_inputs(capacity, deadline_s, faulty)
            )
            if inputs:
                groups.append(inputs)
                items = [item.data for item in inputs]
                contents.append(items[0] if len(items) == 1 else encode_items(items))
                # Keep the bytes only for packs, since only their inputs are ever submitted again.
                retained = inputs if len(inputs) > 1 else [inputs[0]._replace(data=b"")]
                parcels.append(TaskInputs(retained, len(contents[-1])))
            file_bytes = self.count_uploaded_bytes() - uploaded_before
            if sum(map(len, contents)) + self._adopted_bytes + file_bytes >= bytes_max:
                break  # a task with a large file should not wait for further uploads
        try:
            digests = await put_all(self.caller, contents, self._sealed)
        except Error:
            self._requeued.extendleft(reversed(groups))
            if faulty:  # report the faulty inputs first, or they would be lost
                return faulty
            raise
        for parcel, digest in zip(parcels, digests, strict=True):
            parcel.digest = digest
        self._uploaded += parcels
        return faulty

    async def _read_task_inputs(
        self, capacity: TaskAllowance, deadline_s: float, faulty: list[TaskInputs[T]]
    ) -> list[BatchItem[T]]:
        """Read the inputs of one task. An input that does not fit into the pack is queued for the
        next task."""
        inputs: list[BatchItem[T]] = []
        size = 0
        end = self.count + capacity.items
        pack_files: set[tuple[bytes, int]] = set()
        for number, value in islice(self._unread_inputs, capacity.items):
            self.count = number + 1
            try:
                mark = self._digest_input(value) if self._digest_input else b""
                if mark and await self._adopt(BatchItem(number, value, b"", mark)):
                    if self._adopted_bytes >= REQUEST_BYTES_MAX:
                        return inputs
                    continue
                item = BatchItem(number, value, await self._read_checked(value), mark)
            except (OSError, TypeError, ValueError, Refused) as fault:
                faulty.append(TaskInputs([BatchItem(number, value, b"")], fault=fault))
                continue
            files_before = len(pack_files)
            size = size + len(item.data)
            if files := find_files(item.data):
                pack_files.update((file.root, file.size) for file in files)
            if (size > PACK_BYTES_MAX or len(pack_files) > FILES_MAX) and inputs:
                self._requeued.append([item])
                return inputs
            inputs.append(item)
            # The pack is full if one more input with as many new files would exceed the limit.
            new_files = len(pack_files) - files_before
            is_full = len(pack_files) + new_files > FILES_MAX
            if size > PACK_BYTES_MAX or is_full or time.monotonic() > deadline_s:
                return inputs
        self._is_exhausted = self.count < end
        return inputs

    async def _adopt(self, item: BatchItem[T]) -> bool:
        """Attach an input to the task that an earlier attempt opened for it, if there is such a
        task. Returns whether there is.

        Adopted inputs are handed over in rounds, and each round downloads the results of its packs.
        So a round is limited only by bytes, and not by a number of inputs.
        """
        if self._record is None or (placed := self._record.earlier_tasks.get(item.mark)) is None:
            return False
        if placed.items > 1:
            item = item._replace(data=await self._read_checked(item.given))
        if placed.task not in self._adopted:
            self._adopted[placed.task] = [BatchItem(-1, None, b"")] * placed.items
        self._adopted[placed.task][placed.number] = item
        self._adopted_bytes += len(item.data) if placed.items > 1 else _ASSUMED_INPUT_BYTES
        return True

    async def _read_checked(self, value: T) -> bytes:
        data = await self._file_inputs.convert(value, self._read)
        bytes_max = INPUT_BYTES_MAX - SEAL_BYTES if self._sealed else INPUT_BYTES_MAX
        if len(data) > bytes_max:
            detail = f"expected an input of at most {bytes_max} bytes, got {len(data)} bytes"
            raise Refused(413, "too-large", detail, "", "split the input into several tasks")
        return data

    def _describe_task(self, parcel: TaskInputs[T], run_us: int) -> dict[str, Any]:
        task: dict[str, Any] = {"capability": self._capability, "input": parcel.digest}
        if len(parcel.inputs) > 1:
            task["items"] = len(parcel.inputs)
        if run_us:
            task["run_us"] = run_us
        return task

    async def _open_tasks(
        self, batch: list[TaskInputs[T]], run_us: int, attempts: int = ATTEMPTS
    ) -> Any:
        tasks = [self._describe_task(parcel, run_us) for parcel in batch]
        body = {**self._request, "tasks": tasks, "paced": True}
        if self._record:
            body["run"] = self._record.run
            if self._digest_input:
                for task, parcel in zip(tasks, batch, strict=True):
                    task["marks"] = b64encode(
                        b"".join(item.mark for item in parcel.inputs)
                    ).decode()
        key = f"{self._key or uuid.uuid4().hex}.{batch[0].inputs[0].number}"
        (request_key, body) = self.unanswered_request or (key, body)
        self.unanswered_request = None
        try:
            return await self.caller.ask_json(
                "POST", "/v1/tasks", self._params, body=body, key=request_key
            )
        except Error as error:
            self.unanswered_request = (request_key, body) if is_unanswered(error) else None
            lost_race = error.type in ("insufficient-credits", "too-many-tasks")
            if isinstance(error, NoAnswer):  # name the key with which its caller can repeat it
                own_key = request_key.rpartition(".")[0]
                raise NoAnswer(error.detail, error.where, own_key, error.is_late) from error
            if not lost_race or self._key is not None or attempts == 1:
                raise
        return await self._open_tasks(batch, run_us, attempts - 1)

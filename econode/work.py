"""Tasks, from an input to its checked result."""

import re
import threading
import time
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass
from os import PathLike
from pathlib import Path
from typing import Any, Literal, TypedDict

from econode.batches import AHEAD_BYTES_MAX, Entry, Feeder
from econode.batches import TASKS_PER_REQUEST as TASKS_PER_REQUEST
from econode.caller import NO_STREAM, Caller
from econode.errors import Error, InputRejected, Refused, TaskFailed
from econode.plain_text import normalise_list

BUDGET = 100
SECONDS = 60.0
"""The former defaults, for programs that import them. The node chooses both now."""
WAIT_S = 0.5
"""Between two attempts to open a task while other tasks hold the credits."""
STREAMS_MAX = 8
"""Event streams with which one process waits for tasks."""
POLL_S_MAX = 5.0
_streams = threading.Semaphore(STREAMS_MAX)
REJECTED = "the input was rejected: "
FINAL_STATES = frozenset({"settled", "failed", "cancelled"})

Input = bytes | str | PathLike[str]
"""Bytes, text (sent as UTF-8), or the path of a file."""
Accept = Callable[[bytes], bool]
"""Whether a result is worth its price, where nobody else checks it."""


class Terms(TypedDict, total=False):
    """What is asked of a task: the most that it may cost, in credits, and the time from its
    opening to its deadline. The node chooses what is left out or None. With `sealed`, only the
    agents that work on it can read it, and this node its result. docs/reference-api.md tells the
    others, under TaskOptions."""

    budget: int | None
    seconds: float | None
    sealed: bool
    verification: Literal["exact", "judged", "accepted", "votes"]
    or_judged: bool
    lease_ms: int
    grace_ms: int
    heartbeat_ms: int
    accept_ms: int
    panel: int
    votes: int
    votes_max: int
    voters: Sequence[str]
    questions: int
    weights: Literal["equal", "reputation", "skill"]
    sure_ppm: int
    audit_ppm: int
    mechanism: Literal["vickrey", "first_price"]
    bonus_ppm: int
    pool: int
    check_fee: int


class Result(bytes):
    """The bytes of a task's result, and what is known of it."""

    task: str
    """Its id: `await node.prove("result", result.task)` proves it to others."""
    price: int
    executor: str
    """The PeerId of who did it; empty where several agents voted."""
    sure_ppm: int
    """How much weight is behind what agents voted for, in millionths; a million elsewhere."""
    checked: bool
    """False if nobody but the executor vouches for it: it was `accepted`, or not audited."""


@dataclass(frozen=True, slots=True)
class Done:
    """How one of several tasks ended. `input` is what was given, the `number`th from 0."""

    number: int
    input: Input
    outcome: Result | TaskFailed

    @property
    def result(self) -> Result:
        """Raises TaskFailed where there is none."""
        if isinstance(self.outcome, TaskFailed):
            raise self.outcome
        return self.outcome


def name_limits(budget: int | None, seconds: float | None) -> dict[str, int]:
    """The fields of a request for the budget and the duration that were named."""
    named = {"budget": budget, "duration_ms": None if seconds is None else round(seconds * 1000)}
    return {name: value for name, value in named.items() if value is not None}


async def submit(
    caller: Caller,
    capability: str,
    inputs: Iterable[Input],
    terms: Terms,
    key: str | None = None,
) -> tuple[list[str], int]:
    """Open a task for each input, waiting while other tasks hold the credits: their ids in that
    order, and the position in the log behind which they end. With the same `key` it is done
    once."""
    feeder, tasks = _make_feeder(caller, capability, inputs, terms, key), []
    while feeder.has_more:
        entries = await feeder.advance(TASKS_PER_REQUEST)
        if entries is None:
            await caller.sleep(WAIT_S)
        for entry in entries or ():
            if entry.fault is not None:
                raise entry.fault
            tasks.append(entry.task)
    return tasks, feeder.position or 0


async def work_off(
    caller: Caller,
    capability: str,
    inputs: Iterable[Input],
    terms: Terms,
    accept: Accept | None,
    *,
    ahead: int,
    key: str | None = None,
) -> AsyncGenerator[Done, None]:
    """Run one task per input; yield how they end, as they do. At most `ahead` are under way, and
    as many as the free credits pay. An Error that keeps further tasks from being opened is raised
    once those under way have ended."""
    feeder = _make_feeder(caller, capability, inputs, terms, key)
    under_way: dict[str, _Open] = {}
    stopped: Error | None = None
    async with AsyncExitStack() as stack:
        ended = None
        while under_way or (feeder.has_more and stopped is None):
            # Submit more only once there is enough room for a request to be worth it.
            is_light = sum(each.size_bytes for each in under_way.values()) < AHEAD_BYTES_MAX
            entries: list[Entry[Input]] | None = None
            if feeder.has_more and stopped is None and len(under_way) <= ahead // 2 and is_light:
                try:
                    entries = await feeder.advance(max(1, ahead - len(under_way)))
                except Error as error:
                    stopped = error
            for entry in entries or ():
                if entry.fault is None:
                    under_way[entry.task] = _track(entry)
                else:
                    yield Done(entry.number, entry.given, TaskFailed("", str(entry.fault)))
            if entries is None and under_way:
                if ended is None:
                    following = _follow(caller, under_way, feeder.position or 0, accept)
                    ended = await stack.enter_async_context(aclosing(following))
                yield await anext(ended)
            elif entries is None and stopped is None:
                await caller.sleep(WAIT_S)
    if stopped is not None:
        raise stopped


def _track(entry: Entry[Input]) -> "_Open":
    known = (entry.task, entry.number, entry.given)
    return _Open(*known, size_bytes=entry.size_bytes, is_one_of_many=True)


def _make_feeder(
    caller: Caller, capability: str, inputs: Iterable[Input], terms: Terms, key: str | None
) -> Feeder[Input]:
    options: dict[str, Any] = {**terms}
    sealed = options.pop("sealed", False)
    limits = name_limits(options.pop("budget", None), options.pop("seconds", None))
    request = {**limits, "options": options}
    read = read_questions if terms.get("questions", 1) > 1 else read_input
    return Feeder(caller, capability, inputs, read, request, sealed=sealed, key=key)


async def wait(caller: Caller, task: str, accept: Accept | None) -> Result:
    """The result of a task of this node that was submitted before. Raises TaskFailed."""
    start = (await caller.ask_json("GET", "/v1/status"))["position"]
    found = await caller.ask_json("GET", f"/v1/tasks/{task}")
    opened = _Open(found["id"], 0, b"")
    opened.update(found)
    if found["state"] in FINAL_STATES:
        return (await opened.end(caller, found["state"])).result
    if found["state"] == "delivered":
        await opened.answer(caller, accept)
    async with aclosing(_follow(caller, {opened.task: opened}, start, accept)) as ended:
        return (await anext(ended)).result


async def wait_behind(caller: Caller, task: str, accept: Accept | None, start: int) -> Result:
    """The same of a task that was opened at the position `start`."""
    async with aclosing(_follow(caller, {task: _Open(task, 0, b"")}, start, accept)) as ended:
        return (await anext(ended)).result


async def _follow(
    caller: Caller, under_way: "dict[str, _Open]", start: int, accept: Accept | None
) -> AsyncGenerator[Done, None]:
    """How the tasks `under_way` end; without end. A token has few event streams, so any number of
    further calls poll their tasks."""
    if _streams.acquire(blocking=False):
        try:
            async with aclosing(_listen(caller, under_way, start, accept)) as ended:
                async for done in ended:
                    yield done
        except Refused as refused:
            if refused.type != NO_STREAM:
                raise
        finally:
            _streams.release()
    begun = time.monotonic()
    while True:
        for opened in list(under_way.values()):
            found = await caller.ask_json("GET", f"/v1/tasks/{opened.task}")
            opened.update(found)
            if found["state"] in FINAL_STATES:
                del under_way[opened.task]
                yield await opened.end(caller, found["state"])
            elif found["state"] == "delivered" and not opened.is_answered:
                await opened.answer(caller, accept)
        await caller.sleep(min(WAIT_S + (time.monotonic() - begun) / 20, POLL_S_MAX))


async def _listen(
    caller: Caller, under_way: "dict[str, _Open]", start: int, accept: Accept | None
) -> AsyncGenerator[Done, None]:
    """How the tasks `under_way` end, told by the log behind the position `start`; without end."""
    events = caller.follow("/v1/events", {"topic": "tasks", "from": start + 1}, queues=False)
    async with aclosing(events):
        async for _, event in events:
            opened, fact = under_way.get(event["id"]), event["fact"]
            if opened is None:
                continue
            match fact["kind"]:
                case "awarded":
                    opened.executor, opened.price = fact["winner"], fact["price"]
                    opened.is_checked = False
                case "verifiers_drawn":
                    opened.is_checked = True
                case "answers_counted":
                    opened.price = sum(seat["paid"] for seat in fact["seats"])
                    opened.sure_ppm, opened.is_checked = fact["sure_ppm"], True
                case "output_held" if fact["deadline_ms"] is not None:
                    await opened.answer(caller, accept)
                case "task_ended":
                    del under_way[opened.task]
                    yield await opened.end(caller, fact["outcome"])


@dataclass(slots=True)
class _Open:
    """A task under way, the input that it is for, and who works on it for what price."""

    task: str
    number: int
    input: Input
    executor: str = ""
    price: int = 0
    is_rejected: bool = False
    sure_ppm: int = 1_000_000
    is_checked: bool = False
    size_bytes: int = 0
    is_one_of_many: bool = False
    is_answered: bool = False

    def update(self, found: Any) -> None:
        """Take over what the node says of the task."""
        self.executor, self.price = found["executor"] or "", found["price"] or 0
        self.is_checked = bool(found["verifiers"] or found.get("checked"))
        self.is_answered &= found["state"] == "delivered"
        if found["verification"] == "votes" and found["score"] is not None:
            self.sure_ppm = 10_000 * found["score"]

    async def answer(self, caller: Caller, accept: Accept | None) -> None:
        """Pay for a result that nobody else checks, unless `accept` refuses it."""
        if accept is not None:
            self.is_rejected = not accept(await self._fetch(caller))
        body = {"paid_ppm": 0 if self.is_rejected else 1_000_000}
        await caller.ask_json("POST", f"/v1/tasks/{self.task}/answer", body=body)
        self.is_answered = True

    async def end(self, caller: Caller, outcome: str) -> Done:
        if self.is_rejected:
            failed = TaskFailed(self.task, "the result was not accepted, and not paid")
            return Done(self.number, self.input, failed)
        if outcome != "settled":
            found = await caller.ask_json("GET", f"/v1/tasks/{self.task}")
            return Done(self.number, self.input, _explain(self.task, found["reason"], outcome))
        try:
            result = Result(await self._fetch(caller))
        except Refused as refused:
            if not self.is_one_of_many:
                raise
            return Done(self.number, self.input, TaskFailed(self.task, str(refused)))
        result.task, result.executor, result.price = self.task, self.executor, self.price
        result.sure_ppm, result.checked = self.sure_ppm, self.is_checked
        return Done(self.number, self.input, result)

    async def _fetch(self, caller: Caller) -> bytes:
        return (await caller.send("GET", f"/v1/tasks/{self.task}/result")).content


def _explain(task: str, reason: str, outcome: str) -> TaskFailed:
    if reason.startswith(REJECTED):
        return InputRejected(task, reason, re.split("[;:,(\n]", reason[len(REJECTED) :])[0].strip())
    return TaskFailed(task, reason or f"it was {outcome}")


def read_input(given: Input) -> bytes:
    if isinstance(given, str):
        return given.encode()
    if isinstance(given, PathLike):
        return Path(given).read_bytes()
    if not isinstance(given, int):  # of which `bytes` would make so many zeros
        with suppress(TypeError):
            return bytes(memoryview(given))
        if hasattr(given, "__bytes__"):
            return bytes(given)
    raise TypeError(
        f"an input is bytes, a text or a pathlib.Path, not {type(given).__name__}: "
        "for data write json.dumps(data), and for an open file file.read()"
    )


def read_questions(given: Input) -> bytes:
    """An input that holds a question on each line. Bytes are sent as they are."""
    data = read_input(given)
    return normalise_list(data) if isinstance(given, str | PathLike) else data

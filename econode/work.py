"""Submits tasks, waits for them to end, and fetches their results."""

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
"""Former defaults of `budget` and `seconds`, kept for programs that import them."""
WAIT_S = 0.5
"""Seconds between two attempts to open a task while other tasks hold the credits."""
STREAMS_MAX = 8
"""The most event streams that one process opens to wait for tasks; further waiters poll."""
POLL_S_MAX = 5.0
_streams = threading.Semaphore(STREAMS_MAX)
REJECTED = "the input was rejected: "
FINAL_STATES = frozenset({"settled", "failed", "cancelled"})

Input = bytes | str | PathLike[str]
"""A task's input: bytes, a string (sent as UTF-8), or the `pathlib.Path` of a file."""
Accept = Callable[[bytes], bool]
"""A function that gets an unverified result and returns whether to pay for it."""


class Terms(TypedDict, total=False):
    """The options of a task, such as its budget, given as keyword arguments to `run`, `map`,
    `submit` and `run_script`. All are optional.

    Names that end in `_ms` are milliseconds; names that end in `_ppm` are millionths.

    Attributes:
        budget: The highest price of one task, in credits. Default: the node chooses from the
            agents' asking prices.
        seconds: The time from opening the task to its deadline, in seconds. Default: the node
            chooses, usually a week.
        sealed: Whether to encrypt the input and the result, so that only this node and the agents
            that run or verify the task can read them. Default: False.
        verification: How the result is verified: other agents run the task again (`"exact"`), a
            panel scores it (`"judged"`), you decide (`"accepted"`), or several agents vote
            (`"votes"`). Default: the mode that the capability is offered with.
        or_judged: Whether an `"exact"` task with too few verifiers runs as `"judged"` instead of
            being refused. Default: False.
        lease_ms: The time that the executor, and then a verifier, has for the work. Default: until
            the deadline.
        grace_ms: How long after the lease a late result still counts, for part of the price.
            Default: 0.
        heartbeat_ms: The longest time between two heartbeats of an agent that runs the task.
            Default: the network's `work_phase_ms`.
        accept_ms: The time that you have to accept or refuse an `"accepted"` result; after that it
            is paid in full. Default: the network's `accept_phase_ms`.
        panel: The number of judges of a `"judged"` result, 1 to 15. Default: 3.
        votes: The number of agents that vote, 3 to 15. Default: all `voters`, or else 5 if that
            many are available.
        votes_max: The most agents that vote if the first ones disagree, up to 15. Default: `votes`.
        voters: The PeerIds of the 3 to 15 agents that may vote. Default: agents drawn at random.
        questions: The number of questions in the input of a vote, one per line, 1 to 256. Default:
            1.
        weights: How votes are weighted. Default: `"skill"` for 8 or more questions, otherwise
            `"reputation"`.
        sure_ppm: The share of the voting weight that must agree; below it more agents vote, up to
            `votes_max`. Default: 700,000.
        audit_ppm: The probability that an `"exact"` result is verified. A lower value needs
            executors with larger bonds. Default: 1,000,000, which means always.
        mechanism: Whether the auction's winner is paid the second-best bid (`"vickrey"`) or its own
            (`"first_price"`). Default: the node chooses.
        bonus_ppm: The bonus for an excellent result, as a share of the price. Default: the
            network's `bonus_ppm`.
        pool: Extra credits that are split among the excellent results of one request. Default: 0.
        check_fee: The credits paid to each verifier or judge. Default: the node chooses.
    """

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
    """The result of a task: a `bytes` object with extra attributes.

    Attributes:
        task: The task's id. `node.prove("result", result.task)` proves the result to others.
        price: The price of the task, in credits.
        executor: The PeerId of the agent that ran the task; empty if several agents voted.
        sure_ppm: The share of the voting weight that agreed with the result, in millionths;
            1,000,000 if there was no vote.
        checked: Whether other agents verified the result. False for verification `"accepted"`, and
            for an `"exact"` result that was not drawn for an audit.
    """

    task: str
    price: int
    executor: str
    sure_ppm: int
    checked: bool


@dataclass(frozen=True, slots=True)
class Done:
    """The outcome of one task in a batch that `map` runs: its input, and its result or failure.

    Attributes:
        number: The input's index, counted from 0.
        input: The input, as it was passed to `map`.
        outcome: The task's result, or the `TaskFailed` error that explains why there is none.
    """

    number: int
    input: Input
    outcome: Result | TaskFailed

    @property
    def result(self) -> Result:
        """The task's result. Raises `TaskFailed` if the task failed."""
        if isinstance(self.outcome, TaskFailed):
            raise self.outcome
        return self.outcome


def name_limits(budget: int | None, seconds: float | None) -> dict[str, int]:
    """Convert `budget` and `seconds` to the request fields `budget` and `duration_ms`, omitting
    None."""
    named = {"budget": budget, "duration_ms": None if seconds is None else round(seconds * 1000)}
    return {name: value for name, value in named.items() if value is not None}


async def submit(
    caller: Caller,
    capability: str,
    inputs: Iterable[Input],
    terms: Terms,
    key: str | None = None,
) -> tuple[list[str], int]:
    """Submit one task per input. If unfinished tasks have reserved the account's credits, wait
    until enough are released.

    Returns the task ids in input order, and the log position after which their events appear. Calls
    with the same idempotency `key` open the tasks only once.
    """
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
    """Run one task per input; yield the outcomes as the tasks finish.

    At most `ahead` tasks are in progress, and only as many as the free credits cover. If an Error
    prevents opening more tasks, it is raised after the open ones have ended.
    """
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
    """Wait for the result of a task that this node submitted earlier. Raises TaskFailed."""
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
    """Wait for a task's result by following the committee's log after position `start`, where the
    task was submitted. Raises TaskFailed if the task fails."""
    async with aclosing(_follow(caller, {task: _Open(task, 0, b"")}, start, accept)) as ended:
        return (await anext(ended)).result


async def _follow(
    caller: Caller, under_way: "dict[str, _Open]", start: int, accept: Accept | None
) -> AsyncGenerator[Done, None]:
    """Yield the outcome of each unfinished task (those in `under_way`) as it ends, until the
    generator is closed.

    Uses an event stream if one is free, and otherwise polls the tasks.
    """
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
    """Yield the outcome of each unfinished task (those in `under_way`) as it ends, by reading the
    events that the committee's log records after position `start`."""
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
    """The client's record of an unfinished task: its input, its executor and its price."""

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
        """Update this record from the task's status, as returned by the node."""
        self.executor, self.price = found["executor"] or "", found["price"] or 0
        self.is_checked = bool(found["verifiers"] or found.get("checked"))
        self.is_answered &= found["state"] == "delivered"
        if found["verification"] == "votes" and found["score"] is not None:
            self.sure_ppm = 10_000 * found["score"]

    async def answer(self, caller: Caller, accept: Accept | None) -> None:
        """Pay for an unverified result, unless the `accept` callback refuses it."""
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
    return TaskFailed(task, reason or f"the task ended as {outcome}")


def read_input(given: Input) -> bytes:
    """Convert a task's input to bytes: encode a string, or read the file at a path."""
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
        f"expected bytes, str or pathlib.Path as the input, got {type(given).__name__}: "
        "pass json.dumps(data) for structured data, or file.read() for an open file"
    )


def read_questions(given: Input) -> bytes:
    """Read a task's input that lists one question per line, converting a string or a file to UTF-8
    with LF line endings."""
    data = read_input(given)
    return normalise_list(data) if isinstance(given, str | PathLike) else data

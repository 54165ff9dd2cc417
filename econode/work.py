"""Tasks, from an input to its checked result."""

from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from itertools import islice
from os import PathLike
from pathlib import Path
from typing import Any, Literal, TypedDict

from econode.blobs import put_all
from econode.caller import Caller
from econode.errors import TaskFailed

BUDGET = 100
SECONDS = 60.0
"""The former defaults, for programs that import them. The node chooses both now."""
TASKS_PER_REQUEST = 64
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
    """The checked bytes of a task's result, and what is known of it."""

    task: str
    """Its id: `await node.prove("result", result.task)` proves it to others."""
    price: int
    executor: str
    """The PeerId of who did it; empty where several agents voted."""
    sure_ppm: int
    """How much weight is behind what agents voted for, in millionths; a million elsewhere."""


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
    """Open a task for each of at most TASKS_PER_REQUEST inputs: their ids in that order, and the
    position in the log behind which they end. With the same `key` it is done once."""
    options: dict[str, Any] = {**terms}
    digests = await put_all(caller, map(read_input, inputs), options.pop("sealed", False))
    tasks = [{"capability": capability, "input": digest} for digest in digests]
    limits = name_limits(options.pop("budget", None), options.pop("seconds", None))
    body = {"tasks": tasks, **limits, "options": options}
    done = await caller.ask_json("POST", "/v1/tasks", body=body, key=key)
    return done["tasks"], done["position"]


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
    """A task for each input: how they end, as they do. At most `ahead` are under way."""
    coming = enumerate(inputs)
    under_way: dict[str, _Open] = {}

    async def fill() -> int | None:
        """Submit more, until too little room is left for another request to be worth it. The
        position behind which the first of these tasks end; None where nothing was left to do."""
        first = None
        while len(under_way) <= ahead // 2:
            part = list(islice(coming, min(ahead - len(under_way), TASKS_PER_REQUEST)))
            if not part:
                break
            once = None if key is None else f"{key}.{part[0][0]}"
            given = [each for _, each in part]
            tasks, position = await submit(caller, capability, given, terms, once)
            under_way.update({t: _Open(t, *each) for t, each in zip(tasks, part, strict=True)})
            first = position if first is None else first
        return first

    start = await fill()
    if start is None:
        return
    async with aclosing(_follow(caller, under_way, start, accept)) as ended:
        async for done in ended:
            yield done
            await fill()
            if not under_way:
                return


async def wait(caller: Caller, task: str, accept: Accept | None) -> Result:
    """The result of a task of this node that was submitted before. Raises TaskFailed."""
    start = (await caller.ask_json("GET", "/v1/status"))["position"]
    found = await caller.ask_json("GET", f"/v1/tasks/{task}")
    opened = _Open(found["id"], 0, b"", found["executor"] or "", found["price"] or 0)
    if found["verification"] == "votes" and found["score"] is not None:
        opened.sure_ppm = 10_000 * found["score"]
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
    """How the tasks `under_way` end, told by the log behind the position `start`; without end."""
    events = caller.follow("/v1/events", {"topic": "tasks", "from": start + 1})
    async with aclosing(events):
        async for _, event in events:
            opened, fact = under_way.get(event["id"]), event["fact"]
            if opened is None:
                continue
            match fact["kind"]:
                case "awarded":
                    opened.executor, opened.price = fact["winner"], fact["price"]
                case "answers_counted":
                    opened.price = sum(seat["paid"] for seat in fact["seats"])
                    opened.sure_ppm = fact["sure_ppm"]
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

    async def answer(self, caller: Caller, accept: Accept | None) -> None:
        """Pay for a result that nobody else checks, unless `accept` refuses it."""
        if accept is not None:
            self.is_rejected = not accept(await self._fetch(caller))
        body = {"paid_ppm": 0 if self.is_rejected else 1_000_000}
        await caller.ask_json("POST", f"/v1/tasks/{self.task}/answer", body=body)

    async def end(self, caller: Caller, outcome: str) -> Done:
        if self.is_rejected:
            failed = TaskFailed(self.task, "the result was not accepted, and not paid")
            return Done(self.number, self.input, failed)
        if outcome != "settled":
            found = await caller.ask_json("GET", f"/v1/tasks/{self.task}")
            failed = TaskFailed(self.task, found["reason"] or f"it was {outcome}")
            return Done(self.number, self.input, failed)
        result = Result(await self._fetch(caller))
        result.task, result.executor, result.price = self.task, self.executor, self.price
        result.sure_ppm = self.sure_ppm
        return Done(self.number, self.input, result)

    async def _fetch(self, caller: Caller) -> bytes:
        return (await caller.send("GET", f"/v1/tasks/{self.task}/result")).content


def read_input(given: Input) -> bytes:
    if isinstance(given, str):
        return given.encode()
    if isinstance(given, PathLike):
        return Path(given).read_bytes()
    return bytes(given)

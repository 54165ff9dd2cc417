"""Submits tasks, waits for them to end, and fetches their results."""

import threading
import time
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, aclosing, suppress
from os import PathLike
from pathlib import Path
from typing import Any, Literal, TypedDict

from econode.batches import AHEAD_BYTES_MAX, Feeder, Parcel
from econode.batches import TASKS_PER_REQUEST as TASKS_PER_REQUEST
from econode.caller import NO_STREAM, Caller
from econode.errors import Error, Refused, TaskFailed
from econode.outcomes import Accept as Accept
from econode.outcomes import Done as Done
from econode.outcomes import Input as Input
from econode.outcomes import OpenTask
from econode.outcomes import Result as Result
from econode.packing import Packer, Room
from econode.plain_text import normalise_list
from econode.wishing import wait_for_seller

BUDGET = 100
SECONDS = 60.0
"""Former defaults of `budget` and `seconds`, kept for programs that import them."""
WAIT_S = 0.5
"""Seconds between two attempts to open a task while other tasks hold the credits."""
STREAMS_MAX = 8
"""The most event streams that one process opens to wait for tasks; further waiters poll."""
POLL_S_MAX = 5.0
_EVENTS_S = 20
"""How long one request waits for events from several committees."""
_streams = threading.Semaphore(STREAMS_MAX)
FINAL_STATES = frozenset({"settled", "failed", "cancelled"})


class Terms(TypedDict, total=False):
    """The options of a task, such as its budget, given as keyword arguments to `run`, `map`,
    `submit` and `run_script`. All are optional.

    Names that end in `_ms` are milliseconds; names that end in `_ppm` are millionths.

    Attributes:
        budget: The highest price of one task, in credits. Default: the node chooses from the
            agents' asking prices.
        seconds: The time from opening the task to its deadline, in seconds. Default: the node
            chooses, usually a week.
        params: For a command with files, the values of the parameters that its seller declares.
            Default: the seller's defaults.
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
        checks: Whether the verifiers of an `"exact"` result run `"all"` inputs again, or each a
            `"spot"` sample of one in 32. Spot checks make a lie a loss, but prove no single result.
            Default: `"all"`.
        needs: What a machine must have free to run or check the task, such as `{"memory": "4GB",
            "cores": 2, "gpus": 1, "labels": ["eu"]}`. Default: nothing.
        avoid: The PeerIds of up to 16 accounts that neither run nor check the task. Default: none.
        tolerance: By how much numbers in two results may differ, relative to their size, such as
            `1e-9`; 0 means equal. With a tolerance nobody is fined, and a result without a majority
            raises `NotReproducible`. Default: the capability's, if it declares one.
        hurry: Whether a run that is slower than nine in ten gets a second copy at another agent.
            Its side effects may then happen twice, and inputs are not packed. Default: False.
        wait_for_seller: How many seconds to wait while nobody sells the capability. Meanwhile its
            name and the budget are public, as a wish. Afterwards an `Error` of the type `no-seller`
            is raised. Default: do not wait.
        specification: A description of the work for that wish, at most 500 characters. Default:
            none.
    """

    budget: int | None
    seconds: float | None
    params: Mapping[str, str | float]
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
    checks: Literal["all", "spot"]
    needs: Mapping[str, int | str | Sequence[str]]
    avoid: Sequence[str]
    tolerance: float | None
    hurry: bool
    wait_for_seller: float | None
    specification: str


_NOT_OPTIONS = frozenset(
    {"budget", "seconds", "params", "sealed", "hurry", "wait_for_seller", "specification"}
)


def _select_options(terms: Terms) -> dict[str, Any]:
    return {name: value for name, value in terms.items() if name not in _NOT_OPTIONS}


async def _await_seller(caller: Caller, capability: str, terms: Terms) -> None:
    if seconds := terms.get("wait_for_seller"):
        wish = {
            "capability": capability,
            "specification": terms.get("specification", ""),
            "budget": terms.get("budget"),
            "options": _select_options(terms),
        }
        await wait_for_seller(caller, wish, seconds)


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
    await _await_seller(caller, capability, terms)
    feeder, tasks = make_feeder(caller, capability, inputs, terms, key), []
    while feeder.has_more:
        parcels = await feeder.advance(Room(TASKS_PER_REQUEST))
        if parcels is None:
            await caller.sleep(WAIT_S)
        for parcel in parcels or ():
            if parcel.fault is not None:
                raise parcel.fault
            tasks.append(parcel.task)
    return tasks, feeder.position or 0


async def work_off(
    caller: Caller,
    capability: str,
    inputs: Iterable[Input],
    terms: Terms,
    accept: Accept | None,
    *,
    ahead: int | None,
    key: str | None = None,
    total: int | None = None,
) -> AsyncGenerator[Done, None]:
    """Run the capability on each input; yield the outcomes as the tasks finish.

    At most `ahead` inputs are in progress, and only as many as the free credits cover. `total` is
    the number of inputs, if known. If an Error prevents opening more tasks, it is raised after the
    open ones have ended.
    """
    await _await_seller(caller, capability, terms)
    is_free = key is None and not terms.get("pool") and not terms.get("hurry")
    anywhere = is_free and caller.is_anywhere
    feeder = make_feeder(caller, capability, inputs, terms, key, anywhere)
    packer = Packer(caller, total, ahead, may_pack=is_free, anywhere=anywhere)
    feeder.total = total
    under_way: dict[str, OpenTask] = {}
    stopped: Error | None = None
    async with AsyncExitStack() as stack:
        ended = None
        while under_way or (feeder.has_more and stopped is None):
            parcels = None
            try:
                parcels = None if stopped else await _open_more(feeder, packer, under_way)
            except Error as error:
                stopped = error
            for parcel in parcels or ():
                if parcel.fault is not None:
                    number, given, _ = parcel.inputs[0]
                    yield Done(number, given, TaskFailed("", str(parcel.fault)))
            if parcels is None and under_way:
                if ended is None:
                    following = _follow(caller, under_way, feeder.starts, accept)
                    ended = await stack.enter_async_context(aclosing(following))
                opened = await anext(ended)
                packer.note_ended(opened.task, len(opened.inputs))
                outcomes, unfinished = await opened.end_all(caller)
                feeder.put_back(unfinished)
                for done in outcomes:
                    yield done
            elif parcels is None and stopped is None:
                await caller.sleep(WAIT_S)
    if stopped is not None:
        raise stopped


async def _open_more(
    feeder: Feeder[Input], packer: Packer, under_way: dict[str, OpenTask]
) -> list[Parcel[Input]] | None:
    """Open the tasks that there is room for, and add them to `under_way`. Returns None if there is
    no room or nothing to open."""
    held = under_way.values()
    if not feeder.has_more or sum(each.size_bytes for each in held) >= AHEAD_BYTES_MAX:
        return None
    room: Room | None = Room(TASKS_PER_REQUEST)
    if not feeder.is_split:  # else the rest of the last request has been given room already
        items = sum(len(each.inputs) for each in held)
        room = await packer.find_room(len(held), items, feeder.count)
    parcels = None if room is None else await feeder.advance(room)
    packer.committees = max(1, len(feeder.starts))
    for parcel in parcels or ():
        if parcel.fault is None:
            under_way[parcel.task] = OpenTask(parcel.task, parcel.inputs, parcel.size_bytes)
            packer.note_opened(parcel.task)
    return parcels


def make_feeder(
    caller: Caller,
    capability: str,
    inputs: Iterable[Input],
    terms: Terms,
    key: str | None,
    anywhere: bool = False,
) -> Feeder[Input]:
    limits = name_limits(terms.get("budget"), terms.get("seconds"))
    request = {**limits, "options": _select_options(terms)}
    read = read_questions if terms.get("questions", 1) > 1 else read_input
    return Feeder(
        caller,
        capability,
        inputs,
        read,
        request,
        sealed=terms.get("sealed", False),
        key=key,
        anywhere=anywhere,
        params=terms.get("params"),
        hurry=terms.get("hurry", False),
    )


async def wait(caller: Caller, task: str, accept: Accept | None) -> Result:
    """Wait for the result of a task that this node submitted earlier. Raises TaskFailed."""
    start = (await caller.ask_json("GET", "/v1/status"))["position"]
    found = await caller.ask_json("GET", f"/v1/tasks/{task}")
    if found.get("committee"):  # `map` has sent it there
        return await wait(caller.at(found["committee"]), found["id"], accept)
    pack, is_item, _ = found["id"].partition(".")
    if is_item and found["state"] not in FINAL_STATES:
        if accept is not None:
            detail = "`accept` cannot judge one input of a pack, which is paid as a whole"
            raise Error("item-of-pack", detail, task, "give `accept` to `map`, or leave it out")
        with suppress(TaskFailed):
            await wait(caller, pack, None)
        found = await caller.ask_json("GET", f"/v1/tasks/{task}")
    opened = OpenTask(found["id"])
    opened.update(found)
    if found["state"] in FINAL_STATES:
        return await opened.end(caller)
    if found["state"] == "delivered":
        # The delivery may lie after `start`, and must not be answered again.
        start = (await caller.ask_json("GET", "/v1/status"))["position"]
        await opened.answer(caller, accept)
    async with aclosing(_follow(caller, {opened.task: opened}, {"": start}, accept)) as ended:
        return await (await anext(ended)).end(caller)


async def wait_behind(caller: Caller, task: str, accept: Accept | None, start: int) -> Result:
    """Wait for a task's result by following the committee's log after position `start`, where the
    task was submitted. Raises TaskFailed if the task fails."""
    async with aclosing(_follow(caller, {task: OpenTask(task)}, {"": start}, accept)) as ended:
        return await (await anext(ended)).end(caller)


async def _follow(
    caller: Caller, under_way: dict[str, OpenTask], starts: Mapping[str, int], accept: Accept | None
) -> AsyncGenerator[OpenTask, None]:
    """Yield each unfinished task (those in `under_way`) as it ends, until the
    generator is closed.

    Uses an event stream if one is free, and otherwise polls the tasks.
    """
    if _streams.acquire(blocking=False):
        try:
            async with aclosing(_listen(caller, under_way, starts, accept)) as ended:
                async for opened in ended:
                    yield opened
        except Refused as refused:
            if refused.type != NO_STREAM:
                raise
        finally:
            _streams.release()
    begun = time.monotonic()
    while True:
        for opened in list(under_way.values()):
            if await _has_ended(caller, under_way, opened, accept):
                yield opened
        await caller.sleep(min(WAIT_S + (time.monotonic() - begun) / 20, POLL_S_MAX))


async def _has_ended(
    caller: Caller, under_way: dict[str, OpenTask], opened: OpenTask, accept: Accept | None
) -> bool:
    """Ask for a task's state. A second copy that has won takes its place."""
    found = await caller.ask_json("GET", f"/v1/tasks/{opened.task}")
    del under_way[opened.task]
    if opened.task != found["id"]:
        opened.task, opened.is_answered, opened.refused = found["id"], False, set()
    opened.update(found)
    if found["state"] in FINAL_STATES:
        return True
    under_way[opened.task] = opened
    if found["state"] == "delivered" and not opened.is_answered:
        await opened.answer(caller, accept)
    return False


async def _read_events(caller: Caller, starts: Mapping[str, int]) -> AsyncGenerator[Any, None]:
    """Yield the events about tasks that the committees' logs record after the positions `starts`;
    see `Feeder.starts`. Committees may be added to it between two events."""
    after: dict[str, str] = {}
    if starts.keys() == {""}:
        params = {"topic": "tasks", "from": starts[""] + 1}
        async with aclosing(caller.follow("/v1/events", params, queues=False)) as events:
            async for _, event in events:
                yield event
                if len(starts) > 1:
                    after[caller.committee] = f"{event['position']}.{event['item']}"
                    break
    while True:  # the blocking client cannot read several streams at once
        for name, start in starts.items():
            after.setdefault(name or caller.committee, str(start))
        params = {"after": [f"{name}@{id_}" for name, id_ in after.items()], "seconds": _EVENTS_S}
        page = await caller.ask_json("GET", "/v1/task-events", params)
        after = dict(each.rsplit("@", 1) for each in page["after"])
        for event in page["events"]:
            yield event


async def _listen(
    caller: Caller, under_way: dict[str, OpenTask], starts: Mapping[str, int], accept: Accept | None
) -> AsyncGenerator[OpenTask, None]:
    """Yield each unfinished task (those in `under_way`) as it ends, by reading the
    events that the committees' logs record after the positions `starts`."""
    async with aclosing(_read_events(caller, starts)) as events:
        async for event in events:
            opened, fact = under_way.get(event["id"]), event["fact"]
            if opened is None:
                continue
            match fact["kind"]:
                case "spot_checked":
                    opened.checks = fact["checks"]
                    opened.note_outvoted(fact.get("outvoted") or ())
                case "not_reproduced":
                    opened.is_disputed = True
                case "judged":
                    opened.checks = "judged"
                case "work_answered":
                    opened.checks = "accepted"  # unless `spot_checked` follows
                case "awarded":
                    opened.executor, opened.price = fact["winner"], fact["price"]
                    opened.is_checked = False
                case "verifiers_drawn":
                    opened.is_checked = True
                case "answers_counted":
                    opened.price = sum(seat["paid"] for seat in fact["seats"])
                    opened.sure_ppm, opened.is_checked = fact["sure_ppm"], True
                    opened.checks = "votes"
                case "output_held" if fact["deadline_ms"] is not None:
                    await opened.answer(caller, accept)
                case "task_ended" if fact["outcome"] != "settled" and len(opened.inputs) < 2:
                    if await _has_ended(caller, under_way, opened, accept):
                        yield opened
                case "task_ended":
                    del under_way[opened.task]
                    opened.state = fact["outcome"]
                    yield opened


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

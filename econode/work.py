"""Submits tasks, waits for them to end, and fetches their results.

A task is one paid run of a capability, a kind of work that sellers offer under a name. This module
defines a task's options (`Terms`), and implements `run`, `map`, `submit` and `wait` of the client
with the help of `econode.tasks`.
"""

import hashlib
import json
import os
import threading
from collections import Counter
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from io import IOBase
from numbers import Number
from os import PathLike
from pathlib import Path
from typing import Any, Literal, TypedDict

from econode.client.caller import ApiCaller, name_hirer
from econode.client.transport import finish
from econode.client.wishing import wait_for_seller
from econode.errors import Error, Refused, TaskFailed
from econode.formats import failure_codes
from econode.formats.json_values import encode_value
from econode.outcomes import FINAL_STATES as FINAL_STATES
from econode.outcomes import Accept as Accept
from econode.outcomes import Done as Done
from econode.outcomes import Input as Input
from econode.outcomes import OpenTask
from econode.outcomes import Result as Result
from econode.plain_text import normalise_list
from econode.tasks.acceptance import answer_delivered
from econode.tasks.driver import drive, submit_all
from econode.tasks.feeder import Feeder, TaskInputs, is_unanswered
from econode.tasks.follower import TaskFollower
from econode.tasks.record import MARK_BYTES, JobAttempt
from econode.tasks.scheduler import AHEAD, FIRST_TASKS, SchedulingOptions, TaskScheduler
from econode.tasks.shared_events import SharedEvents
from econode.tasks.shared_opening import INPUT_BYTES_MAX, SharedOpening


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
        retries: How often a result that `accept` refuses is ordered again at another agent, up to
            8. `budget` then limits all attempts together, and inputs are not packed. Default: 0.
        wrong_cost: The credits that a wrong answer costs you, beyond its price. The higher it is,
            the more a good record counts. Default: the price of the best-rated agent.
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
    retries: int
    wrong_cost: float | None


_RESULT_AFFECTING_TERMS: dict[str, object] = {
    **dict.fromkeys(("verification", "tolerance", "votes", "votes_max", "weights")),
    "sealed": False,
    "or_judged": False,
    "checks": "all",
    "audit_ppm": 1_000_000,
    "panel": 3,
    "avoid": [],
    "voters": [],
    "questions": 1,
    "sure_ppm": 700_000,
}
"""The terms that affect a result or the trust in it, with their defaults. A resumed job reuses an
earlier task only if these terms are the same."""
_NOT_OPTIONS = frozenset(
    {"budget", "seconds", "params", "sealed", "hurry", "wait_for_seller", "specification"}
)


def _select_options(terms: Terms) -> dict[str, Any]:
    return {name: value for name, value in terms.items() if name not in _NOT_OPTIONS}


async def _await_seller(caller: ApiCaller, capability: str, terms: Terms) -> None:
    if seconds := terms.get("wait_for_seller"):
        wish = {
            "capability": capability,
            "specification": terms.get("specification", ""),
            "budget": terms.get("budget"),
            "options": _select_options(terms),
        }
        await wait_for_seller(caller, wish, seconds)


def make_limit_fields(budget: int | None, seconds: float | None) -> dict[str, int]:
    """Convert `budget` and `seconds` to the request fields `budget` and `duration_ms`, omitting
    None."""
    fields = {"budget": budget, "duration_ms": None if seconds is None else round(seconds * 1000)}
    return {name: value for name, value in fields.items() if value is not None}


async def submit(
    caller: ApiCaller,
    capability: str,
    inputs: Iterable[Input],
    terms: Terms,
    key: str | None = None,
    *,
    will_judge: bool = False,
) -> tuple[list[str], int]:
    """Submit one task per input. If unfinished tasks have reserved the account's credits, wait
    until enough are released.

    Returns the task ids in input order, and the log position after which their events appear. Calls
    with the same idempotency `key` open the tasks only once.
    """
    await _await_seller(caller, capability, terms)
    feeder = make_feeder(caller, capability, inputs, terms, key, will_judge=will_judge)
    return [parcel.task async for parcel in submit_all(feeder)], feeder.position or 0


class SharedRuns:
    """Makes the `run`s of one client, which share requests and a stream of events."""

    def __init__(self, caller: ApiCaller) -> None:
        self._caller = caller
        self._shared: dict[int, tuple[SharedOpening, SharedEvents]] = {}
        """By process, since a fork leaves the background threads behind."""

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._caller,)

    async def run(
        self, capability: str, data: Input, terms: Terms, accept: Accept | None, key: str | None
    ) -> Result:
        _, events = self._get_shared()
        with events.expecting():
            task, start = await self.submit(capability, data, terms, key, will_judge=bool(accept))
            try:
                return await wait_behind(self._caller, task, accept, start, events)
            except BaseException as error:  # raised again
                if self._caller.is_async and key is None and not isinstance(error, Exception):
                    giving_up = _give_up(self._caller.in_background(), task, events)
                    threading.Thread(target=finish, args=[giving_up], daemon=True).start()
                raise

    async def wait(self, task: str, accept: Accept | None) -> Result:
        return await wait(self._caller, task, accept, self._get_shared()[1])

    async def submit(
        self, capability: str, data: Input, terms: Terms, key: str | None, will_judge: bool = False
    ) -> tuple[str, int]:
        """Open one task, like the function `submit`."""
        caller = self._caller
        needs_own_request = key or terms.get("pool") or terms.get("params")
        if not (needs_own_request or isinstance(data, PathLike)):
            data = read_questions(data) if terms.get("questions", 1) > 1 else read_input(data)
            if len(data) <= INPUT_BYTES_MAX:
                await _await_seller(caller, capability, terms)
                kind = (capability, repr(terms), will_judge, *name_hirer().values())

                def feed(sender: ApiCaller, inputs: Sequence[bytes]) -> Feeder[Any]:
                    return make_feeder(
                        sender, capability, inputs, terms, None, will_judge=will_judge
                    )

                return await self._get_shared()[0].open(kind, data, feed)
        (task,), start = await submit(caller, capability, [data], terms, key, will_judge=will_judge)
        return task, start

    def _get_shared(self) -> tuple[SharedOpening, SharedEvents]:
        return self._shared.get(pid := os.getpid()) or self._shared.setdefault(
            pid, (SharedOpening(self._caller), SharedEvents(self._caller))
        )


async def _give_up(caller: ApiCaller, task: str, events: SharedEvents) -> None:
    """End the task of a cancelled `run`, whose id nobody knows.

    A finished one cannot be cancelled, and would be paid at its deadline. Until then it would block
    one of the few places that its seller has, so it is accepted now.
    """
    with suppress(Error):  # the task has failed or ended, or the node has stopped
        try:
            await caller.send("POST", f"/v1/tasks/{task}/cancel")
        except Refused:
            await wait(caller, task, None, events)


async def work_off(
    caller: ApiCaller,
    capability: str,
    inputs: Iterable[Input],
    terms: Terms,
    accept: Accept | None,
    *,
    ahead: int | None,
    key: str | None = None,
    total: int | None = None,
    name: str | None = None,
    budget: int | None = None,
) -> AsyncGenerator[Done, None]:
    """Run the capability on each input; yield the outcomes as the tasks finish.

    At most `ahead` inputs are in progress, and only as many as the free credits cover. `total` is
    the number of inputs, if known. If an Error prevents opening more tasks, it is raised after the
    open ones have ended.
    """
    if ahead is not None and ahead < 1:
        detail = f"expected at least 1 input in progress, got {ahead}"
        raise Error("invalid-option", detail, "ahead", "pass None to let the node choose")
    await _await_seller(caller, capability, terms)
    record = JobAttempt(caller, name=name or capability, key=key, total=total, budget=budget)
    await record.open()
    is_unconstrained = not terms.get("pool") and not terms.get("hurry")
    anywhere = is_unconstrained and caller.allows_any_committee
    feeder = make_feeder(caller, capability, inputs, terms, None, anywhere, will_judge=bool(accept))
    may_pack = is_unconstrained and not terms.get("retries") and (total is None or total > AHEAD)
    first_tasks = AHEAD if total is None else FIRST_TASKS
    scheduler = TaskScheduler(SchedulingOptions(may_pack, first_tasks, ahead=ahead, is_lazy=True))
    feeder.join(record, scheduler, _make_input_digester(capability, terms) if key else None)
    follower = TaskFollower(caller)
    progress: dict[str, Any] = {"done": 0, "failed": 0}
    try:
        async with aclosing(drive(feeder, follower)) as events:
            async for event in events:
                for outcome in await _collect_outcomes(feeder, follower, event, accept):
                    if isinstance(outcome.outcome, TaskFailed):
                        progress |= {
                            "failed": progress["failed"] + 1,
                            "reason": outcome.outcome.detail,
                        }
                    else:
                        progress["done"] += 1
                    yield outcome
                await record.report(**progress)
    except Error as error:
        if not is_unanswered(error):
            await record.report(total=total or feeder.count, closed=True, **progress)
        raise
    with suppress(Error):  # all results were delivered, so a failed report does not matter
        await record.report(total=feeder.count, closed=True, **progress)


async def _collect_outcomes(
    feeder: Feeder[Input],
    follower: TaskFollower,
    event: TaskInputs[Input] | OpenTask,
    accept: Accept | None,
) -> list[Done]:
    if isinstance(event, TaskInputs):
        if not event.fault:
            return []
        failed = TaskFailed("", str(event.fault), failure_codes.NOT_SUBMITTED)
        item = event.inputs[0]
        return [Done(item.number, item.given, failed)]
    if event.state not in FINAL_STATES:
        await answer_delivered(feeder.caller, follower, event, accept)
        return []
    outcomes, unfinished = await event.fetch_outcomes(feeder.caller, accept)
    feeder.requeue(unfinished)
    return [outcome for outcome in outcomes if outcome.number >= 0]


def _make_input_digester(capability: str, terms: Terms) -> Callable[[Input], bytes]:
    """Return a function that computes an input's mark, by which a resumed job finds its task.

    A mark is a digest of the capability, the terms, the input, and the number of equal inputs
    before it. So repeated inputs get different marks, and each has its own task.
    """
    params = {**(terms.get("params") or {})}
    work = (
        capability,
        params,
        [terms.get(name, default) for name, default in _RESULT_AFFECTING_TERMS.items()],
    )
    salt = json.dumps(work, sort_keys=True, default=str).encode()
    seen = Counter[bytes]()

    def mark(given: Input) -> bytes:
        if isinstance(given, PathLike) and Path(given).is_file():
            with Path(given).open("rb") as file:
                digest = hashlib.file_digest(file, "sha256").digest()
            digest += os.fsencode(Path(given).name)
        elif isinstance(given, PathLike):
            raise OSError(f"expected a regular file, got {os.fspath(given)}")
        else:
            digest = hashlib.sha256(read_input(given)).digest()
        seen[digest] += 1
        return hashlib.sha256(b"%b%d:%b" % (salt, seen[digest], digest)).digest()[:MARK_BYTES]

    return mark


def make_feeder(
    caller: ApiCaller,
    capability: str,
    inputs: Iterable[Input],
    terms: Terms,
    key: str | None,
    anywhere: bool = False,
    *,
    will_judge: bool = False,
) -> Feeder[Input]:
    limits = make_limit_fields(terms.get("budget"), terms.get("seconds"))
    options = _select_options(terms) | ({"will_judge": True} if will_judge else {})
    request = {**limits, "options": options}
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


async def wait(
    caller: ApiCaller, task: str, accept: Accept | None, shared: SharedEvents | None = None
) -> Result:
    """Wait for the result of a task that this node submitted earlier. Raises TaskFailed."""
    pack, is_item, _ = task.partition(".")
    if is_item and (await caller.ask_json("GET", f"/v1/tasks/{task}"))["state"] not in FINAL_STATES:
        if accept is not None:
            detail = "`accept` cannot judge one input of a pack, which is paid as a whole"
            raise Error("item-of-pack", detail, task, "give `accept` to `map`, or leave it out")
        with suppress(TaskFailed):
            await wait(caller, pack, None, shared)
    return await wait_behind(caller, task, accept, None, shared)


async def wait_behind(
    caller: ApiCaller,
    task: str,
    accept: Accept | None,
    start: int | None,
    shared: SharedEvents | None = None,
) -> Result:
    """Wait for a task's result by following the committee's log after position `start`, where the
    task was submitted, if that is known. Raises TaskFailed if the task fails."""
    async with aclosing(TaskFollower(caller, shared=shared)) as follower:
        follower.add(OpenTask(task), start)
        while (opened := await follower.next()).state not in FINAL_STATES:
            await opened.answer(caller, accept)
    await opened.judge_ended(caller, accept)
    return await opened.fetch_result(caller)


def read_input(given: Input) -> bytes:
    """Convert a task's input to bytes: encode a string or a value, or read the file at a path.
    Raises TypeError."""
    if type(given) is bytes:
        return given
    if isinstance(given, str):
        return given.encode()
    if isinstance(given, PathLike):
        return Path(given).read_bytes()
    if not isinstance(given, Number):  # NumPy's numbers are buffers too
        with suppress(TypeError):
            return bytes(memoryview(given))
        if hasattr(given, "__bytes__"):
            return bytes(given)
    if isinstance(given, IOBase):
        raise TypeError("expected an input, got an open file: pass file.read(), or a pathlib.Path")
    return encode_value(given)


def read_questions(given: Input) -> bytes:
    """Read a task's input that lists one question per line, converting a string or a file to UTF-8
    with LF line endings."""
    data = read_input(given)
    if isinstance(given, str | PathLike):
        return normalise_list(data)
    return data

"""Turns tasks that have ended into results and errors, one for each of their inputs.

A task with many inputs is a pack. `executor` is the seller that ran the task.

A checker runs a task again to verify its result. If a task has no checkers, the buyer accepts or
refuses the result instead. A task is not reproducible if its runs differ and no result has a
majority. An earlier attempt is a previous run of the same job, whose tasks are reused.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, TypeAlias
from urllib.parse import unquote

from econode.agents.calling import make_rejection_code
from econode.client.caller import ApiCaller
from econode.client.verdicts import Accept as Accept
from econode.client.verdicts import judge
from econode.errors import (
    InputRejected,
    NotAccepted,
    NotReproducible,
    Refused,
    TaskFailed,
    require_field,
)
from econode.formats import failure_codes
from econode.formats.file_calls import find_files
from econode.formats.file_list import NamedFile
from econode.formats.pack_format import (
    LEFT_OUT,
    OUTPUT,
    InvalidPack,
    ItemResult,
    compute_price_share,
    decode_results,
)
from econode.formats.value_bytes import ValueBytes
from econode.tasks.feeder import BatchItem
from econode.tasks.record import warn

FINAL_STATES = frozenset({"settled", "failed", "cancelled"})
REJECTED = "the input was rejected: "
_NOT_REPRODUCIBLE = "not reproducible: "
_TOO_LATE = "but the task had already ended, so this changed no payment"
_LATE_RATINGS_MAX = 32
_PPM = 1_000_000
_PPM_PER_PERCENT = 10_000

Input: TypeAlias = Any
"""A task's input: bytes, a string (sent as UTF-8), the `pathlib.Path` of a file, or a value that is
sent as JSON: JSON's types, dataclasses and pydantic models."""


class Result(ValueBytes):
    """The result of a task: a `bytes` object with extra attributes.

    Attributes:
        task: The task's id. `node.prove("result", result.task)` proves the result to others. If
            `map` put many inputs into one task, it is that task's id, a dot and the input's number.
        price: The price of this result, in credits.
        executor: The PeerId of the agent that ran the task; empty if several agents voted.
        sure_ppm: The share of the voting weight that agreed with the result, in millionths;
            1,000,000 if there was no vote.
        checked: Whether other agents verified this very result. False for verification
            `"accepted"`, for spot checks, and for an `"exact"` result that no audit has drawn.
        checks: The checks that the result had. `"all"`: members ran it again. `"spot"`: members ran
            a sample of one in 32 inputs again, probably not this one. `"spot_by_workers"`: workers
            did, and a lie would have cost no fine. `"all_within_tolerance"`,
            `"spot_within_tolerance"`: agents ran it, or a sample, again and compared within the
            tolerance; that finds wrong results, but fines nobody. `"none"`: it was not drawn for an
            audit. Otherwise the verification: `"judged"`, `"accepted"` or `"votes"`.
        outvoted: The PeerIds of the agents whose results for this task lost a vote. If `executor`
            is among them, this is its checkers' result, and it was fined.
        why: Why this agent has got the task.
    """

    task: str
    price: int
    executor: str
    sure_ppm: int
    checked: bool
    checks: str = "all"
    outvoted: tuple[str, ...] = ()
    why: str = ""

    @property
    def files(self) -> list[NamedFile]:
        """The files that the task returned; `node.files.get` fetches one."""
        return find_files(self)


@dataclass(frozen=True, slots=True)
class Done:
    """The outcome of one input of a batch that `map` runs: the input, and its result or failure.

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


@dataclass(slots=True)
class OpenTask:
    """The client's record of a task that it waits for: its inputs, seller, price and state."""

    task: str
    inputs: Sequence[BatchItem[Input]] = ()
    size_bytes: int = 0
    state: str = ""
    executor: str = ""
    price: int = 0
    sure_ppm: int = _PPM
    is_checked: bool = False
    checks: str = "all"
    is_answered: bool = False
    is_judged_late: bool = False
    """Whether the task had ended before this client's verdict on its result."""
    refused: set[int] = field(default_factory=set)
    """The numbers, within the task, of the results that `accept` refused."""
    judged: int = 0
    """The number of results that `accept` has seen."""
    why: str = ""
    is_invalid: bool = False
    """Whether the seller delivered bytes that are not a valid result of this pack."""
    outvoted: tuple[str, ...] = ()
    is_disputed: bool = False
    """Whether the task failed as not reproducible."""
    is_missing: bool = False
    """Whether the node has no record of the task, as when it ended in a gap of the node's log."""
    is_from_earlier_attempt: bool = False
    """Whether an earlier attempt at the job opened the task."""
    handled_position: int = 0
    """The log position up to which the task's deliveries of a result were already handled, so that
    events up to there are ignored."""

    def apply_fact(self, fact: Any) -> None:
        """Update this record from a fact, an event in the committee's log."""
        match fact["kind"]:
            case "spot_checked":
                self.checks = fact["checks"]
                self.note_outvoted(fact.get("outvoted") or ())
            case "outvoted":
                self.note_outvoted([fact["party"]])
            case "not_reproduced":
                self.is_disputed = True
            case "judged":
                self.checks = "judged"
            case "work_answered":
                self.checks = "accepted"  # a later `spot_checked` overrides this
            case "awarded":
                self.executor, self.price = fact["winner"], fact["price"]
                self.is_checked = False
            case "metered" if fact["party"] == self.executor:
                self.price = fact["price"]
            case "verifiers_drawn":
                self.is_checked = True
            case "answers_counted":
                self.price = sum(seat["paid"] for seat in fact["seats"])
                self.sure_ppm = fact["sure_ppm"]
                self.is_checked = True
                self.checks = "votes"

    def replace_task(self, task: str) -> None:
        """Follow the task that has taken this one's place, and forget the verdicts so far."""
        self.task = task
        self.is_answered = self.is_judged_late = self.is_invalid = False
        self.refused, self.judged = set(), 0

    def note_outvoted(self, agents: Iterable[str]) -> None:
        """Record that the results of these sellers or checkers lost a vote."""
        self.outvoted = tuple(dict.fromkeys((*self.outvoted, *agents)))

    async def find_status(self, caller: ApiCaller) -> Any:
        """Fetch the task's status. Returns None if the node has no record of the task."""
        try:
            return await caller.ask_json("GET", f"/v1/tasks/{self.task}")
        except Refused as refused:
            if refused.type != "not-found":
                raise
            return None

    async def _has_ended(self, caller: ApiCaller) -> bool:
        status = await self.find_status(caller)
        return status is None or status["state"] in FINAL_STATES

    def update(self, found: Any) -> None:
        """Update this record from the task's status, as returned by the node."""
        self.state = found["state"]
        self.executor, self.price = found["executor"] or "", found["price"] or 0
        self.checks = require_field(found, "checks")
        self.is_checked = bool(found["verifiers"] or found["checked"])
        self.note_outvoted(found["outvoted"])
        self.is_disputed = failure_codes.read_code(found) == failure_codes.NOT_REPRODUCIBLE
        if found["state"] not in ("delivered", "accepted", "settled"):
            self.is_answered = False
        if found["verification"] == "votes" and found["score"] is not None:
            self.sure_ppm = _PPM_PER_PERCENT * found["score"]

    async def answer(self, caller: ApiCaller, accept: Accept | None) -> None:
        """Answer a delivered result that no checker verifies: pay for it, except for the share of
        its results that the `accept` callback refuses.
        """
        paid_ppm = await self.judge(caller, accept)
        if paid_ppm is not None:
            await self.pay_unless_ended(caller, paid_ppm, is_judged=bool(accept))

    async def judge(self, caller: ApiCaller, accept: Accept | None) -> int | None:
        """Return the share of the price, in ppm, that the delivered result deserves.

        Returns None if the result cannot be fetched and the task has ended, so it needs no answer.
        """
        try:
            if accept:
                await self._apply_accept(caller, accept)
        except (InvalidPack, Refused) as error:
            if isinstance(error, Refused) and error.type != "invalid-pack":
                if await self._has_ended(caller):
                    return None
                raise
            self.is_invalid = True
            return 0
        return _PPM - _PPM * len(self.refused) // max(1, self.judged)

    async def judge_ended(self, caller: ApiCaller, accept: Accept | None) -> None:
        """Pass unchecked results to `accept`, if the task ended before this client saw them."""
        is_unjudged = self.checks == "accepted" and not self.is_answered
        if accept and is_unjudged and self.state == "settled":
            self.is_judged_late = True
            await self._rate_late(caller, await self._apply_accept(caller, accept))

    async def pay_unless_ended(self, caller: ApiCaller, paid_ppm: int, *, is_judged: bool) -> None:
        """Pay a share of the price, unless the task has ended meanwhile.

        A task ends without this payment if the time for the buyer's answer runs out, as while this
        machine sleeps, or if another client answers first.
        """
        try:
            await self.pay(caller, paid_ppm, is_judged=is_judged)
        except Refused as error:
            if error.type not in ("unknown-task", "not-found"):
                raise
            self.is_judged_late = True
            self.is_answered = True
            await self._rate_late(caller, self.refused)

    async def pay(
        self, caller: ApiCaller, paid_ppm: int = _PPM, *, is_judged: bool = False
    ) -> None:
        """Pay a share of the price, and wait until the committee has recorded that.

        If the task was opened with another API token, this client may not answer. Unless it has
        judged the result, that is no error: the other token answers, or the task is paid at its
        timeout.
        """
        try:
            await self._send_answer(caller, paid_ppm)
        except Refused as error:
            if error.type == "invalid-pack":
                self.is_invalid = True
                await self._send_answer(caller, 0)
            elif is_judged or error.type != "not-own-work":
                raise
        self.is_answered = True

    async def fetch_result(self, caller: ApiCaller) -> Result:
        """Fetch the result of a task that has ended. Raises TaskFailed if it has none."""
        if self.is_invalid:
            payment = _TOO_LATE if self.is_judged_late else "and was not paid"
            detail = f"the seller delivered no valid result, {payment}"
            raise TaskFailed(self.task, detail, failure_codes.INVALID_RESULT)
        if self.refused:
            raise self._make_not_accepted_error(self.task, self.price)
        if self.is_disputed:
            dispute, output = await self._fetch_dispute(caller)
            _, _, item_number = self.task.partition(".")
            raise self._make_dispute_error(self.task, int(item_number or 0), dispute, output)
        if self.state != "settled":
            status = await caller.ask_json("GET", f"/v1/tasks/{self.task}")
            code = failure_codes.read_code(status)
            reason = status["reason"]
            if code == failure_codes.INPUT_REJECTED:
                raise _explain_rejection(self.task, reason)
            detail = reason or f"the task ended as {self.state}"
            raise TaskFailed(self.task, detail, code or failure_codes.OTHER)
        return self._make_result(await self._fetch(caller), self.task, self.price)

    async def fetch_outcomes(
        self, caller: ApiCaller, accept: Accept | None = None
    ) -> tuple[list[Done], list[BatchItem[Input]]]:
        """Fetch the outcome of each input of a task that has ended.

        Also returns the inputs of a pack that have no outcome and were not paid for, so that they
        can be submitted again.
        """
        is_unpaid = self.state == "failed" and not self.is_disputed and not self.is_missing
        if len(self.inputs) > 1 and is_unpaid:
            return [], list(self.inputs)
        outcome: Result | TaskFailed
        try:
            await self.judge_ended(caller, accept)
            if len(self.inputs) > 1 and self.is_disputed:
                return await self._unpack_disputed(caller)
            if len(self.inputs) > 1 and self.state == "settled" and not self.is_invalid:
                return await self._unpack(caller)
            outcome = await self.fetch_result(caller)
        except TaskFailed as failed:
            outcome = failed
        except (InvalidPack, Refused) as error:
            is_refused = isinstance(error, Refused) and error.type != "invalid-pack"
            code = failure_codes.NOT_FETCHED if is_refused else failure_codes.INVALID_RESULT
            outcome = TaskFailed(self.task, str(error), code)
            outcome.__cause__ = error
        return [Done(number, task_input, outcome) for number, task_input, *_ in self.inputs], []

    async def _unpack(self, caller: ApiCaller) -> tuple[list[Done], list[BatchItem[Input]]]:
        results = await self._fetch_items(caller)
        reasons = {}
        if any(status not in (OUTPUT, LEFT_OUT) for status, _ in results):
            path = f"/v1/tasks/{self.task}/rejections"
            with suppress(Refused):  # without the reasons, use the rejection codes in the result
                reasons = (await caller.ask_json("GET", path))["reasons"]
        outcomes = []
        left_out = []
        for index, (item, (status, payload)) in enumerate(zip(self.inputs, results, strict=True)):
            name = f"{self.task}.{index}"
            price = compute_price_share(self.price, len(results), index)
            outcome: Result | TaskFailed
            if status == LEFT_OUT:
                left_out.append(item)
                continue
            if status != OUTPUT:
                reason = reasons.get(str(index)) or REJECTED + make_rejection_code(
                    payload.decode(errors="replace")
                )
                outcome = _explain_rejection(name, reason)
            elif index in self.refused:
                outcome = self._make_not_accepted_error(name, price)
            else:
                outcome = self._make_result(payload, name, price)
            outcomes.append(Done(item.number, item.given, outcome))
        return outcomes, left_out

    async def _unpack_disputed(
        self, caller: ApiCaller
    ) -> tuple[list[Done], list[BatchItem[Input]]]:
        """Split a pack that is not reproducible into outcomes, as `_unpack` does. Only the inputs
        whose results the checkers confirmed get a result; the others get `NotReproducible`."""
        dispute, output = await self._fetch_dispute(caller)
        results: Sequence[ItemResult | None] = [None] * len(self.inputs)
        with suppress(InvalidPack):
            results = decode_results(output or b"", len(self.inputs))
        outcomes = []
        left_out = []
        for index, (item, result) in enumerate(zip(self.inputs, results, strict=True)):
            name = f"{self.task}.{index}"
            (status, payload) = result or (None, b"")
            outcome: Result | TaskFailed
            if status == LEFT_OUT:
                left_out.append(item)
                continue
            if status is None or index in dispute["items"] or not dispute["others_confirmed"]:
                outcome = self._make_dispute_error(
                    name, index, dispute, payload if status == OUTPUT else None
                )
            elif status == OUTPUT:
                price = compute_price_share(self.price, len(results), index)
                outcome = self._make_result(payload, name, price)
            else:
                code = make_rejection_code(payload.decode(errors="replace"))
                outcome = _explain_rejection(name, REJECTED + code)
            outcomes.append(Done(item.number, item.given, outcome))
        return outcomes, left_out

    async def _fetch_dispute(self, caller: ApiCaller) -> tuple[dict[str, Any], bytes | None]:
        """Fetch why the task is not reproducible, and the seller's output if it is available."""
        dispute = await caller.ask_json("GET", f"/v1/tasks/{self.task.partition('.')[0]}/dispute")
        dispute["items"] = set(dispute["items"])
        self.note_outvoted(dispute["outvoted"])
        with suppress(Refused):
            path = f"/v1/tasks/{self.task}/dispute/result"
            return dispute, (await caller.send("GET", path)).content
        return dispute, None

    def _make_not_accepted_error(self, task: str, price: int) -> NotAccepted:
        payment = _TOO_LATE if self.is_judged_late else "so its price is burned"
        detail = f"the result of {self.executor} was not accepted, {payment}"
        return NotAccepted(task, detail, self.executor, price)

    def _make_dispute_error(
        self, task: str, number: int, dispute: dict[str, Any], output: bytes | None
    ) -> NotReproducible:
        executor = dispute["executor"]
        is_disputed = number in dispute["items"]
        difference = dispute["difference"] if number == dispute["item"] else ""
        which = "this input" if is_disputed else "another input of the same pack"
        detail = (
            f"{_NOT_REPRODUCIBLE}the result of agent {executor} for {which} has no majority among"
            f" its verifiers{f': {difference}' if difference else ''}"
        )
        return NotReproducible(
            task, detail, executor, is_disputed, difference, output, self.outvoted
        )

    def _make_result(self, output: bytes, task: str, price: int) -> Result:
        result = Result(output)
        result.task = task
        result.executor = self.executor
        result.price = price
        result.sure_ppm = self.sure_ppm
        result.checked = self.is_checked and not self.checks.startswith("spot")
        result.outvoted = self.outvoted
        result.why = self.why
        result.checks = "none" if self.checks == "all" and not self.is_checked else self.checks
        return result

    async def _send_answer(self, caller: ApiCaller, paid_ppm: int) -> None:
        path = f"/v1/tasks/{self.task}/answer"
        await caller.ask_json("POST", path, {"judged": self.judged}, body={"paid_ppm": paid_ppm})

    async def _rate_late(self, caller: ApiCaller, numbers: Iterable[int]) -> None:
        """Rate results that were paid before `accept` saw them. An earlier attempt has rated its
        own packs, and a token may rate only the tasks that it has opened."""
        is_pack = len(self.inputs) > 1
        if is_pack and self.is_from_earlier_attempt:
            return
        for number in list(numbers)[:_LATE_RATINGS_MAX]:
            result = f"{self.task}.{number}" if is_pack else self.task
            body = {"result": result, "right": number not in self.refused}
            try:
                await caller.ask_json("POST", "/v1/ratings", body=body)
            except Refused as refused:
                if refused.status not in (403, 404, 409):
                    raise
                return

    async def _apply_accept(self, caller: ApiCaller, accept: Accept) -> Iterable[int]:
        """Note the results that `accept` refuses. Returns the numbers of all results."""
        if len(self.inputs) < 2:
            outputs = {0: await self._fetch(caller)}
        else:
            results = enumerate(await self._fetch_items(caller))
            outputs = {index: payload for index, (status, payload) in results if status == OUTPUT}
        self.refused = {
            index for index, data in outputs.items() if not await judge(accept, ValueBytes(data))
        }
        self.judged = len(outputs)
        return outputs.keys()

    async def _fetch_items(self, caller: ApiCaller) -> list[ItemResult]:
        return decode_results(await self._fetch(caller), len(self.inputs))

    async def _fetch(self, caller: ApiCaller) -> bytes:
        answer = await caller.send("GET", f"/v1/tasks/{self.task}/result")
        self.why = read_why(answer.headers)
        return answer.content


def read_why(headers: Mapping[str, str]) -> str:
    """The node's reason for a result's seller. Warns if that seller is known for wrong answers."""
    if warning := headers.get("econode-warning"):
        warn(unquote(warning))
    return unquote(headers.get("econode-why", ""))


def _explain_rejection(task: str, reason: str) -> InputRejected:
    """Make the error for a rejected input.

    The capability's code follows the first colon of `reason`.
    """
    _, _, after_colon = reason.partition(": ")
    code = re.split("[;:,(\n]", after_colon)[0].strip()
    return InputRejected(task, reason, code)

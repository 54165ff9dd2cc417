"""Asks a panel's members, and keeps the list of who answered what, and at which price.

Members are asked for streams, since only those tell a slow member from a stuck one.
"""

import math
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace

import msgspec
import trio

from identity.keys import compute_peer_id
from node.calls.exchanges import BilledCall
from node.calls.orders import CallReceipt, Deliver
from node.models.judging.faults import WholeAnswer, find_fault, read_answer
from node.models.judging.watch import Withdrawal
from node.models.nesting import Json
from node.models.thoughts import drop_thoughts
from node.problem import Problem
from protocols.calls.rates import MICRO

AskModel = Callable[[bytes, Deliver, Withdrawal], Awaitable[CallReceipt]]
"""Has a chat answered as a stream. Raises Problem."""
CALLS_AT_ONCE = 8
LATE_SECONDS = 10.0
_SILENT_SECONDS, _LOADING_SECONDS = 30.0, 120.0
"""The longer holds without a quorum, or a quick liar would beat all models that are loading."""
LONGEST_SECONDS = 900.0
"""The others wait no longer for a member, even if it keeps writing."""
_SLOWNESS = 3
"""A member may need so many times as long as the others did."""
_BILL_SECONDS = 1.0
_LOOK_SECONDS = 0.5


@dataclass(frozen=True)
class PanelReply:
    """One call. With a `problem`, it has no usable answer, but may have a `receipt` or a `bill`."""

    model: str
    role: str
    said: WholeAnswer
    receipt: CallReceipt | None
    problem: Problem | None
    bill: BilledCall | None

    @property
    def text(self) -> str | None:
        return None if self.problem else self.said.text

    @property
    def is_whole(self) -> bool:
        return not (self.problem or self.said.is_cut)

    @property
    def cost(self) -> float:
        return self.bill.price / MICRO if self.bill else 0.0

    def describe(self) -> Json:
        return {
            "model": self.model,
            "role": self.role,
            "seller": compute_peer_id(self.receipt.seller) if self.receipt else None,
            "answer": self.text,
            "cut": self.said.is_cut,
            "error": self.problem.detail if self.problem else None,
            "cost": self.cost,
        }


@dataclass(eq=False)
class PanelCall:
    """A member's call under way. Times are trio's."""

    began_at: float = field(default_factory=trio.current_time)
    heard_at: float = -math.inf
    first_wait_s: float = 0.0
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)
    withdrawal: Withdrawal = field(default_factory=Withdrawal)

    def withdraw(self) -> None:
        """Cancel it, through no fault of its seller."""
        self.withdrawal.is_withdrawn = True
        self.scope.cancel()


class PanelMembers:
    """`requirements` are those that the request has after the panel's name.

    Until some member has answered, all may be silent for `silence_s`. None gets over `longest_s`.
    """

    def __init__(
        self, ask: AskModel, requirements: str, silence_s: float, longest_s: float = math.inf
    ) -> None:
        self._longest_s = longest_s
        self._ask = ask
        self._requirements = requirements
        self._silence_s = silence_s
        self.replies: list[PanelReply] = []
        self.quorum = 1
        self._answers = 0
        self._heard_at = -math.inf
        self._answered_at = math.inf
        self._slowest_start_s = self._slowest_answer_s = 0.0

    def make_graded(self, silence_s: float, longest_s: float) -> PanelMembers:
        """The same members, with a list of replies of their own, and no more patience than this.

        Grades serve all requests, so this one's requirements must not choose the copies.
        """
        return PanelMembers(self._ask, "", min(silence_s, self._silence_s), longest_s)

    def find_late_at(self, call: PanelCall) -> float:
        """The time from which another member should be asked beside this one."""
        silent_at = max(call.began_at, call.heard_at) + LATE_SECONDS + self._slowest_start_s
        if self._answered_at == math.inf:
            return silent_at
        return min(silent_at, call.began_at + LATE_SECONDS + _SLOWNESS * self._slowest_answer_s)

    def _find_deadline(self, call: PanelCall) -> float:
        """Members may share a server, so one's silence counts only while no other writes."""
        since = max(call.began_at, self._heard_at)
        latest = call.began_at + self._longest_s
        if self._answered_at == math.inf:
            return min(since + self._silence_s, latest)
        patience_s = _SILENT_SECONDS if self._answers >= self.quorum else _LOADING_SECONDS
        silent_at = since + max(patience_s, _SLOWNESS * self._slowest_start_s)
        return min(silent_at, latest, max(call.began_at, self._answered_at) + LONGEST_SECONDS)

    async def ask(
        self, model: str, role: str, request: Json, call: PanelCall | None = None
    ) -> PanelReply:
        call = call or PanelCall()
        receipt, said, problem = None, WholeAnswer(), None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._cancel_at_deadline, call)
            with call.scope:
                try:
                    receipt = await self._read(model, request, call)
                except Problem as raised:
                    problem = raised
            nursery.cancel_scope.cancel()
        if receipt is not None:
            said, problem = await trio.to_thread.run_sync(_judge, request, receipt)
        elif problem is None:
            problem = _explain_cancellation(call)
            with trio.move_on_after(_BILL_SECONDS if call.heard_at >= call.began_at else 0):
                await call.withdrawal.wait_for_bill()
        if problem is None and said.text.strip():
            self._answers += 1
            self._answered_at = min(self._answered_at, trio.current_time())
            self._slowest_start_s = max(self._slowest_start_s, call.first_wait_s)
            self._slowest_answer_s = max(self._slowest_answer_s, call.heard_at - call.began_at)
        bill = receipt.paid if receipt else call.withdrawal.bill
        self.replies.append(PanelReply(model, role, said, receipt, problem, bill))
        return self.replies[-1]

    async def _read(self, model: str, request: Json, call: PanelCall) -> CallReceipt:
        if self._requirements:
            model += ("&" if "?" in model else "?") + self._requirements
        lines: list[bytes] = []

        async def deliver(more: list[bytes]) -> None:
            lines.extend(more)
            if more:
                self._heard_at = call.heard_at = trio.current_time()
                call.first_wait_s = call.first_wait_s or call.heard_at - call.began_at

        body = msgspec.json.encode(request | {"model": model, "stream": True})
        return replace(await self._ask(body, deliver, call.withdrawal), pieces=lines)

    async def _cancel_at_deadline(self, call: PanelCall) -> None:
        while trio.current_time() < self._find_deadline(call):  # it moves both ways
            await trio.sleep(_LOOK_SECONDS)
        call.scope.cancel()

    async def ask_all[T](
        self, calls: Iterable[tuple[T, str, Json]], role: str
    ) -> dict[T, PanelReply]:
        """Each call has a key, a model and a request. The result has their order."""
        calls = list(calls)
        replies: dict[T, PanelReply] = {}
        waiting = iter(calls)

        async def work() -> None:
            for key, model, request in waiting:
                replies[key] = await self.ask(model, role, request)

        async with trio.open_nursery() as nursery:
            for _ in calls[:CALLS_AT_ONCE]:
                nursery.start_soon(work)
        return {key: replies[key] for key, _, _ in calls}


def _judge(request: Json, receipt: CallReceipt) -> tuple[WholeAnswer, Problem | None]:
    """The answer without thoughts, and why it has no vote. Blocks."""
    said = read_answer(receipt.pieces)
    if (text := drop_thoughts(said.text)) != said.text:
        said = replace(said, text=text, reasoning=said.reasoning or said.text)
    fault = find_fault(request, said) or ("" if text.strip() or said.is_cut else "it has no text")
    problem = Problem("seller-failed", f"its answer is broken: {fault}", status=502)
    return said, problem if fault else None


def _explain_cancellation(call: PanelCall) -> Problem:
    if call.withdrawal.is_withdrawn:
        return Problem("seller-failed", "it was cancelled, since the vote was decided", status=502)
    seconds = trio.current_time() - call.began_at
    return Problem("seller-failed", f"it has not answered in {seconds:.0f} s", status=502)

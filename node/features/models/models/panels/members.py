"""Asks a panel's members, and keeps the list of who answered what, and at which price."""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

import msgspec
import trio

from identity.keys import compute_peer_id
from node.features.calls.calls.orders import Receipt
from node.features.models.models.judging.faults import Said, find_fault, read_answer
from node.features.models.models.nesting import Json
from node.problem import Problem
from protocols.calls.rates import MICRO

AskModel = Callable[[bytes], Awaitable[Receipt]]
"""Has a chat answered whole. Raises Problem."""
CALLS_AT_ONCE = 8


@dataclass(frozen=True)
class Reply:
    """One call. With a `problem`, it has no usable answer, but may have a `receipt`."""

    model: str
    role: str
    said: Said
    receipt: Receipt | None
    problem: Problem | None

    @property
    def text(self) -> str | None:
        return None if self.problem else self.said.text

    @property
    def is_whole(self) -> bool:
        return not (self.problem or self.said.is_cut)

    def describe(self) -> Json:
        receipt = self.receipt
        return {
            "model": self.model,
            "role": self.role,
            "seller": compute_peer_id(receipt.seller) if receipt else None,
            "answer": self.text,
            "cut": self.said.is_cut,
            "error": self.problem.detail if self.problem else None,
            "cost": receipt.paid.price / MICRO if receipt else 0.0,
        }


class Members:
    """`requirements` are those that the request has after the panel's name."""

    def __init__(self, ask: AskModel, requirements: str) -> None:
        self._ask = ask
        self._requirements = requirements
        self.replies: list[Reply] = []

    def without_requirements(self) -> Members:
        """The same members, with the same list of replies."""
        members = Members(self._ask, "")
        members.replies = self.replies
        return members

    async def ask(self, model: str, role: str, request: Json) -> Reply:
        name = model
        if self._requirements:
            name += ("&" if "?" in model else "?") + self._requirements
        receipt, said, problem = None, Said(), None
        try:
            receipt = await self._ask(msgspec.json.encode(request | {"model": name}))
            said = read_answer(receipt.pieces)
            fault = await trio.to_thread.run_sync(find_fault, request, said)
            if fault := fault or ("" if said.text.strip() or said.is_cut else "it has no text"):
                raise Problem("seller-failed", f"its answer is broken: {fault}", status=502)
        except Problem as raised:
            problem = raised
        self.replies.append(Reply(model, role, said, receipt, problem))
        return self.replies[-1]

    async def ask_all[T](self, calls: Iterable[tuple[T, str, Json]], role: str) -> dict[T, Reply]:
        """Each call has a key, a model and a request. The result has their order."""
        calls = list(calls)
        replies: dict[T, Reply] = {}
        waiting = iter(calls)

        async def work() -> None:
            for key, model, request in waiting:
                replies[key] = await self.ask(model, role, request)

        async with trio.open_nursery() as nursery:
            for _ in calls[:CALLS_AT_ONCE]:
                nursery.start_soon(work)
        return {key: replies[key] for key, _, _ in calls}

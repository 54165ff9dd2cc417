"""Lets a buyer fetch a seller's report on a task's run (`protocols/tasks/task_logs.py`).

This node asks as a buyer and answers as a seller. As a committee member it forwards questions
between peers that are not connected. In the code, `agent` is the seller and `requester` the buyer.

A "question" is the buyer's request for the report, which has the run's standard error.
"""

import secrets
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass, field

import trio

from identity.errors import EconodeError, InvalidBytes, InvalidSeal
from identity.keys import PrivateKey
from node.network.links.rate import RateLimit
from node.network.links.transport import Transport
from protocols.bounded import put_newest
from protocols.router import encode_frame
from protocols.tasks.task_logs import (
    FEATURE,
    GiveTaskLog,
    Obstacle,
    RunReport,
    WantTaskLog,
    open_report,
    seal_report,
)

ANSWER_SECONDS_MAX = 3.0
"""The total wait for a report, over all routes that are tried."""
ROUTES_MAX = 3
"""The most members through which a question is tried."""
QUESTIONS_MAX = 256
"""The most questions of other peers that are answered or forwarded at once."""
QUESTIONS_PER_SECOND_MAX = 100
"""The rate limit for one buyer, and also its burst size."""
REQUESTERS_MAX = 1_024
FORWARDED_MAX = 1_024
"""The most forwarded questions that are remembered for routing their answers back."""
PROBED_MAX = 16
"""The most sellers that one `list_absent` checks."""
_PRESENCE_SECONDS = 1.0

_OBSTACLE_TEXTS: dict[Obstacle | None, str] = {
    "unlinked": "it is not connected to this node or to a member",
    "outdated": "it, or every member in between, runs an older program",
    None: f"it gave no answer within {ANSWER_SECONDS_MAX:.0f} s",
}

Report = Callable[[WantTaskLog], Awaitable[RunReport | None]]
"""Returns this node's report for a question; None if the asker is not the task's buyer."""


class ReportUnavailable(EconodeError):
    """The seller's report cannot be fetched; the message says why."""


@dataclass(slots=True)
class _PendingQuestion:
    peer: bytes
    arrived: trio.Event = field(default_factory=trio.Event)
    answer: GiveTaskLog | None = None


class TaskLogs:
    """Asks for, serves and forwards reports. `list_members` gives a committee's members by id."""

    def __init__(
        self,
        key: PrivateKey,
        transport: Transport,
        list_members: Callable[[bytes], Collection[bytes]],
        report: Report,
    ) -> None:
        self._key = key
        self._transport = transport
        self._list_members = list_members
        self._make_report = report
        self._waiting: dict[bytes, _PendingQuestion] = {}
        self._forwarded: dict[tuple[bytes, bytes], bytes] = {}
        """The buyer of each forwarded question, by seller and nonce."""
        self._rate_limits: dict[bytes, RateLimit] = {}
        self._nursery: trio.Nursery | None = None
        transport.features.announce(FEATURE)

    async def run(self) -> None:
        """Answer questions until cancelled."""
        async with trio.open_nursery() as self._nursery:
            try:
                await trio.sleep_forever()
            finally:
                self._nursery = None

    def handle(self, peer: bytes, message: WantTaskLog | GiveTaskLog) -> None:
        """Handle a question or an answer.

        Unexpected messages are dropped without a fault: they may be late, and a member cannot check
        what it forwards.
        """
        if isinstance(message, WantTaskLog):
            self._handle_question(peer, message)
        elif (pending := self._waiting.get(message.nonce)) and pending.peer == peer:
            pending.answer = message
            pending.arrived.set()
        elif requester := self._forwarded.pop((peer, message.nonce), None):
            self._transport.send(requester, encode_frame(message))

    async def ask(self, committee: bytes, task: bytes, agent: bytes, offset: int) -> RunReport:
        """The seller's report on a task of this node. Raises ReportUnavailable."""
        me = self._key.public
        routes = self._list_routes(committee, agent)
        obstacle: Obstacle | None = "unlinked"
        for peer in routes:
            nonce = secrets.token_bytes(16)
            question = WantTaskLog(task, me, agent, nonce, offset, committee=committee)
            with trio.move_on_after(ANSWER_SECONDS_MAX / len(routes)) as timer:
                outcome = await self._ask_through(peer, question)
                if isinstance(outcome, RunReport):
                    return outcome
                obstacle = outcome
            if timer.cancelled_caught:
                obstacle = None
        raise ReportUnavailable(_OBSTACLE_TEXTS[obstacle])

    async def list_absent(self, committee: bytes, agents: Sequence[bytes]) -> list[bytes]:
        """The sellers that are connected neither to this node nor to the members that it asks.

        A slow answer does not count as absence.
        """
        absent = []

        async def probe(agent: bytes) -> None:
            for peer in self._list_routes(committee, agent):
                nonce = secrets.token_bytes(16)
                me = self._key.public
                dummy_task = bytes(32)
                question = WantTaskLog(dummy_task, me, agent, nonce, 0, committee=committee)
                if peer == agent or await self._ask_through(peer, question) != "unlinked":
                    return
            absent.append(agent)

        with trio.move_on_after(_PRESENCE_SECONDS):
            async with trio.open_nursery() as nursery:
                for agent in agents[:PROBED_MAX]:
                    nursery.start_soon(probe, agent)
        return sorted(absent)

    def _list_routes(self, committee: bytes, agent: bytes) -> list[bytes]:
        connected = {link.peer for link in self._transport.links() if link.connected}
        members = connected.intersection(self._list_members(committee))
        return [agent] if agent in connected else sorted(members)[:ROUTES_MAX]

    async def _ask_through(self, peer: bytes, question: WantTaskLog) -> RunReport | Obstacle | None:
        if obstacle := await self._find_obstacle(peer):
            return obstacle
        pending = self._waiting[question.nonce] = _PendingQuestion(peer)
        try:
            self._transport.send(peer, encode_frame(question))
            await pending.arrived.wait()
        finally:
            del self._waiting[question.nonce]
        assert pending.answer is not None
        try:
            return pending.answer.obstacle or open_report(
                self._key, question, pending.answer.sealed
            )
        except InvalidSeal, InvalidBytes:
            return None

    async def _find_obstacle(self, peer: bytes) -> Obstacle | None:
        has_feature = await self._transport.features.ask(peer, FEATURE)
        if has_feature:
            return None
        if has_feature is None:
            return "unlinked"
        return "outdated"

    def _handle_question(self, peer: bytes, question: WantTaskLog) -> None:
        members = self._list_members(question.committee)
        me = self._key.public
        is_direct = peer == question.requester
        if question.agent == me:
            is_allowed = is_direct or peer in members
        else:
            is_allowed = is_direct and me in members
        if not is_allowed or self._nursery is None:
            return
        rate = self._rate_limits.get(question.requester)
        if rate is None:
            rate = RateLimit(QUESTIONS_PER_SECOND_MAX, QUESTIONS_PER_SECOND_MAX)
            put_newest(self._rate_limits, question.requester, rate, REQUESTERS_MAX)
        if rate.take(trio.current_time()) and len(self._nursery.child_tasks) < QUESTIONS_MAX:
            self._nursery.start_soon(
                self._answer if question.agent == me else self._forward, peer, question
            )

    async def _answer(self, peer: bytes, question: WantTaskLog) -> None:
        report = await self._make_report(question)
        if report is not None:
            sealed = seal_report(self._key, question, report)
            answer = GiveTaskLog(question.nonce, sealed, committee=question.committee)
            self._transport.send(peer, encode_frame(answer))

    async def _forward(self, requester: bytes, question: WantTaskLog) -> None:
        with trio.move_on_after(ANSWER_SECONDS_MAX):
            if obstacle := await self._find_obstacle(question.agent):
                answer = GiveTaskLog(question.nonce, b"", obstacle, committee=question.committee)
                self._transport.send(requester, encode_frame(answer))
            else:
                put_newest(
                    self._forwarded, (question.agent, question.nonce), requester, FORWARDED_MAX
                )
                self._transport.send(question.agent, encode_frame(question))

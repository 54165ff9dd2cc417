"""Weighs a panel's members by their results on questions with known answers."""

import hashlib
import math
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean

import msgspec
import trio

from node.home.config_calls import Panel
from node.models.judging.record_book import GRADES_MAX, ModelRecords
from node.models.nesting import Json
from node.models.panels.ballot import compute_weight
from node.models.panels.marking import is_right
from node.models.panels.members import (
    CALLS_AT_ONCE,
    LONGEST_SECONDS,
    PanelMembers,
    PanelReply,
)
from node.models.panels.questions import KnownQuestion, read_questions
from node.models.schemas import MemberGrade
from node.place import NodeContext
from protocols.bounded import put_newest

ROLE = "known answers"
_ANSWER_TOKENS, _LONGER_ANSWER_TOKENS = 1_024, 8_192
_RETRY_SECONDS = (2, 8, 30, 120)
_REST_SECONDS = 600
"""After the retries, only a request that comes so much later begins further ones."""
_FIRST_WAIT_SECONDS = 30
"""A request waits no longer for its members' grades while none of them answers."""
_FIRST_EXAM_SECONDS = 120
"""Nor does it wait much longer for one member's grade. The rest is asked in the background."""
_RIGHT, _WRONG, _OPEN, _VOID = "+-?0"
"""A question is void if its answer was paid for, but was empty or never ended."""


@dataclass(frozen=True)
class _Exam:
    model: str
    questions: Sequence[KnownQuestion]
    digest: str


class Weights:
    """A model answers each file of questions once, at the cost of the request that needs it."""

    def __init__(self, node: NodeContext) -> None:
        self._home = node.home.path
        self._records = node.services[ModelRecords]
        self._grading = defaultdict[str, trio.Lock](trio.Lock)
        self._resting_until: dict[str, float] = {}
        """By an exam's digest: until then, no request has its open questions asked."""
        self._nursery: trio.Nursery | None = None

    async def run(self) -> None:
        async with trio.open_nursery() as self._nursery:
            await trio.sleep_forever()

    async def describe(self, panel: Panel) -> list[MemberGrade]:
        """The grades so far, if the panel has known answers. Raises Problem."""
        return self._grade(await self._list_exams(panel))

    async def find(self, panel: Panel, members: PanelMembers) -> list[float]:
        """Raises Problem if the file cannot be read."""
        if not (exams := await self._list_exams(panel)):
            return [1.0] * len(panel.models)
        graded = members.make_graded(_FIRST_WAIT_SECONDS, _FIRST_EXAM_SECONDS)
        async with self._grading[panel.known_answers]:
            for exam in exams:
                if exam.digest not in self._records.grades:
                    await self._ask_open(exam, graded, trio.current_time() + _FIRST_EXAM_SECONDS)
                self._retry_later(exam, members)
        members.replies += graded.replies
        return [grade.weight for grade in self._grade(exams)]

    async def _list_exams(self, panel: Panel) -> list[_Exam]:
        if not panel.known_answers:
            return []
        path = self._home / Path(panel.known_answers).expanduser()
        questions = await trio.to_thread.run_sync(read_questions, path)
        digests = (hashlib.sha256(msgspec.json.encode((x, questions))) for x in panel.models)
        pairs = zip(panel.models, digests, strict=True)
        return [_Exam(model, questions, digest.hexdigest()[:32]) for model, digest in pairs]

    def _get_marks(self, exam: _Exam) -> str:
        count = len(exam.questions)
        return self._records.grades.get(exam.digest, "").ljust(count, _OPEN)[:count]

    def _grade(self, exams: Sequence[_Exam]) -> list[MemberGrade]:
        """A member without any answer weighs as much as the others do on average."""
        all_marks = list(map(self._get_marks, exams))
        counts = [(x.count(_RIGHT), x.count(_RIGHT) + x.count(_WRONG)) for x in all_marks]
        usual = fmean([compute_weight(*count) for count in counts if count[1]] or [1.0])
        return [
            MemberGrade(x.model, *y, len(x.questions), compute_weight(*y) if y[1] else usual)
            for x, y in zip(exams, counts, strict=True)
        ]

    def _retry_later(self, exam: _Exam, members: PanelMembers) -> None:
        """The task keeps this request's context, and so spends its token."""
        is_due = trio.current_time() >= self._resting_until.get(exam.digest, -math.inf)
        if is_due and _OPEN in self._get_marks(exam) and self._nursery is not None:
            put_newest(self._resting_until, exam.digest, math.inf, GRADES_MAX)
            self._nursery.start_soon(self._retry, exam, members)

    async def _retry(self, exam: _Exam, members: PanelMembers) -> None:
        rest_s = _REST_SECONDS
        for seconds in _RETRY_SECONDS:
            await trio.sleep(seconds)
            if not await self._ask_open(exam, members.make_graded(math.inf, LONGEST_SECONDS)):
                rest_s = 0  # the next request may have another token
                break
        put_newest(self._resting_until, exam.digest, trio.current_time() + rest_s, GRADES_MAX)

    async def _ask_open(self, exam: _Exam, members: PanelMembers, until: float = math.inf) -> bool:
        """Ask the open questions, while the model answers. False if the token cannot pay."""
        marks = list(self._get_marks(exam))
        waiting = [index for index, mark in enumerate(marks) if mark == _OPEN]
        for start in range(0, len(waiting), CALLS_AT_ONCE):
            replies = await _ask(exam, waiting[start:][:CALLS_AT_ONCE], members)
            for index, reply in replies.items():
                marks[index] = await trio.to_thread.run_sync(_mark, exam, index, reply)
            self._records.note_grade(exam.digest, "".join(marks))
            if any(map(_is_unaffordable, replies.values())):
                return False
            if all(marks[index] == _OPEN for index in replies) or trio.current_time() > until:
                break
        return True


async def _ask(exam: _Exam, indexes: Sequence[int], members: PanelMembers) -> dict[int, PanelReply]:
    """An answer that our limit has cut is asked once more, since a model may think at length."""
    replies: dict[int, PanelReply] = {}
    for tokens in (_ANSWER_TOKENS, _LONGER_ANSWER_TOKENS):
        calls = ((x, exam.model, _make_request(exam.questions[x], tokens)) for x in indexes)
        replies |= await members.ask_all(calls, ROLE)
        indexes = [x for x in indexes if replies[x].said.is_cut and not replies[x].problem]
    return replies


def _make_request(question: KnownQuestion, tokens: int) -> Json:
    messages = [{"role": "user", "content": question.question}]
    return {"messages": messages, "temperature": 0, "max_tokens": tokens}


def _is_unaffordable(reply: PanelReply) -> bool:
    is_refused = reply.problem is not None and reply.problem.status == 401
    is_limited = reply.problem is not None and reply.problem.type == "limit-reached"
    return is_refused or is_limited or bool(reply.receipt and reply.receipt.paid.refusal)


def _mark(exam: _Exam, index: int, reply: PanelReply) -> str:
    if reply.receipt is None or _is_unaffordable(reply):
        return _OPEN
    if not reply.is_whole:
        return _VOID
    return _RIGHT if is_right(reply.said.text, exam.questions[index], exam.questions) else _WRONG

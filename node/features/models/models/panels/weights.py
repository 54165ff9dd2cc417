"""Weighs a panel's members by their results on questions with known answers."""

import hashlib
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

import msgspec
import trio

from node.features.models.models.judging.record_book import MARKS_MAX, ModelRecords
from node.features.models.models.nesting import Json
from node.features.models.models.panels.ballot import compute_weight, normalize
from node.features.models.models.panels.members import CALLS_AT_ONCE, Members
from node.features.models.models.panels.questions import Question, read_questions
from node.home.config_calls import Panel
from node.place import NodeContext
from protocols.bounded import put_newest

ROLE = "known answers"
_ANSWER_TOKENS = 1_024


class Weights:
    """A model answers each file of questions once, at the cost of the request that needs it."""

    def __init__(self, node: NodeContext) -> None:
        self._home = node.home.path
        self._records = node.services[ModelRecords]
        self._grading = defaultdict[str, trio.Lock](trio.Lock)
        self._results: dict[str, dict[int, bool]] = {}
        """By a mark's digest, while it is incomplete: whether each answered question was right."""

    async def find(self, panel: Panel, members: Members) -> list[float]:
        """Raises Problem if the file cannot be read."""
        if not panel.known_answers:
            return [1.0] * len(panel.models)
        path = self._home / Path(panel.known_answers).expanduser()
        questions = await trio.to_thread.run_sync(read_questions, path)
        # The marks serve all requests, so this one's requirements must not choose the copies.
        graded = members.without_requirements()
        async with self._grading[panel.known_answers]:
            marks = [await self._grade(model, questions, graded) for model in panel.models]
        return [compute_weight(right, len(questions)) for right in marks]

    async def _grade(self, model: str, questions: Sequence[Question], members: Members) -> int:
        """The right answers. If a model or the token fails, a later request asks the rest."""
        digest = hashlib.sha256(msgspec.json.encode((model, questions))).hexdigest()[:32]
        if (known := self._records.marks.get(digest)) is not None:
            return known
        results = self._results.get(digest, {})
        put_newest(self._results, digest, results, MARKS_MAX)
        waiting = [index for index in range(len(questions)) if index not in results]
        is_limited = False
        for start in range(0, len(waiting), CALLS_AT_ONCE):
            calls = (
                (x, model, _make_request(questions[x])) for x in waiting[start:][:CALLS_AT_ONCE]
            )
            replies = await members.ask_all(calls, ROLE)
            for index, reply in replies.items():
                if reply.receipt is not None:
                    expected = normalize(str(questions[index].answer))
                    results[index] = normalize(reply.text or "") == expected
                elif reply.problem and reply.problem.type == "limit-reached":
                    is_limited = True
            if is_limited or results.keys().isdisjoint(replies):
                break
        else:  # a few questions that always fail must not delay each request
            self._records.note_mark(digest, sum(results.values()))
            del self._results[digest]
        return sum(results.values())


def _make_request(question: Question) -> Json:
    messages = [{"role": "user", "content": question.question}]
    return {"messages": messages, "temperature": 0, "max_tokens": _ANSWER_TOKENS}

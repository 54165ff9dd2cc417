"""Weighs a panel's members by their results on questions with known answers."""

import hashlib
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

import msgspec
import trio

from node.features.models.models.judging.record_book import ModelRecords
from node.features.models.models.panels.ballot import compute_weight, normalize
from node.features.models.models.panels.members import Members
from node.features.models.models.panels.questions import Question, read_questions
from node.home.config_calls import Panel
from node.place import NodeContext

ROLE = "known answers"
_ANSWER_TOKENS = 1_024


class Weights:
    """A model answers each file of questions once, at the cost of the request that needs it."""

    def __init__(self, node: NodeContext) -> None:
        self._home = node.home.path
        self._records = node.services[ModelRecords]
        self._grading = defaultdict[str, trio.Lock](trio.Lock)

    async def find(self, panel: Panel, members: Members) -> list[float]:
        """Raises Problem if the file cannot be read."""
        if not panel.known_answers:
            return [1.0] * len(panel.models)
        path = self._home / Path(panel.known_answers).expanduser()
        questions = await trio.to_thread.run_sync(read_questions, path)
        async with self._grading[panel.known_answers]:
            marks = [await self._grade(model, questions, members) for model in panel.models]
        return [compute_weight(right, len(questions)) for right in marks]

    async def _grade(self, model: str, questions: Sequence[Question], members: Members) -> int:
        """The right answers. A model that cannot be asked now has none, and is graded later."""
        digest = hashlib.sha256(msgspec.json.encode((model, questions))).hexdigest()[:32]
        if (known := self._records.marks.get(digest)) is not None:
            return known
        chats = ([{"role": "user", "content": each.question}] for each in questions)
        requests = ({"messages": x, "temperature": 0, "max_tokens": _ANSWER_TOKENS} for x in chats)
        first, *others = ((index, model, request) for index, request in enumerate(requests))
        replies = await members.ask_all([first], ROLE)
        if replies[0].receipt is None:
            return 0
        replies |= await members.ask_all(others, ROLE)
        right = sum(
            normalize(reply.text or "") == normalize(str(questions[index].answer))
            for index, reply in replies.items()
        )
        # It is not asked again for a few failures, since each request would pay for all questions.
        if 2 * sum(reply.receipt is None for reply in replies.values()) < len(questions):
            self._records.note_mark(digest, right)
        return right

"""Reads a panel's questions with known answers."""

from pathlib import Path

import msgspec

from econode.plain_text import decode
from node.machine.files import read_bounded
from node.problem import Problem

QUESTIONS_MAX = 200
_FILE_BYTES_MAX = 1 << 20
_REMEDY = 'write one line for each, such as {"question": "6 * 7 = ?", "answer": "42"}'


class KnownQuestion(msgspec.Struct, frozen=True):
    question: str
    answer: str | int | float | bool


def read_questions(path: Path) -> list[KnownQuestion]:
    """Blocks. Raises Problem."""
    where = f"the panel's known_answers, {path.name}"
    questions = []
    try:
        lines = decode(read_bounded(path, _FILE_BYTES_MAX)).split("\n")
        for number, line in enumerate(lines, 1):
            where = f"the panel's known_answers, {path.name}, line {number}"
            questions += [msgspec.json.decode(line, type=KnownQuestion)] if line.strip() else []
    except (OSError, ValueError, RecursionError) as error:
        cause = error.strerror if isinstance(error, OSError) else error
        raise Problem("invalid-config", f"{where}: {cause}", remedy=_REMEDY, status=409) from None
    if not 0 < len(questions) <= QUESTIONS_MAX:
        detail = f"expected 1 to {QUESTIONS_MAX} questions in {path.name}, got {len(questions)}"
        raise Problem("invalid-config", detail, remedy=_REMEDY, status=409)
    return questions

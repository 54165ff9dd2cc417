"""Decides whether a member's reply gives a question's known answer. It does no I/O."""

import re
import unicodedata
from collections.abc import Sequence
from decimal import Decimal

from node.models.panels.questions import KnownQuestion
from node.models.panels.spelling import normalize

_NUMBER = re.compile(r"(?:(?<![\w)])-)?(?<![\w.])(?:\d{1,3}(?:,\d{3})+(?!\d)|\d+)(?:\.\d+)?", re.A)
_CHOICES = re.compile(r",? or |, ")
_CLAUSE_END = re.compile(r"[:?;]|\.(?: |\Z)")
_DENIAL = re.compile(r"(?:\bnot|n't|\bnever|\bnor|\bneither)\b[^,.:;]*\Z|\bor(?: \w{1,3})? \W*\Z")
_HEDGE = re.compile(r"[\"'*]*(?:,? or | ?/| is not | isn't |\?)")
_WORDS_TOO = ("a", "i", "no")
_GOES_ON = re.compile(r" (?!is\b)\w")
"""Then such an answer is an ordinary word, as in `no idea`."""
_OPPOSITES = {"yes": "no", "no": "yes", "true": "false", "false": "true"}
_NEAR_CHARS = 40
_SENTENCE_CHARS_MAX = 20_000


def is_right(reply: str, question: KnownQuestion, all_questions: Sequence[KnownQuestion]) -> bool:
    """Whether a reply is the known answer, or a sentence that gives it and no other.

    Other answers are the question's further choices, those to the other questions, and for a
    number any other that the question lacks.
    """
    said, known, asked = map(normalize, (reply, str(question.answer), question.question))
    if said == known or not known or len(said) > _SENTENCE_CHARS_MAX:
        return said == known
    if _NUMBER.fullmatch(known):
        value = _read_number(known)
        given = [x for x in _NUMBER.finditer(said) if _read_number(x[0]) == value]
        allowed = {value, *map(_read_number, _NUMBER.findall(asked))}
        numbers = list(map(_read_number, _NUMBER.findall(said)))
        # If the question has the answer, its echo must not count: `10 - 5 = 10`.
        is_echo = value in map(_read_number, _NUMBER.findall(asked)) and numbers[-1:] != [value]
        has_other = is_echo or not allowed.issuperset(numbers)
        others = set[str]()
    else:
        items = _CHOICES.split(said)
        given, has_other = _find(known, said), len(items) > 2 and " " not in "".join(items)
        others = {normalize(str(each.answer)) for each in all_questions} | {
            _OPPOSITES.get(known, "")
        }
        others = {x for x in others if len(x) > 1 and not (_NUMBER.fullmatch(x) or _find(x, asked))}
        if known in _WORDS_TOO:
            given = [x for x in given if not _GOES_ON.match(said, x.end())]
    others |= _list_choices(known, asked)
    rest = said.replace(known, " ") if any(x in known for x in others) else said
    has_other = has_other or any(_find(x, rest) for x in others - {known} if _is_telling(x))
    return bool(given) and not has_other and not any(_is_doubted(said, x) for x in given)


def _read_number(text: str) -> Decimal:
    return Decimal(text.replace(",", ""))


def _find(phrase: str, text: str) -> list[re.Match[str]]:
    """A sign beside a phrase makes it another, as in `C++` and `-5`."""
    pattern = re.escape(phrase)
    if unicodedata.east_asian_width(phrase[0]) != "W":  # such scripts have no spaces between words
        pattern = rf"(?<![\w-]){pattern}(?![\w+#]|[.,]\d|-\w)"
    return list(re.finditer(pattern, text))


def _is_telling(answer: str) -> bool:
    return answer not in ("", "a", "i")


def _list_choices(known: str, asked: str) -> set[str]:
    """The others of a list such as `Oslo, Riga or Lima`, in which the known answer stands."""
    for clause in _CLAUSE_END.split(asked):
        first, *further = (choice.strip(" \"'") for choice in _CHOICES.split(clause))
        if further and (known in further or first.endswith(known)):
            return {first.rpartition(" ")[2] if not first.endswith(known) else known, *further}
    return set()


def _is_doubted(said: str, given: re.Match[str]) -> bool:
    before = said[max(0, given.start() - _NEAR_CHARS) : given.start()]
    return bool(_DENIAL.search(before) or _HEDGE.match(said, given.end()))

"""Converts the answers to a voted task between a program's text output and their binary form in the
log.

The output holds one answer a line. In the log, a choice takes one byte, and a number 8 bytes, in
millionths. Texts are lines, padded so that their length reveals little while they are encrypted. A
seller may leave out a question that it cannot answer.
"""

import re
import unicodedata
from decimal import Decimal, InvalidOperation

from crdt.facts.votes import (
    ANSWERS_BYTES_MAX,
    OPTION_CHARACTERS_MAX,
    OPTIONS_MAX,
    AnswerForm,
    AnswerKind,
    VoteTerms,
)

Answer = int | str | None
"""The index of an option, a number in millionths, or a text; None where there is no answer."""

UNIT = 1_000_000
NUMBER_BYTES = 8
NUMBER_MAX = (1 << 62) - 1
NUMBER_DIGITS = 20
"""A number with more digits than this before its point is rejected at once."""
TEXT_STEP = 128
"""Texts are padded to a multiple of this many bytes."""
_AFTER_UNICODE_14 = re.compile(
    "([\u0897\u1acf-\u1add\u1ae0-\u1aeb\U000105c0-\U000105ff\U00010d40-\U00010d8f"
    "\U00010efa\U00010efb\U00010efd-\U00010eff\U00011380-\U000113ff\U00011f41\U00011f42"
    "\U00016100-\U0001613f\U00016d40-\U00016d7f\U0001e08f\U0001e4ec-\U0001e4ef\U0001e5ee\U0001e5ef"
    "\U0001e6e3\U0001e6e6\U0001e6ee\U0001e6ef\U0001e6f5])"
)
"""Matches the characters added in Unicode 15 to 17 that NFC normalisation reorders or combines.
Members must agree on a text whichever Python they run, so all of them leave these characters
unchanged, as Python 3.11 (Unicode 14) does.
"""
_NO_OPTION = 255
_NO_NUMBER = -(1 << 63)
QUESTIONS_MAX: dict[AnswerKind, int] = {
    "choice": 256,
    "number": ANSWERS_BYTES_MAX // NUMBER_BYTES,
    "text": 64,
}


class InvalidAnswers(ValueError):
    """Answers that do not have the form of the task; the message says what is wrong."""


def parse_form(text: str) -> AnswerForm:
    """Parse the form of a capability's answers: a list of options such as `yes,no`, or `text`, or
    `number`. With `number:0.5`, numbers agree if they differ by at most 0.5. Raises InvalidAnswers.
    """
    kind, _, tolerance = text.partition(":")
    if kind == "number":
        margin = _parse_number(tolerance) if tolerance else 0
        if margin < 0:
            raise InvalidAnswers(f"answers {text!r}: the difference is negative")
        return AnswerForm("number", tolerance=margin)
    if text == "text":
        return AnswerForm("text")
    options = tuple(map(_normalise, text.split(",")))
    lengths_fit = all(1 <= len(option) <= OPTION_CHARACTERS_MAX for option in options)
    if not (lengths_fit and 2 <= len(set(options)) == len(options) <= OPTIONS_MAX):
        raise InvalidAnswers(
            f"answers {text[:64]!r}: give number, text, or 2 to {OPTIONS_MAX} different words of "
            f"{OPTION_CHARACTERS_MAX} characters at most, with commas between them"
        )
    return AnswerForm("choice", options)


def write_form(form: AnswerForm) -> str:
    """The inverse of `parse_form`."""
    if form.kind == "number" and form.tolerance:
        return f"number:{_format_answer(form, form.tolerance)}"
    return ",".join(form.options) or form.kind


def find_fault(terms: VoteTerms) -> str | None:
    """Why these terms of a vote are invalid, as a one-word reason; None if they are valid."""
    form = terms.form
    is_choice = form.kind == "choice"
    if is_choice != bool(form.options) or (form.tolerance and form.kind != "number"):
        return "invalid_answer_form"
    if is_choice and (len(form.options) < 2 or len(set(form.options)) < len(form.options)):
        return "invalid_answer_form"
    if any(_normalise(option) != option for option in form.options):
        return "invalid_answer_form"
    if terms.questions > QUESTIONS_MAX[form.kind]:
        return "too_many_questions"
    if terms.invited and len(set(terms.invited)) < terms.seats_max:
        return "too_few_invited"
    return "too_few_seats" if terms.seats_max < terms.seats else None


def read_output(terms: VoteTerms, output: bytes) -> bytes:
    """Parse a capability's output into the answers' binary form. Raises InvalidAnswers."""
    try:
        lines = output.decode().strip("\r\n").split("\n")
    except UnicodeDecodeError:
        raise InvalidAnswers("the output is no text in UTF-8") from None
    if len(lines) != terms.questions:
        raise InvalidAnswers(
            f"{len(lines)} lines for {terms.questions} questions: write one answer a line"
        )
    return pack(terms, [_parse_line(terms.form, _normalise(line)) for line in lines])


def pack(terms: VoteTerms, answers: list[Answer]) -> bytes:
    """The answers in binary form. Raises InvalidAnswers if the texts are too long together."""
    if terms.form.kind == "choice":
        return bytes(_NO_OPTION if answer is None else int(answer) for answer in answers)
    if terms.form.kind == "number":
        numbers = (_NO_NUMBER if answer is None else int(answer) for answer in answers)
        return b"".join(number.to_bytes(NUMBER_BYTES, signed=True) for number in numbers)
    text = "\n".join("" if answer is None else str(answer) for answer in answers).encode()
    size = max(1, -(-len(text) // TEXT_STEP)) * TEXT_STEP
    if size > ANSWERS_BYTES_MAX:
        raise InvalidAnswers(f"{len(text)} bytes of answers, {ANSWERS_BYTES_MAX} at most")
    return text.ljust(size, b"\0")


def unpack(terms: VoteTerms, packed: bytes) -> tuple[Answer, ...]:
    """The inverse of `pack`. Raises InvalidAnswers for bytes that `pack` could not have
    produced.
    """
    form = terms.form
    answers = tuple[Answer, ...]()
    if form.kind == "choice":
        if any(index != _NO_OPTION and index >= len(form.options) for index in packed):
            raise InvalidAnswers("an option that there is not")
        answers = tuple(None if index == _NO_OPTION else index for index in packed)
    elif form.kind == "number":
        parts = (packed[i : i + NUMBER_BYTES] for i in range(0, len(packed), NUMBER_BYTES))
        numbers = [int.from_bytes(part, signed=True) for part in parts]
        answers = tuple(None if number == _NO_NUMBER else number for number in numbers)
        if any(number != _NO_NUMBER and abs(number) > NUMBER_MAX for number in numbers):
            raise InvalidAnswers("a number beyond the bounds")
    else:
        try:
            answers = tuple(line or None for line in packed.rstrip(b"\0").decode().split("\n"))
        except UnicodeDecodeError:
            raise InvalidAnswers("no text in UTF-8") from None
    if len(answers) != terms.questions or pack(terms, list(answers)) != packed:
        raise InvalidAnswers(f"not {terms.questions} answers")
    return answers


def write_text(form: AnswerForm, answers: tuple[Answer, ...]) -> str:
    """Format the answers as text, one on each line."""
    return "\n".join(_format_answer(form, answer) for answer in answers)


def _parse_line(form: AnswerForm, line: str) -> Answer:
    if not line:
        return None
    if form.kind == "text":
        return line
    if form.kind == "choice":
        if line not in form.options:
            raise InvalidAnswers(f"{line[:48]!r} is none of {', '.join(form.options)}")
        return form.options.index(line)
    return _parse_number(line)


def _parse_number(line: str) -> int:
    """Parse a decimal number into millionths. Raises InvalidAnswers."""
    try:
        number = Decimal(line)
    except InvalidOperation:
        raise InvalidAnswers(f"{line[:48]!r} is no number") from None
    is_representable = number.is_finite() and number.adjusted() < NUMBER_DIGITS
    if not is_representable or abs(number) > NUMBER_MAX // UNIT:
        raise InvalidAnswers(f"{line[:48]} is beyond {NUMBER_MAX // UNIT}")
    return int((number * UNIT).to_integral_value())


def _format_answer(form: AnswerForm, answer: Answer) -> str:
    if answer is None:
        return ""
    if form.kind == "choice":
        return form.options[int(answer)]
    if form.kind == "text":
        return str(answer)
    whole, fraction = divmod(abs(int(answer)), UNIT)
    sign = "-" if int(answer) < 0 else ""
    return f"{sign}{whole}" + (f".{fraction:06}".rstrip("0") if fraction else "")


def _normalise(line: str) -> str:
    """Normalise a line: Unicode NFC, and single spaces."""
    parts = _AFTER_UNICODE_14.split(line.replace("\0", " "))
    # The matched characters are at the odd indexes, and stay unchanged.
    parts[::2] = [unicodedata.normalize("NFC", part) for part in parts[::2]]
    return " ".join("".join(parts).split())

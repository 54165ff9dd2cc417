"""Answers on their way from a program's output to ordered data and back."""

import hashlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdt.facts.votes import ANSWERS_BYTES_MAX, AnswerForm, VoteTerms
from protocols.tasks.votes.answers import (
    InvalidAnswers,
    _normalise,
    find_fault,
    parse_form,
    read_output,
    unpack,
    write_form,
    write_text,
)
from protocols.tasks.votes.sealing import compute_vote_commitment, derive_salt, hide, open_hidden

MOOD = parse_form("glad,sad,very angry")


def say(form, output, questions=1):
    """The answers after they were ordered, as text."""
    terms = VoteTerms(form, questions)
    return write_text(form, unpack(terms, read_output(terms, output.encode())))


def test_output_of_programs_is_read_line_by_line():
    assert say(MOOD, "glad\n\n very   angry \r\n", 3) == "glad\n\nvery angry"
    assert say(parse_form("number"), "1.50\n-0.000001\n1e3\n0\n", 4) == "1.5\n-0.000001\n1000\n0"
    assert say(parse_form("text"), "  Cafe\u0301  Paris\n") == "Caf\xe9 Paris"


@pytest.mark.parametrize(
    ("form", "output"),
    [
        ("glad,sad", "happy"),
        ("glad,sad", "glad\nsad"),
        ("number", "many"),
        ("number", "nan"),
        ("number", "inf"),
        ("number", "1e999999999"),
        ("number", "9" * 30),
        ("text", "x" * (ANSWERS_BYTES_MAX + 1)),
    ],
)
def test_other_output_is_no_answer(form, output):
    with pytest.raises(InvalidAnswers):
        read_output(VoteTerms(parse_form(form)), output.encode())


def test_output_that_is_no_text_is_no_answer():
    with pytest.raises(InvalidAnswers, match="UTF-8"):
        read_output(VoteTerms(MOOD), b"\xff")


@given(st.binary(min_size=1, max_size=40), st.sampled_from(["a,b", "number", "text"]))
def test_ordered_answers_have_one_spelling(data, form):
    terms = VoteTerms(parse_form(form), 2)
    try:
        answers = unpack(terms, data)
    except InvalidAnswers:
        return
    assert read_output(terms, write_text(terms.form, answers).encode() + b"\n") or form == "text"


def test_forms_are_written_as_they_are_read():
    for text in ("yes,no", "number", "number:0.5", "text"):
        assert write_form(parse_form(text)) == text
    for text in ("", "yes", "yes,yes", "yes,", "number:-1", "number:x", "a," + "b" * 49):
        with pytest.raises(InvalidAnswers):
            parse_form(text)


def test_terms_that_nobody_can_vote_by_are_told():
    number = AnswerForm("number")
    assert find_fault(VoteTerms(MOOD, 256)) is None
    assert find_fault(VoteTerms(number, 65)) == "too_many_questions"
    assert find_fault(VoteTerms(number, seats=5, seats_max=3)) == "too_few_seats"
    for form in (
        AnswerForm("choice"),
        AnswerForm("choice", ("a",)),
        AnswerForm("choice", ("a", "a")),
        AnswerForm("choice", ("a", "b\nc")),
        AnswerForm("choice", ("a", "b"), 5),
        AnswerForm("text", ("a", "b")),
    ):
        assert find_fault(VoteTerms(form)) == "invalid_answer_form"


def test_only_who_knows_the_salt_reads_sealed_answers():
    place = (b"n" * 32, b"c" * 16, b"t" * 32, 1, b"a" * 32)
    salt = derive_salt(b"shared", b"t" * 32, 1)
    seal = compute_vote_commitment(place, b"\x00\x01", salt)
    hidden = hide(b"\x00\x01", seal, salt)
    assert hidden != b"\x00\x01"
    assert open_hidden(place, hidden, seal, salt) == b"\x00\x01"
    assert open_hidden(place, hidden, seal, derive_salt(b"other", b"t" * 32, 1)) is None
    assert open_hidden((*place[:4], b"b" * 32), hidden, seal, salt) is None


def test_every_python_normalises_text_as_python_3_11_does():
    """Members refuse options that are not normalised, so Unicode's version must not matter."""
    characters = (chr(code) for code in range(0x20000) if not 0xD800 <= code <= 0xDFFF)
    text = "|".join(f"a\u0345{each}\u0334{each}{each}" for each in characters)
    by_unicode_14 = "2bb15b03d7ac324b6a5b3bbc3e5d250cab386b127b4366b0c4a926226098cb85"
    assert hashlib.sha256(_normalise(text).encode()).hexdigest() == by_unicode_14

"""How accounts of test worlds vote, and have others vote."""

import hashlib

from crdt.facts.votes import AnswerForm, VoteTerms
from protocols.agents.findings import RunFailure
from protocols.tasks.votes.answers import read_output

FORM = AnswerForm("choice", ("yes", "no", "maybe"))


def make_agree(me):
    """Shared secrets that need no real keys."""
    return lambda other: hashlib.sha256(b"".join(sorted((me, other)))).digest()


def make_votes(changes):
    """The terms of a vote, taken out of those of a task."""
    names = set(VoteTerms.__struct_fields__) & changes.keys()
    return VoteTerms(
        **({"form": FORM, "seats": 3, "seats_max": 3} | {n: changes.pop(n) for n in names})
    )


def answer(state, duties, word):
    """What an agent finds that says `word`: one answer a line, with / between them."""
    found = {}
    for duty in duties:
        terms = state.books.tasks[duty.task].terms.votes if duty.kind == "answer" else None
        if terms:
            lines = (word.split("/") * terms.questions)[: terms.questions]
            is_answer = all(line in terms.form.options or not terms.form.options for line in lines)
            output = "\n".join(lines if is_answer else ["yes"] * terms.questions)
            failed = word.startswith("fail")
            found[duty.task, duty.round] = (
                RunFailure("crashed") if failed else read_output(terms, output.encode())
            )
    return found

"""Operations of tasks whose result is voted on."""

from typing import Annotated

import msgspec

from crdt.facts.votes import SEATS_MAX, Answers
from crdt.subjects import Round
from identity.schema import Digest, Salt
from protocols.ledger.operations.body import Body

VOTES_MAX = 64


class SealedAnswers(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A seller's answers, hidden from all but the buyer (`protocols/tasks/votes/sealing.py`)."""

    task: Digest
    round: Round
    commitment: Digest
    hidden: Answers


class SealAnswers(Body, frozen=True, tag="seal_answers"):
    """Answers of a seller that was drawn to vote. If it has none it says so by `CommitWork`."""

    votes: Annotated[tuple[SealedAnswers, ...], msgspec.Meta(min_length=1, max_length=VOTES_MAX)]


class AnswersOpening(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    task: Digest
    round: Round
    salt: Salt


class OpenAnswers(Body, frozen=True, tag="open_answers"):
    """Reveal answers by their salts alone: the encrypted answers are already in the log."""

    votes: Annotated[tuple[AnswersOpening, ...], msgspec.Meta(min_length=1, max_length=VOTES_MAX)]


class AskedVoters(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    task: Digest
    round: Round
    more: Annotated[int, msgspec.Meta(ge=0, le=SEATS_MAX)]


class AskVoters(Body, frozen=True, tag="ask_voters"):
    """The buyer, having read the committed answers, asks `more` further sellers to vote before any
    answer is revealed. With 0 the answers are revealed now.
    """

    asked: Annotated[tuple[AskedVoters, ...], msgspec.Meta(min_length=1, max_length=VOTES_MAX)]

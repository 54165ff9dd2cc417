"""Log records and settings for tasks whose result is decided by a vote among several sellers.

Below, an agent is such a seller, a seat is one voter's slot, and the `requester` is the buyer.

A task's input holds one question a line. Each voter first commits to its answers by a hash (seals
them), and later opens (reveals) them. The weighted majority gives the result.
"""

from typing import Annotated, Literal

import msgspec

from crdt.moves import Mentioned
from crdt.subjects import RoundFact
from identity.schema import Amount, Digest, Key

PPM = 1_000_000
SEATS_MIN = 3
SEATS_MAX = 15
QUESTIONS_MAX = 256
SURE_PPM = 700_000
"""The default share of the voters' weight that the winning answers need to end the vote."""
OPTIONS_MAX = 64
ANSWERS_BYTES_MAX = 512
"""The size limit of one voter's answers to all questions (`protocols/tasks/votes/answers.py`)."""
OPTION_CHARACTERS_MAX = 48

_Ppm = Annotated[int, msgspec.Meta(ge=0, le=PPM)]
_Seats = Annotated[int, msgspec.Meta(ge=SEATS_MIN, le=SEATS_MAX)]
_Invited = Annotated[
    tuple[Mentioned, ...], msgspec.Meta(min_length=SEATS_MIN, max_length=SEATS_MAX)
]
Answers = Annotated[bytes, msgspec.Meta(min_length=1, max_length=ANSWERS_BYTES_MAX)]
AnswerKind = Literal["choice", "number", "text"]
Weights = Literal["equal", "reputation", "skill"]


class AnswerForm(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The form that answers must have when agents vote on a task's result: one of `options`, a
    decimal number, or a short text.

    Numbers count as equal if they differ by at most `tolerance` millionths.
    """

    kind: AnswerKind
    options: Annotated[
        tuple[Annotated[str, msgspec.Meta(min_length=1, max_length=OPTION_CHARACTERS_MAX)], ...],
        msgspec.Meta(max_length=OPTIONS_MAX),
    ] = ()
    tolerance: Amount = 0


class VoteTerms(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The settings of a vote in which several agents answer the questions in a task's input: how
    many agents vote, and how their answers are weighted.

    - `seats`: the number of voters that are drawn at first. `seats_max`: the most voters; the
      budget pays each of these seats the same amount.
    - `weights`: how voters are weighted. They count alike (`equal`), up to double according to
      their `reputation`, or by their `skill`, which is estimated from all answers to the task.
    - `sure_ppm`: the requester's node asks for more voters while the winning answers have less than
      this share of the weight.
    - `invited`: the requester names who may vote, and seats are drawn among these alone. Left out
      where anybody may.
    """

    form: AnswerForm
    questions: Annotated[int, msgspec.Meta(ge=1, le=QUESTIONS_MAX)] = 1
    seats: _Seats = 5
    seats_max: _Seats = 5
    weights: Weights = "reputation"
    sure_ppm: _Ppm = SURE_PPM
    invited: _Invited | msgspec.UnsetType = msgspec.UNSET

    def admits(self, agent: bytes) -> bool:
        return not self.invited or agent in self.invited


class AnswersOpened(RoundFact, frozen=True, tag="answers_opened"):
    """Records that an agent revealed its sealed answers in a vote on a task's result."""

    party: Key
    answers: Answers


class VoteSeat(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """One agent's part in a vote on a task's result: its weight by reputation, how far the others
    agree with it, and its payment.

    Only the voters whose answers were counted are listed. `agreed_ppm` is the share of its answers
    with which the others agree, corrected for chance.
    """

    party: Key
    weight_ppm: Amount
    agreed_ppm: _Ppm
    paid: Amount


class AnswersCounted(RoundFact, frozen=True, tag="answers_counted"):
    """Records the outcome of a vote among agents on a task's result, and which voters are paid.

    It can be recomputed from the task's terms, the revealed answers and the weights alone
    (`protocols/tasks/votes/verify.py`).

    `result` holds the winning answers as text, one a line, and `output` is its digest. `sure_ppm`
    is the share of the voters' weight that supports a winning answer, averaged over the questions.
    `invited` is set if the requester chose who may vote; the result is then only as trustworthy as
    those voters.
    """

    result: str
    sure_ppm: _Ppm
    seats: tuple[VoteSeat, ...]
    output: Digest
    invited: Literal[True] | msgspec.UnsetType = msgspec.UNSET

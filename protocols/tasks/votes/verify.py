"""Checks that the recorded tally of a voted task follows from the answers that its sellers
revealed.

This needs only the task's records (facts) from the committee's log, but it needs all of them.
"""

from collections.abc import Iterable

from crdt.facts import Fact, TaskOpened
from crdt.facts.votes import PPM, AnswersCounted, AnswersOpened
from identity.errors import EconodeError
from protocols.tasks.votes.answers import InvalidAnswers, unpack, write_text
from protocols.tasks.votes.fold import WEIGHT_RATIO, VoteCount, WeightedVote, count_votes


class InvalidCount(EconodeError):
    """A count that does not follow from the answers; the message says what is wrong."""


def verify_count(facts: Iterable[Fact]) -> VoteCount:
    """Tally a task's answers again from its facts, given in log order. Raises InvalidCount if the
    committee recorded a different tally.
    """
    task: TaskOpened | None = None
    opened: dict[bytes, bytes] = {}
    for fact in facts:
        if isinstance(fact, TaskOpened):
            task = fact
        elif isinstance(fact, AnswersOpened) and task is not None and fact.task == task.task:
            opened[fact.party] = fact.answers
        elif isinstance(fact, AnswersCounted) and task is not None and fact.task == task.task:
            return _check(task, opened, fact)
    raise InvalidCount("no agent's answers were counted")


def _check(task: TaskOpened, opened: dict[bytes, bytes], counted: AnswersCounted) -> VoteCount:
    terms = task.terms.votes
    if not terms:
        raise InvalidCount("the task's terms know no votes")
    if not {seat.party for seat in counted.seats} <= opened.keys():
        raise InvalidCount("somebody's answers count that were not opened")
    if bool(counted.invited) != bool(terms.invited):
        raise InvalidCount("the count and the terms differ on whether voters were invited")
    if not all(terms.admits(seat.party) for seat in counted.seats):
        raise InvalidCount("somebody's answers count who was not invited")
    if any(not PPM <= seat.weight_ppm <= WEIGHT_RATIO * PPM for seat in counted.seats):
        raise InvalidCount("a vote weighs what no reputation gives")
    try:
        votes = [
            WeightedVote(seat.party, seat.weight_ppm, unpack(terms, opened[seat.party]))
            for seat in counted.seats
        ]
    except InvalidAnswers as error:
        raise InvalidCount(f"answers that nobody could open: {error}") from None
    count = count_votes(terms, votes)
    if count.agreed_ppm != tuple(seat.agreed_ppm for seat in counted.seats):
        # The facts do not name their version of the rules, so the earlier count is valid too.
        count = count_votes(terms, votes, is_bounded=False)
    price = task.budget // terms.seats_max
    if write_text(terms.form, count.answers) != counted.result:
        raise InvalidCount("another result follows from these answers")
    paid = [agreed * price // PPM for agreed in count.agreed_ppm]
    recorded = [(seat.agreed_ppm, seat.paid) for seat in counted.seats]
    if (
        list(zip(count.agreed_ppm, paid, strict=True)) != recorded
        or count.sure_ppm != counted.sure_ppm
    ):
        raise InvalidCount("other payments follow from these answers")
    return count
